"""A process exits while strace or a debugger is attached, which gets the exit status before the parent does."""

import os
import subprocess
import time
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import cleanup, read, require_real_time, require_strace, sh
from harness.paths import PYTHON, SAM_RUN
from harness.preload import build_preload
from harness.processes import trace, wait_for_end, wait_for_sleep, wait_for_zombie
from harness.run import AGENT, GUARD, Run


def exit_while_traced(options, code, **more):
    """Makes a program exit with this process as its tracer. Returns the run, and the pid of the zombie."""
    run = Run(options, sh(f"echo $$; read line; exit {code}"), stdin=subprocess.PIPE, **more)
    program = int(run.line())
    trace(program)

    run.process.stdin.close()
    wait_for_zombie(program)
    return run, program


@pytest.mark.parametrize(("options", "code"), [("--restart never", 7), ("--restart on-failure --check true", 0)])
def test_status_counts_if_the_tracer_passes_it_on_a_moment_later(options, code):
    run, program = exit_while_traced(options, code)

    time.sleep(0.05)
    os.waitpid(program, 0)

    run.ends(code, "the supervisor ends")
    assert "restarted" not in run.log()


def test_tracer_that_keeps_the_status_does_not_hold_up_sam_run():
    run, _program = exit_while_traced("--restart never", 7)

    run.ends(1, "its status is unknown")


@pytest.mark.parametrize("threads", [0, 1])
def test_dead_leftover_that_a_tracer_keeps_does_not_get_the_time_to_save(threads):
    code = f"""import os, sys, threading, time
for _ in range({threads}):
    threading.Thread(target=time.sleep, args=[1000]).start()
print(os.getpid(), flush=True)
sys.stdin.read()
os._exit(0)"""
    run = Run("--restart never --stop-timeout 1h", sh('"$@"; echo over', PYTHON, "-c", code), stdin=subprocess.PIPE)
    leftover = int(run.line())
    for thread in os.listdir(f"/proc/{leftover}/task"):
        trace(int(thread))
        if int(thread) != leftover:
            # The process cannot be reaped before its tracer has reaped its threads.
            cleanup.callback(os.waitpid, int(thread), os.WNOHANG)
    run.process.stdin.close()
    wait_for_end(leftover)

    os.kill(run.program(), SIGTERM)

    run.ends(-SIGTERM)
    assert "waiting up to" not in run.log()


def test_wait_for_the_tracer_is_not_taken_for_a_hang():
    require_real_time()
    # The wait lasts longer than two intervals. The priority keeps a busy host from delaying the checks.
    real_time = ["chrt", "--fifo", "10"]

    run, _program = exit_while_traced("--restart never --check true --interval 200ms", 7, sam_run=[*real_time, SAM_RUN])

    run.logged("its status is unknown")
    assert "silent" not in run.log().partition("its status is unknown")[0]


def end_job_with_traced_agent(env=None):
    """Keeps the status of the agent until the guard sleeps, and expects sam-run to exit with the job's status then."""
    run = Run("--restart never", sh("read line; exit 7"), env, stdin=subprocess.PIPE)
    chain = run.chain()
    trace(chain[AGENT])

    run.process.stdin.close()
    wait_for_zombie(chain[AGENT])

    wait_for_sleep(chain[GUARD])
    os.waitpid(chain[AGENT], 0)
    run.ends(7)


def test_guard_sleeps_while_a_tracer_keeps_the_status_of_the_agent():
    end_job_with_traced_agent()


def test_guard_notices_the_exit_of_the_agent_without_sigchld():
    end_job_with_traced_agent({"LD_PRELOAD": build_preload("lost_sigchld")})

    assert os.path.exists("loses-sigchld")


def test_supervisor_sleeps_while_a_tracer_keeps_the_status_of_a_killed_worker():
    require_strace()
    code = """import ctypes, os, time
sam, no_interval, restart = ctypes.PyDLL("libsam.so.4"), 0, 2
assert sam.sam_initialize(no_interval, restart) == sam.sam_register(None) == 1
if os.path.exists("started"):
    os._exit(7)
open("started", "w").close()
assert sam.sam_start() == 1
worker = os.fork() or time.sleep(1000)
print(os.getpid(), worker, flush=True)
time.sleep(1000)"""
    strace = ["strace", "-o", "calls", "-e", "trace=/^ppoll"]
    run = Run(None, [*strace, PYTHON, "-c", code], {"SAM_KILL_GROUP": "1"})
    instance, worker = map(int, run.line().split())
    trace(worker)

    os.kill(instance, SIGKILL)

    run.ends(7, "1 process could not be ended", "restarted as instance 2")
    # The supervisor waits for a second, and looks once in each millisecond.
    assert 0 < read("calls").count("ppoll") < 1100
