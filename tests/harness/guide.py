"""Reads commands and options from docs/sam-run.md, so that the tests run what users copy."""

import os
import re
import shutil
import signal

from harness.basics import require
from harness.packages import unpacked
from harness.paths import REPOSITORY, ROOT
from harness.servers import Server, write

TEXT = (REPOSITORY / "docs/sam-run.md").read_text()


def block(word: str) -> str:
    """Returns the first block of shell commands that contains `word`."""
    return next(block for block in re.findall(r"```sh\n(.*?)```", TEXT, re.DOTALL) if word in block)


def task(name: str) -> str:
    """Returns the command from this row of "Everyday tasks"."""
    return re.search(rf"^\| {re.escape(name)} \| `([^`]*)`", TEXT, re.MULTILINE)[1]


def haproxy_before(port: int) -> list[str]:
    """Returns the command of an HAProxy whose clients wait until the server at `port` answers."""
    # As in Debian's haproxy.cfg, to which a user adds the section.
    defaults = "defaults\n mode http\n timeout client 50s\n timeout server 50s\n"
    section = re.search(r"^listen server\n[^`]*", TEXT, re.MULTILINE)[0].replace("6380", str(port))
    return [unpacked("usr/sbin/haproxy"), "-db", "-f", write("before.cfg", defaults + section)]


def row(server: Server) -> re.Match[str]:
    return re.search(rf"^\| {re.escape(server.name)} \| (`(?P<options>--[^|]*)`|see below) \| (?P<reload>\w+) \|$", TEXT, re.MULTILINE)


def printed_options(server: Server) -> str:
    """Returns the server's options from the table or, because a table cannot hold a pipe, from a block below it."""
    return row(server)["options"] or re.search(rf"^For {re.escape(server.name)}, .*\n\n```text\n(.*)", TEXT, re.MULTILINE)[1]


def options(server: Server, port: int) -> str:
    """Returns the options of sam-run for a server at this port."""
    return re.sub(r"\b\d{4}\b", str(port), printed_options(server))


def reload_signal(server: Server) -> signal.Signals | None:
    name = row(server)["reload"]
    return None if name == "none" else signal.Signals[f"SIG{name}"]


def environment(server: Server) -> dict[str, str]:
    """Returns the variables with which the server's check finds its client. Skips the test if that is missing."""
    postgres = os.path.dirname(unpacked("usr/lib/postgresql/*/bin/psql"))
    path = f"{postgres}:{ROOT}/usr/bin:{os.environ['PATH']}"

    if client := re.search(r"--check '(?:env -i )?(?:\w+=\S+ )*(\S+)", printed_options(server)):
        require(shutil.which(client[1], path=path), f"{client[1]} is not installed")
    return {"PATH": path}
