"""The processes that the program leaves behind get SIGTERM and some time before they are killed."""

import os
import re
import time
from signal import SIGHUP, SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness.basics import read, require_strace, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.processes import children, is_alive, wait_for_end
from harness.run import IDLE, NOTIFY, SLEEP, Run, public_copy, run_as
from harness.servers import AS_USER, NOBODY, write

from .restarting import begin_restart

SERVER = f"trap 'sleep 0.1; echo saved; exit' TERM; {IDLE}"


@pytest.mark.parametrize("prefix", ["", "setsid"])
def test_server_under_a_shell_saves_its_data_at_a_stop(prefix: str) -> None:
    run = Run("", sh(f'{prefix} sh -c "$1"; echo over', SERVER))
    run.says("ready")
    assert run.end_by(SIGTERM) == -SIGTERM
    run.says("saved")
    run.logged("sent SIGTERM to what the program left behind: sh (pid ")


# Saves until the file `saved` exists.
SLOW_SERVER = f"trap 'until [ -e saved ]; do sleep 0.05; done; echo saved; exit' TERM; {IDLE}"
# Sends its argument as a notification, and then needs 6 s. On a busy host, a new process could not send it in time.
SLOW_NOTIFYING_SERVER = f"""
import os, signal, socket, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("ready", flush=True)
signal.sigwait([signal.SIGTERM])
{NOTIFY}
time.sleep(6)
print("saved")
"""


def finish_slow_save(run: Run, longest_s: int, setting: str = " (--stop-timeout)") -> None:
    """Waits until the log has explained the wait for SLOW_SERVER, which then finishes."""
    run.logged(f" s more{setting} for what the program left behind: ")
    remaining_s, names = re.search(r"waiting up to (\d+) s more.*?: (.*)", run.log()).groups()
    assert longest_s - 20 < int(remaining_s) <= longest_s - 5 and "sh (pid " in names

    time.sleep(0.5)
    write("saved", "")
    run.says("saved")
    assert run.log().count("waiting up to") == 1


@pytest.mark.parametrize(("options", "longest_s"), [("", 90), ("--stop-timeout 1h", 3600)])
def test_server_under_a_shell_and_its_filter_get_the_whole_time_for_a_stop(options: str, longest_s: int) -> None:
    run = Run(options, sh('"$@" | cat; echo over', *sh(SLOW_SERVER)))
    run.says("ready")
    os.kill(run.pid, SIGTERM)
    finish_slow_save(run, longest_s)
    run.ends(-SIGTERM)


def test_server_under_a_shell_gets_the_time_for_a_stop_at_a_restart() -> None:
    run = Run("", sh('"$@"; echo over', *sh(SLOW_SERVER)))
    run.says("ready")
    command = begin_restart(run)
    finish_slow_save(run, 90)
    command.ends(0)
    assert "was killed" not in command.log()


def test_server_under_a_shell_that_dies_of_a_forwarded_sighup_gets_time_to_save() -> None:
    run = Run("", sh('"$@"; echo over', *sh(SLOW_SERVER)))
    run.says("ready")
    os.kill(run.pid, SIGHUP)
    finish_slow_save(run, 30)
    run.logged("died of SIGHUP and is restarted")


def test_server_under_a_warned_shell_gets_time_until_the_kill_which_no_option_moves() -> None:
    run = Run("--check 'test ! -e busy' --check-every 100ms --interval 10s", sh('"$@"; echo over', *sh(SLOW_SERVER)))
    run.says("ready")
    run.shown(state="running")
    write("busy", "")
    finish_slow_save(run, 10, setting="")


def test_server_under_a_shell_can_extend_its_time_to_stop() -> None:
    server = [PYTHON, "-c", SLOW_NOTIFYING_SERVER, "EXTEND_TIMEOUT_USEC=600000000"]
    run = Run("--check true --interval 5s", [*AS_USER, *sh('"$@"; echo over', *server)])
    run.says("ready")

    # This gives the server one interval.
    os.kill(run.program(), SIGTERM)

    run.says("saved")


def test_kill_of_a_leftover_after_a_stop_names_the_option_that_allows_more_time() -> None:
    run = Run("--stop-timeout 2s", sh('"$@"; echo over', *sh("trap '' TERM; echo ready; exec sleep 1000")))
    run.says("ready")
    began = time.monotonic()
    run.stop()
    assert time.monotonic() - began >= 2
    run.logged("has not exited in time: sleep (pid ", "Use --stop-timeout")


def test_stopped_leftover_is_continued_so_that_it_can_save_its_data() -> None:
    run = Run("", sh('sh -c "echo \\$\\$; $1" & wait', SERVER))
    server = int(run.line())
    run.says("ready")
    os.kill(server, SIGSTOP)
    run.end_by(SIGTERM)
    run.says("saved")


def test_filter_writes_the_last_lines_of_the_program() -> None:
    # The filter is still busy when the program exits, and SIGTERM would kill it.
    script = "exec > >(while read -r line; do sleep 0.1; echo $line; done >log); trap 'echo reason; exit 1' TERM; echo >&2 up"
    run = Run("", ["bash", "-c", f"{script}; while :; do sleep 0.05; done"])
    wait_for("its trap", lambda: "up" in run.log().splitlines())
    assert run.end_by(SIGTERM) == 1
    assert read("log") == "reason\n"


def test_filter_that_reads_from_a_fifo_writes_the_last_lines_of_the_server() -> None:
    run = Run("", sh('mkfifo fifo; cat <fifo & "$@" >fifo; :', *sh(SERVER)))
    run.says("ready")
    run.end_by(SIGTERM)
    run.says("saved")


@pytest.mark.parametrize("writer", ["sleep 1000", "(trap '' TERM; exec sleep 4)"], ids=["gone", "slow"])
@pytest.mark.parametrize("reader", [SERVER, "echo ready; exec sleep 1000"], ids=["server", "worker"])
def test_reader_of_a_pipe_gets_sigterm_while_its_shell_waits_for_it(writer: str, reader: str) -> None:
    script = f'trap "echo cleaned" TERM; {writer} | sh -c "$1"'
    run = Run("", sh('"$@"; echo over', *sh(script, reader)))
    run.says("ready")

    assert run.end_by(SIGTERM) == -SIGTERM

    assert run.output() == ("saved\ncleaned\n" if reader == SERVER else "cleaned\n")


def test_filter_that_has_closed_its_input_may_finish_its_work() -> None:
    run = Run("", sh('"$@" | sh -c "cat; exec </dev/null; sleep 4; echo uploaded"; echo over', *sh(SERVER)))
    run.says("ready")
    run.end_by(SIGTERM)
    run.says("saved", "uploaded")


def test_reader_of_a_terminal_gets_sigterm_while_its_parent_waits_for_it() -> None:
    code = """import os, signal, subprocess
signal.signal(signal.SIGTERM, lambda *_: None)
_master, terminal = os.openpty()
child = subprocess.Popen(["sleep", "1000"], stdin=terminal, stdout=terminal)
print("ready", flush=True)
print(child.wait())"""
    run = Run("", sh('"$@"; echo over', PYTHON, "-c", code))
    run.says("ready")

    assert run.end_by(SIGTERM) == -SIGTERM

    run.says(str(-SIGTERM))


@pytest.mark.parametrize(("options", "longest_s", "pipeline"), [
    ("", 90, '"$@" | sh -c "$0" | cat'),
    # Nothing shows that the server writes to this filter.
    ("--stop-timeout 1h", 3600, 'sh -c "$3" 3>&1 >/dev/null | sh -c "$0"'),
])
def test_filter_that_handles_sigterm_is_spared_while_the_server_saves(options: str, longest_s: int, pipeline: str) -> None:
    log_filter = "trap exit TERM; while read -r line; do echo $line; done"
    server = SLOW_SERVER.replace("echo", "echo >&3") if options else SLOW_SERVER
    run = Run(options, ["sh", "-c", f"{pipeline}; echo over", log_filter, *sh(server)])
    run.says("ready")

    os.kill(run.pid, SIGTERM)

    finish_slow_save(run, longest_s)


@pytest.mark.parametrize("loop", [
    "while :; do while read -r line; do echo $line; done < <(echo ready; exec sleep 1000); sleep 1000; done",
    "echo ready | while read -r line; do sh -c 'echo ready; exec sleep 1000' </dev/null; sleep 1000 </dev/null; done",
    """seq 9 | xargs -n 1 sh -c "trap 'exit 0' TERM; echo ready; sleep 1000 & wait" """,
], ids=["shell that has left its loop", "next worker of a loop", "next worker of xargs"])
def test_straggler_gets_sigterm_instead_of_being_killed(loop: str) -> None:
    run = Run("", ["bash", "-c", f"{loop} & exec sleep 1000"])
    run.says("ready")

    assert run.stop() == -SIGTERM

    assert "has not exited in time" not in run.log()


# After SIGTERM, sends a notification, saves for some seconds, and leaves a straggler that works for some seconds more.
SERVER_WITH_STRAGGLER = f"""
import os, signal, sys, time
save_s, work_s = map(float, sys.argv[2:])
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("ready", flush=True)
signal.sigwait([signal.SIGTERM])
began = time.monotonic()
{NOTIFY}
time.sleep(save_s)
if os.fork() == 0:
    print(time.monotonic() - began if signal.sigtimedwait([signal.SIGTERM], work_s) else "spared")
"""


def stop_with_straggler(options: str, *, notification: str = "STATUS=", save_s: float = 0, work_s: float = 1000) -> str:
    """Returns the seconds from the server's SIGTERM to that of the straggler, or "spared"."""
    server = [PYTHON, "-c", SERVER_WITH_STRAGGLER, notification, str(save_s), str(work_s)]
    run = Run(options, [*AS_USER, *sh('"$@"; echo over', *server)])
    run.says("ready")
    assert run.stop() == -SIGTERM
    return run.line()


def test_straggler_gets_five_seconds_after_the_exit_of_a_slow_server() -> None:
    assert float(stop_with_straggler("", save_s=6)) >= 6 + 5


def test_straggler_gets_five_seconds_after_the_end_of_an_extension() -> None:
    assert float(stop_with_straggler("", notification="EXTEND_TIMEOUT_USEC=4000000")) >= 4 + 5


def test_straggler_is_spared_with_a_stop_timeout() -> None:
    assert stop_with_straggler("--stop-timeout 1h", work_s=7) == "spared"


def test_straggler_gets_five_seconds_after_the_sigterm_of_a_filter() -> None:
    server = [PYTHON, "-c", SERVER_WITH_STRAGGLER, "STATUS=", "0", "1000"]
    run = Run("", [*AS_USER, *sh('{ "$@" >&3 | sleep 1000; } 3>&1; echo over', *server)])
    run.says("ready")
    run.processes(sleeping=1)
    began = time.monotonic()

    run.stop()

    assert time.monotonic() - began >= 2.5 + 5


def test_extension_after_an_unrequested_exit_spares_a_filter_without_a_visible_writer() -> None:
    start_filter = "import subprocess; cat = subprocess.Popen(['cat'], stdin=subprocess.PIPE, text=True)"
    code = f"{start_filter}\n{SLOW_NOTIFYING_SERVER}\nsys.stdout.flush(); cat.communicate('filtered\\n')"
    run = Run("", [*AS_USER, *sh('"$@"; echo over', PYTHON, "-c", code, "EXTEND_TIMEOUT_USEC=600000000")])
    run.says("ready")

    os.kill(run.pid, SIGHUP)

    run.says("saved", "filtered")


def test_filter_that_does_not_exit_by_itself_gets_sigterm_too() -> None:
    run = Run("--restart never", sh('true | sh -c "$1" & wait', f"trap 'exit' TERM; {IDLE}"))
    run.says("ready")
    os.kill(run.program(), SIGKILL)
    run.ends(-SIGKILL, "sent SIGTERM to what the program left behind: sh (pid ")


@pytest.mark.parametrize(("slow_search", "earliest_sigterm_s"), [(1, 1.5), (2, 2)], ids=["for all leftovers", "for filters"])
def test_filter_gets_sigterm_and_time_after_a_search_that_outlasts_the_deadline(slow_search: int, earliest_sigterm_s: float) -> None:
    require_strace()
    delay = f"--inject=/^open:delay_exit=1500ms:when={slow_search}"
    strace = ["strace", "--daemonize", "--follow-forks", "--output=trace", "--trace-path=/proc", delay]
    script = sh('true | sh -c "$1" & wait', "trap '' TERM; echo $$; exec sleep 1000")
    run = Run("--restart never", script, sam_run=[*strace, SAM_RUN])
    named = f"sleep (pid {run.line()})"
    run.processes(sleeping=1)
    program = run.program()

    began = time.monotonic()
    os.kill(program, SIGKILL)

    run.ends(-SIGKILL)
    assert time.monotonic() - began >= earliest_sigterm_s + 0.4
    run.logged(f"sent SIGTERM to what the program left behind: {named}", f"has not exited in time: {named}")


def test_leftover_that_ignores_sigterm_is_killed_and_the_wait_is_not_silence() -> None:
    script = "trap '' TERM; sleep 1000 & echo $!; wait"
    run = Run("--check true -i 900ms", sh(script))
    leftover = int(run.line())
    run.shown(state="running")
    os.kill(run.program(), SIGKILL)
    run.logged(f"has not exited in time: sleep (pid {leftover})", "died of SIGKILL and is restarted")
    assert not is_alive(leftover)


def test_start_command_that_daemonizes_a_server_of_another_name_is_explained() -> None:
    run = Run("", sh("setsid sleep 1000 & until [ $(cat /proc/$!/comm) = sleep ]; do :; done"))
    run.logged("left behind: sleep (pid ", "stay in the foreground")


@pytest.mark.parametrize("options", ["", "--watchdog -i 1s --warn-signal none"])
def test_orphan_that_does_not_descend_from_the_program_survives_a_restart(options: str) -> None:
    # A job from before `exec sam-run` leaves an orphan, which the supervisor adopts.
    job = "(until [ -e started ]; do sleep 0.05; done; sleep 1000 & echo $!) &"
    run = Run(options, sh("touch started; exec sleep 1000"), sam_run=sh(f'{job} exec "$@"', SAM_RUN))
    stranger = int(run.line())
    wait_for("the adoption", lambda: stranger in children(run.pid))

    instance = wait_for("a program", lambda: (status := run.status())["pid"] and status)
    if not options:
        os.kill(instance["pid"], SIGKILL)
    run.logged(f"restarted as instance {instance['instance'] + 1}")
    assert is_alive(stranger)


def test_children_of_the_program_end_with_it_before_the_guard_acts() -> None:
    run = Run("", ["setsid", "--wait", *SLEEP])
    (guard, *others), program = run.processes(sleeping=1), run.program()
    os.kill(guard, SIGSTOP)
    os.kill(program, SIGKILL)
    wait_for_end(*others)


def test_leftover_that_cannot_be_killed_delays_no_restart_for_ever() -> None:
    # Becomes root's altogether: a process that only runs with root's rights may be signalled by its user.
    script = '"$1" --reuid=0 --regid=0 --clear-groups sleep 1000 & while kill -0 $!; do sleep 0.05; done; exit 4'
    run = run_as(NOBODY, "", sh(script, public_copy("setpriv", 0o4755)))
    run.logged("could not kill pid ", "restarted as instance 3")
