#!/usr/bin/env python3
"""A server that does not use libsam, for sam-run:

    sam-run --ready --watchdog --interval 2s --listen 127.0.0.1:8080 -- examples/ready.py

It speaks the protocol of systemd: it takes the listening socket from sam-run, and sends READY=1 when it can serve and
WATCHDOG=1 as its heartbeat. So it runs in the same way as a service of systemd with a socket unit.
"""

import contextlib
import os
import socket


def notify(message):
    address = os.environ.get("NOTIFY_SOCKET")
    if address:
        if address[0] == "@":  # an abstract address
            address = "\0" + address[1:]
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as service_manager:
            service_manager.sendto(message.encode(), address)


def main():
    listener = socket.socket(fileno=3)  # the first socket that was passed on
    listener.settimeout(0.5)  # seconds: a heartbeat comes at least that often
    notify("READY=1")
    while True:
        notify("WATCHDOG=1")
        try:
            client, _ = listener.accept()
        except socket.timeout:  # noqa: UP041 (not a TimeoutError before Python 3.10)
            continue
        with client, contextlib.suppress(ConnectionError):  # the client may have left
            client.sendall(f"served by process {os.getpid()}\n".encode())


if __name__ == "__main__":
    main()
