"""The start-up and hardening steps that a daemon may take."""

import resource
import signal
from dataclasses import dataclass

from drop_in import guide
from drop_in.corosync import ADMITTED, NOT_ADMITTED
from drop_in.hardening import seccomp

KIB = 1024
MIB = 1024 * KIB

PR_SET_PDEATHSIG = 1
PR_SET_DUMPABLE = 4
PR_SET_TIMERSLACK = 29
PR_SET_CHILD_SUBREAPER = 36
PR_SET_NO_NEW_PRIVS = 38
PR_SET_MDWE = 65

CLONE_NEWNS = 0x00020000
CLONE_NEWCGROUP = 0x02000000
CLONE_NEWUTS = 0x04000000
CLONE_NEWIPC = 0x08000000
CLONE_NEWUSER = 0x10000000
CLONE_NEWNET = 0x40000000


@dataclass(frozen=True)
class Filter:
    """A seccomp filter. `listed` is its verdict on the named system calls."""

    names: str
    listed: int = seccomp.KILL
    others: int = seccomp.ALLOW

    def __str__(self) -> str:
        return seccomp.action(self.names, self.listed, self.others)


# Actions of c-tests/habits/hardening/actions.c.
Step = list[str | Filter]


def limit(name: str, value: int) -> str:
    return f"limit={getattr(resource, f'RLIMIT_{name}')},{value}"


def allocate(size: int) -> str:
    return f"will_allocate={size}"


def own_list(more: str = "") -> Step:
    return [Filter(f"{seccomp.OWN_LIST} {more}", seccomp.ALLOW, seccomp.KILL)]


def lock_memory(size: int) -> Step:
    # The limit does not apply to a process with CAP_IPC_LOCK.
    return [limit("MEMLOCK", size), "drop_capabilities", "lock_future_memory"]


def limit_tasks(count: int) -> Step:
    # The limit does not apply to root.
    return [f"private_user={ADMITTED}", limit("NPROC", count)]


# More than the 64 KiB that sam_register sets aside.
LARGE_DATA = f"will_store={100 * KIB}"

# The steps after which the daemon is told to stop. Without CAP_KILL, neither library could recover from a hang.
STEPS_BEFORE_A_STOP: dict[str, Step] = {
    "setuid-without-cap-kill": ["^drop_cap_kill", f"user={ADMITTED}"],
    "setuid-with-cap-kill": [f"user={ADMITTED}"],
}

STEPS: dict[str, Step] = {
    "nothing": [],

    **STEPS_BEFORE_A_STOP,
    "setuid": [f"user={NOT_ADMITTED}"],
    "setuid-admitted": [f"user={ADMITTED}"],
    "seteuid": [f"effective_user={NOT_ADMITTED}"],
    "setgid": [f"group={NOT_ADMITTED}"],
    "no-capabilities": ["drop_capabilities"],
    "no-new-privileges": [f"prctl={PR_SET_NO_NEW_PRIVS},1"],
    "not-dumpable": [f"prctl={PR_SET_DUMPABLE},0"],
    "no-writable-code": [f"prctl={PR_SET_MDWE},1"],

    "chroot": ["chroot"],
    "chroot-with-shm": ["mount_shm_in_jail", "chroot"],
    "landlock": ["landlock=0"],
    "landlock-with-shm": ["landlock=1"],
    "private-shm": ["hide_shm"],
    "private-run": ["hide_run"],
    "no-proc": ["hide_proc"],
    "network-namespace": [f"unshare={CLONE_NEWNET}"],
    "user-namespace": [f"unshare={CLONE_NEWUSER}"],
    "other-namespaces": [f"unshare={CLONE_NEWNS | CLONE_NEWIPC | CLONE_NEWUTS | CLONE_NEWCGROUP}"],

    "stack-256k": [limit("STACK", 256 * KIB)],
    "stack-1m": [limit("STACK", MIB)],
    "data-2m": [limit("DATA", 2 * MIB)],
    "data-8m": [limit("DATA", 8 * MIB), allocate(5 * MIB)],
    "data-12m": [limit("DATA", 12 * MIB), allocate(5 * MIB)],
    "tasks-0": limit_tasks(0),
    "tasks-3": limit_tasks(3),
    "tasks-4": limit_tasks(4),
    "tasks-8": limit_tasks(8),
    "files-0": [limit("NOFILE", 0)],
    "files-6": [limit("NOFILE", 6)],
    "files-8": [limit("NOFILE", 8)],
    "files-12": [limit("NOFILE", 12)],
    "room-for-the-helper": [limit("STACK", 2 * MIB), limit("DATA", 8 * MIB), limit("NOFILE", 32), *limit_tasks(8)],
    "file-size-0": [limit("FSIZE", 0)],
    "file-size-0-large-data": [limit("FSIZE", 0), LARGE_DATA],
    "file-size-1m": [limit("FSIZE", MIB), LARGE_DATA],
    "address-space-0": [limit("AS", 0)],
    "address-space-0-large-data": [limit("AS", 0), LARGE_DATA],
    "address-space-256m": [limit("AS", 256 * MIB), LARGE_DATA],
    "pending-signals-0": [limit("SIGPENDING", 0)],
    "cpu-time": [limit("CPU", 60)],
    "mlockall": ["lock_all_memory"],
    "mlockall-4m": lock_memory(4 * MIB),
    "mlockall-8m": [*lock_memory(8 * MIB), allocate(5 * MIB)],
    "mlockall-8m-with-room": [*lock_memory(8 * MIB), allocate(MIB)],

    "seccomp-own-list": own_list(),
    "seccomp-own-list-extended": own_list(guide.system_calls_of_an_instance()),
    "seccomp-own-list-with-fork": own_list(seccomp.TO_SUPERVISE),
    "seccomp-timer": [Filter(seccomp.TIMER)],
    "seccomp-timer-eperm": [Filter(seccomp.TIMER, seccomp.EPERM)],
    "seccomp-systemd-239": [Filter(seccomp.AFTER_SYSTEMD_239)],
    "seccomp-systemd-239-eperm": [Filter(seccomp.AFTER_SYSTEMD_239, seccomp.EPERM)],
    "seccomp-resources": [Filter(seccomp.RESOURCES)],
    "seccomp-privileged": [Filter(seccomp.PRIVILEGED)],
    "seccomp-memlock": [Filter(seccomp.MEMLOCK)],
    "seccomp-debug": [Filter(seccomp.DEBUG)],

    "command-thread": ["command_thread"],
    "setsid": ["setsid"],
    "setpgid": ["setpgid"],
    "chdir": ["chdir"],
    "umask": [f"umask={0o777}"],
    "clearenv": ["clearenv"],
    "close-stdio": ["close_stdio"],
    "nice": ["nice=1"],
    "one-cpu": ["one_cpu"],
    "timer-slack": [f"prctl={PR_SET_TIMERSLACK},50000000"],
    "subreaper": [f"prctl={PR_SET_CHILD_SUBREAPER},1"],
    "parent-death-signal": [f"prctl={PR_SET_PDEATHSIG},{signal.SIGKILL.value}"],
    "ignore-sigchld": [f"ignore={signal.SIGCHLD.value}"],
    "block-signals": ["block_signals"],
}
