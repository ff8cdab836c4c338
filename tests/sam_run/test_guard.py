"""No process of the program outlives its supervision, and the guard misses no request of the agent."""

import os
import signal
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import capture, sh, wait_for
from harness.paths import PYTHON, SAM_RESTART, SAM_RUN
from harness.preload import build_preload
from harness.processes import children, frozen, is_pending, send, wait_for_end
from harness.run import (
    AGENT,
    GUARD,
    SLEEP,
    SUPERVISOR,
    Run,
    copy_with_a_capability,
    sam_run_in_pid_namespace,
    trapping,
)
from harness.servers import AS_USER, NOBODY


@pytest.mark.parametrize("killed", [GUARD, AGENT])
def test_end_of_the_guard_or_of_the_agent_is_the_end_of_the_program(killed: int) -> None:
    run = Run("", [*AS_USER, *sh("setsid sleep 1000 & sleep 1000")])
    first = run.processes(sleeping=2)
    assert len(first) <= 5, first
    os.kill(run.chain()[killed], SIGKILL)
    run.logged("restarted as instance 2")
    wait_for_end(*first)


@pytest.mark.parametrize("command", [
    [*SLEEP],
    ["setsid", "--wait", *SLEEP],
    [*AS_USER, "env", "--ignore-signal=TERM", "--ignore-signal=HUP", *SLEEP],
])
def test_program_ends_with_its_supervisor(command: list[str]) -> None:
    for killed in [[SUPERVISOR], [SUPERVISOR, GUARD], [SUPERVISOR, AGENT]]:
        run = Run("", command)
        everyone, chain = run.processes(sleeping=1), run.chain()
        send(SIGKILL, [chain[index] for index in killed])
        wait_for_end(*everyone)


# Prints a line for each copy of the signal that its argument names.
COUNTER = [PYTHON, "-uc", """
import signal, sys
signals = [signal.Signals[sys.argv[1]]]
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print("up")
while signal.sigwait(signals):
    print("stop")
"""]


@pytest.fixture(params=["pidfd", "no pidfd"])
def counter(request):
    sam_run = [SAM_RUN] if request.param == "pidfd" else request.getfixturevalue("without_pidfd")
    # Real-time signals queue, so no copy is merged into another.
    run = Run("--stop-signal RTMIN", [*COUNTER, "SIGRTMIN"], sam_run=sam_run)
    run.says("up")
    run.shown(state="running")
    return run


def test_program_gets_one_stop_signal_if_its_supervisor_is_killed(counter):
    counter.end_by(SIGKILL)

    assert counter.output() == "stop\n"
    counter.logged("supervisor was killed")


@pytest.mark.parametrize("shutdown", ["stop", "restart"])
def test_program_that_is_shutting_down_gets_no_further_signal_if_its_supervisor_is_killed(counter, shutdown):
    if shutdown == "stop":
        os.kill(counter.pid, SIGTERM)
    else:
        assert capture(SAM_RESTART, "--no-wait", str(counter.pid)).returncode == 0
    counter.says("stop")

    counter.end_by(SIGKILL)

    assert counter.output() == ""


def test_program_gets_one_stop_signal_if_the_guard_finds_a_request_and_the_death_of_the_supervisor_together(counter):
    guard = counter.chain()[GUARD]

    with frozen(guard):
        os.kill(counter.pid, SIGTERM)
        wait_for("the request", lambda: is_pending(guard, SIGTERM))
        counter.end_by(SIGKILL)

    assert counter.output() == "stop\n"


def test_program_whose_stop_signal_was_withheld_gets_it_if_its_supervisor_is_killed():
    run = Run("", [*COUNTER, "SIGTERM"], {"SAM_FORWARD_SIGNALS": "0"})
    run.says("up")
    # The supervisor forwards a stop request in the first second.
    wait_for("an older instance", lambda: (run.status()["uptime_ms"] or 0) > 1100)
    os.kill(run.pid, SIGTERM)
    run.shown(state="told to end")

    run.end_by(SIGKILL)

    assert run.output() == "stop\n"


def test_program_with_a_file_capability_ends_with_its_supervisor() -> None:
    test_program_ends_with_its_supervisor([*NOBODY, copy_with_a_capability("sleep"), "1000"])


def test_supervisor_below_a_supervisor_ends_with_all_that_it_runs() -> None:
    run = Run("", [SAM_RUN, "--", *sh("setsid sleep 1000 & sleep 1000")])
    for sign in [SIGKILL, SIGTERM]:
        everyone = run.processes(sleeping=2)
        assert len([pid for pid in everyone if children(pid)]) <= 6, everyone
        # The guard, the agent, and then the supervisor below.
        os.kill(everyone[2] if sign == SIGKILL else run.pid, sign)
        wait_for_end(*everyone)
    run.ends(-SIGTERM)


@pytest.mark.parametrize("options", ["", "--check true"])
def test_process_1_reaps_orphans_passes_signals_on_and_ends_with_the_code_of_the_program(options: str) -> None:
    init = sam_run_in_pid_namespace("--fork", "--mount-proc")
    # The program is ready when 20 orphans have ended and no zombie is left.
    script = ("trap 'exit 9' TERM; for i in $(seq 20); do (sleep 0.1 &); done | cat; "
              "while grep -qs '^State:.Z' /proc/[0-9]*/status; do [ $((round += 1)) -le 20 ] || exit; sleep 0.05; done")
    run = trapping(script, options, sam_run=init)
    os.kill(children(run.pid)[0], SIGTERM)
    run.ends(9)
    Run(f"{options} --restart=never", sh("kill -SEGV $$"), sam_run=init).ends(128 + signal.SIGSEGV)


def test_job_that_has_succeeded_is_not_run_again_if_the_channel_ends_before_its_last_request() -> None:
    run = Run("--restart on-failure", ["echo", "ran"], {"LD_PRELOAD": build_preload("early_end")})

    # The empty line is the end of the output.
    run.says("ran", "")
    run.ends(0)
    assert os.path.exists("ended-early")
