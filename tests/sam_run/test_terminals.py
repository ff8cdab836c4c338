"""Job control and terminal modes."""

import os
import re
from signal import SIGINT, SIGKILL

import pytest
from harness.paths import PYTHON, SAM_RUN
from harness.processes import descendants, wait_for_end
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
