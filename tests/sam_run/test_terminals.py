"""Job control, terminal modes, and the signals that a terminal sends."""

import fcntl
import os
import re
import shlex
import struct
import termios
from signal import SIGHUP, SIGINT, SIGKILL, SIGRTMIN, SIGTERM

import pytest
from harness.basics import read, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.processes import descendants, is_alive, is_pending, parent_of, wait_for_end
from harness.run import IDLE, sam_run_in_pid_namespace
from harness.servers import write
from harness.terminal import Terminal


def wait_for_agent_to_join(terminal: Terminal) -> None:
    """Waits until the agent is in the program's process group. Only then does it get the terminal's signals."""
    program = terminal.run.program()
    wait_for("the agent to join the group", lambda: os.getpgid(parent_of(program)) == program)


@pytest.mark.parametrize("options", ["", "--check true"])
def test_shell_stops_and_continues_the_program_as_a_job(options: str) -> None:
    program = f"{PYTHON} -c 'while True: print(\"go\" + \"t\", input(\"begin\"[:]), flush=True)'"
    shell = Terminal()
    # With -b, the shell tells at once that a job has stopped.
    shell.type(f"set -b\n{SAM_RUN} {options} -- {program}\n", "begin")
    shell.type("one\n", "got one")
    shell.type("\x1a", "Stopped")
    shell.type("fg\n", SAM_RUN)
    shell.type("two\n", "got two")
    # Python notices a signal that comes just before it reads only after the next line.
    shell.type("\x03\n", "KeyboardInterrupt")
    shell.type("echo 'the end': $?\n", "the end: ")
    # In the background, a program that reads from the terminal is stopped.
    shell.type(f"{SAM_RUN} {options} -- {program} &\n", "Stopped")
    shell.type("fg\n", SAM_RUN)
    shell.type("three\n", "got three")
    shell.type("\x1a", "Stopped")
    everyone = descendants(shell.run.pid)
    os.kill(everyone[0], SIGKILL)
    wait_for_end(*everyone)


# Runs a command in process group 1, beside a process in another group, and prints what first happens to either.
IN_GROUP_1 = """import os, subprocess, sys
os.setpgrp()
children = subprocess.Popen(["sleep", "1000"], preexec_fn=os.setpgrp), subprocess.Popen(sys.argv[1:])
change = os.waitid(os.P_ALL, 0, os.WEXITED | os.WSTOPPED)
print("change:", "exit" if change.si_code == os.CLD_EXITED else "signal", change.si_status, "end")
"""


def test_program_that_suspends_itself_stops_no_other_process_if_the_job_is_group_1() -> None:
    # To killpg(3), group 1 means every process.
    *unshare, sam_run = sam_run_in_pid_namespace("--fork", "--kill-child")
    program = sh("kill -TSTP $$; exit 7")

    terminal = Terminal([*unshare, PYTHON, "-c", IN_GROUP_1, sam_run, "--restart", "never", "--", *program])

    terminal.see("change: ")
    assert terminal.see(" end") == "exit 7"


def test_each_instance_finds_the_modes_of_the_terminal_as_the_first_one_did() -> None:
    program = "echo mo\"\"des $(stty -g) end; stty -echo -onlcr intr x; kill -KILL $$"
    shown = Terminal().type(f"{SAM_RUN} --restart-limit 2/1h -- sh -c '{program}'; echo 'the end': $?\n", "the end: ")
    modes = re.findall("modes (.*) end", shown)
    assert len(modes) == 3 and len(set(modes)) == 1, shown


@pytest.mark.parametrize("options", [[], ["--check", "true"]])
def test_program_in_the_foreground_of_a_terminal_reads_it_and_is_interrupted(options: list[str]) -> None:
    # With Python's own handler, an interrupt just before the pause would be seen after it.
    program = ("import signal; signal.signal(signal.SIGINT, signal.SIG_DFL)\n"
               "print('begin', flush=True); print('got', input(), flush=True)\n"
               "while True: signal.pause()")
    terminal = Terminal([SAM_RUN, *options, "--", PYTHON, "-c", program])
    terminal.see("begin")
    terminal.type("word\n", "got word")
    wait_for_agent_to_join(terminal)
    terminal.type("\x03", "^C")
    terminal.run.ends(-SIGINT)


# Leaves the terminal's session, and prints the signals that it gets.
DAEMON = """import os, signal
os.fork() and os._exit(0)
os.setsid()
signals = [signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH, signal.SIGRTMIN]
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
with open("pid", "w") as file:
    print(os.getpid(), file=file)
while True:
    print("got", signal.Signals(signal.sigwait(signals)).name, flush=True)
"""


def daemon_in_terminal(options: list[str]) -> Terminal:
    terminal = Terminal([SAM_RUN, *options, "--", PYTHON, "-c", DAEMON])
    terminal.run.shown(pid=int(wait_for("the pid file", lambda: read("pid"))), state="running")
    return terminal


def signals_so_far(terminal: Terminal) -> list[str]:
    """Returns the signals that the daemon has printed, up to one that is sent now and takes the longest way."""
    os.kill(terminal.run.pid, SIGRTMIN)
    return re.findall(r"got (\w+)", terminal.see("got SIGRTMIN"))


@pytest.mark.parametrize("options", [[], ["--pid-file", "pid"]], ids=["guess", "pid file"])
@pytest.mark.parametrize(("key", "name"), [("\x03", "SIGINT"), ("\x1c", "SIGQUIT")], ids=["INT", "QUIT"])
def test_daemon_gets_the_signal_of_a_key_once(options: list[str], key: str, name: str) -> None:
    terminal = daemon_in_terminal(options)
    terminal.type(key, f"got {name}")
    assert signals_so_far(terminal) == []


def test_daemon_gets_no_sigwinch_from_the_terminal_and_a_sent_sigint_once() -> None:
    terminal = daemon_in_terminal(["--pid-file", "pid"])
    fcntl.ioctl(terminal.terminal, termios.TIOCSWINSZ, struct.pack("4H", 30, 100, 0, 0))
    os.kill(terminal.run.pid, SIGINT)
    assert "got" not in terminal.see("got SIGINT")
    assert signals_so_far(terminal) == []


def test_ctrl_c_stops_a_daemon_that_its_start_script_has_made_ignore_sigint() -> None:
    terminal = Terminal([SAM_RUN, "--pid-file", "pid", "--", *sh("setsid sh -c 'echo $$ >pid; exec sleep 1000' &")])
    daemon = int(wait_for("the pid file", lambda: read("pid")))
    terminal.run.shown(pid=daemon, state="running")

    terminal.type("\x03", "^C")

    terminal.run.ends(-SIGTERM)
    assert not is_alive(daemon)


@pytest.mark.parametrize("launcher", ["", "setsid"])
def test_ctrl_c_does_not_interrupt_a_daemon_that_ignores_sigint_while_it_cleans_up(launcher: str) -> None:
    write("daemon.py", """if True:
        import os, signal, time
        def clean_up(*_):
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            print("cleaning up", flush=True)
        signal.signal(signal.SIGINT, clean_up)
        signal.signal(signal.SIGRTMIN, lambda *_: os._exit(7))
        with open("pid", "w") as file:
            print(os.getpid(), file=file)
        while True:
            time.sleep(0.05)""")
    terminal = Terminal([SAM_RUN, "--pid-file", "pid", "--", *sh(f"{launcher} {PYTHON} daemon.py &")])
    terminal.run.shown(pid=int(wait_for("the pid file", lambda: read("pid"))), state="running")

    terminal.type("\x03", "cleaning up")
    terminal.type("\x03", "^C")

    os.kill(terminal.run.pid, SIGRTMIN)
    terminal.run.ends(7)


def test_program_in_the_foreground_may_ignore_ctrl_c() -> None:
    terminal = Terminal([SAM_RUN, "--", *sh("trap '' INT; echo ready; while read -r line; do echo got $line; done")])
    terminal.see("ready")
    wait_for_agent_to_join(terminal)

    terminal.type("\x03", "^C")
    terminal.run.shown(state="stopping")

    terminal.type("word\n", "got word")


def test_program_that_exits_on_sigquit_from_the_terminal_is_not_restarted() -> None:
    terminal = Terminal([SAM_RUN, "--", *sh(f"ulimit -c 0; trap 'exit 7' QUIT; {IDLE}")])
    terminal.see("ready")
    wait_for_agent_to_join(terminal)
    terminal.type("\x1c", "^\\")
    terminal.run.ends(7)


# bash passes a hang-up on to its jobs. Under dash, the kernel sends it to the program's group when the shell has exited.
SHELLS = {"bash": ["bash", "--norc", "--noediting", "+o", "history", "-i"], "dash": ["dash", "-i"]}


def instance(number: int) -> int:
    """Waits until the instance with this number has started, and returns its pid."""
    return int(wait_for(f"instance {number}", lambda: read("pids").split()[number - 1:])[0])


def job(shell: str | None, launcher: str = "", arguments: str = "--", prelude: str = ":") -> tuple[Terminal, int]:
    """Starts sam-run in the foreground, and returns the pid of the supervisor. Without a shell, it leads the session."""
    program = shlex.join(sh(f"{prelude}; echo $$ >>pids; while :; do sleep 0.05; done"))
    command = f"{launcher} {SAM_RUN} {arguments} {program} >log 2>&1"
    terminal = Terminal(SHELLS[shell] if shell else sh(f"exec {command}"))
    if shell:
        terminal.type(f"{command}\n", "2>&1")
    instance(1)
    started = wait_for("the start", lambda: re.search(r"sam\[(\d+)\]: instance 1 has pid", read("log")))
    return terminal, int(started[1])


@pytest.mark.parametrize("shell", [*SHELLS, None])
def test_program_that_dies_of_the_hang_up_is_not_restarted(shell: str | None) -> None:
    terminal, supervisor = job(shell)
    terminal.hang_up()
    wait_for_end(supervisor)
    wait_for("the reason", lambda: "the terminal has hung up" in read("log"))
    assert "restarted" not in read("log")


@pytest.mark.parametrize("target", ["supervisor", "group"])
def test_sighup_from_a_user_leads_to_a_restart(target: str) -> None:
    _terminal, supervisor = job("bash")
    os.kill(supervisor if target == "supervisor" else -instance(1), SIGHUP)
    assert is_alive(instance(2))


def test_program_under_nohup_stays_supervised_after_the_hang_up() -> None:
    terminal, _supervisor = job("bash", launcher="nohup")
    terminal.hang_up()
    wait_for_end(terminal.run.pid)
    assert is_alive(instance(1))

    os.kill(instance(1), SIGKILL)
    assert is_alive(instance(2))


@pytest.mark.parametrize("shell", SHELLS)
def test_program_under_nohup_that_restores_the_default_action_is_restarted(shell: str) -> None:
    terminal, _supervisor = job(shell, launcher="nohup", arguments="-- env --default-signal=HUP")
    terminal.hang_up()
    assert is_alive(instance(2))


def test_program_that_has_handled_the_hang_up_is_restarted_after_a_later_sighup() -> None:
    terminal, supervisor = job("dash", prelude="trap 'trap - HUP; echo handled' HUP")
    terminal.hang_up()
    wait_for("the handler", lambda: "handled" in read("log"))
    wait_for("the agent to read its copy", lambda: not is_pending(parent_of(instance(1)), SIGHUP))

    os.kill(supervisor, SIGHUP)
    assert is_alive(instance(2))


def test_daemon_is_restarted_if_it_dies_of_the_hang_up_that_the_shell_passes_on() -> None:
    terminal, _supervisor = job("bash", arguments="--pid-file pid -- setsid -f", prelude="echo $$ >pid")
    wait_for("the handover", lambda: "is the main process" in read("log"))
    terminal.hang_up()
    assert is_alive(instance(2))
