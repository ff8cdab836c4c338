"""A daemon that saves without heartbeats at a stop keeps its data, as it does with corosync's libsam."""

import os
import time
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGTERM

import pytest
from harness.basics import capture, require, wait_for
from harness.processes import is_alive, stop, wait_for_end
from harness.terminal import Terminal

from drop_in.finishing import BOTH_LIBRARIES, INTERVAL, SILENT, Finishing, stopped
from drop_in.requirements import PRIVILEGE_CHECKS, succeeds


def sockets_of(pid):
    return {link for fd in Path(f"/proc/{pid}/fd").iterdir() if (link := os.path.realpath(fd)).count("socket:")}


@pytest.mark.parametrize("library", BOTH_LIBRARIES)
@pytest.mark.parametrize("words", [[], ["callback"]], ids=["heartbeats", "callback"])
def test_silent_save_outlasts_two_intervals(build, library, words):
    daemon = Finishing(build, *words, library=library)

    # corosync's supervisor dies of the signal without forwarding it, so there both processes get it.
    os.kill(daemon.pid, SIGTERM)
    if library == "theirs":
        daemon.ends(-SIGTERM)
        os.kill(daemon.instance, SIGTERM)
    time.sleep(3.2 * INTERVAL)
    Path("finish").touch()

    said = daemon.output().split()
    assert [word for word in said if word != "unhealthy"] == ["saving", "saved"]
    if library == "ours":
        assert said.count("unhealthy") == len(words)
        daemon.ends(0, SILENT)
        assert "health check" not in daemon.log()


def test_status_shows_the_time_that_a_silent_save_has_left(build):
    daemon = stopped(build, env={"SAM_SHUTDOWN_TIME": "1h"})

    # Without that time, the supervisor would be overdue after two intervals and a second.
    wait_for("a long silence", lambda: daemon.status()["heartbeat_age_ms"] > (2 * INTERVAL + 1.2) * 1000)

    status = daemon.status()
    assert status["state"] == "told to end"
    assert 3_000_000 < status["time_left_ms"] < 3_600_000


def test_supervisor_that_is_stopped_past_the_time_is_not_watched(build):
    daemon = stopped(build, env={"SAM_SHUTDOWN_TIME": "4s"})
    wait_for("the time in sam-status", lambda: daemon.status()["time_left_ms"] > INTERVAL * 1000)

    stop(daemon.pid)

    daemon.shown(state="not watched", time_left_ms=0)


@pytest.mark.parametrize(("setting", "earliest"), [("0", 0), ("2500ms", 2.5)])
def test_hung_shutdown_is_warned_once_its_time_is_up(build, setting, earliest):
    began = time.monotonic()
    daemon = stopped(build, env={"SAM_SHUTDOWN_TIME": setting})

    daemon.ends(-SIGTERM, "(limit 1000), sent SIGTERM")

    assert time.monotonic() >= began + earliest
    assert (SILENT in daemon.log()) == (setting != "0")


def test_callback_warns_again_once_the_time_is_up(build):
    daemon = stopped(build, "callback", env={"SAM_SHUTDOWN_TIME": "1ms"})

    daemon.ends(-SIGTERM, "failed its health check")


def test_second_ctrl_c_ends_the_time(build):
    terminal = Terminal(["env", "--default-signal", "SAM_SHUTDOWN_TIME=1h", str(build / "finishing")])
    terminal.see("ready")
    terminal.type("\x03", "saving")
    terminal.see(SILENT)

    terminal.type("\x03", "sent SIGTERM")


def test_repeated_signal_from_a_process_does_not_end_the_time(build):
    daemon = Finishing(build)

    os.kill(daemon.pid, SIGINT)
    daemon.says("saving")
    os.kill(daemon.pid, SIGINT)
    daemon.logged(SILENT)

    Path("finish").touch()
    daemon.says("saved")


@pytest.mark.parametrize(("words", "env"), [([], {}), (["no-root"], {}), ([], {"SAM_HANG_SIGNAL": "ALRM"})],
                         ids=["plain", "no root", "hang signal"])
def test_silent_instance_dies_with_a_killed_supervisor(build, words, env):
    require(not words or succeeds(PRIVILEGE_CHECKS["setuid"]), "no privilege for becoming another user")
    # After SIGINT, the handler is still there for the SIGTERM that reports the death of the supervisor.
    daemon = Finishing(build, *words, env=env)
    os.kill(daemon.pid, SIGINT)
    daemon.logged(SILENT)

    daemon.end_by(SIGKILL)

    wait_for_end(daemon.instance)


def test_hung_instance_dies_of_its_warning_signal_if_the_supervisor_is_killed_in_the_second_interval(build):
    daemon = Finishing(build, env={"SAM_WARN_SIGNAL": "RTMIN"})
    os.kill(daemon.pid, SIGINT)
    daemon.logged("SIGRTMIN follows if the supervisor dies")

    daemon.end_by(SIGKILL)

    wait_for_end(daemon.instance)


def test_save_that_handles_its_warning_signal_survives_a_supervisor_that_is_killed_in_the_second_interval(build):
    # The harmless hang signal keeps the save alive if a busy host delays the kill beyond that interval.
    daemon = stopped(build, by=SIGINT, env={"SAM_WARN_SIGNAL": "USR2", "SAM_HANG_SIGNAL": "CONT", "SAM_HANG_GRACE": "1h"})
    daemon.logged("SIGUSR2 follows if the supervisor dies")

    daemon.end_by(SIGKILL)

    Path("finish").touch()
    daemon.says("saved")


@pytest.mark.parametrize("hang_signal", ["CONT", "USR2"], ids=["harmless", "handled"])
def test_save_survives_a_killed_supervisor_within_the_grace_of_a_hang_signal(build, hang_signal):
    daemon = Finishing(build, env={"SAM_HANG_SIGNAL": hang_signal, "SAM_HANG_GRACE": "1h"})
    os.kill(daemon.pid, SIGINT)
    daemon.says("saving")
    daemon.logged(f"SIG{hang_signal} follows if the supervisor dies")

    daemon.end_by(SIGKILL)

    Path("finish").touch()
    daemon.says("saved")


def test_instance_that_sends_heartbeats_again_survives_a_killed_supervisor(build):
    daemon = Finishing(build)
    os.kill(daemon.pid, SIGINT)
    daemon.says("saving")
    daemon.logged(SILENT)
    while_tied = sockets_of(daemon.pid)

    Path("resume").touch()
    wait_for("the supervisor to close the tie", lambda: len(while_tied - sockets_of(daemon.pid)) == 2)
    daemon.end_by(SIGKILL)

    assert is_alive(daemon.instance)
    Path("finish").touch()
    daemon.says("saved")


def test_supervisor_without_free_descriptors_says_that_the_instance_would_survive_it(build):
    daemon = Finishing(build)
    daemon.logged("instance 1")
    assert capture("prlimit", f"--pid={daemon.pid}", "--nofile=8:").returncode == 0

    os.kill(daemon.pid, SIGTERM)

    daemon.logged(SILENT, "would survive the supervisor after all")
    Path("finish").touch()
    daemon.says("saving", "saved")
