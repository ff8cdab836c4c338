"""Socket activation with --listen."""

import contextlib
import errno
import os
import shlex
import socket
import subprocess
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import read, require, require_strace, sh, wait_for
from harness.network import clients, free_port, pid_at, unix_socket
from harness.paths import PYTHON, SAM_RUN, STATIC_SERVER
from harness.processes import wait_for_end
from harness.run import PROGRAM, SUPERVISOR, Run, Served, python_server, trapping


def listen_on(name: str) -> str:
    return f"--listen unix:{shlex.quote(os.path.abspath(name))}"


def test_sockets_have_names_and_a_check_inherits_none() -> None:
    check = "ls -l /proc/self/fd | grep -c socket >new; env | grep -c LISTEN >>new; mv new seen"
    options = f"--listen http=127.0.0.1:{free_port()} {listen_on('socket')} --check '{check}'"
    Run(options, sh("echo $LISTEN_FDS $LISTEN_FDNAMES; exec sleep 1000")).says("2 http:unknown")
    assert wait_for("the check", lambda: read("seen")) == "0\n0\n"


@pytest.mark.parametrize(("host", "length"), [("127.0.0.1", 16), ("[::1]", 28)])
def test_bind_gets_the_length_of_the_address_as_authbind_requires(host: str, length: int) -> None:
    require_strace()
    require(length == 16 or "00000001 " in read("/proc/net/if_inet6"), "no IPv6")
    strace = ["strace", "-o", "calls", "-e", "trace=bind", SAM_RUN]

    Run(f"--restart=never --listen {host}:{free_port()}", ["true"], sam_run=strace).ends(0)

    [call] = [line for line in read("calls").splitlines() if "AF_INET" in line]
    assert f"}}, {length})" in call


@pytest.mark.parametrize("is_full", [False, True])
def test_socket_that_another_process_listens_on_is_left_to_it(is_full: bool) -> None:
    with socket.create_server("socket", family=socket.AF_UNIX, backlog=0):
        with contextlib.suppress(BlockingIOError):
            while is_full:
                unix_socket(socket.SOCK_STREAM | socket.SOCK_NONBLOCK).connect("socket")
        Run(listen_on("socket")).ends(125, "Address already in use")
        assert os.path.exists("socket")


@pytest.mark.parametrize("options", [
    "--listen 0.0.0.0:{0} --listen [::]:{0}",
    "--listen [::1]:{0} --listen 127.0.0.1:{0}",
])
def test_sockets_for_ipv4_and_ipv6_share_a_port(options: str) -> None:
    require(os.path.exists("/proc/net/if_inet6"), "no IPv6")
    Run(options.format(free_port()), sh("echo $LISTEN_FDS; exec sleep 1000")).says("2")


@pytest.mark.parametrize(("options", "expected"), [("", "True True"), ("--non-blocking", "False True")])
def test_sockets_block_unless_non_blocking_is_given(options: str, expected: str) -> None:
    program = [PYTHON, "-c", "import os; print(os.get_blocking(3), os.get_blocking(1))"]
    Run(f"--listen 127.0.0.1:0 {options}", program).says(expected, expected)


def test_socket_file_of_another_process_is_not_removed() -> None:
    run = Run(listen_on("socket"))
    run.program()
    os.remove("socket")
    unix_socket().bind("socket")
    run.end_by(SIGTERM)
    assert os.path.exists("socket")


def test_program_that_opens_the_port_of_listen_itself_is_told_why_that_fails() -> None:
    port = free_port()
    run = Run(f"--listen 127.0.0.1:{port}", python_server(port))
    run.logged("--listen has opened the port", "Address already in use")


@pytest.mark.parametrize(("options", "umask", "mode"), [
    ("", 0o022, 0o666),
    ("", 0o002, 0o666),
    ("", 0o077, 0o600),
    ("", 0o007, 0o660),
    ("--socket-mode 0600", 0o022, 0o600),
    ("--socket-mode 0666", 0o077, 0o666),
])
def test_unix_socket_is_public_unless_the_umask_is_private(options: str, umask: int, mode: int) -> None:
    Run(f"{listen_on('socket')} {options}", sh("umask; exec sleep 1000"), umask=umask).says(f"{umask:04o}")
    assert os.stat("socket").st_mode & 0o777 == mode, oct(os.stat("socket").st_mode)


@pytest.mark.parametrize("creation", ["echo data >socket", "mkdir socket", "ln -s stale socket", "mkfifo socket"])
def test_file_at_the_listen_path_that_is_not_a_socket_is_kept(creation: str) -> None:
    with unix_socket() as stale:
        stale.bind("stale")
    subprocess.check_call(sh(creation))
    before = os.lstat("socket")
    Run(listen_on("socket")).ends(125, "Address already in use")
    assert os.lstat("socket")[:3] == before[:3] and os.path.exists("stale")


def test_socket_that_another_process_has_bound_but_does_not_listen_on_yet_is_kept() -> None:
    unix_socket().bind("socket")
    Run(listen_on("socket")).ends(125, "Address already in use")


@pytest.mark.parametrize(("options", "variables"), [
    ("--listen unix:/nonexistent/socket", {}),
    ("", {"SAM_RESTART_LIMIT": "many"}),
])
def test_failed_start_leaves_no_socket_file(options: str, variables: dict[str, str]) -> None:
    Run(f"{listen_on('socket')} {options}", env=variables).ends(125)
    assert not os.path.lexists("socket")


@pytest.mark.parametrize(("options", "told"), [
    ("", SUPERVISOR),
    ("--ready", SUPERVISOR),
    ("--restart=never", PROGRAM),
])
def test_server_that_finishes_its_work_gets_no_new_clients(options: str, told: int) -> None:
    # It closes its socket, and lives on for a while.
    program = ("import os, signal, socket, time\nlistener = socket.socket(fileno=3)\n"
               "def end(*_): listener.close(); os.write(1, b'closed\\n'); time.sleep(1000)\n"
               "signal.signal(signal.SIGTERM, end); os.write(1, b'ready\\n')\nwhile True: time.sleep(0.05)")
    port = free_port()
    run = Run(f"--listen 127.0.0.1:{port} {options}", [PYTHON, "-c", program])
    run.says("ready")
    os.kill(run.chain()[told], SIGTERM)
    run.says("closed")
    wait_for("a refusal", lambda: socket.socket().connect_ex(("127.0.0.1", port)) == errno.ECONNREFUSED)


def test_unix_socket_is_removed_at_the_end_and_a_stale_one_is_replaced() -> None:
    server = "import socket\nlistener = socket.socket(fileno=3)\nwhile True: listener.accept()[0].sendall(b'ok')"
    for sign in [SIGKILL, SIGTERM]:
        run, client = Run(listen_on("socket"), [PYTHON, "-c", server]), unix_socket()
        everyone = run.chain()
        client.connect("socket")
        assert client.recv(10) == b"ok"
        run.end_by(sign)
        wait_for_end(*everyone)
        wait_for("the end of the socket file", lambda: not os.path.exists("socket"))
        with unix_socket() as stale:
            # A supervisor that was killed with the machine leaves it behind.
            stale.bind("socket")


@pytest.mark.usefixtures("static_server")
def test_sockets_of_a_service_manager_above_are_passed_on() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        manager = sh('export LISTEN_PID=$$ LISTEN_FDS=1; exec "$@" 3<&0 </dev/null', SAM_RUN)
        Run("", [STATIC_SERVER], sam_run=manager, stdin=listener.fileno())
        pid_at(listener.getsockname()[1])
    for count in ["0", "-1", "18446744073709551615"]:
        manager = sh(f'export LISTEN_PID=$$ LISTEN_FDS={count}; exec "$@"', SAM_RUN)
        Run("--restart=never", sh("exit ${LISTEN_FDS:-7}"), sam_run=manager).ends(7)


@pytest.mark.usefixtures("static_server")
def test_listening_socket_survives_100_crashes() -> None:
    run, last = Served("--listen 127.0.0.1:PORT --restart-delay 1ms", lambda _: [STATIC_SERVER]), None
    with clients(run.port, b"hello\n", b"ok"):
        for _ in range(100):
            last = pid_at(run.port, other_than=last)
            os.kill(last, SIGKILL)
    run.logged("restarted as instance 101")


@pytest.mark.parametrize("address", ["{}", ":{}", "localhost:{}", "tcp://127.0.0.1:{}"])
def test_address_in_a_common_spelling_takes_clients_on_loopback(address: str) -> None:
    port = free_port()
    Run(f"--listen {address.format(port)}").program()
    socket.create_connection(("127.0.0.1", port)).close()


def ask_unix(question: bytes) -> bytes:
    client = unix_socket()
    client.connect("socket")
    client.sendall(question)
    return client.recv(10)


# Runs what its first client sends, and exits.
OBEDIENT = ("import os, socket\nlistener = socket.socket(fileno=3)\nprint('up', flush=True)\n"
            "client = listener.accept()[0]\nexec(client.recv(100))\nclient.sendall(b'ok')")


@pytest.mark.parametrize("damage", [b"listener.shutdown(socket.SHUT_RDWR)", b"os.unlink('socket')"])
def test_unix_socket_that_an_instance_has_made_unusable_is_replaced(damage: bytes) -> None:
    run = Run(f"{listen_on('socket')} --socket-mode 0640 --restart-delay 200ms", [PYTHON, "-c", OBEDIENT])
    for _ in range(2):
        run.says("up")
        assert ask_unix(damage) == b"ok"

    # The replacement outlives its instance, so the second client waits during the restart.
    run.says("up")
    assert ask_unix(b"pass") == ask_unix(b"pass") == b"ok"
    assert os.stat("socket").st_mode & 0o777 == 0o640
    run.end_by(SIGTERM)
    assert not os.path.lexists("socket")


def test_unix_socket_that_was_moved_keeps_serving() -> None:
    run = Run(listen_on("first"), [PYTHON, "-c", OBEDIENT])
    run.says("up")
    os.rename("first", "socket")
    assert ask_unix(b"pass") == ask_unix(b"pass") == b"ok"


def test_socket_of_the_next_sam_run_survives_the_exit_of_the_previous_one() -> None:
    # The file system may give the new file the inode number of the old one.
    old = trapping("trap 'exec 3<&-; echo closed' TERM", listen_on("socket"))
    program = old.program()
    os.kill(old.pid, SIGTERM)
    old.says("closed")
    wait_for("a stale socket", lambda: unix_socket(socket.SOCK_DGRAM).connect_ex("socket") == errno.ECONNREFUSED)

    Run(listen_on("socket"), [PYTHON, "-c", OBEDIENT]).says("up")
    os.kill(program, SIGKILL)
    old.ends(-SIGKILL)
    assert ask_unix(b"pass") == b"ok"
