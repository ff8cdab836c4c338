"""Repeats a run with corosync's libsam that has timed out, or has left nothing to compare.

Such a run says nothing about libsam-rs. A run with libsam-rs is never repeated, because that could hide a race.
"""

from collections.abc import Callable
from typing import TypeVar

ATTEMPTS = 3

Result = TypeVar("Result")


def repeat_reference_run(run: Callable[[], Result], report: Callable[[str], None]) -> Result:
    """Returns the result of `run`, which must raise an AssertionError only for one of those two reasons."""
    for attempt in range(1, ATTEMPTS):
        try:
            return run()
        except AssertionError as failure:
            print(failure)
            reason = str(failure).splitlines()[0]
            report(f"the run with corosync's libsam {reason} (attempt {attempt} of {ATTEMPTS})")
    return run()
