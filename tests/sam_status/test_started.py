"""`sam-status --wait --started` succeeds after sam_start, and gives up on a pid whose process has exited."""

import os
import re
import shutil
from pathlib import Path
from signal import SIGKILL

import pytest
from harness.basics import PATIENCE, capture, require, sh, wait_for
from harness.paths import PREFIX, PYTHON, REPOSITORY, SAM_STATUS
from harness.processes import is_alive, wait_for_end
from harness.run import SLEEP, Run, public_copy, sam_run_in_pid_namespace
from harness.servers import IS_ROOT

NOT_STARTED = 1
NOT_FOUND = 3
# How many searches show that a command keeps waiting.
SEARCHES = 4
NAME = f"loader-{os.getpid()}"

# Takes each step once the file of that name exists, and exits if the file "fail" does. Its first argument can be "callback" or
# "daemon". Or, in place of sam_start, "give-up" finalizes, and "upgrade" also executes the program again without that argument.
# "done" finalizes after sam_start.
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
    const char *mode = argc > 1 ? argv[1] : "";

    if (strcmp(mode, "daemon") == 0 && daemon(1, 1) != 0)
        return 1;
    await("register");
    if (sam_initialize(600000, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(NULL) != CS_OK)
        return 1;
    if (strcmp(mode, "callback") == 0 && sam_hc_callback_register(check) != CS_OK)
        return 1;
    if (strcmp(mode, "upgrade") == 0) {
        argv[1] = argv[0];
        return sam_finalize() != CS_OK || execv(argv[0], argv + 1) != 0;
    }
    if (strcmp(mode, "give-up") == 0) {
        sam_finalize();
        await("never");
    }
    await("start");
    if (sam_start() != CS_OK || (strcmp(mode, "done") == 0 && sam_finalize() != CS_OK))
        return 1;
    return pause();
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


@pytest.mark.parametrize("mode", ["heartbeats", "callback"])
@pytest.mark.parametrize("selection", ["pid", "name"])
def test_wait_lasts_until_sam_start(selection, mode):
    run = Run(None, [f"./{NAME}", mode])
    program = str(run.pid) if selection == "pid" else NAME
    command = begin_wait(program)
    command.keeps_polling(SEARCHES)

    touch("register")
    run.shown(state="registered")
    command.keeps_polling(SEARCHES)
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
    by_pid.keeps_polling(SEARCHES)

    touch("fail")
    if is_reaped:
        run.ends(1)

    by_pid.ends(NOT_FOUND, f'no supervised program "{run.pid}" found')
    by_name.keeps_polling(SEARCHES)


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


@pytest.mark.parametrize("arguments", [["give-up"], ["upgrade", "give-up"]], ids=["first version", "upgraded"])
def test_program_that_finalizes_without_sam_start_has_not_started(arguments):
    touch("register")
    run = Run(None, [f"./{NAME}", *arguments])
    wait_for("sam_finalize", lambda: capture(SAM_STATUS, NAME).stdout.count(" finalized ") == len(arguments))
    for program in [run.pid, NAME]:
        begin_wait(program, time="1ms").ends(NOT_STARTED, "it has called sam_finalize without sam_start")
    command = begin_wait(run.pid)
    command.keeps_polling(SEARCHES)

    touch("fail")

    command.ends(NOT_FOUND)


def test_program_that_finalizes_after_sam_start_has_started():
    touch("register", "start")
    run = Run(None, [f"./{NAME}", "done"])
    run.shown(state="finalized")

    begin_wait(run.pid, time="1ms").ends(0)


@pytest.mark.parametrize("upgrades", [1, 3])
def test_program_that_upgrades_itself_before_sam_start_has_started_when_its_newest_version_has(upgrades):
    touch("register")
    run = Run(None, [f"./{NAME}", *["upgrade"] * upgrades])
    by_pid, by_name = begin_wait(run.pid), begin_wait(NAME)
    by_pid.keeps_polling(SEARCHES)
    by_name.keeps_polling(SEARCHES)

    touch("start")

    by_pid.ends(0)
    by_name.ends(0)
    assert len(by_pid.output().splitlines()) == 2


def test_failing_program_gives_1_with_the_reason():
    run = Run("", SLEEP)
    for instance in [2, 3, 4]:
        os.kill(run.program(), SIGKILL)
        run.shown(instance=instance, state="running")

    begin_wait(run.pid, time="1ms").ends(NOT_STARTED, "does not count as started: it is failing", 'Its state is "running"')


# Replaces a process with a started program of the same pid, while the command is suspended.
PID_REUSE = f"""
set -e
sleep 1000 &
pid=$!
{SAM_STATUS} --wait 1h --started $pid &
command=$!
until ls -l /proc/$command/fd | grep -q pidfd; do sleep 0.01; done
kill -STOP $command

kill $pid
wait $pid || true
echo $((pid - 1)) >/proc/sys/kernel/ns_last_pid
./{NAME} &
[ $! = $pid ]
{SAM_STATUS} --wait 1h --started $pid

kill -CONT $command
wait $command
"""


def test_program_that_reuses_the_pid_does_not_pass_for_the_one_that_has_exited():
    *unshare, _ = sam_run_in_pid_namespace("--fork", "--mount-proc", "--kill-child")
    require(capture(*unshare, *sh("echo 9 >/proc/sys/kernel/ns_last_pid")).returncode == 0, "no privilege for choosing a pid")
    require(capture(PYTHON, "-c", "import os; os.pidfd_open(os.getpid())").returncode == 0, "the kernel has no pidfds")
    touch("register", "start")

    Run(None, [*unshare, *sh(PID_REUSE)]).ends(NOT_FOUND, "no supervised program")


def test_more_pids_can_be_waited_for_than_the_soft_limit_of_descriptors_allows():
    touch("register", "start")
    pids = [str(Run(None, [f"./{NAME}"]).pid) for _ in range(20)]

    Run(None, ["prlimit", "--nofile=20:", SAM_STATUS, "--wait", "1h", "--started", *pids]).ends(0)


def test_name_that_is_not_found_in_time_gives_3():
    begin_wait(NAME, time="1ms").ends(NOT_FOUND)


def test_program_that_is_named_like_an_exited_pid_is_waited_for():
    number = str(2**31 - 2)
    touch("register")
    Run(None, [f"./{NAME}"], {"SAM_NAME": number}).shown(state="registered")
    command = begin_wait(number)
    command.keeps_polling(SEARCHES)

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
