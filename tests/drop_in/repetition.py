"""Repeats a run with corosync's libsam that has timed out.

Such a run says nothing about libsam-rs. A run with libsam-rs is never repeated, because that could hide a race.
"""

from collections.abc import Callable
from typing import TypeVar

ATTEMPTS = 3

Result = TypeVar("Result")


def repeat_after_timeout(run: Callable[[], Result], report: Callable[[str], None]) -> Result:
    """Returns the result of `run`, which must assert nothing except through harness.basics.wait_for."""
    for attempt in range(1, ATTEMPTS):
        try:
            return run()
        except AssertionError as timeout:
            print(timeout)
            reason = str(timeout).splitlines()[0]
            report(f"the run with corosync's libsam {reason} (attempt {attempt} of {ATTEMPTS})")
    return run()
