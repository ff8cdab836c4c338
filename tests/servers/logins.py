"""Clients that stay connected, such as a login to sshd."""

import os
import pwd
import socket
import subprocess

from harness import servers
from harness.basics import PATIENCE, cleanup
from harness.packages import unpacked
from harness.paths import LIBRARIES
from harness.servers import IS_ROOT

# Root uses the account "daemon", because nss-systemd(8) reports that of "nobody" as locked.
SSH_UID = 1 if IS_ROOT else os.getuid()


def start_client(*words: str) -> subprocess.Popen[str]:
    environment = os.environ | {"LD_LIBRARY_PATH": LIBRARIES}
    client = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment)
    cleanup.enter_context(client)
    cleanup.callback(client.kill)
    return client


def log_in(port: int) -> tuple[subprocess.Popen[str], socket.socket]:
    """Logs in with the host's key, and returns ssh and the socket to which it forwards its input and output.

    The user that runs sshd may have no shell, so the session cannot run a command."""
    destination = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
    destination.settimeout(PATIENCE)
    user = pwd.getpwuid(SSH_UID).pw_name
    options = ["-Fnone", "-oBatchMode=yes", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-ikey"]

    ssh = [*servers.as_user(SSH_UID), unpacked("usr/bin/ssh"), *options, f"-p{port}", f"-l{user}"]
    session = start_client(*ssh, f"-W127.0.0.1:{destination.getsockname()[1]}", "127.0.0.1")
    return session, cleanup.enter_context(destination.accept()[0])
