"""sam-run on a host without pidfds, with a /proc that denies facts, a mount that hangs, or a limit on tasks."""

import os
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import capture, require, sh, wait_for
from harness.mounts import (
    hang_mount,
    run_in_mount_namespace,
)
from harness.paths import PYTHON, SAM_RUN, SAM_STATUS
from harness.processes import (
    children,
    send,
    wait_for_end,
)
from harness.run import (
    GUARD,
    IDLE,
    NOTIFY,
    SUPERVISOR,
    Run,
    Served,
    public_copy,
    python_server,
)
from harness.servers import IS_ROOT, NOBODY
from harness.units import as_own_user, manager_variables, witness_of

from .restarting import begin_restart

SERVER = f"trap 'sleep 0.1; echo saved; exit' TERM; {IDLE}"
# Like a server that holds keys, this one is not dumpable, so hidepid hides it even from its own user.
HIDDEN = "import ctypes; ctypes.CDLL(None).prctl(4, 0, 0, 0, 0)\n"
HIDDEN_SERVER = HIDDEN + """import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("ready", flush=True)
signal.sigwait([signal.SIGTERM])
print("saved")
"""
HIDDEN_WRAPPER = HIDDEN + "import subprocess, sys; subprocess.run(sys.argv[1:])"


def test_server_below_two_shells_saves_its_data_without_pidfds(without_pidfd: list[str]) -> None:
    # The inner shell outlives SIGTERM, so the server never becomes a child of the agent.
    run = Run("", sh('"$@"; :', *sh('trap : TERM; "$@"; :', *sh(SERVER))), sam_run=without_pidfd)
    run.says("ready")
    run.end_by(SIGTERM)
    run.says("saved")


def test_daemon_is_followed_without_pidfds(without_pidfd: list[str]) -> None:
    daemon = "import os, signal\nos.fork() and os._exit(0)\nos.setsid()\nprint(os.getpid(), flush=True)\nsignal.pause()"
    run = Run("", [PYTHON, "-c", daemon], sam_run=without_pidfd)
    pid = int(run.line())
    run.shown(pid=pid, instance=1)
    os.kill(pid, SIGKILL)
    run.logged("died of SIGKILL", "restarted as instance 2")


@pytest.mark.parametrize("parent", [f"wait; {IDLE}", "exec sleep 1000"], ids=["reaped", "zombie"])
def test_exit_of_mainpid_is_noticed_without_pidfds(without_pidfd: list[str], parent: str) -> None:
    run = Served("--ready", lambda port: sh(f'"$@" & {parent}', *python_server(port)), sam_run=without_pidfd)
    run.logged(f"pid {run.first} is the main process")
    os.kill(run.first, SIGKILL)
    run.next_instance()


@pytest.mark.parametrize("killed", [[SUPERVISOR], [SUPERVISOR, GUARD]])
def test_program_is_killed_with_its_supervisor_without_pidfds(without_pidfd: list[str], killed: list[int]) -> None:
    run = Run("", sh("trap '' TERM; echo $NOTIFY_SOCKET; exec sleep 1000"), sam_run=without_pidfd)
    directory, everyone = Path(run.line()).parent, run.chain()
    send(SIGKILL, [everyone[index] for index in killed])
    wait_for_end(*everyone)
    assert not directory.exists()


def run_under_hidepid(options: str, command: list[str]) -> Run:
    """Runs sam-run as an ordinary user, and as the only child of the process that is returned."""
    namespace = ["unshare", "--pid", "--fork", "--mount", *sh('mount -t proc -o hidepid=2 proc /proc && exec "$@"')]
    require(IS_ROOT and capture(*namespace, "true").returncode == 0, "cannot make a namespace of processes")
    return Run(options, command, {"LD_LIBRARY_PATH": ""}, [*namespace, *NOBODY, public_copy(SAM_RUN)])


@pytest.mark.parametrize("wrapper", [[], sh('trap : TERM; "$@"; :'), [PYTHON, "-c", HIDDEN_WRAPPER]],
                         ids=["orphan", "visible parent", "hidden parent"])
def test_server_that_hidepid_hides_saves_its_data(wrapper: list[str]) -> None:
    run = run_under_hidepid("", sh('"$@"; :', *wrapper, PYTHON, "-c", HIDDEN_SERVER))
    run.says("ready")
    os.kill(children(run.pid)[0], SIGTERM)
    run.says("saved")


def test_helper_of_a_main_process_that_hidepid_hides_may_notify() -> None:
    helper = [PYTHON, "-c", f"{NOTIFY}import signal; signal.pause()", "WATCHDOG=trigger"]
    run = run_under_hidepid("--restart never", [PYTHON, "-c", HIDDEN_WRAPPER, *helper])
    wait_for("the message", lambda: "WATCHDOG=trigger" in run.log() or "ignored" in run.log())
    assert "ignored" not in run.log()


def test_server_and_filter_of_another_user_lose_nothing_without_cap_sys_ptrace() -> None:
    # Root in a container may not read the descriptors of such processes.
    container = ["setpriv", "--bounding-set=-sys_ptrace", "--inh-caps=-all"]
    require(IS_ROOT and capture(*container, *NOBODY, "true").returncode == 0, "no privilege for dropping a capability")
    run = Run("", [*NOBODY, *sh('"$@" | cat; :', *sh(SERVER))], sam_run=[*container, SAM_RUN])
    run.says("ready")
    run.end_by(SIGTERM)
    run.says("saved")


def test_leftover_whose_input_is_on_a_hung_mount_does_not_delay_the_restart() -> None:
    # O_PATH opens the root of the mount without asking the file system.
    leftover = "import os, signal; os.dup2(os.open('../hung', os.O_PATH), 0); print('opened', flush=True); signal.pause()"
    run = run_in_mount_namespace(sh('echo up; until [ -e ../go ]; do sleep 0.05; done; "$@"; :', PYTHON, "-c", leftover))
    run.says("up")
    hang_mount(run, "hung")
    Path("go").touch()
    run.says("opened")
    os.kill(run.program(), SIGKILL)
    run.logged("sent SIGTERM to what the program left behind: python", "restarted as instance 2")


def test_pid_file_on_a_hung_mount_does_not_prevent_the_restart() -> None:
    script = "echo up; until [ -e ../go ]; do sleep 0.05; done; rm ../go; sleep 1000 &"
    run = run_in_mount_namespace(sh(script), "--pid-file ../hung/pid --check true --check-start 1s")
    run.says("up")
    hang_mount(run, "hung")
    Path("go").touch()
    run.logged("the pid file ../hung/pid could not be read in time", "restarted as instance 2")
    run.says("up")
    assert run.end_by(SIGTERM) == -SIGTERM


def start_that_waits_for_a_hung_mount(options: str = "") -> Run:
    run = run_in_mount_namespace(sh("echo up; exec sleep 1000"), options)
    run.says("up")
    program = run.program()
    hang_mount(run, "work")
    os.kill(program, SIGKILL)
    run.logged("restarted as instance 2")
    wait_for("the next agent", lambda: any(map(children, children(run.pid))))
    return run


def test_program_whose_start_waits_for_a_hung_mount_is_not_healthy() -> None:
    run = start_that_waits_for_a_hung_mount()

    assert capture(SAM_STATUS, "--wait", "200ms", str(run.pid)).returncode == 1
    assert run.status()["state"] == "starting"


def test_sam_restart_ends_a_start_that_waits_for_a_hung_mount() -> None:
    run = start_that_waits_for_a_hung_mount()

    begin_restart(run)
    run.logged("giving up on the start of the program", "restarted as instance 3")


def test_sigterm_stops_a_start_that_waits_for_a_hung_mount() -> None:
    run = start_that_waits_for_a_hung_mount()

    assert run.end_by(SIGTERM) == -SIGKILL
    run.logged("giving up on the start of the program")


def test_agent_that_waits_for_a_hung_mount_is_not_kept() -> None:
    run = start_that_waits_for_a_hung_mount("--keep-leftovers --check true -i 2s")
    [agent] = children(next(filter(children, children(run.pid))))

    run.logged("restarted as instance 3")

    wait_for_end(agent)


def test_witness_gives_way_to_a_restarted_program_under_a_task_limit() -> None:
    as_user = as_own_user()
    run = Run("", sh("echo $$; exec sleep 1000"), {**manager_variables(), "SAM_LOG": "off"}, [*as_user, public_copy(SAM_RUN)])
    program = int(run.line())
    witness_of(run.pid)
    # This leaves room for the supervisor, the guard, the agent and the program.
    assert capture(*as_user, "prlimit", f"--pid={run.pid}", "--nproc=4").returncode == 0

    os.kill(program, SIGKILL)

    assert int(run.line()) != program
