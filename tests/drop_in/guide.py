"""Reads docs/migrating.md."""

import re

from harness.paths import REPOSITORY


def section(title: str) -> str:
    """Returns the text under a heading of the second level."""
    _before, heading, rest = (REPOSITORY / "docs/migrating.md").read_text().partition(f"\n## {title}\n")
    assert heading, f"docs/migrating.md has no section {title!r}"
    return rest.partition("\n## ")[0]


def hardening_table() -> list[list[str]]:
    """Returns the cells of each row of the table in the section "Hardened daemons"."""
    rows = [line.strip("| ").split(" | ") for line in section("Hardened daemons").splitlines() if line.startswith("| ")]
    return rows[1:]


def system_calls_of_an_instance() -> str:
    """Returns the names in the list for seccomp filters."""
    [block] = re.findall(r"^```text\n(.*?)^```$", section("Hardened daemons"), re.MULTILINE | re.DOTALL)
    return str(block)


def commands(title: str) -> str:
    """Returns the shell block under a heading of the third level in the section "Switching a program"."""
    text = section("Switching a program").partition(f"### {title}\n")[2].partition("\n### ")[0]
    [block] = re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    return str(block)
