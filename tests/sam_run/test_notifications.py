"""The notify socket and the sd_notify(3) protocol."""

import contextlib
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness.basics import PATIENCE, capture, cleanup, read, require, sh, wait_for
from harness.network import unix_socket
from harness.paths import PYTHON, SAM_RUN
from harness.processes import is_alive, send, wait_for_end
from harness.run import (
    AGENT,
    GUARD,
    NOTIFY,
    PROGRAM,
    SUPERVISOR,
    Run,
    Served,
    public_copy,
)
from harness.servers import AS_USER, IS_ROOT, NOBODY


@pytest.mark.parametrize(("option", "killed"), [
    ("--restart=always", [SUPERVISOR]),
    ("--restart=always", [SUPERVISOR, GUARD]),
    ("--restart=never", [GUARD, AGENT]),
    ("--restart=never", [PROGRAM]),
])
def test_notify_folder_goes_whoever_is_killed(option: str, killed: list[int]) -> None:
    run = Run(option, sh("trap '' TERM; echo $NOTIFY_SOCKET; exec sleep 1000"))
    folder, chain = Path(run.line()).parent, run.chain()
    assert folder.is_dir()
    send(SIGKILL, [chain[index] for index in killed])
    wait_for("the end of the folder", lambda: not folder.exists())


def test_other_users_do_not_find_the_notify_socket() -> None:
    run = Served()
    path = Path(run.variables["NOTIFY_SOCKET"])
    assert path.parent.stat().st_mode & 0o777 == 0o711 and str(path) not in read("/proc/net/unix")
    run.end_by(SIGTERM)
    assert not path.parent.exists()


def test_directories_with_the_same_prefix_are_left_alone() -> None:
    # An ordinary user, so that XDG_RUNTIME_DIR is used.
    sam_run = [*NOBODY, public_copy(SAM_RUN)] if IS_ROOT else [SAM_RUN]
    runtime = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
    kept = [runtime / "sam-run-0.3.0/main.rs", runtime / "sam-run-logs/web.log", runtime / "sam-run-web/stale"]
    for path in kept:
        path.parent.mkdir()
        path.touch()
    kept[-1].unlink()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as stale:
        stale.bind(str(kept[-1]))
    if IS_ROOT:
        subprocess.check_call(["chown", "-R", "65534", runtime])
    run = Run("--restart=never", sh("echo $NOTIFY_SOCKET"), {"XDG_RUNTIME_DIR": str(runtime)}, sam_run)
    assert run.line().startswith(f"{runtime}/sam-run-")
    run.ends(0)
    assert sorted(runtime.glob("*/*")) == kept and len(list(runtime.iterdir())) == len(kept)


def test_file_that_the_program_puts_beside_the_notify_socket_is_kept() -> None:
    run = Run("--restart=never", sh('file=$(dirname "$NOTIFY_SOCKET")/data; echo mine >"$file"; echo "$file"'))
    file = Path(run.line())
    run.ends(0)
    assert list(file.parent.iterdir()) == [file]
    file.unlink()
    file.parent.rmdir()


@pytest.mark.parametrize("length", [30, 40, 60, 70])
def test_notify_socket_can_be_reached_however_long_the_runtime_directory_is(length: int) -> None:
    sam_run = [*NOBODY, public_copy(SAM_RUN)] if IS_ROOT else [SAM_RUN]
    parent = cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))
    runtime = Path(f"{parent}/".ljust(length, "x"))
    runtime.mkdir()
    for directory in [parent, runtime]:
        os.chmod(directory, 0o777)
    program = [PYTHON, "-c", NOTIFY, "READY=1"]
    Run("--ready --restart=never", program, {"XDG_RUNTIME_DIR": str(runtime)}, sam_run).ends(0)


@pytest.mark.parametrize("removal", ['rm "$NOTIFY_SOCKET"', 'rm "$NOTIFY_SOCKET"; rmdir "${NOTIFY_SOCKET%/*}"'])
def test_notify_socket_that_has_vanished_is_created_again(removal: str) -> None:
    script = f'"$@" || exit; echo "$NOTIFY_SOCKET"; [ -e removed ] || {{ {removal}; touch removed; }}; exec sleep 1000'
    run = Run("--ready", sh(script, PYTHON, "-c", NOTIFY, "READY=1"))
    for instance in [1, 2, 3]:
        path = Path(run.line())
        wait_for("the removal", lambda: os.path.exists("removed"))
        run.shown(instance=instance, state="running")
        if instance < 3:
            os.kill(run.program(), SIGKILL)
    run.stop()
    assert path.is_absolute() and not path.parent.exists()


def test_message_that_is_sent_between_two_instances_is_discarded() -> None:
    run = Run("--notify-access=all --restart-delay=1s", sh("echo $NOTIFY_SOCKET; exec sleep 1000"))
    path, (_, guard, _, program) = run.line(), run.chain()
    # The supervisor starts no instance while it is stopped.
    os.kill(run.pid, SIGSTOP)
    os.kill(program, SIGKILL)
    wait_for_end(guard)
    unix_socket(socket.SOCK_DGRAM).sendto(b"WATCHDOG=trigger", path)
    os.kill(run.pid, signal.SIGCONT)
    run.says(path)
    unix_socket(socket.SOCK_DGRAM).sendto(b"MAINPID=999999999", path)
    run.logged("ignored MAINPID=999999999")
    assert "WATCHDOG=trigger" not in run.log()


def test_folder_of_the_notify_socket_is_locked_so_that_systemd_does_not_remove_it_as_old() -> None:
    folder = os.path.dirname(Served().variables["NOTIFY_SOCKET"])
    assert capture("flock", "--nonblock", "--conflict-exit-code=9", folder, "true").returncode == 9


def test_worker_without_the_rights_of_the_main_process_does_not_speak_for_it() -> None:
    require(IS_ROOT, "only root can have a worker of another user")
    parent = sh('"$@" & sleep 1000')
    worker = [PYTHON, "-c", f"{NOTIFY}import time; time.sleep(1000)", "WATCHDOG=trigger"]
    run = Run("", [*parent, *NOBODY, *worker])
    run.logged("--notify-access all accepts such messages")
    assert "WATCHDOG=trigger" not in run.log()
    Run("--notify-access all", [*parent, *NOBODY, *worker]).logged("program reported WATCHDOG=trigger")
    # The same user could as well kill the main process.
    Run("", [*parent, *worker]).logged("program reported WATCHDOG=trigger")


@pytest.mark.parametrize(("options", "user", "expected"), [
    ("", [], "program reported WATCHDOG=trigger"),
    ("--notify-access=all", AS_USER, "program reported"),
    *([("", NOBODY, "--notify-access all accepts such messages")] if IS_ROOT else []),
])
def test_message_counts_although_its_sender_has_ended(options: str, user: list[str], expected: str) -> None:
    # The agent, which is the parent of the program, gets no time while the sender lives.
    script = "kill -STOP $PPID; \"$@\"; kill -CONT $PPID; sleep 1000"
    Run(options, sh(script, *user, PYTHON, "-c", NOTIFY, "WATCHDOG=trigger")).logged(expected)


def test_descriptors_that_come_with_a_message_are_closed_where_few_are_allowed() -> None:
    run, sock = Served("--ready"), unix_socket(socket.SOCK_DGRAM)
    # The agent has handled the first message of the program.
    run.shown(state="running")
    agent = run.chain()[AGENT]
    resource.prlimit(agent, resource.RLIMIT_NOFILE, (40, 40))
    count = len(os.listdir(f"/proc/{agent}/fd"))
    sock.connect(run.variables["NOTIFY_SOCKET"])
    for _ in range(5):
        socket.send_fds(sock, [b"FDSTORE=1"], [0] * 253)
    run.logged("the sender is not part of the supervised program")
    wait_for("descriptors to be closed", lambda: len(os.listdir(f"/proc/{agent}/fd")) == count)


@pytest.mark.parametrize("message", ["READY=1\r\n", "STATUS=up\rREADY=1"])
def test_carriage_return_ends_a_line(message: str) -> None:
    Run("--ready", sh('"$@"; exec sleep 1000', PYTHON, "-c", NOTIFY, message)).shown(state="running")


def test_log_names_the_limit_that_a_message_exceeds() -> None:
    run = Served()
    run.notify(b"STATUS=".ljust(4097, b"x"))
    run.logged("it is longer than the limit of 4096 bytes")
    assert "malformed" not in run.log()


def test_notifications_that_are_malformed_huge_or_foreign_change_nothing() -> None:
    run = Served("--watchdog --ready -i 2s --restart-limit 1/1h")
    for message in [b"", b"\n\n", b"=", b"WATCHDOG", b"\xff\xfe", b"WATCHDOG=\0 1", b"STATUS=" + b"x" * 4090,
                    b"X" * 5000, b"MAINPID=1", b"MAINPID=-1", b"MAINPID=999999999", b"EXTEND_TIMEOUT_USEC=-1",
                    b"READY=1\n" * 500, os.urandom(3000)]:
        run.notify(message)
    run.logged(f"ignored a notification of pid {run.first}: it is malformed")
    stranger = unix_socket(socket.SOCK_DGRAM)
    stranger.connect(run.variables["NOTIFY_SOCKET"])
    for message in [b"WATCHDOG=trigger", b"STOPPING=1", b"MAINPID=%d" % os.getpid()] * 100:
        stranger.send(message)
    socket.send_fds(stranger, [b"X=1"], [0, 1, 2] * 20)
    run.logged("the sender is not part of the supervised program")
    run.lives_on(3)
    wait_for("descriptors to be closed", lambda: len(os.listdir(f"/proc/{run.chain()[AGENT]}/fd")) < 15)
    # A stranger cannot keep a silent program alive.
    run.tell("silent")

    def has_ended_despite_heartbeat() -> bool:
        with contextlib.suppress(OSError):
            for _ in range(100):
                stranger.send(b"WATCHDOG=1\n")
        return not is_alive(run.first)
    wait_for("the end of the program", has_ended_despite_heartbeat)
    run.next_instance()


def test_watchdog_trigger_kills_at_once_with_the_hang_signal() -> None:
    run = Served("--watchdog --hang-signal ABRT --restart=never")
    run.notify(b"WATCHDOG=trigger")
    run.ends(-signal.SIGABRT, "program reported WATCHDOG=trigger")


def test_start_without_ready_is_stopped_and_its_end_is_final_only_for_the_first_instance() -> None:
    run = Run("--ready --start-timeout 500ms")
    run.ends(124, "did not send READY=1 in time")
    assert "sam_start" not in run.log()
    # A program that ignores the hang signal does not keep sam-run waiting for ever.
    variables = {"SAM_HANG_SIGNAL": "USR1", "SAM_HANG_GRACE": "300"}
    Run("--ready --start-timeout 500ms", sh("trap '' USR1; sleep 1000"), variables).ends(-SIGKILL)
    run = Served("--ready --watchdog -i 5s")
    os.kill(run.first, SIGKILL)
    run.next_instance()


def service_manager() -> tuple[str, Callable[[str], list[str]]]:
    """Returns the name of an abstract socket, and a function that returns its messages up to one with a text."""
    name, sock = f"sam-run-test-{os.getpid()}", unix_socket(socket.SOCK_DGRAM)
    sock.bind(f"\0{name}")
    sock.settimeout(PATIENCE)

    def hear(text: str) -> list[str]:
        message = sock.recv(4096).decode()
        return [message] if text in message else [message, *hear(text)]
    return name, hear


def test_readiness_reaches_a_service_manager_whose_queue_was_full() -> None:
    name, hear = service_manager()
    with contextlib.suppress(BlockingIOError), unix_socket(socket.SOCK_DGRAM) as other:
        while True:
            other.sendto(b"full", socket.MSG_DONTWAIT, f"\0{name}")
    script = "\"$@\" READY=1; \"$@\" STATUS=one; \"$@\" STATUS=two; echo said; sleep 1000"
    Run("--ready", sh(script, PYTHON, "-c", NOTIFY), {"NOTIFY_SOCKET": f"@{name}"}).says("said")
    heard = hear("STATUS=two\n")
    assert "READY=1\n" in heard and "STATUS=two\n" in heard, heard


def test_service_manager_above_hears_what_concerns_it() -> None:
    name, hear = service_manager()
    run = Served("--ready --watchdog", env={"NOTIFY_SOCKET": f"@{name}", "WATCHDOG_USEC": "400000"})
    heard = hear("READY=1\nSTATUS=serving\n") + hear("WATCHDOG=1")
    run.notify(b"STOPPING=1")
    run.notify(b"STATUS=marker")
    heard += hear("STATUS=marker")
    assert not [message for message in heard if "STOPPING" in message or "MAINPID" in message], heard
    os.kill(run.first, SIGKILL)
    hear("READY=1\nSTATUS=serving\n")


def test_systemd_notify_of_a_shell_script_is_heard() -> None:
    require(shutil.which("systemd-notify"), "systemd-notify is not installed")
    script = "systemd-notify --ready || exit 3; while :; do systemd-notify WATCHDOG=1 || exit 4; echo sent; sleep 0.2; done"
    run = Run("--ready --watchdog -i 4s", sh(script))
    # They take longer than the interval.
    run.says(*["sent"] * 25)
    assert not re.search("restarted|ignored", run.log())


def test_systemd_notify_is_heard_as_the_main_process() -> None:
    require(shutil.which("systemd-notify"), "systemd-notify is not installed")
    # As root, it sends in the name of its parent, which is the agent.
    Run("--restart never", ["systemd-notify", "WATCHDOG=trigger"]).logged("program reported WATCHDOG=trigger")
