"""Reads docs/migrating.md."""

import re

from harness.paths import REPOSITORY


def section(title: str) -> str:
    """Returns the text under a heading of the second level."""
    _before, heading, rest = (REPOSITORY / "docs/migrating.md").read_text().partition(f"\n## {title}\n")
    assert heading, f"docs/migrating.md has no section {title!r}"
    return rest.partition("\n## ")[0]


def commands(title: str) -> str:
    """Returns the shell block under a heading of the third level in the section "Switching a program"."""
    text = section("Switching a program").partition(f"### {title}\n")[2].partition("\n### ")[0]
    [block] = re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    return str(block)
