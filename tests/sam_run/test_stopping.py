"""STOPPING=1, SIGQUIT and the other reasons for which silence is excused. None may switch hang detection off."""

import os
import time
from pathlib import Path
from signal import SIGKILL, SIGQUIT, SIGTERM, SIGUSR1

import pytest
from harness.basics import sh, wait_for
from harness.paths import PYTHON
from harness.processes import descendants, send
from harness.run import NOTIFY, Run, acting

CHECK = "--check 'test ! -e stuck' -i 2s"
WATCHDOG = "--watchdog -i 2s"
HANG = "open('stuck', 'w')"
# Longer than the two intervals after which a silent program is killed.
PAST_THE_KILL = 5


def last_end(run: Run) -> dict:
    return wait_for("an exit", lambda: run.status()["last_end"])


@pytest.mark.parametrize("options", [WATCHDOG, CHECK])
def test_stopping_in_answer_to_the_warning_does_not_cancel_the_kill(options: str) -> None:
    run = acting(options, TERM="say('STOPPING=1')")
    Path("stuck").touch()
    run.logged("still silent after", "restarted as instance 2")
    assert "recovered" not in run.log().partition("restarted as")[0]


def test_extension_after_the_warning_postpones_the_kill_and_the_exit_is_still_a_hang() -> None:
    shutdown = f"say('STOPPING=1\\nEXTEND_TIMEOUT_USEC=600000000'); time.sleep({PAST_THE_KILL}); leave()"
    run = acting(f"{WATCHDOG} --restart never", TERM=shutdown)
    Path("stuck").touch()
    run.ends(124, "exited 0 after its silence")
    assert "recovered" not in run.log()


@pytest.mark.parametrize("options", [WATCHDOG, CHECK, ""])
def test_program_that_stops_by_itself_has_time_and_is_not_reported_as_healthy(options: str) -> None:
    run = acting(f"{options} --restart on-failure", USR1=f"say('STOPPING=1'); {HANG}", TERM="leave(3)", QUIT="leave()")
    os.kill(run.pid, SIGUSR1)
    assert run.shown(state="stopping", heartbeat_age_ms=None) == 1
    time.sleep(PAST_THE_KILL)
    os.kill(run.program(), SIGQUIT)
    run.ends(0)
    assert "silent" not in run.log()


def test_hang_is_noticed_after_an_entrypoint_has_run_a_temporary_server() -> None:
    script = '"$@" READY=1; "$@" STOPPING=1; "$@" READY=1; echo up; exec sleep 1000'
    run = Run(CHECK, sh(script, PYTHON, "-c", NOTIFY))
    run.says("up")
    assert run.shown(state="running") == 0
    Path("stuck").touch()
    run.logged("restarted as instance 2")


def test_thread_dump_of_a_hung_program_does_not_save_it() -> None:
    # The checks are rare, so that none of them is under way when the program hangs.
    run = acting("--check 'test ! -e stuck' -i 4s --check-every 2s --check-timeout 2s", QUIT="out('threads')", TERM="leave()")
    Path("stuck").touch()
    run.logged("exited 1")
    os.kill(run.pid, SIGQUIT)
    run.says("threads")
    # The clean exit is the answer to the warning, not to SIGQUIT.
    run.logged("exited 0 after its silence and is restarted")


@pytest.mark.parametrize("options", [WATCHDOG, CHECK, f"{CHECK} --end-signal QUIT"])
def test_program_that_drains_after_sigquit_is_neither_killed_nor_restarted(options: str) -> None:
    run = acting(options, QUIT=HANG, USR1="leave()")
    os.kill(run.pid, SIGQUIT)
    time.sleep(PAST_THE_KILL)
    assert run.shown(well=False) == 1
    os.kill(run.program(), SIGUSR1)
    run.ends(0)
    assert "silent" not in run.log()


def test_stopping_in_answer_to_sigquit_makes_any_exit_final() -> None:
    run = acting(WATCHDOG, QUIT="say('STOPPING=1')")
    os.kill(run.pid, SIGQUIT)
    run.shown(state="stopping")
    os.kill(run.program(), SIGKILL)
    run.ends(-SIGKILL)


def test_exit_after_a_thread_dump_that_the_program_has_survived_is_not_final() -> None:
    run = acting(WATCHDOG, QUIT=HANG, USR1="leave()")
    os.kill(run.pid, SIGQUIT)
    # A heartbeat right after SIGQUIT proves nothing, and sam-run's clock stands still while the host stalls.
    run.shown(state="stopping")
    Path("stuck").unlink()
    run.shown(state="running")

    os.kill(run.program(), SIGUSR1)

    run.says("up")


@pytest.mark.parametrize("variables", [{}, {"SAM_FORWARD_SIGNALS": "0"}])
def test_stop_that_is_sent_to_every_process_has_no_limit(variables: dict[str, str]) -> None:
    run = acting(WATCHDOG, variables, TERM=HANG, USR1="leave(7)")
    # A signal to a younger instance is forwarded whatever SAM_FORWARD_SIGNALS says.
    time.sleep(1)
    program = run.program()
    send(SIGTERM, [*descendants(run.pid), run.pid])
    time.sleep(PAST_THE_KILL)
    os.kill(program, SIGUSR1)
    run.ends(7)


def test_stop_timeout_kills_a_program_that_does_not_stop() -> None:
    run = acting(f"{WATCHDOG} --stop-timeout 500ms", TERM="say('STOPPING=1\\nEXTEND_TIMEOUT_USEC=600000000')")
    assert run.end_by(SIGTERM) == -SIGKILL
    run.logged("did not exit within --stop-timeout")


def test_longer_watchdog_usec_applies_at_once() -> None:
    job = f"say('WATCHDOG_USEC=600000000'); time.sleep({PAST_THE_KILL}); leave(7)"
    run = acting(f"{WATCHDOG} --restart never", USR1=job)
    os.kill(run.pid, SIGUSR1)
    run.ends(7)


def test_shorter_watchdog_usec_applies_at_once() -> None:
    run = acting("--watchdog -i 1h --restart-delay 1h", USR1="say('WATCHDOG_USEC=200000'); time.sleep(1000)")
    os.kill(run.pid, SIGUSR1)
    run.logged("silent for longer than its WATCHDOG_USEC")
    assert last_end(run)["reason"] == "silent"


@pytest.mark.parametrize("handlers", [{}, {"TERM": "say('WATCHDOG=1'); time.sleep(0.2); leave()"}])
def test_exit_that_the_warning_causes_is_recorded_as_a_hang(handlers: dict[str, str]) -> None:
    run = acting(f"{WATCHDOG} --restart on-failure --restart-delay 1h", **handlers)
    Path("stuck").touch()
    assert last_end(run)["reason"] == "silent"


@pytest.mark.parametrize("options", ["--restart never", "--restart-limit 1/1h"])
def test_giving_up_on_a_hung_program_that_exits_with_0_is_exit_status_124(options: str) -> None:
    run = acting(f"{WATCHDOG} {options}", TERM="leave()")
    Path("stuck").touch()
    run.ends(124)


@pytest.mark.parametrize(("options", "message"), [
    (WATCHDOG, "EXTEND_TIMEOUT_USEC=600000000"),
    (CHECK, "EXTEND_TIMEOUT_USEC=600000000"),
    (WATCHDOG, "WATCHDOG_USEC=0"),
])
def test_program_that_announces_a_long_job_completes_it(options: str, message: str) -> None:
    job = f"say('{message}'); {HANG}; time.sleep({PAST_THE_KILL}); leave(7)"
    run = acting(f"{options} --restart never", USR1=job)
    os.kill(run.pid, SIGUSR1)
    run.ends(7)
    assert "silent" not in run.log()


def test_hang_is_noticed_after_an_extension_has_expired() -> None:
    run = acting(WATCHDOG, USR1="say('EXTEND_TIMEOUT_USEC=3000000'); time.sleep(1000)")
    os.kill(run.pid, SIGUSR1)
    run.logged("silent for", "restarted as instance 2")


def test_extension_postpones_the_first_check() -> None:
    script = f'"$@" EXTEND_TIMEOUT_USEC=600000000; sleep {PAST_THE_KILL + 1}; exit 7'
    run = Run("--check false --check-start 1s -i 2s --restart never", sh(script, PYTHON, "-c", NOTIFY))
    run.ends(7)
