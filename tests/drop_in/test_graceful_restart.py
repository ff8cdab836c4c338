"""The code with which docs/operations.md restarts a program that uses the library gracefully."""

import os
import re
import textwrap
import time
from pathlib import Path
from signal import SIGUSR2

import pytest
from harness.basics import capture, read, sh
from harness.paths import PREFIX, REPOSITORY
from harness.python_package import run_python
from harness.run import Run

from drop_in.conftest import compile_program

SECTION = read(f"{REPOSITORY}/docs/operations.md").partition("\n## Restart a program\n")[2].partition("\n## ")[0]

# Both programs say "started" at once, and leave the output of their jobs in a buffer. A job lasts until the signal.
C_PROGRAM = """
#include <corosync/sam.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

static volatile sig_atomic_t restart_requested;

static void request_restart(int number) { restart_requested = number; }
static int healthy(void) { return 0; }

int main(int argc, char **argv)
{
    sigset_t handled;
    sigemptyset(&handled);
    sigaddset(&handled, SIGUSR2);
    sigprocmask(SIG_BLOCK, &handled, NULL);
    sam_initialize(4000, SAM_RECOVERY_POLICY_RESTART);
    sam_register(NULL);
    signal(SIGUSR2, request_restart);
    sigprocmask(SIG_UNBLOCK, &handled, NULL);

    int has_callback = argv[argc - 1][0] == 'c';
    if (has_callback)
        sam_hc_callback_register(healthy);
    sam_start();
    dprintf(STDOUT_FILENO, "started\\n");

    for (;;) {
        while (!restart_requested) {
            if (!has_callback)
                sam_hc_send();
            usleep(50000);
        }
        puts("finished");
        PRINTED_CODE
    }
}
"""

PYTHON_PROGRAM = """
restart_requested = False

def request_restart(*_):
    global restart_requested
    restart_requested = True

async def main(instance):
    async with instance.checked_by(lambda: True) if HAS_CALLBACK else instance:
        say("started")
        while True:
            while not restart_requested:
                await asyncio.sleep(0.05)
            print("finished")
PRINTED_CODE

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])
instance = sam.register(interval=4.0)
signal.signal(signal.SIGUSR2, request_restart)
signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGUSR2])
asyncio.run(main(instance))
"""


def printed_code(language):
    return re.search(rf"```{language}\n(.*?)```", SECTION, re.DOTALL)[1]


def in_c(health, env):
    Path("program.c").write_text(C_PROGRAM.replace("PRINTED_CODE", printed_code("c")))
    compile_program(Path("program"), Path("program.c"))
    return Run(None, ["./program", health], env)


def in_python(health, env):
    source = PYTHON_PROGRAM.replace("PRINTED_CODE", textwrap.indent(printed_code("python"), " " * 12))
    return run_python(source.replace("HAS_CALLBACK", str(health == "callback")), env)


@pytest.mark.parametrize("health", ["heartbeats", "callback"])
@pytest.mark.parametrize("start", [in_c, in_python])
def test_graceful_restart_keeps_the_output_and_counts_only_towards_the_limit(start, health):
    name = f"graceful-{os.getpid()}"
    command = re.search(r"`(kill -USR2 .*?)`", SECTION)[1].replace("NAME", name)
    run = start(health, {"SAM_NAME": name, "SAM_RESTART_LIMIT": "3/1h"})
    run.says("started")

    # Three restarts would make the program `failing`, as they do if an instance runs for less than a second.
    for _ in range(3):
        time.sleep(1.1)
        result = capture(*sh(command), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})
        assert (result.returncode, result.stderr) == (0, "")
        run.says("finished", "started")
    assert run.shown(state="running", restarts=3, failing=False) == 0

    run.end_by(SIGUSR2)
    run.says("finished", "")
    run.logged("restart limit reached")
