"""Reads commands and options from docs/sam-run.md, so that the tests run what users copy."""

import os
import re
import shutil
import signal

from harness.basics import require
from harness.packages import unpacked
from harness.paths import REPOSITORY, ROOT
from harness.servers import Server

TEXT = (REPOSITORY / "docs/sam-run.md").read_text()


def block(word: str) -> str:
    """Returns the first block of shell commands that contains `word`."""
    return next(block for block in re.findall(r"```sh\n(.*?)```", TEXT, re.DOTALL) if word in block)


def row(server: Server) -> re.Match[str]:
    return re.search(rf"^\| {re.escape(server.name)} \| `(?P<options>--.*)` \| (?P<reload>\w+) \|$", TEXT, re.MULTILINE)


def options(server: Server, port: int) -> str:
    """Returns the options of sam-run for a server at this port."""
    return re.sub(r"\b\d{4}\b", str(port), row(server)["options"].replace(r"\|", "|"))


def reload_signal(server: Server) -> signal.Signals | None:
    name = row(server)["reload"]
    return None if name == "none" else signal.Signals[f"SIG{name}"]


def environment(server: Server) -> dict[str, str]:
    """Returns the variables with which the server's check finds its client. Skips the test if that is missing."""
    postgres = os.path.dirname(unpacked("usr/lib/postgresql/*/bin/psql"))
    path = f"{postgres}:{ROOT}/usr/bin:{os.environ['PATH']}"

    if client := re.search(r"--check '(?:\w+=\S+ )*(\S+)", row(server)["options"]):
        require(shutil.which(client[1], path=path), f"{client[1]} is not installed")
    return {"PATH": path}
