"""The journalctl command that sam-status prints for a program that has exited, with a private journald."""

import os
import re

import pytest
from harness.basics import capture, require, sh, wait_for
from harness.paths import SAM_RUN, SAM_STATUS
from harness.run import Run

JOURNALD = "/lib/systemd/systemd-journald"
UNSHARE = ["unshare", "--mount", "--net"]
# The mounts hide the host's journal and its sockets. journald also needs a cgroup hierarchy, which a chroot may lack.
# Mounting that in the initial cgroup namespace would change the options of the host's mount.
START_JOURNALD = f"""set -e
mkdir dev
touch dev/null
ln -s /run/systemd/journal/dev-log dev/log
mount --bind /dev/null dev/null
mount --rbind dev /dev
mount -t tmpfs none /run
mount -t tmpfs none /var/log
[ -e /sys/fs/cgroup/cgroup.controllers ] || unshare --cgroup mount -t cgroup2 -o ro none /sys/fs/cgroup || true
mkdir -p /run/systemd/journald.conf.d /run/systemd/journal
printf '[Journal]\\nReadKMsg=no\\nAudit=no\\nStorage=volatile\\n' >/run/systemd/journald.conf.d/private.conf
echo mounted
exec {JOURNALD}"""


def start_journald():
    """Returns the command that runs another one within reach of a new journald."""
    require(os.path.exists(JOURNALD), "needs systemd-journald")
    require(capture(*UNSHARE, "true").returncode == 0, "cannot mount file systems")
    journald = Run(None, [*UNSHARE, *sh(START_JOURNALD)], {"SYSTEMD_LOG_TARGET": "console"})
    require(journald.line() == "mounted", f"cannot mount file systems for journald: {journald.log()}")

    # Without --root, entering a mount namespace would leave a chroot.
    inside = ["nsenter", f"--target={journald.pid}", "--mount", "--root", "--wd"]

    # Its sockets prove nothing, because it can still fail after it has bound them.
    def has_started_or_exited():
        return journald.process.poll() is not None or "Journal started" in capture(*inside, "journalctl").stdout

    wait_for("the start of journald", has_started_or_exited)
    require(journald.process.poll() is None, f"journald does not start: {journald.log()}")
    return inside


def wait_for_exit_in(inside, command):
    wait_for(f"the log from {command}", lambda: "exited 1" in capture(*inside, *sh(command)).stdout)


def fail_once(prefix, name, log):
    capture(*prefix, "env", f"SAM_LOG={log}", SAM_RUN, f"--name={name}", "--restart=never", "false")


def advice_for(name):
    # There is no advice while another test is running a program of this name.
    return wait_for("the advice", lambda: re.search("journalctl.*(?=, syslog)", capture(SAM_STATUS, "--", name).stderr))[0]


@pytest.mark.parametrize("log", ["syslog", "journal"])
def test_advice_finds_the_log_whatever_the_name(log):
    inside = start_journald()
    for name in ["my app", "a  b: c[1]", "tab\tbed", "no\u00a0break", "'quoted name'\r", "$HOME `x`", "it's \"x\" \\"]:
        fail_once(inside, name, log)
        wait_for_exit_in(inside, advice_for(name))


def test_advice_finds_a_log_that_has_reached_the_journal_through_standard_error():
    inside = start_journald()
    fail_once([*inside, "systemd-cat", "--identifier=my app"], "my app", "stderr")
    wait_for_exit_in(inside, advice_for("my app"))


@pytest.mark.parametrize(("log", "names"), [
    # systemd 262 recognises no syslog tag of more than 255 bytes.
    ("syslog", ["shop", "web:80", "worker[1]", "a/b", "<3>x", "-x", "caf\u00e9", "x" * 255]),
    ("journal", ["my app", "x" * 300]),
])
def test_name_that_journald_understands_is_the_tag(log, names):
    inside = start_journald()
    for name in names:
        fail_once(inside, name, log)
        wait_for_exit_in(inside, f"journalctl -t '{name}'")
