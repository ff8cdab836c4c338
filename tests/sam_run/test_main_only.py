"""With --notify-access main-only, only the messages of the main process count."""

import os
import shutil
from signal import SIGKILL

import pytest
from harness.basics import capture, read, require, sh
from harness.paths import PREFIX, SAM_RUN
from harness.run import Run
from harness.servers import IS_ROOT

from .runner import Runner
from .test_notifications import service_manager

MAIN_ONLY = "--notify-access main-only"


@pytest.mark.parametrize("options", ["", "--ready --watchdog -i 1h", "--check true --stop-timeout 1ms"])
@pytest.mark.parametrize("message", ["STOPPING=1", "MAINPID={helper}", "WATCHDOG=trigger"])
def test_message_of_a_helper_is_ignored_silently(options, message):
    run = Runner(f"{MAIN_ONLY} {options}", "runner:READY=1\nWATCHDOG=1", f"helper:{message}")

    run.shown(state="running", instance=1, pid=run.pids["runner"])
    os.kill(run.pids["runner"], SIGKILL)

    run.logged(f"(pid {run.pids['runner']}) died of SIGKILL and is restarted")
    assert "ignored" not in run.log()


def test_only_messages_of_the_main_process_are_relayed():
    name, hear = service_manager()

    Runner(MAIN_ONLY, "helper:STATUS=theirs", "runner:STATUS=ours", env={"NOTIFY_SOCKET": f"@{name}"})

    assert "theirs" not in "".join(hear("STATUS=ours"))


def test_main_process_can_name_a_successor_and_is_then_ignored():
    run = Runner(MAIN_ONLY, "server:MAINPID={server}", "runner:MAINPID={server}", "runner:WATCHDOG=trigger")

    run.shown(state="running", instance=1, pid=run.pids["server"])
    assert "WATCHDOG=trigger" not in run.log()


@pytest.mark.parametrize(("option", "message"), [("--ready", "READY=1"), ("--watchdog", "WATCHDOG=1")])
def test_ignored_message_is_logged_once_while_the_first_one_is_awaited(option, message):
    run = Runner(f"{MAIN_ONLY} {option}", f"server:{message}", f"other:{message}")

    run.logged(f"ignored a notification of pid {run.pids['server']}: {option} is waiting for {message}, which {MAIN_ONLY}")
    assert run.log().count("ignored") == 1
    assert run.status()["state"] == "starting"


@pytest.mark.parametrize("barrier", ["BARRIER=1", "BARRIER=1\n"])
def test_lone_barrier_is_not_logged(barrier):
    run = Runner(f"{MAIN_ONLY} --ready", f"helper:{barrier}", "runner:READY=1")

    run.shown(state="running")
    assert "ignored" not in run.log()


def test_systemd_notify_of_root_speaks_for_its_script():
    require(shutil.which("systemd-notify"), "systemd-notify is not installed")
    has_sys_admin = IS_ROOT and capture("unshare", "--uts", "true").returncode == 0
    require(has_sys_admin, "no privilege for sending in the name of another process")

    run = Run(f"{MAIN_ONLY} --ready", sh("systemd-notify --status=loading; systemd-notify --ready; exec sleep 1000"))

    run.shown(state="running")
    assert "ignored" not in run.log()


def test_help_and_completions_offer_the_value():
    assert "main-only" in capture(SAM_RUN, "--help").stdout
    for path in ["bash-completion/completions/sam-run", "zsh/site-functions/_sam-run", "fish/vendor_completions.d/sam-run.fish"]:
        assert "main main-only all" in read(f"{PREFIX}/share/{path}"), path
