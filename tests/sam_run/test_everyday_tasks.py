"""The commands under "Everyday tasks" in docs/sam-run.md have their effect. tests/systemd runs the one for the boot."""

import json
import os
import pwd
import re
import resource
import shutil
import time
from pathlib import Path
from signal import SIGHUP, SIGKILL, SIGTERM

import pytest
from harness import guide
from harness.basics import capture, read, require, sh, wait_for
from harness.paths import PREFIX, PYTHON
from harness.processes import descendants, name_of, parent_of, wait_for_end
from harness.run import Run
from harness.servers import IS_ROOT, write

# Prints what it has inherited, and then a line for each signal.
SERVER = """
import json, os, resource, signal, socket

signals = {signal.SIGHUP, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
if address := os.environ.get("NOTIFY_SOCKET"):
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", address)

print(json.dumps({
    "pid": os.getpid(), "uid": os.getuid(), "gid": os.getgid(), "groups": os.getgroups(), "environment": dict(os.environ),
    "directory": os.getcwd(), "files": os.listdir(), "umask": os.umask(0), "nice": os.nice(0),
    "nofile": resource.getrlimit(resource.RLIMIT_NOFILE),
}), flush=True)

while signal.sigwait(signals) == signal.SIGHUP:
    print("reloaded", flush=True)
print("saved", flush=True)
"""

# Sends heartbeats only if libsystemd tells it to.
DAEMON = """
import ctypes, os, pathlib, time

if os.fork():
    os._exit(0)
os.setsid()
pathlib.Path("server.pid").write_text(f"{os.getpid()}\\n")

libsystemd = ctypes.CDLL("libsystemd.so.0")
is_enabled = libsystemd.sd_watchdog_enabled(0, None) > 0
print("heartbeats" if is_enabled else "no heartbeats", flush=True)
while True:
    if is_enabled:
        libsystemd.sd_notify(0, b"WATCHDOG=1")
    time.sleep(0.1)
"""


def write_program(name: str, text: str) -> None:
    os.chmod(write(name, text), 0o755)


@pytest.fixture(autouse=True)
def server_on_path(working_directory: str, monkeypatch: pytest.MonkeyPatch) -> None:
    write_program("server", f"#!{PYTHON}\n{SERVER}")
    monkeypatch.setenv("PATH", f"{working_directory}:{PREFIX}/bin:{os.environ['PATH']}")


def paste(command: str, options: str = "") -> Run:
    """Runs a command line with more options for sam-run, and with the working directory in place of system directories."""
    command = re.sub(r"(/srv|/run|/var/log)/", f"{os.getcwd()}/", command)
    command = command.replace("sam-run ", f"sam-run {options} ")
    return Run(None, sh(command))


def next_start(run: Run) -> dict:
    """Waits for the server to start, and returns what it has inherited."""
    line = run.line()
    assert line, run.log()
    return json.loads(line)


def supervisor_of(server: dict) -> int:
    agent = parent_of(server["pid"])
    assert name_of(agent) == "sam-agent", "the server is not the main process"
    return parent_of(parent_of(agent))


def restart(run: Run, server: dict) -> dict:
    os.kill(server["pid"], SIGKILL)
    return next_start(run)


def reload_and_stop(run: Run, server: dict) -> None:
    """Checks that the server is shown by its name, and gets the supervisor's signals."""
    supervisor = supervisor_of(server)
    result = capture("sam-status", "--json", "--wait", "60s", str(supervisor))
    assert result.returncode == 0, result.stdout + result.stderr
    assert json.loads(result.stdout)[0]["program"] == "server"

    os.kill(supervisor, SIGHUP)
    run.says("reloaded")
    os.kill(supervisor, SIGTERM)
    run.says("saved")
    run.ends(0)


def web_user() -> pwd.struct_passwd:
    require(IS_ROOT, "only root can become another user")
    probe = capture("setpriv", "--reuid=www-data", "--regid=www-data", "--init-groups", "true")
    require(probe.returncode == 0, f"cannot become www-data: {probe.stderr}")
    return pwd.getpwnam("www-data")


def test_server_runs_as_another_user_and_its_check_does_not():
    user = web_user()
    run = paste(guide.task("run as another user"), "--ready --check 'id -u >>check'")
    server = next_start(run)

    assert (server["uid"], server["gid"]) == (user.pw_uid, user.pw_gid)
    assert set(server["groups"]) == set(os.getgrouplist(user.pw_name, user.pw_gid))
    assert server["environment"]["HOME"] == user.pw_dir
    assert server["environment"]["USER"] == server["environment"]["LOGNAME"] == user.pw_name
    reload_and_stop(run, server)
    assert set(read("check").split()) == {"0"}


def test_server_runs_in_its_directory():
    os.mkdir("app")
    run = paste(guide.task("set the working directory"))
    server = next_start(run)

    assert server["directory"] == os.path.abspath("app")
    reload_and_stop(run, server)


def test_environment_file_is_read_at_each_start_and_not_for_the_check():
    write("server.env", "GREETING='good morning'\n")
    run = paste(guide.task("read an environment file at each start"), """--check 'test -z "$GREETING"'""")
    first = next_start(run)
    write("server.env", "GREETING='good evening'\n")
    second = restart(run, first)

    assert first["environment"]["GREETING"] == "good morning"
    assert second["environment"]["GREETING"] == "good evening"
    reload_and_stop(run, second)


def test_server_does_not_start_without_its_environment_file():
    run = paste(guide.task("read an environment file at each start"), "--restart never")

    assert run.output() == ""
    assert run.process.returncode != 0


def test_server_has_the_umask():
    run = paste(guide.task("set the umask"))
    server = next_start(run)

    assert server["umask"] == 0o027
    reload_and_stop(run, server)


def test_command_runs_before_each_start_and_is_repeated_if_it_fails():
    write_program("prepare", "#!/bin/sh\nif mkdir tried; then echo failed; exit 1; fi\necho prepared\n")
    run = paste(guide.task("run a command before each start"))
    run.says("failed", "prepared")

    os.kill(next_start(run)["pid"], SIGKILL)

    run.says("prepared")
    next_start(run)


def test_server_has_the_limit_and_the_priority():
    require(resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= 4096, "too few file descriptors are allowed")
    run = paste(guide.task("set limits and the priority"))
    server = next_start(run)

    assert server["nofile"] == [4096, 4096]
    assert server["nice"] == min(os.nice(0) + 10, 19)
    reload_and_stop(run, server)


def test_log_file_has_both_outputs_and_can_be_truncated():
    def logged_server() -> dict:
        return json.loads(wait_for("the server's output", lambda: re.search(r"^(\{.*)\n", read("server.log"), re.MULTILINE))[1])

    paste("unset SAM_LOG; " + guide.task("write a log file"))
    first = logged_server()
    wait_for("a line with a time", lambda: re.search(r"\d\d:\d\d:\d\d.* supervising instance 1", read("server.log")))

    # This is what logrotate's copytruncate does.
    os.truncate("server.log", 0)
    os.kill(first["pid"], SIGKILL)

    wait_for("the restart", lambda: "restarted as instance 2" in read("server.log"))
    assert "\0" not in read("server.log")
    assert logged_server()["pid"] != first["pid"]


@pytest.mark.parametrize("options", ["", "--listen $PWD/socket"])
def test_second_copy_starts_only_after_the_first_has_stopped(options: str):
    command = guide.task("run only one copy")
    run = paste(command, options)
    server = restart(run, next_start(run))

    second = paste(command)
    assert second.output() == ""
    second.ends(1)

    everyone = descendants(run.pid)
    reload_and_stop(run, server)
    wait_for_end(*everyone)
    next_start(paste(command))


def test_server_starts_only_when_the_other_program_passes_its_check():
    # Another run of the tests may have a program named db too.
    name = f"db-{os.getpid()}"
    Run(f"--name {name} --check 'test -e answers'").shown(state="starting")
    run = paste(guide.task("start after another program").replace(" db ", f" {name} "))
    wait_for("sam-status", lambda: "sam-status" in map(name_of, descendants(run.pid)))
    time.sleep(0.5)

    Path("answers").touch()

    wait_for("the table of sam-status", lambda: run.line().startswith(name))
    server = next_start(run)
    assert "answers" in server["files"]
    reload_and_stop(run, server)


def test_forked_daemon_sends_heartbeats_only_without_watchdog_pid():
    require(capture(PYTHON, "-c", "import ctypes; ctypes.CDLL('libsystemd.so.0')").returncode == 0, "libsystemd is not installed")
    write_program("server", f"#!{PYTHON}\n{DAEMON}")
    command = "exec " + guide.block("WATCHDOG_PID")

    run = paste(command)
    run.says("heartbeats")
    run.shown(state="running", instance=1, pid=int(read("server.pid")))
    run.stop()

    paste(command.replace("env -u WATCHDOG_PID", "")).says("no heartbeats")


# The following tests run commands that the guide warns of.


@pytest.mark.parametrize("script", ["server | tee log", "cd . && server"])
def test_sighup_restarts_a_server_that_is_the_child_of_a_shell(script: str):
    # bash would execute the last command of a list in its own place.
    require(shutil.which("dash"), "dash is not installed")
    run = Run("", ["dash", "-c", script])
    next_start(run)

    os.kill(run.pid, SIGHUP)

    run.logged("died of SIGHUP and is restarted")


def test_crash_behind_a_pipe_counts_as_status_0():
    run = Run("--restart on-failure", sh("server | tee log"))

    os.kill(next_start(run)["pid"], SIGKILL)

    run.ends(0)


@pytest.mark.parametrize("wrapper", ["env -i", "setpriv --reset-env"])
def test_server_with_a_cleared_environment_cannot_notify(wrapper: str):
    run = Run("--ready", [*wrapper.split(), "./server"])

    assert "NOTIFY_SOCKET" not in next_start(run)["environment"]
    run.shown(state="starting")
