"""With --pid-file and no check, real daemons are restarted when they exit, and followed when they move to a new process."""

import os
import socket
from pathlib import Path
from signal import SIGHUP, SIGQUIT, SIGTERM, SIGUSR2

import pytest
from harness import servers
from harness.basics import PATIENCE, capture, read, wait_for
from harness.network import ask, clients, free_port
from harness.packages import unpacked
from harness.paths import LIBRARIES, SAM_RUN
from harness.processes import children, wait_for_end
from harness.run import Run
from harness.servers import HTTP, Server, write
from harness.terminal import Terminal

from .logins import SSH_UID, log_in, start_client

OK = b"HTTP/1.1 200"


def follows(run: Run, other_than: int | None = None, instance: int = 1) -> int:
    """Waits until the pid file names a new process and sam-status shows it, and returns its pid."""
    pid = wait_for("the pid file", lambda: (found := int(read("pid") or 0)) != other_than and found)
    assert run.shown(pid=pid, state="running", instance=instance) == 0
    return pid


@pytest.mark.parametrize("mode", ["--detach", "--no-detach"])
def test_rsync_is_restarted_after_sigterm_during_a_transfer(mode: str) -> None:
    rsync, port, folder = unpacked("usr/bin/rsync"), free_port(), os.getcwd()
    os.mkdir("files")
    Path("files/large").write_bytes(bytes(1 << 24))
    write("files/small", "here")
    config = write("rsyncd.conf", f"pid file = {folder}/pid\nuse chroot = no\n[files]\npath = {folder}/files\n")
    daemon = [rsync, "--daemon", mode, f"--config={config}", "--address=127.0.0.1", f"--port={port}", "--log-file=log"]
    run = Run("--pid-file pid", daemon)
    listener = follows(run)
    wait_for("an answer", lambda: ask(port, b"", b"@RSYNCD"))

    start_client(rsync, "--bwlimit=100", "--inplace", f"rsync://127.0.0.1:{port}/files/large", "large")
    wait_for("the transfer", lambda: os.path.exists("large") and os.path.getsize("large"))
    os.kill(listener, SIGTERM)

    run.logged("no process takes over", "restarted as instance 2")
    follows(run, listener, instance=2)
    download = [rsync, f"rsync://127.0.0.1:{port}/files/small", "small"]
    wait_for("a download", lambda: capture(*download, env={"LD_LIBRARY_PATH": LIBRARIES}).returncode == 0)
    assert read("small") == "here"


def test_sshd_keeps_a_logged_in_session_over_sighup() -> None:
    port, folder = free_port(), os.getcwd()
    os.chmod(folder, 0o777)
    command = [word for word in servers.sshd(unpacked, folder, port, SSH_UID) if word != "-D"]
    settings = [f"-oPidFile={folder}/pid", f"-oAuthorizedKeysFile={folder}/key.pub", "-oStrictModes=no"]
    run = Run("--pid-file pid", [*command, *settings])
    listener = follows(run)
    session, far_end = log_in(port)

    for _ in range(2):
        os.kill(run.pid, SIGHUP)
        listener = follows(run, listener)

    far_end.sendall(b"still here\n")
    assert session.stdout.readline() == "still here\n"
    log_in(port)


def test_nginx_upgrades_without_a_failed_request() -> None:
    port = free_port()
    run = Run("--pid-file pid", servers.nginx(unpacked, os.getcwd(), port))
    master = follows(run)
    wait_for("an answer", lambda: ask(port, HTTP, OK))

    with clients(port, HTTP, OK) as counts:
        for _ in range(2):
            master = upgrade_nginx(run, master)
            answered = counts["answered"]
            wait_for("more answers", lambda answered=answered: counts["answered"] > answered + 20)

    assert counts["cut off"] == 0
    run.stop()
    assert not ask(port, HTTP)


def upgrade_nginx(run: Run, old: int) -> int:
    os.kill(run.pid, SIGUSR2)
    new = wait_for("the new master", lambda: (found := int(read("pid") or 0)) != old and found)
    wait_for("its workers", lambda: len(children(new)) == 2)
    os.kill(old, SIGQUIT)
    return follows(run, old)


def test_gunicorn_is_followed_through_an_upgrade() -> None:
    port, folder = free_port(), os.getcwd()
    # gunicorn executes its own script again, so it cannot be run as a module.
    command = [word for word in servers.gunicorn(unpacked, folder, port) if word != "-m"]
    command[command.index("gunicorn")] = unpacked("usr/bin/gunicorn")
    run = Run("--pid-file pid", [*command, f"--bind=127.0.0.1:{port}", f"--pid={folder}/pid"])
    old = follows(run)
    wait_for("an answer", lambda: ask(port, HTTP, b"HTTP/1.0 200"))

    with clients(port, HTTP, b"HTTP/1.0 200"):
        os.kill(run.pid, SIGUSR2)
        # The new master renames this file once it has noticed that the old one is gone.
        new = int(wait_for("the new master", lambda: read("pid.2")))
        wait_for("its workers", lambda: len(children(new)) == 2)
        os.kill(old, SIGTERM)
        wait_for_end(old)

        assert follows(run, old) == new
        assert ask(port, HTTP, b"HTTP/1.0 200", PATIENCE)


def redis_daemon(find: servers.Find, folder: str, port: int) -> list[str]:
    program, *options = servers.redis(find, folder, port)
    return [program, write(f"{folder}/redis.conf", f"daemonize yes\npidfile {folder}/pid\n"), *options]


@pytest.fixture(params=[Server("nginx", servers.nginx), Server("redis", redis_daemon, b"PING\r\n", b"+PONG")],
                ids=lambda server: server.name)
def daemon(request: pytest.FixtureRequest) -> Server:
    """A server that daemonizes. Its files are `pid` and NAME.conf."""
    return request.param


def test_ctrl_c_stops_the_daemon(daemon: Server) -> None:
    port = free_port()
    command = daemon.command(unpacked, os.getcwd(), port)
    terminal = Terminal([SAM_RUN, "--pid-file", "pid", "--", *command])
    follows(terminal.run)
    wait_for("an answer", lambda: ask(port, daemon.question, daemon.answer))

    terminal.type("\x03", "^C")

    terminal.run.ends(0)
    assert not ask(port, daemon.question)


def test_start_fails_while_the_port_is_in_use(daemon: Server) -> None:
    with socket.create_server(("127.0.0.1", 0)) as occupant:
        port = occupant.getsockname()[1]
        command = daemon.command(unpacked, os.getcwd(), port)
        run = Run("--pid-file pid --restart never", command)
        status = run.process.wait(PATIENCE)
        run.logged("the supervisor ends")
        # Both exit with 1. Redis forks and writes the file before it binds, so it may or may not have taken over by then.
        has_failed_as_main_process = daemon.name == "nginx" or "is the main process of the program now" in run.log()
        assert status == (1 if has_failed_as_main_process else 124), run.log()

        run = Run("--pid-file pid --restart on-failure", command)
        run.logged("restarted as instance 2")

    wait_for("an answer", lambda: ask(port, daemon.question, daemon.answer))
    run.shown(pid=int(wait_for("the pid file", lambda: read("pid"))), state="running")


def test_start_that_blocks_on_the_configuration_file_is_repeated(daemon: Server) -> None:
    port = free_port()
    command = daemon.command(unpacked, os.getcwd(), port)
    config = Path(f"{daemon.name}.conf")
    config.rename("working.conf")
    os.mkfifo(config)

    run = Run("--pid-file pid --start-timeout 3s", command)
    assert run.shown(state="starting") == 1
    run.logged("did not write its pid file within --start-timeout", "restarted as instance 2")

    os.rename("working.conf", config)
    wait_for("an answer", lambda: ask(port, daemon.question, daemon.answer))
    run.shown(pid=int(wait_for("the pid file", lambda: read("pid"))), state="running")
