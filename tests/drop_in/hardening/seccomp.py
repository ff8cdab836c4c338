"""Seccomp filters, as actions of c-tests/habits/hardening."""

import ctypes
import errno
import functools

from harness.basics import require

ALLOW = 0x7FFF0000
KILL = 0x80000000
EPERM = 0x00050000 | errno.EPERM
ENOSYS = 0x00050000 | errno.ENOSYS

# Groups of systemd's SystemCallFilter=.
TIMER = """alarm getitimer setitimer times timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64
    timer_settime timer_settime64 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime timerfd_settime64"""
RESOURCES = """ioprio_set mbind migrate_pages move_pages nice sched_setaffinity sched_setattr sched_setparam
    sched_setscheduler set_mempolicy setpriority setrlimit"""
PRIVILEGED = "capset chown chroot fchown fchownat lchown setfsuid setgroups setresuid setreuid setuid"
MEMLOCK = "mlock mlock2 mlockall munlock munlockall"
DEBUG = "perf_event_open pidfd_getfd ptrace"

# Calls that are newer than systemd 239, and therefore not in its @system-service. clone3 and faccessat2 are left out,
# because this host's C library makes them, which that of such a system does not.
AFTER_SYSTEMD_239 = "close_range epoll_pwait2 futex_waitv openat2 pidfd_getfd pidfd_open pidfd_send_signal"

# What the test daemon needs after sam_register with corosync's libsam, unless it has a callback.
OWN_LIST = """brk clock_gettime clock_gettime64 close exit_group futex futex_time64 getpid getrandom mmap mmap2 munmap
    pause ppoll read write"""
# What it needs in addition before sam_register, without a cluster policy.
TO_SUPERVISE = "clone fcntl fcntl64 kill pipe pipe2 poll rt_sigaction rt_sigprocmask set_robust_list wait4"


@functools.cache
def libseccomp() -> ctypes.CDLL | None:
    try:
        return ctypes.CDLL("libseccomp.so.2")
    except OSError:
        return None


def numbers(names: str) -> list[int]:
    """Returns the numbers of those of the system calls that this architecture has."""
    library = libseccomp()
    require(library, "libseccomp2 is not installed")
    assert library
    resolved = [library.seccomp_syscall_resolve_name(name.encode()) for name in names.split()]
    return [number for number in resolved if number >= 0]


def action(names: str, listed: int, others: int) -> str:
    return "seccomp=" + ",".join(map(str, [listed, others, *numbers(names)]))
