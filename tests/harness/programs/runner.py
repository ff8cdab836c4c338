"""A program whose helpers send notifications. Usage: runner.py NAME:MESSAGE...

For each argument, a process with that name sends the message, waits until it has been handled, and prints its pid.
`runner` is the program itself. Any other name starts an orphan, which exits afterwards unless it has sent MAINPID=.
In a message, {NAME} stands for the pid of that process. SIGUSR1 makes a process exit with status 0.
"""

import os
import signal
import socket
import sys
import time
from pathlib import Path

pids = {}


def become(name):
    Path("/proc/self/comm").write_text(name)
    pids[name] = os.getpid()


def notify(message):
    reader, writer = os.pipe()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.connect(os.environ["NOTIFY_SOCKET"])
        sock.send(message.format_map(pids).encode())
        socket.send_fds(sock, [b"BARRIER=1"], [writer])
    os.close(writer)
    os.read(reader, 1)
    os.close(reader)


def run_helper(name, message):
    reader, writer = os.pipe()
    if os.fork() == 0:
        if os.fork() == 0:
            become(name)
            notify(message)
            os.write(writer, b"%d" % os.getpid())
            while "MAINPID=" in message:
                time.sleep(0.05)
        os._exit(0)
    os.wait()
    pids[name] = int(os.read(reader, 20))


signal.signal(signal.SIGUSR1, lambda *_: os._exit(0))
become("runner")
for argument in sys.argv[1:]:
    name, message = argument.split(":", 1)
    if name == "runner":
        notify(message)
    else:
        run_helper(name, message)
    print(pids[name], flush=True)
while True:
    time.sleep(0.05)
