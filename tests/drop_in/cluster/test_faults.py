"""Each test runs all policies at once, on a corosync of its own."""

import re

import pytest
from harness.basics import require

from drop_in import guide
from drop_in.cluster.differences import (
    DIFFERENCES,
    Moment,
    expect,
    scenario_for_corosync,
)
from drop_in.cluster.member import Scenario
from drop_in.cluster.node import FAULTS, PHASES, Step, start_node
from drop_in.cluster.reference import is_at_rest, observe
from drop_in.corosync import can_run


def require_corosync():
    require(can_run(), "corosync is not installed, or the tests cannot create namespaces")


def wait_for_states(node, step, expected):
    try:
        node.settle(f"the expected states ({step.name})", lambda member, state: state == expected[member.policy])
    except AssertionError as timeout:
        differences = [f"{'+'.join(policy)}:\n  expected {expected[policy]}\n  observed {state}"
                       for policy, state in node.states().items() if state != expected[policy]]
        raise pytest.fail.Exception("\n".join([str(timeout).splitlines()[0], *differences]), pytrace=False) from None


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("phase", PHASES)
def test_every_difference_is_listed(build, run_reference, phase, fault):
    require_corosync()
    scenario = Scenario(phase, fault)
    theirs = run_reference(lambda: observe(build / "member", build / "theirs", scenario_for_corosync(scenario)))

    # Members that fail in the same way with both libraries would prove nothing.
    assert all(state.instances == [f"1 {phase}"] for state in theirs[Step.BEFORE_FAULT].values())

    with start_node(build / "member", build / "ours", scenario) as node:
        for step in Step:
            node.take(step)
            expected = {policy: expect(Moment(scenario, policy, step), theirs) for policy in scenario.policies}
            wait_for_states(node, step, expected)


@pytest.mark.parametrize("phase", PHASES)
def test_corosyncs_libsam_does_not_survive_a_restart_of_corosync(build, run_reference, phase):
    """This is why the comparison gives that library a loss of quorum instead."""
    require_corosync()
    scenario = Scenario(phase, "corosync-restart")

    def has_failed(member, state):
        if "cmap" in member.policy:
            return not state.keys
        return state.exit_status is not None or state.phase.startswith("not started")

    def states_after_restart():
        with start_node(build / "member", build / "theirs", scenario) as node:
            node.settle("the members to start", lambda member, state: is_at_rest(scenario, Step.BEFORE_FAULT, member, state))
            node.take(Step.AFTER_FAULT)
            node.take(Step.AFTER_REPAIR)
            return node.settle("the members to fail", has_failed)

    assert list(run_reference(states_after_restart)) == scenario.policies


def test_migration_guide_lists_the_same_differences():
    assert re.findall(r"^- \*\*(.*?)\*\*", guide.section("Clusters"), re.MULTILINE) == list(DIFFERENCES)
