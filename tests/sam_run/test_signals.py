"""Signal forwarding and requests to stop."""

import os
import signal
from signal import SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGSTOP, SIGTERM, SIGUSR1

import pytest
from harness.basics import sh
from harness.processes import is_alive, send
from harness.run import IDLE, Run, sam_run_in_pid_namespace, trapping


@pytest.mark.parametrize("sign", [SIGINT, SIGQUIT, SIGHUP])
def test_signal_that_was_inherited_as_ignored_does_not_end_the_supervision(sign: int) -> None:
    run = Run(preexec_fn=lambda: signal.signal(sign, signal.SIG_IGN))
    main = run.program()
    os.kill(run.pid, sign)
    # The signals arrive in this order.
    os.kill(run.pid, SIGUSR1)
    run.logged("died of SIGUSR1", "restarted as instance 2")
    assert not is_alive(main)


@pytest.mark.parametrize(("sign", "code"), [(signal.SIGWINCH, 3), (SIGUSR1, 4)])
def test_end_signal_ends_the_program_for_good(sign: int, code: int) -> None:
    run = trapping("trap 'exit 3' WINCH; trap 'exit 4' USR1", "--end-signal WINCH --end-signal USR1")
    assert run.end_by(sign) == code


def test_signal_during_a_restart_waits_for_the_handlers_of_the_program() -> None:
    run = Run("", sh(f"echo begin; sleep 0.3; trap 'echo hup' HUP; {IDLE}"))
    run.says("begin", "ready")
    os.kill(run.program(), SIGKILL)
    run.says("begin")
    os.kill(run.pid, SIGHUP)
    run.says("ready", "hup")


def test_signals_reach_a_program_in_another_pid_namespace() -> None:
    run = trapping("trap 'exit 5' TERM; trap 'echo usr1' USR1", sam_run=sam_run_in_pid_namespace())
    os.kill(run.pid, SIGUSR1)
    run.says("usr1")
    assert run.end_by(SIGTERM) == 5


@pytest.mark.parametrize("frozen", [slice(0, 1), slice(1, 2), slice(0, 2)])
def test_frozen_program_ends_when_it_is_told_to(frozen: slice) -> None:
    # The main process waits for a worker, which is frozen as well.
    run = Run("", sh("trap 'kill $!; wait $!; exit 5' TERM; sleep 1000 & wait"))
    *_, main, worker = run.processes(sleeping=1)
    send(SIGSTOP, [main, worker][frozen])
    assert run.end_by(SIGTERM) == 5


@pytest.mark.parametrize("options", ["", "--check=true -i1s"])
def test_sigquit_ends_a_program_for_good_only_if_it_obeys(options: str) -> None:
    # As Java does, the program answers and runs on.
    run = trapping("trap 'echo threads' QUIT", options)
    os.kill(run.pid, SIGQUIT)
    run.says("threads")
    os.kill(run.program(), SIGKILL)
    run.says("ready")
    assert trapping("trap 'exit 4' QUIT", options).end_by(SIGQUIT) == 4


@pytest.mark.parametrize("options", ["", "--check true"])
def test_signals_of_a_program_to_its_own_group_do_not_stop_it(options: str) -> None:
    Run(options, sh("sleep 0.2; kill 0")).logged("restarted as instance 3")


@pytest.mark.parametrize("options", ["", "--check true"])
def test_signals_are_passed_on_and_stop_signal_replaces_sigterm(options: str) -> None:
    run = trapping("trap 'echo usr1' USR1; trap 'echo hup' HUP; trap 'exit 5' QUIT", f"{options} --stop-signal QUIT")
    for sign, answer in [(SIGUSR1, "usr1"), (SIGHUP, "hup")]:
        os.kill(run.pid, sign)
        run.says(answer)
    assert run.end_by(SIGTERM) == 5


@pytest.mark.parametrize("sign", [signal.SIGWINCH, signal.SIGRTMIN + 3])
def test_end_signal_is_a_stop_request_like_sigterm(sign: int) -> None:
    delayed = Run(f"--end-signal {int(sign)} --restart-delay 1h", ["false"])
    delayed.shown(state="delayed")
    assert delayed.end_by(sign) in [-sign, 128 + sign]

    run = trapping(f"trap '' {int(sign)}", f"--end-signal {int(sign)}")
    os.kill(run.pid, sign)
    assert run.shown(state="told to end") == 1
