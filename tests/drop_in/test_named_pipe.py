"""A program that reads a named pipe as docs/writing.md advises gets every command."""

import os
import re
import time
from signal import SIGTERM

import pytest
from harness.basics import capture
from harness.paths import PREFIX, REPOSITORY
from harness.run import Run

# Prints each command with the id of the instance. OPEN and READ are the calls from the guide.
READER = r"""
#include <corosync/sam.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int main(void)
{
    const char *path = "commands";
    int fd = OPEN;
    unsigned id;
    if (fd < 0 || sam_initialize(1000, SAM_RECOVERY_POLICY_RESTART) != CS_OK ||
        sam_register(&id) != CS_OK || sam_start() != CS_OK)
        return 1;

    char command[64], byte;
    size_t length = 0;
    while (sam_hc_send() == CS_OK && length < sizeof command) {
        struct pollfd input = {.fd = fd, .events = POLLIN};
        if (poll(&input, 1, 250) < 1)
            continue;
        byte = 0;
        while (length < sizeof command && READ == 1 && byte != '\n')
            command[length++] = byte;
        if (byte != '\n')
            continue;

        command[length] = '\0';
        length = 0;
        if (strcmp(command, "crash") == 0)
            raise(SIGKILL);
        if (strcmp(command, "hang") == 0)
            pause();
        dprintf(STDOUT_FILENO, "%u %s\n", id, command);
    }
    return 1;
}
"""


def printed_call(function):
    section = (REPOSITORY / "docs/writing.md").read_text().split("\n## Named pipes\n")[1].split("\n## ")[0]
    return re.search(rf"`({function}\(.*?\))`", section)[1]


def send(*commands, end="\n"):
    """Opens the pipe, writes to it and closes it. Fails if the pipe has no reader."""
    with open(os.open("commands", os.O_WRONLY | os.O_NONBLOCK), "w") as pipe:
        print(*commands, sep="\n", end=end, file=pipe)


@pytest.mark.parametrize("failure", ["crash", "hang"])
def test_no_command_is_stuck_or_lost_in_a_restart(failure):
    compiled = capture("cc", "-xc", "-", f"-DOPEN={printed_call('open')}", f"-DREAD={printed_call('read')}",
                       f"-I{PREFIX}/include", f"-L{PREFIX}/lib", "-lsam", "-o", "reader", input=READER)
    assert compiled.returncode == 0, compiled.stderr
    os.mkfifo("commands")

    # The start must not wait for a writer, nor a command for the next writer.
    run = Run(None, ["./reader"])
    run.shown(state="running")
    for number in range(10):
        send(number)
        run.says(f"1 {number}")

    # A writer that pauses for longer than the interval does not stop the heartbeats.
    send("first", end=" ")
    time.sleep(1.5)
    send("second")
    run.says("1 first second")

    send(*range(10), failure, *range(10, 100))

    run.says(*(f"1 {number}" for number in range(10)))
    run.says(*(f"2 {number}" for number in range(10, 100)))
    assert run.end_by(SIGTERM) == -SIGTERM
