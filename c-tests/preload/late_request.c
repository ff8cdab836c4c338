/* Sends a session leader the signal of sam-restart while it exits. The tests run sam-run as one. */

#define _GNU_SOURCE
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

__attribute__((destructor)) static void request_restart(void)
{
    if (getsid(0) == getpid()) {
        dprintf(STDOUT_FILENO, "late request\n");
        kill(getpid(), SIGRTMAX - 1);
    }
}
