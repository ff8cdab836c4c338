"""A program whose conduct a test controls through files in the working directory.

Usage: actor.py [SIGNAL=STATEMENT].. Prints `up`, and sends WATCHDOG=1 ten times a second unless the file `stuck` exists.
A signal runs its Python statement, which may call say(), out() and leave()."""

import os
import signal
import socket
import sys
import time


def say(text):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.sendto(text.encode(), os.environ["NOTIFY_SOCKET"])


def out(text):
    os.write(1, f"{text}\n".encode())


def leave(code=0):
    os._exit(code)


for argument in sys.argv[1:]:
    name, _, statement = argument.partition("=")
    signal.signal(signal.Signals[f"SIG{name}"], lambda *_, statement=statement: exec(statement))  # noqa: S102

say("READY=1\nWATCHDOG=1")
out("up")
while True:
    if not os.path.exists("stuck"):
        say("WATCHDOG=1")
    time.sleep(0.1)
