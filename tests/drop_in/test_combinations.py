"""Compares the two libraries on every pair of habits. These variables choose other combinations:

DROP_IN_COUNT=2000 DROP_IN_SEED=7       that many random ones
DROP_IN_HABITS='scenario=hang tcp=yes'  one, for example the id of a failed test
"""

import os
import re

import pytest
from harness.basics import require

from drop_in import guide
from drop_in.combinations import (
    REGRESSIONS,
    all_pairs,
    at_random,
    describe,
    pairs_in,
    pairwise,
    parse,
)
from drop_in.daemon import Daemon
from drop_in.differences import (
    DIFFERENCES,
    TESTS_RUN_UNDER_FILTER,
    clean_exit_needs_adoption,
    expect,
    finalize_releases_sockets,
    habits_for_corosync,
)
from drop_in.requirements import allowed
from drop_in.scenarios import play

SEED = int(os.environ.get("DROP_IN_SEED", "1"))


def chosen_combinations():
    if "DROP_IN_HABITS" in os.environ:
        return [parse(os.environ["DROP_IN_HABITS"])]
    if "DROP_IN_COUNT" in os.environ:
        return at_random(int(os.environ["DROP_IN_COUNT"]), SEED)
    return pairwise(SEED) + [parse(words) for words in REGRESSIONS]


def run_both(build, corosync, run_reference, habits):
    """Returns the observations with corosync's libsam and with libsam-rs, and the two journals."""
    def play_reference():
        daemon = Daemon(build / "habits", build / "theirs", habits_for_corosync(habits))
        return daemon, play(daemon)

    with allowed(habits, corosync):
        reference, theirs = run_reference(play_reference)

        patience = {"expects_release": "yes"} if finalize_releases_sockets(habits) else {}
        subject = Daemon(build / "habits", build / "ours", habits | patience, awaits_adoption=clean_exit_needs_adoption(habits))
        ours = play(subject)

    return theirs, ours, f"corosync's libsam:\n{reference.report()}\nlibsam-rs:\n{subject.report()}"


@pytest.mark.parametrize("habits", chosen_combinations(), ids=describe)
def test_every_difference_is_listed(build, corosync, run_reference, habits):
    theirs, ours, journals = run_both(build, corosync, run_reference, habits)
    print(journals)

    # A daemon that fails in the same way with both libraries would prove nothing.
    assert theirs["instances"]
    assert not theirs["failed calls"]

    expected = expect(habits, theirs, ours)
    differences = [f"{key}: expected {expected.get(key)}, observed {ours.get(key)}"
                   for key in expected | ours if expected.get(key) != ours.get(key)]
    if differences:
        # A log that is cut short shows only the end of the output.
        print(*differences, sep="\n")
        pytest.fail("\n".join(differences), pytrace=False)


@pytest.mark.parametrize("difference", [entry for entry in DIFFERENCES if entry.rule], ids=lambda entry: entry.rule.__name__)
def test_listed_difference_exists(build, corosync, run_reference, difference):
    habits = parse(difference.example)
    require(habits["real_time"] == "no" or not TESTS_RUN_UNDER_FILTER, "the tests run under a seccomp filter")
    theirs, ours, _ = run_both(build, corosync, run_reference, habits)

    assert ours == expect(habits, theirs, ours)
    assert ours != expect(habits, theirs, ours, without=difference)


def test_migration_guide_lists_the_same_differences():
    titles = re.findall(r"^### (.*)$", guide.section("Differences that a program can notice"), re.MULTILINE)
    assert titles == [difference.title for difference in DIFFERENCES]


def test_default_combinations_cover_every_pair():
    covered = set().union(*map(pairs_in, pairwise(SEED)))
    assert covered == {frozenset(pair) for pair in all_pairs()}
