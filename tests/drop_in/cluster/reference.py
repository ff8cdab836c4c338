"""Finds out what corosync's libsam does in a scenario.

The functions here only decide when the library has finished reacting. Whether a restart follows, the exit status and
the keys that remain are observed.
"""

import functools
from pathlib import Path

from drop_in.cluster.member import CMAP_STATES, Member, Policy, Scenario, State
from drop_in.cluster.node import States, Step, start_node


def first_instance_is_doomed(scenario: Scenario, policy: Policy, step: Step) -> bool:
    if step == Step.BEFORE_FAULT:
        return False
    if scenario.fault == "hang":
        return scenario.phase == "started" or (scenario.phase == "waiting" and step == Step.AFTER_REPAIR)
    if scenario.fault == "quorum-loss":
        return scenario.phase == "started" and "quorum" in policy
    return True


def resting_phase(scenario: Scenario, policy: Policy, step: Step, instance: int) -> str:
    """Returns the phase that an instance heads for."""
    if step == Step.AFTER_REPAIR:
        return "started"
    if instance == 1:
        return scenario.phase

    lacks_quorum = scenario.phase == "waiting" or scenario.fault == "quorum-loss"
    return "waiting" if lacks_quorum and "quorum" in policy else "started"


def is_at_rest(scenario: Scenario, step: Step, member: Member, state: State) -> bool:
    if 1 in state.alive and first_instance_is_doomed(scenario, member.policy, step):
        return False
    if state.exit_status is not None:
        return not state.alive
    if not state.alive or state.phase != resting_phase(scenario, member.policy, step, state.alive[-1]):
        return False
    return "cmap" not in member.policy or state.keys.get("state") == CMAP_STATES[state.phase]


def observe(program: Path, library: Path, scenario: Scenario) -> dict[Step, States]:
    observed = {}
    with start_node(program, library, scenario) as node:
        for step in Step:
            node.take(step)
            is_wanted = functools.partial(is_at_rest, scenario, step)
            observed[step] = node.settle(f"the members to come to rest ({step.name})", is_wanted)
    return observed
