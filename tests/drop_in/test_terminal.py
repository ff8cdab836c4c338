"""A program in the foreground ends with its terminal, as with corosync's libsam. One that has detached itself goes on."""

import os
import re
import shlex
import shutil
from signal import SIGCONT, SIGHUP, SIGKILL, SIGUSR1

import pytest
from harness.basics import cleanup, read, require, sh, wait_for
from harness.paths import REPOSITORY
from harness.processes import is_alive, is_pending, name_of, send, stop, wait_for_end
from harness.run import Run
from harness.servers import IS_ROOT

from drop_in.conftest import compile_program

# bash passes a hang-up on to its jobs. Under dash, the kernel sends it when the shell has exited.
SHELLS = {"bash": ["bash", "--norc", "--noediting", "+o", "history", "-i"], "dash": ["dash", "-i"]}
# The jobs that get exactly one SIGHUP. A foreground job of bash gets both, and the second can kill a restarted instance.
SIGNALLED_ONCE = [("bash", "& wait"), ("dash", "")]


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    path = tmp_path_factory.mktemp("terminal") / "foreground"
    compile_program(path, REPOSITORY / "c-tests/foreground.c")
    return path


def instance(number):
    """Waits until the instance with this number has started, and returns the pids of the supervisor and of it."""
    def started():
        return re.findall(r"(\d+) (\d+)\n", read("journal"))[number - 1:]
    return tuple(map(int, wait_for(f"instance {number}", started)[0]))


class Session:
    """A terminal with a shell into which `command` is typed. Without a shell, the command leads the session."""

    def __init__(self, shell, command):
        leader = SHELLS[shell] if shell else sh(f"exec {command}")
        require(shutil.which(leader[0]), f"{leader[0]} is not installed")
        terminal, inside = os.openpty()
        self.terminal = cleanup.enter_context(os.fdopen(terminal, "wb", buffering=0))
        cleanup.callback(os.close, inside)
        self.leader = Run(None, sh(f'exec "$@" <>{os.ttyname(inside)} >&0 2>&0', *leader))
        if shell:
            self.terminal.write(f"{command}\n".encode())
        self.supervisor, self.instance = instance(1)
        wait_for("the supervisor to sleep", lambda: ") S " in read(f"/proc/{self.supervisor}/stat"))

    def hang_up(self):
        self.terminal.close()


def assert_ended(session):
    wait_for_end(session.supervisor, session.instance)
    assert read("journal").count("\n") == 1


@pytest.mark.parametrize("shell", ["bash", "dash", None])
@pytest.mark.parametrize("habit", ["", "cleanup", "chroot"])
def test_program_that_dies_of_the_hang_up_is_not_restarted(program, shell, habit):
    require(IS_ROOT or habit != "chroot", "only root can give a program rights, or become another user")
    session = Session(shell, f"{program} journal {habit} 2>log")

    session.hang_up()

    assert_ended(session)
    assert "stopping: the terminal has hung up" in read("log")
    assert "died of SIGHUP, the supervisor ends" in read("log")


def test_instance_in_a_group_of_its_own_ends_with_the_terminal(program):
    session = Session("bash", f"{program} journal group")

    session.hang_up()

    assert_ended(session)


def test_background_job_ends_when_its_shell_passes_the_hang_up_on(program):
    session = Session("bash", f"{program} journal & wait")

    session.hang_up()

    assert_ended(session)


def test_instance_that_dies_before_the_supervisor_has_read_the_hang_up_is_not_restarted(program):
    # The script is the shell's job, so that the shell does not notice the stopped supervisor.
    session = Session("dash", f"sh -c 'trap : HUP; {program} journal; :'")
    stop(session.supervisor)

    session.hang_up()
    wait_for_end(session.instance)
    send(SIGCONT, [session.supervisor])

    assert_ended(session)


def test_sighup_from_a_user_leads_to_a_restart_while_the_terminal_exists(program):
    session = Session("bash", f"{program} journal &")

    # The shell is the session leader and the parent, and kill is a built-in command.
    session.terminal.write(f"kill -HUP {session.supervisor}\n".encode())

    assert instance(2)[0] == session.supervisor


@pytest.mark.parametrize("launcher", ["", "setsid"], ids=["terminal", "no-terminal"])
def test_reload_works_under_a_seccomp_filter_that_forbids_getsid(program, launcher):
    require("Seccomp:" in read("/proc/self/status"), "the kernel has no seccomp filters")
    session = Session("bash", f"{launcher} {program} journal seccomp")

    os.kill(session.supervisor, SIGHUP)

    wait_for("the reload", lambda: "handled" in read("journal"))
    os.kill(session.instance, SIGKILL)
    assert instance(2)[0] == session.supervisor


def test_sighup_from_a_user_leads_to_a_restart_after_the_terminal_has_gone(program):
    session = Session("bash", f"{program} journal & disown")
    session.hang_up()
    wait_for_end(session.leader.pid)

    os.kill(session.supervisor, SIGHUP)

    assert instance(2)[0] == session.supervisor


@pytest.mark.parametrize(("shell", "suffix"), SIGNALLED_ONCE)
@pytest.mark.parametrize("habit", ["setsid", "daemon"])
def test_instance_that_has_left_the_session_is_restarted_after_the_hang_up(program, habit, shell, suffix):
    session = Session(shell, f"{program} journal {habit} 2>log {suffix}")
    wait_for("the supervisor to watch that process", lambda: f"pid {session.instance}" in read("log"))

    session.hang_up()

    assert instance(2)[0] == session.supervisor


@pytest.mark.parametrize("habit", ["setsid", "daemon"])
def test_second_sighup_is_not_blamed_for_the_death_of_an_instance_that_had_left_the_session(program, habit):
    # The leader stands in for bash and the kernel, and sends its job a SIGHUP whenever the test asks for one.
    leader = f"trap : HUP; trap 'kill -HUP $!' USR1; {program} journal {habit} 2>log & while :; do sleep 0.01; done"
    session = Session(None, shlex.join(sh(leader)))
    wait_for("the supervisor to watch that process", lambda: f"pid {session.instance}" in read("log"))
    session.hang_up()

    stop(session.instance)
    os.kill(session.leader.pid, SIGUSR1)
    wait_for("the first SIGHUP", lambda: is_pending(session.instance, SIGHUP))
    stop(session.supervisor)
    os.kill(session.instance, SIGCONT)
    wait_for_end(session.instance)
    os.kill(session.leader.pid, SIGUSR1)
    wait_for("the second SIGHUP", lambda: is_pending(session.supervisor, SIGHUP))
    os.kill(session.supervisor, SIGCONT)

    wait_for("the decision", lambda: "died of SIGHUP" in read("log"))
    assert "died of SIGHUP and is restarted" in read("log")
    assert instance(2)[0] == session.supervisor


@pytest.mark.parametrize(("shell", "suffix"), SIGNALLED_ONCE)
def test_program_under_nohup_that_restores_the_default_action_is_restarted(program, shell, suffix):
    session = Session(shell, f"nohup {program} journal default {suffix}")

    session.hang_up()

    assert instance(2)[0] == session.supervisor


@pytest.mark.parametrize("command", ["nohup {} journal", "setsid {} journal", "{} journal handler"])
def test_program_that_survives_the_hang_up_stays_supervised(program, command):
    session = Session("bash", command.format(program))
    session.hang_up()
    wait_for_end(session.leader.pid)
    if "handler" in command:
        wait_for("the handler", lambda: "handled" in read("journal"))
    assert is_alive(session.instance) and name_of(session.instance) == program.name

    os.kill(session.instance, SIGKILL)

    assert instance(2)[0] == session.supervisor
