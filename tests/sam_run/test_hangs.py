"""Hang detection with --watchdog and --check."""

import ctypes
import os
import re
import shlex
import signal
import time
from signal import SIGKILL, SIGSTOP

import pytest
from harness.basics import capture, read, require, sh, wait_for
from harness.network import free_port, pid_at
from harness.paths import PYTHON, SAM_RUN, SAM_STATUS, STATIC_SERVER
from harness.processes import descendants, is_alive, send, wait_for_end
from harness.run import NOTIFY, Run, Served
from harness.servers import write


@pytest.mark.usefixtures("static_server")
def test_program_that_is_stopped_with_its_supervisor_loses_no_time() -> None:
    # On a busy host, Python can take longer to start than the options allow.
    def server(port: int) -> list[str]:
        return [STATIC_SERVER, str(port)]

    served = [Served("--watchdog -i2s", server), Served(f"--check '{STATIC_SERVER} ask PORT' -i2s", server)]
    # This one is stopped before it is ready. Its last sleep gives a wrong timeout the time to act.
    port = free_port()
    script = 'until [ -e stopped ]; do sleep 0.1; done; sleep 0.1; exec "$@"'
    late = Run("--ready --start-timeout=4s", sh(script, *server(port)))
    first = late.program()
    everyone = [pid for run in [*served, late] for pid in [run.pid, *descendants(run.pid)]]

    # Each pause is longer than every time that the options allow.
    send(SIGSTOP, everyone)
    time.sleep(4.5)
    write("stopped", "")
    send(signal.SIGCONT, everyone)
    time.sleep(4.5)

    assert pid_at(port) == first and "restarted" not in late.log()
    assert all(pid_at(run.port) == run.first and "restarted" not in run.log() for run in served)


def test_silent_program_is_warned_and_restarted_although_it_lives() -> None:
    run = Served("--watchdog --ready -i 1s")
    run.lives_on(3)
    run.tell("silent")
    first, second = run.first, run.next_instance()
    run.logged(f"instance 1 has pid {first}", f"instance 1 (pid {first}) silent for", "sent SIGTERM", "as instance 2")
    assert set(re.findall(r"pid (\d+)", run.log())) <= {str(first), str(second)}
    assert not re.search("SIGRT|sam_st|has not sent|for good", run.log())


def test_program_that_ignores_the_warning_is_killed_with_its_descendants() -> None:
    script = "trap '' TERM; setsid sleep 1000 & sleep 1000"
    run = Run("--check false --check-start 1ms -i 700ms --restart-limit 1/1min", sh(script))
    first = run.processes(sleeping=2)
    run.logged("check `false` exited 1", "still silent after", "restarted as instance 2")
    assert not any(map(is_alive, first))
    run.ends(-SIGKILL)


def test_warning_arrives_where_the_kernel_has_no_memory_for_its_sender() -> None:
    run = Run("--watchdog -i 500ms", sam_run=["prlimit", "--sigpending=0", SAM_RUN])
    run.logged("this instance has not sent WATCHDOG=1", "died of SIGTERM")


def test_slow_start_is_no_failed_check_and_can_be_waited_for() -> None:
    run = Run("--check 'echo >>tries; test -e up' --check-every=1h --check-start=1h")
    wait_for("three checks", lambda: len(read("tries")) >= 3)
    run.shown()
    waiting = Run(None, [SAM_STATUS, str(run.pid), "--wait", "1min"])
    assert capture(SAM_STATUS, str(run.pid), "--wait", "200ms").returncode == 1
    write("up", "")
    waiting.ends(0)
    assert "check" not in run.log()


def test_check_that_does_not_exist_is_told_at_once() -> None:
    Run("--check /nonexistent").logged("check `/nonexistent` exited 127, as for a command that is not found")


def test_check_that_takes_too_long_is_killed() -> None:
    run = Run("--check 'sleep 1000' --check-start 1ms -i 1s --warn-signal none --restart=never")
    run.ends(-SIGKILL, "check `sleep 1000` was killed after 500ms")


def test_check_that_takes_longer_than_the_interval_is_no_silence() -> None:
    runs = [Run("-i1s --check=true --check-every=1s"), Run("-i1s --check=true --check-every=2500ms"),
            Run("-i1s --check='sleep 1.5' --check-timeout=3s"),
            # Every second check fails.
            Run("-i3s --check-start=1ms --check='[ -e x ] && rm x || ! touch x'")]
    time.sleep(6)
    assert not any(re.search("silent|restarted", run.log()) for run in runs)


# A daemon, and a process in a group of its own whose parent waits for it.
@pytest.mark.parametrize("check", [
    "(setsid sleep 1000 & echo $! >>pids) & wait",
    "timeout 1000 sh -c 'echo $$ >>pids; exec sleep 1000'",
])
def test_processes_that_a_check_leaves_behind_end_with_it(check: str) -> None:
    Run(f"--check {shlex.quote(check)} --check-every 50ms --check-timeout 200ms")
    wait_for("three checks", lambda: len(read("pids").split()) > 3)
    wait_for_end(*map(int, read("pids").split()[:3]))


def mapping_space(size: int) -> str:
    """Returns code that maps address space, which a core dump visits page by page, with almost no memory behind it."""
    return ("import mmap, os, resource, signal, time\n"
            "resource.setrlimit(resource.RLIMIT_CORE, (-1, -1))\n"
            f"space = mmap.mmap(-1, {size}, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | 0x4000)  # MAP_NORESERVE\n"
            "space[0] = space[-1] = 1\n")


def space_dumped_in(seconds: float) -> int:
    """Returns the size of the address space that a core dump visits in about this much CPU time, up to 1 TiB."""
    size, limit, sample_seconds = 1 << 30, 1 << 40, 0.3
    while size < limit:
        before = os.times().children_system
        capture(PYTHON, "-c", f"{mapping_space(size)}os.abort()")
        measured = os.times().children_system - before
        if measured >= sample_seconds:
            return min(int(size * seconds / measured), limit)
        size *= 2
    return limit


def test_time_of_a_core_dump_is_no_silence() -> None:
    require(not read("/proc/sys/kernel/core_pattern").startswith("|"), "core files go to a program")
    # The dump has to end by itself, because Linux 6.12 visits all remaining pages even after SIGKILL.
    size = space_dumped_in(seconds=12)
    # The interval begins with READY=1, because on a busy host Python takes longer than that to start.
    crash = (f"{mapping_space(size)}"
             "print(time.monotonic(), flush=True)\n"
             f"{NOTIFY}"
             "os.kill(os.getpid(), signal.SIGSEGV)\n")
    run = Run("--ready --watchdog -i 1s", [PYTHON, "-c", crash, "READY=1"], {"SAM_CORE_GRACE": "3000"})
    begin = float(run.line())
    run.logged("silent for")
    assert time.monotonic() - begin >= 3
    run.logged("restarted")


def test_program_that_a_debugger_has_stopped_is_not_killed_on_request() -> None:
    ptrace, attach, detach = ctypes.CDLL(None).ptrace, 16, 17
    run = Run("--watchdog -i 500ms", env={"SAM_DEBUG_HOLD": "1"})
    main = run.program()
    require(ptrace(attach, main, None, None) == 0, "cannot trace processes")
    os.waitpid(main, 0)
    # Four intervals.
    time.sleep(2)
    assert is_alive(main) and "restarted" not in run.log()
    assert run.shown(well=False) == 1
    ptrace(detach, main, None, None)
    run.logged("restarted as instance 2")
