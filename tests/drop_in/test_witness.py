"""The witness, which a supervisor keeps under systemd, does not get in the way of a program that uses the library.

sam_run/test_stop_by_systemd.py has the tests that apply to both the library and sam-run."""

import contextlib
import os
import socket
import time
from signal import SIGKILL, SIGTERM, SIGWINCH

import pytest
from harness.basics import capture, read, require, require_real_time, wait_for
from harness.processes import children, is_alive, is_pending, name_of, wait_for_end
from harness.servers import AS_USER
from harness.units import (
    NEW_INSTANCE_AGE,
    Unit,
    UnitOfProcess1,
    as_own_user,
    holding_forks,
    program,
    release,
    request_hold,
    signal_whole_unit,
    wait_for_hold,
)


@pytest.mark.parametrize("fork_time", [0, NEW_INSTANCE_AGE + 0.2], ids=["quick", "slow"])
def test_instance_that_is_forked_while_systemd_is_signalling_gets_the_signal(fork_time):
    unit = Unit(program(), holding_forks())
    unit.settle()
    request_hold(name_of(unit.supervisor))
    os.kill(unit.main, SIGKILL)
    wait_for_hold()

    signal_whole_unit(unit.supervisor)
    time.sleep(fork_time)
    release()

    # The signal may arrive before the instance is ready.
    assert "SIGTERM" in [unit.line(), unit.line()]
    unit.gets_no_more()


def can_bind(kind, address):
    with socket.socket(type=kind) as successor, contextlib.suppress(OSError):
        successor.bind(address)
        return True
    return False


def held_witness(unit):
    """Waits until the new witness is held, and returns its pid."""
    wait_for_hold()
    # The witness does not have its name yet. It is the only other child once the log writer has got its own.
    wait_for("the log writer's name", lambda: len(children(unit.supervisor)) == 2)
    [witness] = set(children(unit.supervisor)) - {unit.main}
    return witness


def with_held_witness(kind, *options):
    """Starts a program that has a socket of this kind. Returns its unit, the witness, and the socket's address."""
    request_hold("sam-witness")
    with socket.socket(type=kind) as server:
        server.bind(("127.0.0.1", 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        variables = {**holding_forks(), "SOCKET": str(server.fileno())}
        unit = Unit(program("close", *options), variables, pass_fds=[server.fileno()])
        address = server.getsockname()

    return unit, held_witness(unit), address


def is_killed(pid):
    # is_pending raises TypeError if the process has been reaped.
    with contextlib.suppress(TypeError):
        if is_pending(pid, SIGKILL):
            return True
    return not is_alive(pid)


# Under QUIT, the supervisor releases its listening sockets at the start, but keeps a UDP port until sam_finalize.
@pytest.mark.parametrize(("kind", "policy"), [(socket.SOCK_STREAM, "restart"), (socket.SOCK_DGRAM, "quit")],
                         ids=["TCP", "UDP under QUIT"])
def test_new_witness_does_not_keep_a_port_after_sam_finalize(kind, policy):
    unit, witness, address = with_held_witness(kind, policy, "finalize")

    unit.act()

    # On a busy host, the supervisor gives up waiting for the exit.
    assert is_killed(witness)
    wait_for("the port to be free", lambda: can_bind(kind, address))


def test_new_witness_does_not_keep_a_listening_socket_during_a_stop():
    unit, _witness, address = with_held_witness(socket.SOCK_STREAM)

    os.kill(unit.supervisor, SIGTERM)
    unit.says("SIGTERM")
    unit.act()

    wait_for("the port to be free", lambda: can_bind(socket.SOCK_STREAM, address))


def test_witness_that_may_not_wait_for_signals_exits_instead_of_spinning():
    # Without the hold, a witness that has exited would look like one that was never forked.
    request_hold("sam-witness")
    unit = UnitOfProcess1(program("without-sigwait"), holding_forks())
    witness = held_witness(unit)

    release()

    wait_for_end(witness)
    wait_for("the witness to be reaped", lambda: children(unit.supervisor) == [unit.main])
    unit.terminate(unit.supervisor)
    unit.gets_only(SIGTERM)


def test_witness_gives_way_to_an_instance_under_a_task_limit():
    as_user = as_own_user()
    unit = Unit([*as_user, *program()])
    witness = unit.witness()
    assert capture(*as_user, "prlimit", f"--pid={unit.supervisor}", "--nproc=2").returncode == 0

    unit.crash()

    assert not is_alive(witness)
    os.kill(unit.supervisor, SIGTERM)
    unit.gets_only(SIGTERM)


def test_witness_is_not_taken_for_a_daemonized_child():
    # The supervisor could otherwise see that the witness does not map the control page of the instance.
    unit = Unit([*AS_USER, *program("undumpable", "exit")])
    witness = unit.witness()

    unit.act()

    instance = unit.wait_for_ready()
    unit.logged(f"instance 2 (pid {instance})")
    assert is_alive(witness)
    # The supervisor logs a further line if it waits for a daemon.
    assert len(unit.log().splitlines()) == 3


def test_exit_handler_that_waits_for_all_children_returns():
    unit = Unit(program("wait-for-children"))
    unit.witness()

    os.kill(unit.main, SIGWINCH)

    # The handler runs in the instance, and then in the supervisor.
    unit.says("no children", "no children")
    unit.ends(0)


def test_witness_outranks_a_program_that_has_become_real_time():
    require_real_time()
    require("Seccomp:\t0" in read("/proc/self/status"), "the tests run under a seccomp filter")
    unit = Unit(program("real-time"))
    unit.settle()
    unit.act()

    signal_whole_unit(unit.supervisor)

    unit.logged(f"(pid {unit.main}) too")
    assert os.sched_getparam(unit.witness()).sched_priority > os.sched_getparam(unit.main).sched_priority
    unit.gets_only(SIGTERM)
