"""Forks two jobs, of which the second leads a session as a login does, and prints its own pid and theirs.

Sends WATCHDOG=1 and touches the file `beat` until SIGUSR1 makes it hang. Exits with 0 on SIGTERM.
Arguments: `deaf` ignores SIGTERM, `setuid` drops root, `daemon` forks and writes the file `pid`, and `mainpid` sends MAINPID=.
On SIGUSR2, a job begins to send the contents of the file `message` over and over, and prints `talking`.
"""

import contextlib
import os
import signal
import socket
import sys
import time
from pathlib import Path


def notify(message):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender, contextlib.suppress(OSError):
        sender.sendto(message.encode(), socket.MSG_DONTWAIT, os.environ["NOTIFY_SOCKET"])


def fork_job(leads_session):
    if pid := os.fork():
        return pid
    if leads_session:
        os.setsid()

    signal.sigwait([signal.SIGUSR2])
    message = Path("message").read_text()
    notify(message)
    print("talking", flush=True)
    while True:
        time.sleep(0.05)
        notify(message)


if "daemon" in sys.argv:
    if os.fork():
        os._exit(0)
    os.setsid()
    Path("pid").write_text(f"{os.getpid()}\n")
if "mainpid" in sys.argv:
    notify(f"MAINPID={os.getpid()}")
if "setuid" in sys.argv:
    os.setuid(65534)

signal.signal(signal.SIGINT, signal.SIG_DFL)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])
jobs = [fork_job(leads_session) for leads_session in [False, True]]
signal.signal(signal.SIGTERM, signal.SIG_IGN if "deaf" in sys.argv else lambda *_: os._exit(0))
signal.signal(signal.SIGUSR1, lambda *_: time.sleep(1000))
os.write(1, f"pids {os.getpid()} {jobs[0]} {jobs[1]}\n".encode())

while True:
    notify("WATCHDOG=1")
    Path("beat").touch()
    time.sleep(0.1)
