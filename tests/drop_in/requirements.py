"""What the habits need from the machine."""

import contextlib
import functools

from harness.basics import capture, require

from drop_in.combinations import Combination
from drop_in.corosync import Corosync

# For each habit that needs a privilege: a command that succeeds if the tests have it.
PRIVILEGE_CHECKS = {
    "setuid": "setpriv --reuid=65534 --regid=65534 --clear-groups true",
    "chroot": "/usr/sbin/chroot / true",
    "real_time": "chrt --fifo 11 true",
}


@functools.cache
def succeeds(command: str) -> bool:
    return capture("sh", "-c", command).returncode == 0


def allowed(habits: Combination, corosync: Corosync | None) -> contextlib.AbstractContextManager[None]:
    """Returns the context in which a daemon with these habits can run, or skips the test."""
    for habit, check in PRIVILEGE_CHECKS.items():
        require(habits[habit] == "no" or succeeds(check), f"no privilege for the habit {habit}")

    if habits["cluster"] == "no":
        return contextlib.nullcontext()
    require(corosync, "corosync is not installed, or the tests cannot create namespaces")
    assert corosync
    return corosync.network()
