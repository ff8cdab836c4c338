"""The commands of docs/sam-run.md work when they are pasted."""

import os
import pty
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from harness import guide, servers
from harness.basics import PATIENCE, capture, read, require, sh, wait_for
from harness.network import ask, free_port
from harness.packages import unpacked
from harness.paths import LIBRARIES, PREFIX, REPOSITORY, SAM_RUN
from harness.run import Run
from harness.servers import HTTP, write

from .test_shutdown import open_postgresql_session

OK = b"HTTP/1.1 200"


def paste(command: str, **variables: str) -> Run:
    """Runs a command line that begins with sam-run. It finds its programs in the working directory too."""
    return Run(None, sh(f"exec {command}"), {"PATH": f"{PREFIX}/bin:{os.getcwd()}:{os.environ['PATH']}", **variables})


def main_process(run: Run, instance: int) -> int:
    """Waits until the process that the pid file names has taken over, and returns its pid."""
    run.shown(state="running", instance=instance)
    wait_for("the handover", lambda: read("pid").strip() == str(run.status()["pid"]))
    return int(read("pid"))


def test_redis_is_started_restarted_and_stopped():
    server = unpacked("usr/bin/redis-server")
    require(os.path.exists(server), "redis-server is not installed")
    block = guide.block("redis-server")

    # Other tests may be running Redis too, so use another port and another name.
    name = f"redis-{os.getpid()}"
    tools = ["sam-restart", "sam-status", "sam-stop"]
    rename = "".join(f'{tool}() {{ command {tool} "${{@/redis-server/{name}}}"; }}\n' for tool in tools)
    script = rename + block.replace("6380", str(free_port())) + "wait $!\n"
    path = f"{PREFIX}/bin:{os.path.dirname(server)}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "LD_LIBRARY_PATH": LIBRARIES, "SAM_NAME": name, "SAM_LOG": "stderr"}

    result = capture("bash", "-euc", script, env=environment, timeout=90)

    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("Ready to accept connections") == 2, result.stdout + result.stderr


def test_postgresql_that_waits_for_a_client_stops_on_its_signal_for_a_fast_stop(working_directory: str):
    section = read(f"{REPOSITORY}/docs/troubleshooting.md").partition("\n## Why does it not stop?\n")[2]
    name, port = f"postgres-{os.getpid()}", free_port()
    command = re.search("`(kill -INT [^`]*)`", section)[1].replace("NAME", name)
    run = Run(f"--name {name} --ready", servers.postgres(unpacked, working_directory, port))
    run.shown(state="running")
    open_postgresql_session(port)

    os.kill(run.pid, signal.SIGTERM)
    run.logged("received smart shutdown request")
    run.shown(state="told to end")

    result = capture(*sh(command), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})

    assert (result.returncode, result.stderr) == (0, "")
    run.ends(0, "terminating connection due to administrator command", "database system is shut down")


def serve_https(port: int) -> list[str]:
    """Returns the command of a server whose self-signed `certificate` is for example.org."""
    require(shutil.which("openssl") and os.path.exists(unpacked("usr/bin/curl")), "openssl or curl is not installed")
    subprocess.check_call(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "key", "-out", "certificate",
                           "-subj", "/CN=example.org"])
    return ["openssl", "s_server", "-www", "-accept", f"127.0.0.1:{port}", "-key", "key", "-cert", "certificate"]


def assert_https_check_passes(check: str, port: int) -> None:
    dead_proxy = {"https_proxy": f"127.0.0.1:{free_port()}", "no_proxy": "", "NO_PROXY": ""}
    path = f"{os.path.dirname(unpacked('usr/bin/curl'))}:{os.environ['PATH']}"
    run = Run(check, serve_https(port), {"PATH": path, "CURL_CA_BUNDLE": "certificate", **dead_proxy})
    assert run.shown(state="running", instance=1) == 0


def test_check_that_the_error_for_https_suggests_passes_despite_a_proxy():
    port = free_port()
    url = f"https://127.0.0.1:{port}/"
    error = capture(SAM_RUN, "--check-http", url, "true").stderr

    assert_https_check_passes(re.search("--check '.*'", error)[0].replace("URL", url), port)


@pytest.mark.parametrize("option", ["-fsSk", "--resolve"])
def test_check_for_https_passes_despite_a_proxy(option):
    port = free_port()
    check = re.search(f"`(--check 'curl [^`]*{option}[^`]*)`", guide.TEXT)[1].replace("8443", str(port))

    assert_https_check_passes(check, port)


def test_check_for_php_fpm_passes_in_a_large_environment(working_directory: str):
    server, port = servers.Server("PHP-FPM", servers.php_fpm), free_port()
    variables = {f"BACKEND_{number}_PORT": "tcp://127.0.0.1:8080" for number in range(500)}
    options = f"--listen 127.0.0.1:{port} {guide.options(server, port)}"

    run = Run(options, server.command(unpacked, working_directory, port), guide.environment(server) | variables)

    assert run.shown(state="running", instance=1) == 0


def test_program_keeps_printing_after_its_terminal_is_closed_and_sighup_restarts_it():
    Path("server").write_text("#!/bin/sh -e\nuntil [ -e closed ]; do echo before; sleep 0.05; done\necho after\nexec sleep 1000\n")
    os.chmod("server", 0o755)
    terminal, device = pty.openpty()
    login = ["setsid", "--ctty", "bash", "--norc", "-i"]
    environment = os.environ | {"PATH": f"{PREFIX}/bin:{os.environ['PATH']}", "HISTFILE": ""}
    with subprocess.Popen(login, stdin=device, stdout=device, stderr=device, env=environment) as shell:
        os.close(device)
        try:
            os.write(terminal, guide.block("setsid").encode())
            wait_for("the program", lambda: "before" in read("server.log"))
        finally:
            os.close(terminal)
        shell.wait(PATIENCE)

    Path("closed").touch()
    wait_for("more output", lambda: "\nafter\n" in read("server.log"))
    assert "supervising instance 1" in read("server.log") and "restarted" not in read("server.log")

    supervisor = int(re.search(r"sam\[(\d+)\]: supervising", read("server.log"))[1])
    os.kill(supervisor, signal.SIGHUP)
    wait_for("the next instance", lambda: read("server.log").count("after\n") == 2)


def test_daemon_that_refuses_a_stale_pid_file_is_back_after_a_crash():
    write("server", "#!/bin/sh -e\ntest ! -e pid\nsetsid sleep 1000 &\necho $! >pid\n")
    os.chmod("server", 0o755)
    run = paste(guide.block("/run/server.pid").replace("/run/server.pid", "pid"))
    first = main_process(run, instance=1)

    os.kill(first, signal.SIGKILL)

    assert main_process(run, instance=2) != first


@pytest.fixture
def apache_port(working_directory: str) -> int:
    """Configures Debian's apachectl in the working directory, and returns the port of its server."""
    script, port = unpacked("usr/sbin/apache2ctl"), free_port()
    require(os.path.exists(script), "Debian's apachectl is not installed")
    require(shutil.which("pkill"), "procps is not installed")
    os.symlink(script, "apachectl")

    program, *_, config = servers.apache(unpacked, working_directory, port)
    write("apache2.conf", read(config).replace("/dev/stderr", "error.log"))
    # The functions make the script believe that process 1 is systemd, and keep it away from the host's services.
    write("envvars", f"""APACHE_HTTPD={program} APACHE_RUN_DIR=$PWD APACHE_LOCK_DIR=$PWD APACHE_ULIMIT_MAX_FILES=:
        readlink() {{ echo /usr/lib/systemd/systemd; }}
        systemctl() {{ false; }}
        """)
    os.mkdir("socks")
    return port


def test_apache_under_apachectl_reloads_recovers_and_finishes_a_download_when_it_stops(apache_port: int):
    command = guide.block("apachectl").replace("/run/apache2/apache2.pid", "pid").replace("127.0.0.1", f"127.0.0.1:{apache_port}")
    run = paste(command, APACHE_CONFDIR=os.getcwd())
    first = main_process(run, instance=1)
    wait_for("its signal handlers", lambda: "resuming normal operations" in read("error.log"))

    write("other.html", "reloaded")
    write("apache2.conf", read("apache2.conf") + "FallbackResource /other.html\n")
    os.kill(run.pid, guide.reload_signal(servers.Server("Apache", servers.apache)))
    wait_for("the new configuration", lambda: ask(apache_port, b"GET /missing HTTP/1.0\r\n\r\n", OK))
    assert main_process(run, instance=1) == first

    wait_for("the end of the reload", lambda: read("error.log").count("resuming normal operations") == 2)
    os.rename("error.log", "error.log.1")
    subprocess.check_call(sh(guide.block("pkill").replace("/run/apache2/apache2.pid", "pid")))
    wait_for("a new log", lambda: "resuming normal operations" in read("error.log"))
    assert main_process(run, instance=1) == first

    os.kill(first, signal.SIGKILL)
    assert main_process(run, instance=2) != first

    size = 64 << 20
    os.truncate(write("large", ""), size)
    with socket.create_connection(("127.0.0.1", apache_port), PATIENCE) as client, client.makefile("rb") as response:
        client.sendall(b"GET /large HTTP/1.0\r\n\r\n")
        wait_for("the end of the header", lambda: response.readline() == b"\r\n")
        os.kill(run.pid, signal.SIGTERM)
        wait_for("the shutdown", lambda: "shutting down" in read("error.log"))
        assert len(response.read()) == size
    run.ends(0)
    assert not ask(apache_port, HTTP)
