"""`sam-status --wait --started` succeeds after sam_start, and gives up on a pid whose process has exited."""

import os
import re
import shutil
from pathlib import Path

import pytest
from harness.basics import PATIENCE, capture, require, sh, wait_for
from harness.paths import PREFIX, REPOSITORY, SAM_STATUS
from harness.processes import is_alive, wait_for_end
from harness.run import SLEEP, Run, public_copy, sam_run_in_pid_namespace
from harness.servers import IS_ROOT

NOT_STARTED = 1
NOT_FOUND = 3
NAME = f"loader-{os.getpid()}"

# Takes each step once the file of that name exists, and exits if the file "fail" does. Its argument can be "callback" or "daemon".
LOADER = r"""
#include <corosync/sam.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void await(const char *file)
{
    while (access(file, F_OK) != 0) {
        if (access("fail", F_OK) == 0)
            exit(1);
        usleep(1000);
    }
}

static int check(void)
{
    return 0;
}

int main(int argc, char **argv)
{
    const char *mode = argv[argc - 1];

    if (strcmp(mode, "daemon") == 0 && daemon(1, 1) != 0)
        return 1;
    await("register");
    if (sam_initialize(600000, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(NULL) != CS_OK)
        return 1;
    if (strcmp(mode, "callback") == 0 && sam_hc_callback_register(check) != CS_OK)
        return 1;
    await("start");
    return sam_start() != CS_OK || pause();
}
"""


@pytest.fixture(autouse=True)
def loader():
    compiled = capture("cc", "-xc", "-", f"-I{PREFIX}/include", f"-L{PREFIX}/lib", "-lsam", "-o", NAME, input=LOADER)
    assert compiled.returncode == 0, compiled.stderr


def touch(*files):
    for file in files:
        Path(file).touch()


def begin_wait(*programs, time="1h"):
    return Run(None, [SAM_STATUS, "--wait", time, "--started", *map(str, programs)])


def keeps_waiting(command):
    """Waits until the command has searched several more times, and fails if it exits instead."""
    def pauses():
        assert command.process.poll() is None, command.log()
        status = Path(f"/proc/{command.pid}/status").read_text()
        return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", status, re.MULTILINE)[1])

    before = pauses()
    wait_for("more searches", lambda: pauses() > before + 4)


@pytest.mark.parametrize("mode", ["heartbeats", "callback"])
@pytest.mark.parametrize("selection", ["pid", "name"])
def test_wait_lasts_until_sam_start(selection, mode):
    run = Run(None, [f"./{NAME}", mode])
    program = str(run.pid) if selection == "pid" else NAME
    command = begin_wait(program)
    keeps_waiting(command)

    touch("register")
    run.shown(state="registered")
    keeps_waiting(command)
    assert capture(SAM_STATUS, "--wait", "1h", program, timeout=PATIENCE).returncode == 0

    touch("start")
    command.ends(0)
    assert " running " in command.output()


@pytest.mark.parametrize("is_reaped", [False, True], ids=["zombie", "gone"])
@pytest.mark.parametrize("steps", [[], ["register"]], ids=["unregistered", "registered"])
def test_exit_ends_the_wait_for_a_pid_but_not_for_a_name(steps, is_reaped):
    touch(*steps)
    run = Run(None, [f"./{NAME}"])
    by_pid, by_name = begin_wait(run.pid), begin_wait(NAME)
    keeps_waiting(by_pid)

    touch("fail")
    if is_reaped:
        run.ends(1)

    by_pid.ends(NOT_FOUND, f'no supervised program "{run.pid}" found')
    keeps_waiting(by_name)


@pytest.mark.parametrize("number", [0, 2**31 - 1])
def test_pid_that_no_process_can_have_is_not_waited_for(number):
    begin_wait(number).ends(NOT_FOUND)


@pytest.mark.parametrize(("steps", "message"), [
    ([], "has not started in time: it is running, but has not called sam_register"),
    (["register"], "has not started in time: it has not called sam_start"),
], ids=["unregistered", "registered"])
def test_program_that_has_not_started_in_time_gives_1(steps, message):
    touch(*steps)
    run = Run(None, [f"./{NAME}"])
    if steps:
        run.shown(state="registered")

    command = begin_wait(run.pid, time="1ms")

    command.ends(NOT_STARTED, message)
    assert len(command.log().splitlines()) == 1
    assert is_alive(run.pid)


def test_name_that_is_not_found_in_time_gives_3():
    begin_wait(NAME, time="1ms").ends(NOT_FOUND)


def test_program_that_is_named_like_an_exited_pid_is_waited_for():
    number = str(2**31 - 2)
    touch("register")
    Run(None, [f"./{NAME}"], {"SAM_NAME": number}).shown(state="registered")
    command = begin_wait(number)
    keeps_waiting(command)

    touch("start")

    command.ends(0)


def test_daemon_that_forks_before_it_registers_needs_its_name():
    touch("register", "start")
    run = Run(None, [f"./{NAME}", "daemon"])
    wait_for_end(run.pid)

    begin_wait(run.pid).ends(NOT_FOUND)
    begin_wait(NAME).ends(0)


def test_program_under_sam_run_has_started_once_it_is_running():
    run = Run("--check 'test -e start' --check-every 50ms --interval 1h", SLEEP)
    run.shown(state="starting")
    begin_wait(run.pid, time="1ms").ends(NOT_STARTED, 'has not started in time: its state is "starting"')

    touch("start")

    begin_wait(run.pid).ends(0)


def test_process_that_proc_hides_does_not_count_as_exited():
    require(IS_ROOT, "only root can give a program rights, or become another user")
    *unshare, _ = sam_run_in_pid_namespace("--fork", "--mount", "--kill-child")
    hide = "mount -t proc -o hidepid=2 proc /proc"
    require(capture(*unshare, *sh(hide)).returncode == 0, "cannot mount file systems")
    as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    script = f"{hide}; sleep 1000 & {as_nobody} {public_copy(SAM_STATUS)} --wait 1ms --started $!"

    Run(None, [*unshare, *sh(script)]).ends(NOT_STARTED, "it is running")


@pytest.mark.parametrize(("steps", "status"), [(["register", "start"], 0), (["register", "fail"], NOT_FOUND), (["fail"], NOT_FOUND)])
def test_start_script_of_the_guide(steps, status):
    guide = (REPOSITORY / "docs/operations.md").read_text()
    [script] = [block for block in re.findall(r"```sh\n(.*?)```", guide, re.DOTALL) if "--started" in block]
    shutil.copy(NAME, "daemon")
    touch(*steps)

    Run(None, sh(script), {"PATH": f"{PREFIX}/bin:{os.environ['PATH']}", "SAM_NAME": NAME}).ends(status)
