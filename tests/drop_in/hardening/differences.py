"""Where a daemon does worse than with corosync's libsam. The table in docs/migrating.md has exactly these rows."""

from collections.abc import Sequence
from dataclasses import dataclass

from drop_in.hardening.run import (
    CLUSTERS,
    POSITIONS,
    RUNS_ON,
    SCENARIOS,
    SIGSYS,
    WAITS,
    Cell,
)

EARLY = ["before-register", "before-initialize"]
BETWEEN = ["before-register"]
LATE = ["after-register", "before-start", "after-start"]
QUORUM = ["quorum"]
QUORUM_OR_CMAP = ["quorum", "cmap"]
CALLBACK = ["callback"]

INITIALIZE_FAILS = "sam_initialize fails"
REGISTER_FAILS = "sam_register fails"
STORE_FAILS = "sam_data_store fails"
CALLBACK_FAILS = "sam_hc_callback_register fails"
NO_HELPER = [WAITS, REGISTER_FAILS, INITIALIZE_FAILS]

CLIENT_LIBRARIES = "libquorum.so.5:libcmap.so.4"

# For each step after which sam_start can wait: what the log must name.
CAUSES = {
    "setuid": "uidgid",
    "seteuid": "uidgid",
    "chroot": "chroot(2)",
    "chroot-with-shm": "chroot(2)",
    "landlock": "sandbox",
    "landlock-with-shm": "sandbox",
    "private-shm": "/dev/shm",
    "network-namespace": "network namespace",
    "stack-256k": "RLIMIT_STACK",
    "stack-1m": "RLIMIT_STACK",
    "data-2m": "RLIMIT_DATA",
    "tasks-3": "RLIMIT_NPROC",
    "tasks-4": "RLIMIT_NPROC",
}


@dataclass(frozen=True)
class Failure:
    """The cells in which a step may fail, and how. The first position, cluster and scenario must fail, unless it is a race."""

    step: str
    outcomes: Sequence[str]
    positions: Sequence[str] = tuple(POSITIONS)
    clusters: Sequence[str] = tuple(CLUSTERS)
    scenarios: Sequence[str] = tuple(SCENARIOS)
    # Whether the outcome depends on which process or thread gets the last task that a limit allows.
    is_race: bool = False

    @property
    def example(self) -> Cell:
        return Cell(self.step, self.positions[0], self.clusters[0], self.scenarios[0])

    def covers(self, cell: Cell) -> bool:
        return (cell.step == self.step and cell.position in self.positions and cell.cluster in self.clusters
                and cell.scenario in self.scenarios)


@dataclass(frozen=True)
class Remedy:
    # Words from the last column of the table.
    words: str
    # The steps of the row with the remedy applied. They work in all cells where they do with corosync's libsam.
    steps: Sequence[str]
    positions: Sequence[str] = tuple(EARLY)
    preload: str = ""


@dataclass(frozen=True)
class Row:
    # The beginning of the first column.
    title: str
    failures: list[Failure]
    remedies: list[Remedy]


ROWS = [
    Row("setuid(2) between",
        [Failure(step, [WAITS], BETWEEN, QUORUM) for step in ["setuid", "seteuid"]],
        [Remedy("`uidgid`", ["setuid-admitted"])]),
    Row("setuid(2) after `sam_register`, without `CAP_KILL`",
        [Failure("setuid-without-cap-kill", [RUNS_ON], LATE, scenarios=["stop"])],
        [Remedy("Keep `CAP_KILL`", ["setuid-with-cap-kill"], LATE)]),
    Row("chroot(2) or Landlock",
        [*(Failure(step, [WAITS], BETWEEN, QUORUM) for step in ["chroot", "landlock"]),
         *(Failure(step, NO_HELPER, EARLY, QUORUM_OR_CMAP) for step in ["chroot-with-shm", "landlock-with-shm"])],
        [Remedy(f"`{CLIENT_LIBRARIES}` to `LD_PRELOAD`", ["chroot-with-shm", "landlock-with-shm"], preload=CLIENT_LIBRARIES),
         Remedy("after `sam_register`", ["chroot", "landlock"], LATE)]),
    Row("a private `/dev/shm` or a new network namespace",
        [Failure(step, [WAITS], BETWEEN, QUORUM) for step in ["private-shm", "network-namespace"]],
        [Remedy("after `sam_register`", ["private-shm", "network-namespace"], LATE)]),
    Row("a low `RLIMIT_STACK`, `RLIMIT_DATA`, `RLIMIT_NPROC` or `RLIMIT_NOFILE`",
        [*(Failure(step, [WAITS], BETWEEN, QUORUM) for step in ["stack-256k", "stack-1m"]),
         *(Failure(step, NO_HELPER, EARLY, QUORUM_OR_CMAP) for step in ["data-2m", "tasks-3"]),
         Failure("tasks-4", [WAITS], EARLY, QUORUM, is_race=True),
         Failure("files-8", [REGISTER_FAILS], EARLY, QUORUM_OR_CMAP)],
        [Remedy("2 MiB of stack, 8 MiB of data, 8 tasks and 32 descriptors", ["room-for-the-helper"]),
         Remedy("after `sam_register`", ["stack-256k", "data-2m", "tasks-3", "files-8"], LATE)]),
    Row("any `RLIMIT_FSIZE`, or an `RLIMIT_AS` of 0",
        [Failure("file-size-0", [STORE_FAILS], EARLY),
         Failure("file-size-0-large-data", [STORE_FAILS], LATE + EARLY),
         Failure("address-space-0", [REGISTER_FAILS], EARLY),
         Failure("address-space-0-large-data", [STORE_FAILS], LATE)],
        [Remedy("after `sam_register`, and store at most 64 KiB", ["file-size-0", "address-space-0"], LATE)]),
    Row("a health check callback, with mlockall(2), `RLIMIT_DATA` or `RLIMIT_NPROC`",
        [Failure("data-8m", ["malloc fails"], scenarios=CALLBACK),
         Failure("mlockall-8m", ["malloc fails"], LATE, scenarios=CALLBACK),
         Failure("tasks-4", [CALLBACK_FAILS], EARLY, ["cmap", "quorum"], CALLBACK),
         Failure("tasks-3", [CALLBACK_FAILS], EARLY, QUORUM + ["no"], CALLBACK, is_race=True)],
        [Remedy("leave room for the thread", ["data-12m", "mlockall-8m-with-room", "tasks-8"], LATE + EARLY)]),
    Row("a seccomp filter that allows only",
        [Failure("seccomp-own-list", [SIGSYS], LATE), Failure("seccomp-own-list-with-fork", [SIGSYS])],
        [Remedy("allow the system calls below", ["seccomp-own-list-extended"], LATE)]),
    Row("`SystemCallFilter=~@timer`, or `@system-service` of systemd 239",
        [Failure("seccomp-timer", [SIGSYS], EARLY),
         Failure("seccomp-systemd-239", [SIGSYS, INITIALIZE_FAILS, REGISTER_FAILS], EARLY)],
        [Remedy("`SystemCallErrorNumber=EPERM`", ["seccomp-timer-eperm", "seccomp-systemd-239-eperm"])]),
    Row("a thread from before `sam_register` that runs commands",
        [Failure("command-thread", ["pclose fails"], EARLY)],
        [Remedy("after `sam_register`", ["command-thread"], LATE)]),
]

FAILURES = [failure for row in ROWS for failure in row.failures]
REMEDIES = [remedy for row in ROWS for remedy in row.remedies]


def listed_outcomes(cell: Cell) -> set[str]:
    return {outcome for failure in FAILURES if failure.covers(cell) for outcome in failure.outcomes}
