"""A message that standard error does not take changes nothing for the program, or for sam-run's exit status."""

import os
import resource
import subprocess
from pathlib import Path
from signal import SIGPIPE, SIGTTOU, SIGXFSZ

import pytest
from harness.basics import PATIENCE, capture, cleanup, read, sh
from harness.paths import PREFIX, SAM_RUN
from harness.run import Run
from harness.terminal import Terminal

CS_OK = 1
CS_ERR_INVALID_PARAM = 7
CS_ERR_NOT_SUPPORTED = 19

# Prints the result of sam_initialize, and then writes to standard error itself. With an argument, it asks for QUORUM.
PROGRAM = r"""
#include <corosync/sam.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    printf("%d\n", (int)sam_initialize(0, argc > 1 ? SAM_RECOVERY_POLICY_QUORUM_QUIT : SAM_RECOVERY_POLICY_QUIT));
    fflush(stdout);
    return fputs("own line\n", stderr);
}
"""


def run_with_broken_stderr(failure, words, variables):
    """Runs a command whose writes to standard error raise the signal `failure`."""
    if failure == SIGPIPE:
        reader, stderr = os.pipe()
        os.close(reader)
    else:
        stderr = os.open("log", os.O_WRONLY | os.O_CREAT)
        os.lseek(stderr, 1 << 30, os.SEEK_SET)
    cleanup.callback(os.close, stderr)

    def limit_sizes():
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 30, 1 << 30))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

    result = subprocess.run(words, stdout=subprocess.PIPE, stderr=stderr, env={**os.environ, "SAM_LOG": "stderr", **variables},
                            preexec_fn=limit_sizes, start_new_session=True, timeout=PATIENCE, text=True, check=False)
    return result.returncode, result.stdout


def build_program():
    compiled = capture("cc", "-xc", "-", f"-I{PREFIX}/include", f"-L{PREFIX}/lib", "-lsam", f"-Wl,-rpath,{PREFIX}/lib",
                       "-o", "program", input=PROGRAM)
    assert compiled.returncode == 0, compiled.stderr


@pytest.mark.parametrize("failure", [SIGPIPE, SIGXFSZ])
def test_only_the_programs_own_write_raises_a_signal(failure):
    build_program()

    for variables, code in [
        ({"SAM_RESTART_DELY": "1s"}, CS_OK),
        ({"SAM_START_TIMEOUT": "900"}, CS_OK),
        ({"SAM_RESTART_DELAY": "soon"}, CS_ERR_INVALID_PARAM),
    ]:
        assert run_with_broken_stderr(failure, ["./program"], variables) == (-failure, f"{code}\n")


@pytest.mark.parametrize("redirection", ["2>&-", "2>/dev/full", "2<>pipe"])
def test_warning_does_not_hold_up_a_program_whose_stderr_is_closed_or_full(redirection):
    build_program()
    os.mkfifo("pipe")
    pipe = os.open("pipe", os.O_RDWR | os.O_NONBLOCK)
    cleanup.callback(os.close, pipe)
    os.write(pipe, bytes(1 << 22))

    run = Run(None, sh(f"exec ./program {redirection}"), {"SAM_START_TIMEOUT": "900"})

    run.says(str(CS_OK))


@pytest.mark.parametrize(("command", "code"), [
    ("SAM_START_TIMEOUT=900 ./program", CS_OK),
    ("SAM_START_TIMOUT=900 ./program", CS_OK),
    ("SAM_START_TIMEOUT=soon ./program", CS_ERR_INVALID_PARAM),
    ("SAM_LOG=off SAM_START_TIMEOUT=soon ./program", CS_ERR_INVALID_PARAM),
    ("LD_LIBRARY_PATH=. ./program quorum", CS_ERR_NOT_SUPPORTED),
])
def test_only_the_programs_own_write_stops_a_background_job_under_tostop(command, code):
    build_program()
    # This file cannot be loaded, so QUORUM fails even if the host runs corosync.
    Path("libquorum.so.5").touch()
    os.mkfifo("go")
    terminal = Terminal()

    # The library drops its line while the shell is writing "[1] PID", so the job waits until the shell has opened `go`.
    job = f"SAM_LOG=stderr {command} <go >result &"
    terminal.type(f"stty tostop; {job} : >go; wait $!; echo status $?\n", "sam[")

    terminal.see(f"status {128 + SIGTTOU}")
    assert read("result") == f"{code}\n"


@pytest.mark.parametrize("failure", [SIGPIPE, SIGXFSZ])
@pytest.mark.parametrize(("arguments", "variables", "expected"), [
    ("--restart=never echo ran", {"SAM_RESTART_DELY": "1s"}, (0, "ran\n")),
    ("--restart=on-failure --restart-delay=5 echo ran", {}, (0, "ran\n")),
    ("echo ran", {"SAM_RESTART_DELAY": "soon"}, (125, "")),
    ("--unknown echo ran", {}, (125, "")),
    ("./missing", {}, (127, "")),
])
def test_sam_run_keeps_its_exit_status(failure, arguments, variables, expected):
    assert run_with_broken_stderr(failure, [SAM_RUN, *arguments.split()], variables) == expected
