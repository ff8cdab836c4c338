"""Sockets, and clients of the servers under test."""

import contextlib
import secrets
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.basics import PATIENCE, cleanup, wait_for

CLIENT_THREADS = 4


def free_port() -> int:
    """Returns a port below those that the kernel gives to clients (ip_local_port_range), so that none takes it."""
    while True:
        port = 10000 + secrets.randbelow(22000)
        with contextlib.suppress(OSError), socket.socket() as sock:
            # Until the test ends, this abstract name keeps other tests from choosing the port while no server has bound it.
            unix_socket().bind(f"\0sam-test-port-{port}")
            sock.bind(("127.0.0.1", port))
            return port


def ask(port: int, question: bytes, answer: bytes = b"", timeout: float = 2) -> bytes | None:
    """Returns what a server answers if it begins with `answer`."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout) as sock:
        sock.sendall(question)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, len(answer))
        got = sock.recv(4096)
        return got if got.startswith(answer) else None


def send_bytes(port: int, request: bytes) -> socket.socket:
    """Sends a request without waiting for the answer, and returns the connection, which stays open until the test ends."""
    client = cleanup.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE))
    client.sendall(request)
    return client


def pid_at(port: int, other_than: int | None = None) -> int:
    """Waits until server.py or server.rs answers, and returns its pid."""
    def pid() -> int | None:
        answer = ask(port, b"hello\n", b"ok ")
        return answer and int(answer.split()[1])
    return wait_for("an answer", lambda: (found := pid()) != other_than and found)


def unix_socket(kind: int = socket.SOCK_STREAM) -> socket.socket:
    return cleanup.enter_context(socket.socket(socket.AF_UNIX, kind))


@contextlib.contextmanager
def clients(port: int, question: bytes, answer: bytes) -> Iterator[dict[str, int]]:
    """Asks a server all the time, and counts what the clients see. None may be refused.

    The clients are being answered before the block begins, and again after it has ended."""
    counts = {"answered": 0, "cut off": 0, "refused": 0}
    done = threading.Event()

    def client() -> None:
        while not done.wait(0.005):
            try:
                with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as sock:
                    sock.sendall(question)
                    got = sock.recv(100)
                    counts["answered" if got and got.startswith(answer) else "cut off"] += 1
            except ConnectionRefusedError:
                counts["refused"] += 1
            except OSError:
                counts["cut off"] += 1

    def check() -> None:
        # result() raises the exception that has ended a thread.
        for future in futures:
            if future.done():
                future.result()
        assert counts["refused"] == 0, counts

    def wait_for_new_answer() -> None:
        # Each thread may still have to count an answer that it got earlier.
        earlier = counts["answered"] + CLIENT_THREADS

        def is_answered() -> bool:
            check()
            return counts["answered"] > earlier
        wait_for("an answer to the clients", is_answered)

    with ThreadPoolExecutor(CLIENT_THREADS) as threads:
        futures = [threads.submit(client) for _ in range(CLIENT_THREADS)]
        try:
            wait_for_new_answer()
            yield counts
            wait_for_new_answer()
        finally:
            done.set()
    print(f"    {counts}")
    check()
