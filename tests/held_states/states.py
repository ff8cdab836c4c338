"""The states in which a supervised program can stay indefinitely."""

import enum
from dataclasses import dataclass, field

from drop_in.corosync import ADMITTED, NOT_ADMITTED
from harness.paths import SAM_RESTART, SAM_RUN, SAM_STATUS

RESTART = 2
QUORUM = RESTART | 8
CMAP = RESTART | 16

# So long that a busy host causes no hang.
INTERVAL_MS = 20000
HEALTHY = "start; beat 500; sleep"
CRASH = "start; raise KILL"
# With the default delay, a loop restarts too rarely to show a small leak.
FAST = {"SAM_RESTART_DELAY": "50ms"}

# For each failure: the exit, the delay and the restart. A hang adds the diagnosis, the warning and the kill.
CRASH_LINES = 3
HANG_LINES = 6
# sam-run adds the pid of the program.
SAM_RUN_LINES = 1
# Two lines for each of a hundred exits in ten seconds, for a minute and the ten seconds that have begun.
BELOW_A_FLOOD = 2 * 100 * 7


class Outage(enum.Enum):
    """What happens to corosync once the programs have started."""

    NONE = enum.auto()
    DOWN = enum.auto()
    FROZEN = enum.auto()
    NO_QUORUM = enum.auto()


@dataclass(frozen=True)
class State:
    name: str
    command: list[str]
    # The state in sam-status, or None for a loop of restarts.
    shown: str | None = None
    # What the log must contain, and the other members that `sam-status --json` must have a value for.
    logged: str = ""
    members: tuple[str, ...] = ()
    environment: dict[str, str] = field(default_factory=dict)
    # The reasons for which the log may grow.
    lines_per_restart: int = 0
    lines_per_minute: int = 0
    awaits_first_check: bool = False
    has_pending_sighup: bool = False
    log_is_blocked: bool = False
    has_deaf_service_manager: bool = False
    # None for a program without a cluster policy.
    outage: Outage | None = None


def steps(*scripts: str, interval_ms: int = INTERVAL_MS, policy: int = RESTART, user: int | None = None) -> list[str]:
    """Returns the command for c-tests/steps, with the scripts of the instances."""
    change_user = f"user {user}; " if user else ""
    return ["./steps", f"initialize {interval_ms} {policy}; {change_user}register quietly", *scripts]


def sam_run(options: list[str], script: str = "exec sleep infinity") -> list[str]:
    return [SAM_RUN, *options, "--", "sh", "-c", script]


LIBRARY = [
    State("healthy", steps(HEALTHY), "running"),
    State("healthy, with a callback", steps("callback; start; sleep", interval_ms=4000), "running"),
    State("storing", steps("start; beat 500; repeat 1000000000 { fill 100000; sleep 100 }"), "running"),
    State("never started", steps("sleep"), "registered"),
    State("never started again", steps(CRASH, "sleep"), "registered", logged="SIGKILL"),
    State("stopped", steps("start; stop; sleep"), "stopped"),
    State("finalized", steps("start; finalize; sleep"), "finalized"),
    State("stopped by a signal", steps("start; raise STOP", interval_ms=0), "running"),
    State("daemonized", steps(f"daemon; {HEALTHY}"), "running"),
    State("leaving orphans", steps("start; beat 500; repeat 1000000000 { fork { fork sleep 50 }; wait; sleep 200 }"),
          "running"),
    State("idle spare", steps(HEALTHY), "running", members=("spare",), environment={"SAM_STANDBY": "1"}),
    State("ignoring SIGTERM", steps("ignore TERM; start; send TERM; beat 500; sleep"), "told to end"),

    State("crash loop with backoff", steps(CRASH), lines_per_restart=CRASH_LINES),
    State("fast crash loop", steps(CRASH), environment=FAST, lines_per_restart=CRASH_LINES),
    State("crash loop with a spare", steps(CRASH), environment=FAST | {"SAM_STANDBY": "1"}, lines_per_restart=CRASH_LINES),
    State("crash loop that leaves workers", steps(f"fork sleep; {CRASH}"), environment=FAST | {"SAM_KILL_GROUP": "1"},
          lines_per_restart=CRASH_LINES + 1),
    State("hang loop", steps("ignore TERM; start; hang", interval_ms=200), lines_per_restart=HANG_LINES),
    # The pause only spares the CPU. A busy host can slow the loop to ten exits per second, which is not yet a flood.
    State("exit-0 loop", steps("start; sleep 5; exit 0"), lines_per_minute=BELOW_A_FLOOD),
    State("restart delay", steps(CRASH), "delayed", environment={"SAM_RESTART_DELAY": "24h"}),
    State("pending signal", steps(CRASH), "delayed", environment={"SAM_RESTART_DELAY": "24h"}, has_pending_sighup=True),
    State("failing fork", steps(f"limit supervisor NPROC 0; {CRASH}", user=NOT_ADMITTED), "delayed"),

    State("blocked log", steps(CRASH), environment=FAST, log_is_blocked=True),
    State("deaf service manager", steps(HEALTHY), "running", has_deaf_service_manager=True),
    State("deaf service manager, crash loop", steps(CRASH), environment=FAST, lines_per_restart=CRASH_LINES,
          has_deaf_service_manager=True),
]

OFTEN = ["--check-every", "200ms"]
PATIENTLY = [*OFTEN, "--interval", "24h", "--check-start", "24h"]
DEAF = "trap '' TERM; exec sleep infinity"

SAM_RUN_STATES = [
    State("passing checks", sam_run(["--check", "true", *OFTEN]), "running"),
    State("checks that never pass", sam_run(["--check", "echo no; false", *PATIENTLY]), "starting",
          awaits_first_check=True),
    State("checks that have begun to fail", sam_run(["--check", "mkdir checked", *PATIENTLY]), "running"),
    State("checks that time out", sam_run(["--check", "sleep 10 & wait", "--check-timeout", "100ms", *PATIENTLY]),
          "starting", awaits_first_check=True),
    # A check has a line for each way in which it fails: by its status, and on a busy host by its timeout.
    State("restarts for failing checks",
          sam_run(["--check", "false", "--interval", "300ms", "--check-start", "300ms", "--restart-delay", "50ms"]),
          lines_per_restart=HANG_LINES + SAM_RUN_LINES + 2),
    State("shutdown for a restart",
          sam_run(["--name", "held", "--check", "true", *OFTEN],
                  f"trap '' TERM; {SAM_STATUS} --wait 1min held; {SAM_RESTART} held; exec sleep infinity"),
          "stopping", logged="waiting for pid"),
    State("never ready", sam_run(["--ready", "--start-timeout", "24h"]), "starting"),
    State("late start", sam_run(["--ready", "--start-timeout", "2s", "--stop-timeout", "24h"], DEAF), "stopping",
          logged="stopping the program with SIGTERM"),
    State("leftover that keeps running", sam_run(["--stop-timeout", "24h"], f"({DEAF}) & sleep 1; kill $$"), "stopping",
          logged="waiting up to"),
    State("missing pid file", sam_run(["--pid-file", "pid", "--start-timeout", "24h"], "sleep infinity &"), "starting",
          logged="still counts as starting: the pid file"),
    State("crash loop", sam_run(["--restart-delay", "50ms"], "exit 1"), lines_per_restart=CRASH_LINES + SAM_RUN_LINES),
    State("exit-0 loop with backoff", sam_run([], "exit 0"), lines_per_restart=CRASH_LINES + SAM_RUN_LINES),
    State("blocked log", sam_run(["--restart-delay", "50ms"], "exit 1"), log_is_blocked=True),
    State("deaf service manager", sam_run(["--check", "true", *OFTEN]), "running", has_deaf_service_manager=True),
]

WAITING = "waiting for quorum"

CLUSTER = [
    State("quorate", steps(HEALTHY, policy=QUORUM | CMAP), "running", outage=Outage.NONE),
    State("quorate, crash loop", steps(CRASH, policy=QUORUM | CMAP, user=ADMITTED), environment=FAST,
          lines_per_restart=CRASH_LINES, outage=Outage.NONE),
    State("refused after setuid", steps(HEALTHY, policy=QUORUM, user=NOT_ADMITTED), WAITING, outage=Outage.NONE),
    State("crashing helper", ["prlimit", "--stack=1000000", *steps(HEALTHY, policy=QUORUM)], WAITING, outage=Outage.NONE),
    State("no quorum", steps(HEALTHY, policy=QUORUM | CMAP), WAITING, outage=Outage.NO_QUORUM),
    State("down, QUORUM", steps(HEALTHY, policy=QUORUM), WAITING, outage=Outage.DOWN),
    State("down, CMAP", steps(HEALTHY, policy=CMAP), "running", logged="corosync", outage=Outage.DOWN),
    State("down, both", steps(HEALTHY, policy=QUORUM | CMAP), WAITING, outage=Outage.DOWN),
    State("down, sam-run", sam_run(["--quorum", "--cmap"]), WAITING, outage=Outage.DOWN),
    State("frozen, QUORUM", steps(HEALTHY, policy=QUORUM), "running", outage=Outage.FROZEN),
    State("frozen, both", steps(HEALTHY, policy=QUORUM | CMAP, interval_ms=8000), "running", logged="corosync",
          outage=Outage.FROZEN),
]
