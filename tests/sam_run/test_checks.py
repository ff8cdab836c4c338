"""What the command of --check is given, what is logged of it, and how long it may fail at the start."""

import os
import shutil

from harness.basics import read, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.run import NOTIFY, Run


def test_check_gets_the_pid_of_the_main_process() -> None:
    run = Run("--check 'echo $MAINPID >new; mv new seen'")
    assert wait_for("the check", lambda: read("seen")) == f"{run.program()}\n"


def test_last_line_of_a_failed_check_is_logged_with_control_characters_escaped() -> None:
    run = Run("--check 'echo first; printf \"pool \\033[2J is empty\\n\\n\" >&2\nexit 1' --check-start 1ms -i 4s")
    run.logged(">&2\\nexit 1` exited 1: pool \\u{1b}[2J is empty\n")
    assert "\x1b" not in run.log()


def test_characters_that_reorder_text_are_escaped_wherever_they_come_from() -> None:
    override = "\u202e"
    os.symlink(shutil.which("sleep"), f"a{override}b")
    program = sh(f'"$@" STATUS=c{override}d; ./a{override}b 1000 & wait', PYTHON, "-c", NOTIFY)
    run = Run(f"--check 'echo e{override}f; exit 1' --check-start 1s -i 2s", program)
    run.logged("exited 1: e\\u{202e}f", 'last status: "c\\u{202e}d"', "left behind: a\\u{202e}b")


def test_diagnosis_keeps_the_combining_marks_of_the_check_and_the_status() -> None:
    hindi, thai = "सेवा तैयार नहीं है", "ไม่มีฐานข้อมูล"
    program = sh(f'"$@" STATUS={thai}; touch notified; exec sleep 1000', PYTHON, "-c", NOTIFY)
    run = Run(f"--check 'test -e notified || exit 0; echo {hindi}; exit 1' -i 2s", program)
    run.logged(f'the check exited 1: "{hindi}"', f'last status: "{thai}"')


def test_check_that_prints_without_end_is_killed_and_uses_no_memory() -> None:
    # 100 MB for every process, which `yes` would fill in a fraction of the time.
    run = Run("--check yes --check-start 1ms -i 2s", sam_run=["prlimit", "--as=100000000", SAM_RUN])
    run.logged("check `yes` was killed after 1s", "restarted as instance 2")


def test_ready_does_not_make_a_program_healthy_whose_check_has_never_passed() -> None:
    run = Run("--check 'test -e up'", sh('"$@" READY=1; "$@" MAINPID=999999999; exec sleep 1000', PYTHON, "-c", NOTIFY))
    # The agent has handled both messages.
    run.logged("ignored MAINPID=")
    assert run.status()["state"] == "starting"
    os.mknod("up")
    assert run.shown(state="running") == 0
