"""Which process sam-stop signals."""

import subprocess
from signal import SIGTERM

import pytest
from harness.basics import PATIENCE, capture, require, sh, wait_for
from harness.paths import REPOSITORY, SAM_RESTART, SAM_RUN, SAM_STATUS, SAM_STOP
from harness.preload import build_preload
from harness.processes import children, is_pending, stop
from harness.run import SLEEP, Run, sam_run_in_pid_namespace, sam_status_prints
from harness.servers import IS_ROOT

from .stopping import NAME, PROGRAM, Saver, begin_stop, finish_saving

# sam-stop is suspended while it waits for a restart's shutdown. The supervisor exits, and another process gets its pid.
PID_REUSE = f"""
set -e
sam_run=$1; shift
pauses() {{ grep -qs '^State:.[^Z]' /proc/$command/status && sed -n 's/^voluntary_ctxt_switches:.//p' /proc/$command/status; }}
mkfifo output
"$sam_run" -- {PROGRAM} plain >output &
supervisor=$!
exec 3<output
read -r main <&3
{SAM_STATUS} --wait 60s $supervisor >&2
{SAM_RESTART} --no-wait $supervisor

"$@" {SAM_STOP} $supervisor >&2 &
command=$!
until [ "$(pauses)" -gt 50 ]; do sleep 0.01; done
kill -STOP $command

kill $supervisor
touch saved
wait $supervisor
echo $((supervisor - 1)) >/proc/sys/kernel/ns_last_pid
sleep 1000 &
[ $! = $supervisor ]

before=$(pauses)
kill -CONT $command
# Without a pidfd, the command keeps waiting.
while now=$(pauses) && [ "$now" -lt $((before + 5)) ]; do sleep 0.01; done
kill -KILL $supervisor
wait $supervisor || echo "the other process has exited with $?"
"""


def test_missing_program_gives_3():
    Saver()

    assert capture(SAM_STOP, f"other-{NAME}", timeout=PATIENCE).returncode == 3
    assert capture(SAM_STOP, "--user", "4000000001", NAME, timeout=PATIENCE).returncode == 3


def test_ambiguous_name_and_bad_arguments_stop_nothing():
    runs = [Saver(), Saver("sam-run")]
    # A signal would stay pending.
    for run in runs:
        stop(run.pid)
    first = str(runs[0].pid)

    result = capture(SAM_STOP, NAME, timeout=PATIENCE)

    assert result.returncode == 2 and "2 programs are named" in result.stderr
    for arguments in [[], [first, first], ["--wait", "5", first], ["--no-wait", first]]:
        assert capture(SAM_STOP, *arguments, timeout=PATIENCE).returncode == 2
    assert not any(is_pending(run.pid, SIGTERM) for run in runs)
    assert [run.status()["state"] for run in runs] == ["running", "running"]


def test_pid_selects_one_of_two_programs_with_the_same_name():
    other, run = Saver(), Saver()

    command = begin_stop(str(run.pid))

    run.says("TERM")
    finish_saving(run, command)
    assert other.status()["state"] == "running"


def test_name_does_not_select_a_program_in_another_pid_namespace():
    container = Run(f"--name {NAME}", sam_run=sam_run_in_pid_namespace("--fork", "--mount-proc", "--kill-child"))
    [guest] = wait_for("the supervisor", lambda: children(container.pid))
    sam_status_prints(guest, "--supervisor", NAME)
    run = Saver()

    command = begin_stop()
    run.says("TERM")
    finish_saving(run, command)
    begin_stop().ends(2, f'"{NAME}" of user ', "only in another PID namespace", f"supervisor: {guest}\n")

    assert capture(SAM_RESTART, NAME, timeout=PATIENCE).returncode == 0
    begin_stop(str(guest)).ends(0)


def test_name_selects_a_program_in_the_pid_namespace_of_the_caller():
    *unshare, sam_run = sam_run_in_pid_namespace("--fork", "--mount-proc", "--kill-child")
    script = f"{sam_run} --name {NAME} -- sleep 1000 & {SAM_STATUS} --wait 60s {NAME} >&2 && {SAM_STOP} {NAME}"

    Run(None, [*unshare, *sh(script)]).says(f"{NAME} has stopped")


def test_number_that_is_a_pid_and_the_name_of_another_program_stops_nothing():
    run = Saver()
    number = str(run.pid)
    named = Run(f"--name {number}", SLEEP)
    named.shown(state="running")

    begin_stop(number).ends(2, f"{number} is one supervisor's pid and another program's name")

    assert [run.status()["state"], named.status()["state"]] == ["running", "running"]
    begin_stop(str(named.pid)).ends(0)
    command = begin_stop(number)
    run.says("TERM")
    finish_saving(run, command)


def test_pid_works_although_the_processes_cannot_be_listed():
    run = Saver()
    confined = {"LD_PRELOAD": build_preload("unlistable_proc")}
    Run(None, [SAM_STOP, NAME], confined).ends(2, "cannot search /proc for supervisors")

    command = Run(None, [SAM_STOP, str(run.pid)], confined)

    run.says("TERM")
    finish_saving(run, command)


def test_program_that_is_named_after_the_pid_of_its_own_supervisor_is_stopped():
    run = Run(None, sh(f"exec {SAM_RUN} --name $$ -- sleep 1000"))
    run.shown(state="running")

    begin_stop(str(run.pid)).ends(0)


@pytest.mark.parametrize("option", ["--force", "-9", "-f", "-KILL", "--kill"])
def test_option_for_force_gets_a_pointer_to_the_manual(option):
    run = Saver()

    begin_stop(option, NAME).ends(2, '"Stopping by force" in sam-stop(8)')

    assert run.status()["state"] == "running"


def test_refused_signal_is_an_error():
    require(IS_ROOT, "only root can give a program rights, or become another user")
    run = Saver()

    # These capabilities allow reading the pages, but no signal.
    capabilities = "+sys_ptrace,+dac_override"
    become_nobody = ["setpriv", "--reuid=65534", f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}"]
    require(capture(*become_nobody, SAM_STATUS, str(run.pid)).returncode == 0, "no privilege for reading another user's pages")
    result = capture(*become_nobody, SAM_STOP, "--user", "root", NAME, timeout=PATIENCE)

    assert result.returncode == 2 and f"cannot signal the supervisor of {NAME} (pid {run.pid})" in result.stderr


@pytest.mark.parametrize("has_pidfd", [True, False], ids=["pidfd", "no pidfd"])
def test_reused_pid_is_not_signalled(has_pidfd):
    *unshare, sam_run = sam_run_in_pid_namespace("--fork", "--mount-proc", "--kill-child")
    require(capture(*unshare, *sh("echo 9 >/proc/sys/kernel/ns_last_pid")).returncode == 0, "no privilege for choosing a pid")
    wrapper = []
    if not has_pidfd:
        subprocess.check_call(["cc", "-D_GNU_SOURCE", f"{REPOSITORY}/c-tests/without_pidfd.c", "-o", "without_pidfd"])
        wrapper = ["./without_pidfd"]
        require(capture(*wrapper, "true").returncode == 0, "the kernel has no seccomp filters")

    run = Run(None, [*unshare, *sh(PID_REUSE, sam_run, *wrapper)])

    run.says("the other process has exited with 137")
