"""The Python version of the server that ../clients.rs describes."""

import contextlib
import os
import signal
import socket
import threading
from pathlib import Path

import libsam_rs as sam


def takes_fault(moment, fault):
    try:
        os.unlink(f"/run/server/{moment}.{fault}")
    except FileNotFoundError:
        return False
    return True


def pass_through(moment):
    if takes_fault(moment, "die"):
        os.kill(os.getpid(), signal.SIGKILL)
    if takes_fault(moment, "block"):
        Path("/run/storage/file").read_text()
    if takes_fault(moment, "hang"):
        threading.Event().wait()


def serve_for_a_moment():
    with open("/run/server/trace", "a") as trace:
        print(os.getpid(), file=trace)

    with contextlib.suppress(OSError):
        client, _ = listener.accept()
        with client:
            client.sendall(b"%d\n" % os.getpid())


must_stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: must_stop.set())
listener = socket.create_server("/run/server/socket", family=socket.AF_UNIX, backlog=socket.SOMAXCONN)
listener.settimeout(0.1)

instance = sam.register(interval=2, start_timeout=4)
pass_through("start")
with instance:
    while not must_stop.is_set():
        serve_for_a_moment()
        pass_through("service")
        instance.heartbeat()
    pass_through("shutdown")
