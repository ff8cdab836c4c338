"""A corosync daemon in network and mount namespaces of its own, for the policies QUORUM and CMAP."""

import contextlib
import ctypes
import functools
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.basics import capture, read, require, wait_for
from harness.paths import TARGET

CLONE_NEWNET = 0x40000000
SEARCH_PATH = f"{TARGET}/corosync/usr/sbin:/usr/sbin:{os.environ['PATH']}"

# The cmap keys of each supervisor, by its pid. A value has the form "(str) = running".
Keys = dict[int, dict[str, str]]

# Ids of users and groups. Apart from root, corosync admits only those in the section uidgid.
ADMITTED = 65534
NOT_ADMITTED = 65533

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
    gid: 65534
}
logging {
    to_syslog: no
}
"""

# Clients find corosync through an abstract socket, which belongs to the network namespace.
# It normally has real-time priority. Without a raised one, hundreds of starting daemons keep it from answering for seconds.
START = 'mount -t tmpfs tmpfs /run && ip link set lo up && exec nice -n -10 corosync -f -c "$0"'


def enter_network(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns")


@functools.cache
def can_run() -> bool:
    is_installed = shutil.which("corosync", path=SEARCH_PATH) is not None
    return is_installed and capture("unshare", "--net", "--mount", "true").returncode == 0


class Corosync:
    """A cluster of one node, which is quorate at first."""

    def __init__(self, directory: Path) -> None:
        self.configuration = directory / "corosync.conf"
        self.configuration.write_text(CONFIGURATION)
        self.log = directory / "corosync.log"

        self.spawn("--net", "--mount")
        self.require_start()
        # Keeps the network namespace across a restart of corosync, even if it has no clients.
        self.namespace = os.open(f"/proc/{self.process.pid}/ns/net", os.O_RDONLY)
        self.wait_for_quorum("Yes")

    def spawn(self, *namespaces: str) -> None:
        command = ["setpriv", "--pdeathsig", "TERM", "unshare", *namespaces, "sh", "-c", START, str(self.configuration)]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env={"PATH": SEARCH_PATH}, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, start_new_session=True)
        wait_for("corosync to run", lambda: self.has_exited() or read(f"/proc/{self.process.pid}/comm") == "corosync\n")

    def has_exited(self) -> bool:
        return self.process.poll() is not None

    def require_start(self) -> None:
        """Waits until corosync answers. Skips the test if it exits instead."""
        query = ["nsenter", "--net", f"--target={self.process.pid}", "corosync-quorumtool", "-s"]
        wait_for("corosync to start",
                 lambda: self.has_exited() or "Quorate:" in capture(*query, env={"PATH": SEARCH_PATH}).stdout)
        require(not self.has_exited(), f"corosync does not start: {read(str(self.log))}")

    def tool(self, *words: str) -> str:
        with self.network():
            return capture(*words, env={"PATH": SEARCH_PATH}).stdout

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Moves the calling thread, and the processes that it starts, to the network namespace of corosync."""
        with open("/proc/thread-self/ns/net") as own:
            enter_network(self.namespace)
            try:
                yield
            finally:
                enter_network(own.fileno())

    def wait_for_quorum(self, answer: str) -> None:
        line = f"Quorate:          {answer}"
        wait_for(line, lambda: line in self.tool("corosync-quorumtool", "-s"))

    def lose_quorum(self) -> None:
        self.tool("corosync-cmapctl", "-s", "quorum.expected_votes", "u32", "3")
        self.wait_for_quorum("No")

    def restore(self) -> None:
        """Undoes `lose_quorum` or `stop`."""
        if self.process.poll() is None:
            self.tool("corosync-cmapctl", "-s", "quorum.expected_votes", "u32", "1")
        else:
            with self.network():
                self.spawn("--mount")
        self.wait_for_quorum("Yes")

    def keys(self) -> Keys:
        listing = self.tool("corosync-cmapctl", "-b", "resources.process.")
        keys: Keys = {}
        for pid, name, value in re.findall(r"^resources\.process\.(\d+)\.(\S+) (.*)$", listing, re.MULTILINE):
            keys.setdefault(int(pid), {})[name] = value

        # If cmap is listed while programs create their keys, corosync 3.1.7 sometimes keeps a program's first key
        # after its deletion, with either library.
        return {pid: own for pid, own in keys.items() if list(own) != ["recovery"]}

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def close(self) -> None:
        self.stop()
        os.close(self.namespace)
