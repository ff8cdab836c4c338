"""sam-run holds off the supervisor while it waits for the status of a launcher. That must not affect the daemon."""

import os
import subprocess
import time

import pytest
from harness.basics import require, require_real_time
from harness.paths import PYTHON, SAM_RUN
from harness.processes import detach, trace, wait_for_sleep, wait_for_zombie
from harness.run import AGENT, GUARD, Run

# The launcher exits at the end of its input. The daemon is ready by then, so sam-run adopts it without sleeping first.
PROGRAM = """import os, time
if os.fork() == 0:
    os.setsid()
    print(os.getppid(), os.getpid(), flush=True)
    time.sleep(1000)
os.read(0, 1)
os._exit(0)"""


class Daemonizing(Run):
    def __init__(self, options="", **more):
        super().__init__(options, [PYTHON, "-c", PROGRAM], stdin=subprocess.PIPE, **more)
        self.launcher, self.daemon = map(int, self.line().split())
        chain = self.chain()
        self.guard, self.agent = chain[GUARD], chain[AGENT]

    def end_launcher(self):
        self.process.stdin.close()

    def end_traced_launcher(self):
        """Ends the launcher, and passes its status on a moment later."""
        self.end_launcher()
        wait_for_zombie(self.launcher)
        time.sleep(0.05)
        os.waitpid(self.launcher, 0)

    def state_after_adoption(self):
        """Looks only once, because the agent's poll for the end of a hold would correct a wrong state after a second."""
        self.logged(f"with pid {self.daemon} is the main process of the program now")
        wait_for_sleep(self.agent, self.guard)

        status = self.status()
        assert status["pid"] == self.daemon
        return status["state"]


def real_time_sam_run(cpu_count):
    require_real_time()
    cpus = sorted(os.sched_getaffinity(0))[:cpu_count]
    require(len(cpus) == cpu_count, "there is only one CPU")
    return ["taskset", "--cpu-list", ",".join(map(str, cpus)), "chrt", "--fifo", "10", SAM_RUN]


@pytest.mark.parametrize("cpu_count", [1, 2])
def test_daemon_of_a_real_time_launcher_is_running(cpu_count):
    run = Daemonizing(sam_run=real_time_sam_run(cpu_count))

    run.end_launcher()

    assert run.state_after_adoption() == "running"


def test_daemon_of_a_traced_launcher_is_running():
    run = Daemonizing()
    trace(run.launcher)

    run.end_traced_launcher()

    assert run.state_after_adoption() == "running"


def test_daemon_is_held_by_a_debugger_that_follows_forks_until_it_detaches():
    run = Daemonizing(env={"SAM_DEBUG_HOLD": "1"})
    trace(run.launcher)
    trace(run.daemon)

    run.end_traced_launcher()

    assert run.state_after_adoption() == "held by a debugger"
    detach(run.daemon)
    run.shown(pid=run.daemon, state="running")


def test_exit_of_a_real_time_launcher_is_no_heartbeat_with_several_cpus():
    run = Daemonizing("--watchdog --interval 1h", sam_run=real_time_sam_run(2))
    time.sleep(1)
    time_left_ms = run.status()["time_left_ms"]

    run.end_launcher()

    run.shown(pid=run.daemon, state="starting")
    assert run.status()["time_left_ms"] <= time_left_ms
