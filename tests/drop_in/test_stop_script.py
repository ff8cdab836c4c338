"""The remedies in docs/migrating.md for a stop script that signals every process of a program."""

import os
import re
import subprocess
import time
from pathlib import Path
from signal import SIGTERM

import pytest
from harness.basics import PATIENCE, capture
from harness.paths import PREFIX, SAM_STOP
from harness.run import Run

from drop_in import guide
from drop_in.conftest import compile_program

NAME = f"one-shot-{os.getpid()}"

# A daemon that dies of a second SIGTERM. Its save lasts until the file `finish` exists.
SOURCE = r"""
#include <corosync/sam.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

int main(void)
{
    sigset_t stop;

    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    if (sam_initialize(0, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(NULL) != CS_OK || sam_start() != CS_OK)
        return 1;

    sigprocmask(SIG_BLOCK, &stop, NULL);
    dprintf(STDOUT_FILENO, "%d\n", getpid());
    while (sigwaitinfo(&stop, NULL) != SIGTERM)
        continue;
    sigprocmask(SIG_UNBLOCK, &stop, NULL);

    dprintf(STDOUT_FILENO, "saving\n");
    while (access("finish", F_OK) != 0)
        usleep(10000);
    dprintf(STDOUT_FILENO, "saved\n");
    return 0;
}
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    directory = tmp_path_factory.mktemp("stop-script")
    (directory / "daemon.c").write_text(SOURCE)
    compile_program(directory / "daemon", directory / "daemon.c")
    return directory / "daemon"


def advice():
    return guide.section("Switching a program").partition("### Check the stop script\n")[2].partition("\n### ")[0]


def printed_setting():
    name, value = re.search(r"`(SAM_\w+)=(\w+)`", advice()).groups()
    return {name: value}


class Daemon(Run):
    """SOURCE, after the first second of its instance, in which the supervisor forwards SIGTERM whatever the settings."""

    def __init__(self, program, env):
        super().__init__(None, [program], {"SAM_NAME": NAME, **env})
        self.instance = int(self.line())
        time.sleep(1.2)

    def signal_every_process(self):
        """Sends the signals of killall(1), so far apart that the kernel cannot merge them."""
        os.kill(self.instance, SIGTERM)
        self.says("saving")
        os.kill(self.pid, SIGTERM)

    def finish_save(self):
        Path("finish").touch()
        self.says("saved")
        self.ends(0)


def test_unchanged_script_loses_the_save(program):
    daemon = Daemon(program, {})

    daemon.signal_every_process()

    daemon.ends(-SIGTERM)
    assert daemon.output() == ""


def test_printed_command_keeps_the_save(program):
    command = re.search(r"`(sam-stop \w+)`", advice())[1].replace("daemon", NAME)
    daemon = Daemon(program, {})

    stop = subprocess.Popen(command.split(), env={"PATH": f"{PREFIX}/bin"})
    daemon.says("saving")
    daemon.logged("stopping: SIGTERM")

    daemon.finish_save()
    assert stop.wait(PATIENCE) == 0


def test_script_keeps_the_save_with_the_printed_setting(program):
    daemon = Daemon(program, printed_setting())

    daemon.signal_every_process()
    daemon.logged("not passed on")

    daemon.finish_save()


def test_sam_stop_does_not_stop_a_program_with_the_printed_setting(program):
    daemon = Daemon(program, printed_setting())
    Path("finish").touch()

    assert capture(SAM_STOP, "--wait", "1s", NAME).returncode == 1
    daemon.logged("not passed on")
