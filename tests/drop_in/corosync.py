"""A corosync daemon in network and mount namespaces of its own, for the policies QUORUM and CMAP."""

import contextlib
import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.basics import capture, read, wait_for
from harness.paths import TARGET

CLONE_NEWNET = 0x40000000
SEARCH_PATH = f"{TARGET}/corosync/usr/sbin:/usr/sbin:{os.environ['PATH']}"

CONFIGURATION = """
totem {
    version: 2
    cluster_name: habits
    transport: udpu
    token: 60000
}
nodelist {
    node {
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
quorum {
    provider: corosync_votequorum
    expected_votes: 1
}
resources {
    watchdog_device: off
}
system {
    sched_rr: no
    move_to_root_cgroup: no
    state_dir: /run
}
uidgid {
    uid: 65534
}
logging {
    to_syslog: no
}
"""

# Clients find corosync through an abstract socket, which belongs to the network namespace.
START = 'mount -t tmpfs tmpfs /run && ip link set lo up && exec corosync -f -c "$0"'


def enter_network_of(path: str) -> None:
    with open(path) as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")


def can_run() -> bool:
    is_installed = shutil.which("corosync", path=SEARCH_PATH) is not None
    return is_installed and capture("unshare", "--net", "--mount", "true").returncode == 0


class Corosync:
    def __init__(self, directory: Path) -> None:
        configuration = directory / "corosync.conf"
        configuration.write_text(CONFIGURATION)
        command = ["setpriv", "--pdeathsig", "TERM", "unshare", "--net", "--mount", "sh", "-c", START, str(configuration)]
        with (directory / "corosync.log").open("w") as log:
            self.process = subprocess.Popen(command, env={"PATH": SEARCH_PATH}, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, start_new_session=True)

        wait_for("corosync to run", lambda: read(f"/proc/{self.process.pid}/comm") == "corosync\n")
        with self.network():
            wait_for("quorum", lambda: "Quorate:          Yes" in self.tool("corosync-quorumtool", "-s"))

    def tool(self, *words: str) -> str:
        return capture(*words, env={"PATH": SEARCH_PATH}).stdout

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Moves the calling thread, and the processes that it starts, to the network namespace of corosync."""
        with open("/proc/thread-self/ns/net") as own:
            enter_network_of(f"/proc/{self.process.pid}/ns/net")
            try:
                yield
            finally:
                enter_network_of(f"/proc/self/fd/{own.fileno()}")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()
