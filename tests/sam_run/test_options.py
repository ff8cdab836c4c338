"""Options and variables accept values in the forms that people know from systemd and Docker."""

import pytest
from harness.run import Run


@pytest.mark.parametrize("interval", ["90 s", "90sec", "1min 30s", "1.5 minutes"])
def test_time_has_the_forms_of_systemd(interval):
    Run(f"--watchdog --interval '{interval}'").shown(interval_ms=90_000)


@pytest.mark.parametrize(("delay", "logged"), [("1..5s", "1000..5000 ms"), ("100..5s", "100..5000 ms")])
def test_unit_applies_to_both_ends_of_a_range_if_that_is_valid(delay, logged):
    Run(f"--restart-delay {delay}").logged(f"restart delay {logged}")
    Run(env={"SAM_RESTART_DELAY": delay}).logged(f"restart delay {logged}")


def test_limit_per_hour_without_a_delay():
    run = Run("--restart-limit 5/hour", ["false"], {"SAM_RESTART_DELAY": "0s"})
    run.ends(1, "restarted as instance 6", "restart limit reached")
    assert "instance 7" not in run.log()


@pytest.mark.parametrize("value", ['"Web"', "Web\r", "Web ", "'Web'\r"])
def test_name_loses_quotes_and_whitespace(value):
    Run(env={"SAM_NAME": value}).shown(program="Web")
