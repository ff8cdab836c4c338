"""A program gets systemd's stop signal exactly once, whatever the KillMode, with the library and under sam-run.

drop_in/test_witness.py has the tests that need the library's calls, and systemd/tests those with a real systemd."""

import os
import time
from signal import SIGCONT, SIGKILL, SIGQUIT, SIGRTMIN, SIGTERM, SIGUSR1, SIGWINCH

import pytest
from diagnosis.test_freezes import Freezer
from harness.basics import wait_for
from harness.paths import SAM_RUN
from harness.processes import (
    children,
    descendants,
    is_pending,
    name_of,
    send,
    stop,
    wait_for_end,
    wait_for_sleep,
)
from harness.run import AGENT, GUARD, Run, acting, public_copy, trapping
from harness.units import (
    NEW_INSTANCE_AGE,
    Unit,
    UnitOfProcess1,
    as_own_user,
    holding_forks,
    manager_variables,
    program,
    release,
    request_hold,
    signal_from_stranger,
    signal_whole_unit,
    under_sam_run,
    wait_for_hold,
    wait_until_established,
    waiting_for_killed_witness,
)

HOW_TO_STOP = "an exit with status 0 does not stop the program for good"
# How many seconds the supervisor waits for the witness to be signalled too.
SIGNAL_TIMEOUT = 0.1
# For how many seconds after a signal from systemd the agent takes an exit for a part of the unit's stop.
NOTICE_TIME = 2

COMMANDS = {"heartbeats": program, "callback": lambda: program("callback"), "sam-run": under_sam_run}
with_every_command = pytest.mark.parametrize("command", COMMANDS, indirect=True)


@pytest.fixture(params=["heartbeats", "sam-run"])
def command(request):
    return COMMANDS[request.param]()


def settled(unit):
    unit.settle()
    return unit


@pytest.fixture
def unit(command):
    return settled(Unit(command))


@with_every_command
@pytest.mark.parametrize("gap", [0, 0.02])
def test_signal_to_the_supervisor_and_then_to_all_others_arrives_once(command, gap):
    for _ in range(5):
        unit = settled(Unit(command))
        others = descendants(unit.supervisor)

        began = time.monotonic()
        os.kill(unit.supervisor, SIGTERM)
        time.sleep(gap)
        send(SIGTERM, others)
        if time.monotonic() - began < SIGNAL_TIMEOUT:
            break
    else:
        pytest.fail("the host stalled in every attempt")

    unit.gets_only(SIGTERM)
    # The kernel could have merged a second signal into the first.
    unit.logged(f"(pid {unit.main}) too")


def test_signal_that_reaches_the_supervisor_last_arrives_once(unit):
    send(SIGTERM, descendants(unit.supervisor))
    unit.says("SIGTERM")

    os.kill(unit.supervisor, SIGTERM)

    unit.gets_no_more()


@with_every_command
def test_signal_to_only_the_supervisor_is_forwarded(unit):
    os.kill(unit.supervisor, SIGTERM)

    unit.gets_only(SIGTERM)
    unit.logged("passed on to")


def test_signal_of_process_1_to_all_processes_arrives_once(command):
    unit = settled(UnitOfProcess1(command))

    unit.terminate(*descendants(unit.supervisor), unit.supervisor)

    unit.logged("stopping: ")
    unit.gets_only(SIGTERM)
    unit.logged(") too")


def test_signal_of_process_1_to_only_the_supervisor_is_forwarded(command):
    unit = settled(UnitOfProcess1(command))

    unit.terminate(unit.supervisor)

    unit.gets_only(SIGTERM)


@pytest.mark.parametrize("outside_group", [lambda: program("own-group"), under_sam_run], ids=["library", "sam-run"])
def test_signal_of_process_1_to_the_process_group_reaches_a_program_outside_it(outside_group):
    unit = settled(UnitOfProcess1(outside_group()))

    unit.terminate(-unit.supervisor)

    unit.gets_only(SIGTERM)


@pytest.mark.parametrize("is_stopped", [False, True], ids=["sleeping", "stopped"])
def test_stray_signal_to_the_witness_does_not_cost_the_stop_signal(unit, is_stopped):
    if is_stopped:
        stop(unit.witness())
    signal_from_stranger(unit.witness())

    os.kill(unit.supervisor, SIGTERM)

    unit.gets_only(SIGTERM)


def test_signal_of_a_stranger_is_forwarded_although_systemd_has_signalled_the_witness(unit):
    os.kill(unit.witness(), SIGTERM)

    signal_from_stranger(unit.supervisor)

    unit.gets_only(SIGTERM)


def test_signal_is_forwarded_after_the_witness_was_killed(unit):
    witness = unit.witness()
    os.kill(witness, SIGKILL)
    wait_for_end(witness)

    os.kill(unit.supervisor, SIGTERM)

    unit.gets_only(SIGTERM)


def test_program_in_another_cgroup_gets_the_signal(unit):
    (Freezer().path / "cgroup.procs").write_text(str(unit.main))

    send(SIGTERM, [pid for pid in [*descendants(unit.supervisor), unit.supervisor] if pid != unit.main])

    unit.gets_only(SIGTERM)


@pytest.mark.parametrize(("sign", "whole_unit"), [(SIGTERM, True), (SIGTERM, False), (SIGQUIT, False)],
                         ids=["SIGTERM to all", "SIGTERM to the supervisor", "SIGQUIT to the supervisor"])
def test_stop_signal_arrives_once_after_a_thread_dump_of_the_whole_unit(unit, sign, whole_unit):
    signal_whole_unit(unit.supervisor, SIGQUIT)
    unit.says("SIGQUIT")
    unit.logged(f"(pid {unit.main}) too")

    if whole_unit:
        send(sign, descendants(unit.supervisor))
        unit.says(sign.name)
        os.kill(unit.supervisor, sign)
        unit.gets_no_more(sign)
    else:
        os.kill(unit.supervisor, sign)
        unit.gets_only(sign)


def test_witness_is_not_killed_as_a_leftover_and_serves_the_next_instance(command):
    unit = Unit(command, {"SAM_KILL_GROUP": "1"})
    witness = unit.witness()

    # Under sam-run this is the guard, after whose death the supervisor has to clean up.
    os.kill(children(unit.supervisor)[0], SIGKILL)
    unit.main = unit.wait_for_ready()

    assert witness in children(unit.supervisor)
    unit.settle()
    signal_whole_unit(unit.supervisor)
    unit.gets_only(SIGTERM)
    unit.logged(f"(pid {unit.main}) too")


def test_witness_is_reaped_before_the_supervisor_exits(command):
    unit = Unit(command, waiting_for_killed_witness())
    witness = unit.witness()

    os.kill(unit.supervisor, SIGTERM)
    unit.gets_only(SIGTERM)

    # An orphan would stay as a zombie, because the test is a subreaper.
    assert not os.path.exists(f"/proc/{witness}")


def test_witness_exits_when_the_supervisor_is_killed(command):
    unit = Unit(command)
    witness = unit.witness()
    wait_for_sleep(witness)

    os.kill(unit.supervisor, SIGKILL)

    wait_for_end(witness)


def assert_no_witness(unit):
    wait_for_sleep(unit.supervisor, *[pid for pid in descendants(unit.supervisor) if pid != unit.main])
    assert len(children(unit.supervisor)) == 1


def test_there_is_no_witness_without_invocation_id(command):
    assert_no_witness(Unit(["env", "--unset=INVOCATION_ID", *command]))


def test_there_is_no_witness_if_signals_are_not_forwarded(command):
    assert_no_witness(Unit(command, {"SAM_FORWARD_SIGNALS": "0"}))


# The remaining tests are about sam-run only.


def test_there_is_no_witness_with_another_stop_signal():
    unit = Unit(under_sam_run("--stop-signal", "INT"))
    assert_no_witness(unit)

    send(SIGTERM, descendants(unit.supervisor))
    unit.says("SIGTERM")
    os.kill(unit.supervisor, SIGTERM)

    unit.says("SIGINT")
    unit.gets_no_more()


def test_witness_does_not_take_the_place_of_the_program_under_a_task_limit():
    # The four tasks are the supervisor, the guard, the agent and the program.
    limited = [*as_own_user(), "prlimit", "--nproc=4", public_copy(SAM_RUN), "--", *program("plain")]
    unit = Unit(limited, {"SAM_LOG": "off"})

    os.kill(unit.supervisor, SIGTERM)

    unit.gets_only(SIGTERM)


def test_forwarded_signal_arrives_although_a_late_guard_gets_it_merged_with_that_of_systemd():
    unit = Unit(under_sam_run())
    guard = unit.chain()[GUARD]
    stop(guard)

    os.kill(guard, SIGTERM)
    os.kill(unit.supervisor, SIGTERM)
    unit.logged("passed on to")
    os.kill(guard, SIGCONT)

    unit.gets_only(SIGTERM)


def test_guard_does_not_pass_on_both_a_signal_and_the_note_about_it():
    # The kernel does not merge two copies of a real-time signal.
    unit = Unit(under_sam_run("--end-signal", f"{SIGRTMIN:d}"))

    os.kill(unit.supervisor, SIGRTMIN)

    unit.gets_only(SIGRTMIN)


def test_silent_shutdown_after_sigquit_to_the_whole_unit_is_not_a_hang():
    run = acting("--watchdog --interval 2s", manager_variables(), QUIT="out('SIGQUIT'); time.sleep(3); leave()")
    wait_until_established(run.pid)

    signal_whole_unit(run.pid, SIGQUIT)

    run.says("SIGQUIT")
    assert run.line() == ""
    run.ends(0, ") too")
    assert "silent" not in run.log()


def test_program_that_is_started_after_the_whole_unit_was_signalled_gets_the_signal():
    # Only a restart has a witness before it has a program.
    run = Run(env={**manager_variables(), **holding_forks()})
    chain = run.chain()
    wait_until_established(run.pid)
    request_hold(name_of(chain[AGENT]))
    os.kill(chain[-1], SIGKILL)
    wait_for_hold()
    # The age of the guard must not count.
    time.sleep(NEW_INSTANCE_AGE + 0.2)

    signal_whole_unit(run.pid)
    run.logged("stopping: ")
    release()

    run.ends(-SIGTERM, "passed on to")


@pytest.mark.parametrize("sign", [SIGTERM, SIGQUIT], ids=lambda sign: sign.name)
def test_exit_with_status_0_in_a_stop_of_the_whole_unit_gets_no_advice(sign):
    run = trapping(f"trap 'exit 0' {sign:d}", env=manager_variables())
    wait_until_established(run.pid)
    supervisor, guard, agent, main = run.chain()

    # The program exits before the supervisor has told the agent anything.
    stop(supervisor)
    send(sign, [supervisor, *children(supervisor), agent, main])
    wait_for_end(guard)
    os.kill(supervisor, SIGCONT)

    run.ends(0)
    assert HOW_TO_STOP not in run.log()


@pytest.mark.parametrize("cause", ["nothing", "another signal from systemd", "SIGTERM from a stranger"])
def test_exit_with_status_0_outside_a_stop_still_gets_advice(cause):
    run = trapping("trap 'exit 0' USR1", env=manager_variables())
    *_, agent, main = run.chain()

    if cause == "another signal from systemd":
        os.kill(agent, SIGWINCH)
    elif cause == "SIGTERM from a stranger":
        signal_from_stranger(agent)
    wait_for("the agent to read its signal", lambda: not is_pending(agent, SIGWINCH) and not is_pending(agent, SIGTERM))
    os.kill(main, SIGUSR1)

    run.says("ready")
    run.logged(HOW_TO_STOP)


@pytest.mark.parametrize("whole_unit", [False, True], ids=["supervisor", "whole unit"])
def test_exit_with_status_0_long_after_a_thread_dump_still_gets_advice(whole_unit):
    run = acting("--watchdog --interval 10s", manager_variables(), QUIT="out('dump')", USR1="leave()")
    wait_until_established(run.pid)
    _supervisor, guard, agent, main = run.chain()

    if whole_unit:
        signal_whole_unit(run.pid, SIGQUIT)
        run.logged(f"(pid {main}) too")
    else:
        os.kill(run.pid, SIGQUIT)
    run.says("dump")
    # The times count from when the agent learns of the signal.
    wait_for_sleep(run.pid, guard, agent)

    # A heartbeat that comes more than a second after the signal shows that the program keeps running. The agent's clock
    # counts only a second of a long stall, so a stall must not use up more than one of these steps.
    for _ in range(NOTICE_TIME + 1):
        time.sleep(1)
        wait_for_sleep(agent, main)
    os.kill(main, SIGUSR1)

    run.says("up")
    run.logged(HOW_TO_STOP)
