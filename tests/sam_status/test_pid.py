"""`sam-status --pid` waits for an instance that its supervisor has not published yet, and for nothing else."""

import os
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import capture, read, require, sh, wait_for
from harness.paths import PREFIX, PYTHON, SAM_STATUS
from harness.processes import wait_for_end
from harness.python_package import run_python
from harness.run import IDLE, Run
from harness.servers import IS_ROOT

NOT_FOUND = 3
CAP_SYS_PTRACE = 19

# A fork handler holds the supervisor up after each fork, for as long as the file `hold` exists.
SLOW_SUPERVISOR = r"""
#include <corosync/sam.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

static void hold(void)
{
    while (access("hold", F_OK) == 0)
        usleep(1000);
}

int main(void)
{
    pthread_atfork(NULL, hold, NULL);
    if (sam_initialize(0, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(NULL) != CS_OK || sam_start() != CS_OK)
        return 1;
    dprintf(STDOUT_FILENO, "%d\n", (int)getpid());
    return pause();
}
"""


def restart_without_publishing(delay):
    """Returns a program whose second instance runs while its supervisor is held up, and the pid of that instance."""
    compiled = capture("cc", "-xc", "-", "-pthread", f"-I{PREFIX}/include", f"-L{PREFIX}/lib", "-lsam", "-o", "slow",
                       input=SLOW_SUPERVISOR)
    assert compiled.returncode == 0, compiled.stderr
    run = Run(None, ["./slow"], {"SAM_STANDBY": "0", "SAM_RESTART_DELAY": delay})
    first = int(run.line())
    run.shown(state="running", pid=first)

    Path("hold").touch()
    os.kill(first, SIGKILL)
    return run, int(run.line())


def ask_for_pid(program):
    """Starts `sam-status --pid`, and waits until it pauses between two searches, or has exited."""
    query = Run(None, [SAM_STATUS, "--pid", str(program)])
    wait_for("the first search", lambda: query.process.poll() is not None or is_sleeping(query.pid))
    return query


def is_sleeping(pid):
    # With one pid to search for, sam-status starts no thread, and nothing else puts it to sleep.
    return "(sam-status) S " in read(f"/proc/{pid}/stat")


@pytest.mark.parametrize("delay", ["0", "50ms"])
def test_instance_that_runs_before_it_is_published_is_named(delay):
    run, second = restart_without_publishing(delay)
    query = ask_for_pid(run.pid)

    Path("hold").unlink()

    assert query.output() == f"{second}\n"
    query.ends(0)


def test_wait_for_a_supervisor_that_publishes_nothing_has_an_end():
    run, _ = restart_without_publishing("0")

    ask_for_pid(run.pid).ends(NOT_FOUND, "has no instance at the moment")


def test_restart_delay_is_not_waited_for():
    run = Run("--restart-delay 1h", ["false"])
    run.shown(state="delayed")
    query = ask_for_pid(run.pid)

    # A second search would not find the program at all.
    run.stop()

    query.ends(NOT_FOUND, 'its state is "delayed"')


def test_next_instance_is_not_named_while_a_worker_drains():
    worker = f"trap 'echo draining; until [ -e drained ]; do sleep 0.01; done; exit' TERM; {IDLE}"
    run = Run("--stop-timeout 1h", sh(f"({worker}) & exec sleep 1000"))
    run.says("ready")
    run.shown(state="running")
    os.kill(run.program(), SIGTERM)
    run.says("draining")
    run.shown(state="stopping", pid=None)
    query = ask_for_pid(run.pid)

    Path("drained").touch()

    query.ends(NOT_FOUND, 'its state is "stopping"')


def test_daemon_is_not_waited_for_while_sam_run_looks_for_it():
    # sam-run looks for a successor in the same way whenever a main process exits with 0 and leaves a child.
    run = Run("--pid-file pid --start-timeout 1h", sh("sleep 1000 & echo $! >daemon; echo $$"))
    wait_for_end(int(run.line()))
    run.logged("has pid")
    run.shown(state="starting", pid=None)
    query = ask_for_pid(run.pid)

    Path("daemon").rename("pid")

    query.ends(NOT_FOUND, 'its state is "starting"')
    run.shown(state="running", pid=int(read("pid")))


def test_next_instance_is_not_named_while_the_supervisor_looks_for_a_daemonized_child():
    # The worker could be a daemon, so the restart waits for its exit, for up to one interval.
    run = run_python("""
        with sam.register(3600) as instance:
            if instance.id > 1:
                signal.pause()
            if os.fork() == 0:
                while not os.path.exists("drained"):
                    time.sleep(0.01)
            os._exit(0)
    """)
    run.shown(state="starting", pid=None)
    query = ask_for_pid(run.pid)

    Path("drained").touch()

    query.ends(NOT_FOUND, 'its state is "starting"')
    run.shown(state="running", instance=2)


@pytest.mark.parametrize("launcher", [[], ["setpriv", "--bounding-set=-sys_ptrace", "--inh-caps=-all"]],
                         ids=["as-it-is", "without"])
def test_message_for_a_missing_program_names_the_capability_only_if_root_lacks_it(launcher):
    require(IS_ROOT or not launcher, "only root can give a program rights, or become another user")
    probe = capture(*launcher, PYTHON, "-c", "print(open('/proc/self/status').read().split('CapEff:')[1].split()[0])")
    require(probe.returncode == 0, "no privilege for dropping a capability")
    has_capability = int(probe.stdout, 16) >> CAP_SYS_PTRACE & 1

    result = capture(*launcher, SAM_STATUS, "--pid", f"missing-{os.getpid()}")

    assert result.returncode == NOT_FOUND
    assert ("CAP_SYS_PTRACE" in result.stderr) == (IS_ROOT and not has_capability)
