"""A process that survives SIGKILL, because its storage does not answer."""

import os
import shlex
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import cleanup, read, sh, wait_for
from harness.mounts import (
    hang_mount,
    run_in_mount_namespace,
    sam_run_in_mount_namespace,
)
from harness.paths import REPOSITORY
from harness.processes import (
    children,
    descendants,
    is_alive,
    parent_of,
    send,
    wait_for_end,
)
from harness.python_package import INTERPRETER, install
from harness.run import (
    AGENT,
    GUARD,
    PROGRAM,
    SLEEP,
    SUPERVISOR,
    Run,
)
from harness.terminal import Terminal

# Its first instance reads from the mount `hung` once the file `go` exists, and fails STORAGE_CHECK from then on.
STORAGE_USER = sh("[ -e ../go ] && echo up && exec sleep 1000; "
                  "echo up; until [ -e ../go ]; do sleep 0.05; done; exec cat ../hung/file")
STORAGE_CHECK = "--check '[ ! -e ../go ]' -i 2s"


def block_on_storage(run: Run, state: str = "running") -> tuple[list[int], int]:
    """Blocks STORAGE_USER so that not even SIGKILL terminates it.

    Returns the chain of processes, and the server of the storage, whose death releases the program."""
    chain = run.chain()
    run.shown(pid=chain[PROGRAM], state=state)
    return chain, hang_storage(run)


def hang_storage(run: Run) -> int:
    """Mounts the storage, waits until STORAGE_USER is blocked on it, and returns its server."""
    others = set(children(os.getpid()))
    hang_mount(run, "hung", REPOSITORY / "tests/pacemaker/dead_storage.py")
    [server] = set(children(os.getpid())) - others
    cleanup.callback(lambda: send(SIGKILL, filter(is_alive, [server])))

    # The server has read the program's request once its count of read(2) calls has grown.
    before = read(f"/proc/{server}/io")
    Path("go").touch()
    wait_for("the request", lambda: read(f"/proc/{server}/io") != before)
    return server


@pytest.mark.parametrize("killed", [None, GUARD, AGENT], ids=["hang", "guard", "agent"])
def test_restart_waits_for_a_program_that_survives_sigkill(killed: int | None) -> None:
    run = run_in_mount_namespace(STORAGE_USER, "" if killed else STORAGE_CHECK)
    run.says("up")
    chain, server = block_on_storage(run)
    if killed:
        os.kill(chain[killed], SIGKILL)

    wait_for("the adoption", lambda: children(run.pid) == [chain[PROGRAM]])
    assert run.shown(state="being killed", pid=chain[PROGRAM], instance=1) == 1
    assert "died of" not in run.log()

    os.kill(server, SIGKILL)
    run.logged(f"(pid {chain[PROGRAM]}) died of", "restarted as instance 2")
    run.says("up")


@pytest.mark.parametrize("killed", [None, GUARD, AGENT], ids=["hang", "guard", "agent"])
@pytest.mark.parametrize("is_stopped", [False, True], ids=["released", "stopped"])
def test_kept_job_runs_on_beside_a_program_that_survives_sigkill(killed: int | None, is_stopped: bool) -> None:
    command = sh('sleep 1000 & echo $!; exec "$@"', *STORAGE_USER)
    run = run_in_mount_namespace(command, f"--keep-leftovers {'' if killed else STORAGE_CHECK}")
    job = int(run.line())
    run.says("up")
    chain, server = block_on_storage(run)
    if killed:
        os.kill(chain[killed], SIGKILL)

    run.logged(f"could not kill pid {chain[PROGRAM]}: ")
    wait_for_end(chain[GUARD], chain[AGENT])
    run.shown(state="being killed", pid=chain[PROGRAM], instance=1)

    if is_stopped:
        assert run.end_by(SIGTERM) == -SIGKILL
        run.logged("has not exited yet")
    else:
        os.kill(server, SIGKILL)
        run.logged("restarted as instance 2")
    assert is_alive(job)


# Starts four sleep(1) below other processes, and executes its arguments. The file `ran` shows that a shell has outlived its child.
WITH_WORKERS = sh("""
    (sleep 1000; echo >../ran) &
    (while :; do sleep 1000; echo >../ran; done) &
    setsid sh -c '(sleep 1000; echo >../ran); echo >../ran' &
    chain() { if [ "$1" = 0 ]; then sleep 1000; else (chain $(($1 - 1)); echo >../ran); fi; }
    chain 50 &
    exec "$@"
""")


def workers_of(program: int) -> list[int]:
    """Waits until WITH_WORKERS has started its processes, and returns them."""
    def sleepers() -> list[int]:
        return [pid for pid in descendants(program) if read(f"/proc/{pid}/cmdline").split("\0")[:2] == list(SLEEP)]

    wait_for("the workers", lambda: len(sleepers()) == 4)
    # Going up from those leaves out the short-lived children of the program.
    workers = set()
    for pid in sleepers():
        while pid != program:
            workers.add(pid)
            pid = parent_of(pid)
    return list(workers)


@pytest.mark.parametrize("killed", [None, SUPERVISOR, GUARD, AGENT], ids=["hang", "supervisor", "guard", "agent"])
def test_workers_of_a_program_that_survives_sigkill_are_killed_after_their_parents(killed: int | None) -> None:
    run = run_in_mount_namespace([*WITH_WORKERS, *STORAGE_USER], STORAGE_CHECK if killed is None else "")
    run.says("up")
    workers = workers_of(run.program())
    chain, _server = block_on_storage(run)
    if killed is not None:
        os.kill(chain[killed], SIGKILL)

    wait_for_end(*workers)

    assert is_alive(chain[PROGRAM])
    assert not os.path.exists("ran")
    is_guard_dead = killed in [None, GUARD]
    run.logged(", 1 process could not be ended" if is_guard_dead else f"could not kill pid {chain[PROGRAM]}: ")


def test_kill_group_kills_the_workers_of_a_leftover_that_survives_sigkill_before_the_restart() -> None:
    program = """if True:
        import os, signal, subprocess, sys, libsam_rs
        with libsam_rs.register(None, kill_group=True) as instance:
            if instance.id == 1:
                subprocess.Popen(sys.argv[1:])
            signal.pause()
    """
    *unshare, _ = sam_run_in_mount_namespace()
    run = Run(None, [*unshare, INTERPRETER, "-c", program, *WITH_WORKERS, *STORAGE_USER], {"PYTHONPATH": install()})
    run.says("up")
    instance = run.status()["pid"]
    [leftover] = children(instance)
    workers = workers_of(leftover)
    hang_storage(run)

    os.kill(instance, SIGKILL)
    run.shown(instance=2)

    assert is_alive(leftover)
    assert not any(map(is_alive, workers))
    assert not os.path.exists("ran")
    run.logged(f"ended {len(workers)} processes that instance 1 left behind, 1 process could not be ended")


def test_ctrl_c_ends_the_wait_for_a_program_that_survives_sigkill() -> None:
    terminal = Terminal([*sam_run_in_mount_namespace(), *shlex.split(STORAGE_CHECK), "--", *STORAGE_USER])
    terminal.see("up\r\n")
    chain, _server = block_on_storage(terminal.run)
    terminal.see("could not be ended")

    terminal.type("\x03", "^C")

    terminal.run.ends(-SIGKILL)
    assert is_alive(chain[PROGRAM])


def test_stop_does_not_give_a_leftover_time_to_save_that_is_stuck_with_a_fatal_signal() -> None:
    run = run_in_mount_namespace(sh('"$@"; echo over', *STORAGE_USER), "")
    run.says("up")
    block_on_storage(run)

    assert run.end_by(SIGTERM) == -SIGTERM
    run.logged("could not kill pid ")


@pytest.mark.parametrize("option", ["--stop-timeout 1s", "--hang-signal KILL"])
def test_stop_request_ends_the_wait_for_a_start_that_survives_sigkill(option: str) -> None:
    # Only the agent enforces this timeout, because the supervisor expects no heartbeats.
    run = run_in_mount_namespace(STORAGE_USER, f"--pid-file pid --start-timeout 5s {option}")
    run.says("up")
    chain, _server = block_on_storage(run, "starting")
    run.logged("did not write its pid file")

    assert run.end_by(SIGTERM) == -SIGKILL
    run.logged(f"could not kill pid {chain[PROGRAM]}")
