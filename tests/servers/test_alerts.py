"""examples/alerts.yml, evaluated by promtool."""

from pathlib import Path

from harness.basics import capture
from harness.packages import unpacked


def test_alerts_begin_and_end_as_documented() -> None:
    result = capture(unpacked("usr/bin/promtool"), "test", "rules", str(Path(__file__).with_name("alerts.yml")))
    assert result.returncode == 0, result.stdout + result.stderr
