"""examples/upgrade.c combines a pid file, setuid and an upgrade."""

import os
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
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


def build_example():
    # Later versions start without privileges, and have to reach the library.
    shutil.copy(f"{PREFIX}/lib/libsam.so.4", ".")
    subprocess.check_call(["cc", "-Wall", "-Wextra", "-Werror", f"-I{PREFIX}/include", EXAMPLES / "upgrade.c",
                           f"-L{PREFIX}/lib", "-lsam", f"-Wl,-rpath,{Path.cwd()}", "-o", "upgrade"], umask=0o022)


def test_upgrade_keeps_the_pid_file_and_refuses_no_client():
    build_example()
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


def version_of(port):
    """Returns the first word of the server's answer, which tells the versions of a test apart."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
        return client.recv(64).split()[0]


def install(path, content, through_link):
    """Replaces `path` with a new executable file, or with a symbolic link to one."""
    fd, file = tempfile.mkstemp(dir=Path.cwd())
    with open(fd, "wb") as output:
        output.write(content)
    os.chmod(file, 0o755)

    path.unlink(missing_ok=True)
    if through_link:
        path.symlink_to(file)
    else:
        os.rename(file, path)


def upgrade(server, port):
    before, _ = ask(port)
    server.send_signal(signal.SIGHUP)
    wait_for("the next instance", lambda: ask(port)[0] != before)


@pytest.mark.parametrize("through_link", [False, True], ids=["file", "symbolic link"])
@pytest.mark.parametrize("name", ["bin/upgrade", "upgrade"], ids=["by path", "by name"])
@pytest.mark.parametrize("fault", ["empty", "foreign"])
def test_old_version_runs_until_the_new_file_can_be_executed(fault, name, through_link):
    build_example()
    good = Path("upgrade").read_bytes()
    os.remove("upgrade")
    # No kernel or emulator knows the architecture 0xffff in e_machine (elf(5)).
    bad = b"" if fault == "empty" else good[:18] + b"\xff\xff" + good[20:]

    program = Path("bin/upgrade").absolute()
    program.parent.mkdir()
    program.parent.chmod(0o755)
    install(program, good, through_link)
    port = free_port()
    env = {**os.environ, "PATH": f"/missing:{program.parent}"}
    server = subprocess.Popen([name, "pid", str(port)], env=env, start_new_session=True)
    wait_for("the server", lambda: is_listening(port))

    for old, new in [(b"pid", b"two"), (b"two", b"end")]:
        install(program, bad, through_link)
        upgrade(server, port)
        assert version_of(port) == old

        install(program, good.replace(b"pid %ld", new + b" %ld"), through_link)
        upgrade(server, port)
        assert version_of(port) == new

    server.terminate()
    assert server.wait() == 0
