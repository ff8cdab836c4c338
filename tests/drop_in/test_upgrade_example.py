"""examples/upgrade.c combines a pid file, setuid and an upgrade."""

import os
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from harness.basics import capture, wait_for
from harness.network import free_port
from harness.paths import PREFIX, REPOSITORY

EXAMPLES = REPOSITORY / "examples"


def ask(port):
    """Returns the pid and the uid of the server. Fails if the client is refused."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
        _, pid, _, uid = client.recv(64).split()
    return int(pid), int(uid)


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def test_upgrade_keeps_the_pid_file_and_refuses_no_client():
    # Later versions start without privileges, and have to reach the library.
    shutil.copy(f"{PREFIX}/lib/libsam.so.4", ".")
    subprocess.check_call(["cc", "-Wall", "-Wextra", "-Werror", f"-I{PREFIX}/include", EXAMPLES / "upgrade.c",
                           f"-L{PREFIX}/lib", "-lsam", f"-Wl,-rpath,{Path.cwd()}", "-o", "upgrade"], umask=0o022)
    port = free_port()
    command = ["./upgrade", "pid", str(port)]
    server = subprocess.Popen(command, start_new_session=True)
    wait_for("the server", lambda: is_listening(port))

    # The last upgrade finds no file, and has to continue with the old version.
    for name in ["upgrade", "upgrade", "upgrade", "missing"]:
        os.rename("upgrade", name)
        before, _ = ask(port)
        server.send_signal(signal.SIGHUP)
        wait_for("the next version", lambda before=before: ask(port)[0] != before)
        os.rename(name, "upgrade")

    instance, uid = ask(port)
    assert uid != 0
    assert Path("pid").read_text() == f"{server.pid}\n"
    assert "already running" in capture(*command).stderr

    os.kill(instance, signal.SIGKILL)
    wait_for("the exit of the instance", lambda: not Path(f"/proc/{instance}").exists())
    assert ask(port)[0] != instance

    server.terminate()
    assert server.wait() == 0
