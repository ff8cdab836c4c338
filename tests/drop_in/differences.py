"""The intended differences from corosync's libsam. docs/migrating.md lists exactly these, under the same titles.

A rule turns what was observed with corosync's libsam into what is expected with libsam-rs. So a promised difference
that is missing fails the test, too.
"""

import copy
import signal
from collections.abc import Callable
from dataclasses import dataclass

from harness.basics import read

from drop_in.combinations import Combination
from drop_in.daemon import Observations

CLEAN_EXIT_STATUS = 3
REAL_TIME_PRIORITY = 10
ENDS_WITH_CRASH = ["crash", "crash-loop", "stop-and-start", "reload", "upgrade"]
TESTS_RUN_UNDER_FILTER = "Seccomp:\t2" in read("/proc/self/status")


@dataclass(frozen=True)
class Difference:
    title: str
    # Changes the expected observations. Consults the actual ones only where either result is correct.
    rule: Callable[[Combination, Observations, Observations], None] | None = None
    # Habits with which the rule is needed.
    example: str = ""
    # For habits that do not work with corosync's libsam: returns those that give the equivalent result there.
    equivalent: Callable[[Combination], Combination] | None = None


def status_of_last_instance(habits: Combination) -> int:
    scenario, quits = habits["scenario"], habits["recovery"] == "quit"
    dies_of_sigterm = habits["signals"] == "default"

    if quits and scenario in ENDS_WITH_CRASH:
        return -signal.SIGSEGV
    if quits and scenario == "hang":
        return -signal.SIGTERM if dies_of_sigterm else -signal.SIGKILL
    if dies_of_sigterm and (scenario in ("term-main", "term-all") or (quits and scenario == "term-instance")):
        return -signal.SIGTERM
    return CLEAN_EXIT_STATUS


def exit_status(habits: Combination, expected: Observations, actual: Observations) -> None:
    # After a hang, the next instance exits without calling sam_start, so it may not have been adopted yet.
    may_be_lost = habits["daemon"] == "after" and habits["scenario"] == "hang" and habits["recovery"] == "restart"
    expected["exit status"] = 0 if may_be_lost and actual["exit status"] == 0 else status_of_last_instance(habits)


def clean_exit_needs_adoption(habits: Combination) -> bool:
    """Without /proc, the supervisor can miss the status of a daemon that calls sam_stop and exits before its adoption."""
    return habits["daemon"] == "after" and habits["chroot"] == "before" and habits["scenario"] != "hang"


def finalize_releases_sockets(habits: Combination) -> bool:
    """Without its descriptors and its privileges, an instance can wake the supervisor only through the cluster helper."""
    return not (habits["close_all"] == "after" and habits["setuid"] == "after" and habits["cluster"] == "no")


def ports_are_free(habits: Combination, expected: Observations, actual: Observations) -> None:
    if finalize_releases_sockets(habits):
        expected["binding again"] = [result.replace("in-use", "free") for result in expected["binding again"]]
    elif len(actual["binding again"]) == len(expected["binding again"]):
        # The supervisor releases them whenever it wakes up next.
        expected["binding again"] = actual["binding again"]


def released_listener(habits: Combination, expected: Observations, actual: Observations) -> None:
    is_told_to_stop = habits["scenario"] in ("term-main", "term-all") and habits["signals"] != "ignored-before"
    cannot_restart = habits["recovery"] == "quit" or is_told_to_stop

    for role, saved in expected["exit handlers"].items():
        has_finalized = habits["scenario"] == "upgrade" and role in ("supervisor 1", "supervisor 2")
        may_release = has_finalized or (cannot_restart and habits["thread"] == "no" and role != "instance")
        released = saved.replace("open", "released")
        if may_release and actual["exit handlers"].get(role) == released:
            expected["exit handlers"][role] = released


def middle_supervisor(habits: Combination, expected: Observations, actual: Observations) -> None:
    if habits["cluster"] != "cmap" and "supervisor 2" not in actual["exit handlers"]:
        expected["exit handlers"].pop("supervisor 2", None)


def supervisor_priority(habits: Combination, expected: Observations, _actual: Observations) -> None:
    if habits["real_time"] == "before":
        is_raised = habits["setuid"] != "before" and habits["seccomp"] != "before"
    else:
        # The instance raises it in sam_start, which the scenario "hang" has not called yet.
        is_unrestricted = habits["setuid"] == "no" and habits["seccomp"] == "no"
        is_raised = habits["real_time"] == "after" and is_unrestricted and habits["scenario"] != "hang"

    if is_raised and habits["limit"] != "real-time" and not TESTS_RUN_UNDER_FILTER:
        expected["priority of the main process"] = REAL_TIME_PRIORITY + 1


def fork_handlers(habits: Combination, expected: Observations, _actual: Observations) -> None:
    if habits["fork_handler"] == "yes" and habits["thread"] != "no" and habits["cluster"] != "no":
        expected["fork handler runs elsewhere"] = True


def signal_everything(habits: Combination) -> Combination:
    return habits | {"scenario": "term-all"} if habits["scenario"] == "term-main" else habits


def keep_descriptors(habits: Combination) -> Combination:
    return habits | {"close_all": "no"} if habits["close_all"] == "after" else habits


def stay_in_foreground(habits: Combination) -> Combination:
    # corosync's libsam never kills the daemonized process, and its first parent exits at sam_finalize.
    if habits["daemon"] == "after" and habits["scenario"] in ("hang", "upgrade"):
        return habits | {"daemon": "no"}
    return habits


# An entry with only a title excuses nothing here: this daemon cannot observe it, and other tests cover it.
DIFFERENCES = [
    Difference("The exit status is that of the last instance", exit_status, "scenario=crash recovery=quit"),
    Difference("Signals to the main pid reach the instance", equivalent=signal_everything),
    Difference("A restart undoes a reload"),
    Difference("A command can outlive its instance"),
    Difference("A pid file that names the instance can be stale"),
    Difference("An instance that sends SIGTERM or SIGINT to its process group is not restarted"),
    Difference("Ports are free after `sam_finalize`", ports_are_free, "scenario=upgrade tcp=yes udp=yes"),
    Difference("A released listener is no longer a socket", released_listener, "recovery=quit tcp=yes exit_handler=yes"),
    Difference("Repeated upgrades leave two supervisors", middle_supervisor, "scenario=upgrade exit_handler=yes"),
    Difference("The supervisor outranks a real-time program", supervisor_priority, "real_time=before"),
    Difference("Fork handlers run in processes that are not instances", fork_handlers,
               "fork_handler=yes thread=idle cluster=quorum"),
    Difference("The next instance misses a limit set with prlimit"),
    Difference("A daemonized process becomes the instance", equivalent=stay_in_foreground),
    Difference("Orphaned workers never see `getppid() == 1`"),
    Difference("An instance may close all descriptors", equivalent=keep_descriptors),
    Difference("A crash loop slows down"),
]


def habits_for_corosync(habits: Combination) -> Combination:
    for difference in DIFFERENCES:
        if difference.equivalent:
            habits = difference.equivalent(habits)
    return habits


def expect(habits: Combination, theirs: Observations, ours: Observations,
           without: Difference | None = None) -> Observations:
    """Returns what libsam-rs should show, given what corosync's libsam has shown."""
    expected = copy.deepcopy(theirs)
    for difference in DIFFERENCES:
        if difference.rule and difference is not without:
            difference.rule(habits, expected, ours)
    return expected
