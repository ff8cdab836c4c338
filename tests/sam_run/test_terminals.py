"""Job control, terminal modes, and the signals that a terminal sends."""

import fcntl
import os
import re
import struct
import termios
from signal import SIGINT, SIGKILL, SIGRTMIN

import pytest
from harness.basics import read, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.processes import descendants, wait_for_end
from harness.run import IDLE
from harness.terminal import Terminal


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


def test_program_that_exits_on_sigquit_from_the_terminal_is_not_restarted() -> None:
    terminal = Terminal([SAM_RUN, "--", *sh(f"ulimit -c 0; trap 'exit 7' QUIT; {IDLE}")])
    terminal.see("ready")
    terminal.type("\x1c", "^\\")
    terminal.run.ends(7)
