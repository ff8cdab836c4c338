"""The guide's command for sshd starts from an empty /run, and keeps a login through every kind of restart."""

import os
import re
import shlex
import time
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness import guide, packages, servers
from harness.basics import PATIENCE, capture, read, require, sh
from harness.network import ask, free_port
from harness.packages import unpacked
from harness.paths import ROOT, SAM_RESTART, SAM_RUN
from harness.processes import is_alive
from harness.run import Run

from .logins import SSH_UID, log_in


def printed_line(port):
    """Returns the options of sam-run, and the words of the command."""
    line = guide.block("sshd -D").replace("\\\n", "").replace("-p 22", f"-p {port}")
    options, command = re.fullmatch(r"sam-run (.*) -- (.*)\n", line).groups()
    return options, shlex.split(command)


def test_sshd_starts_without_its_directory_and_again_after_its_removal():
    require(packages.is_merged, "cannot mount file systems")
    port, folder = free_port(), os.getcwd()
    options, command = printed_line(port)
    # Only an sshd that runs as root needs the directory, and also an account of its own.
    *_, config = servers.sshd(unpacked, folder, port, uid=0)
    command[-1] += f" -e -f {shlex.quote(config)}"
    servers.write("passwd", read("/etc/passwd") + "sshd:x:65533:65534::/run/sshd:/bin/false\n")
    # sshd refuses a directory that its group can write to.
    boot = sh('umask 002 && mount -t tmpfs tmpfs /run && mount --bind passwd /etc/passwd && exec "$@"', SAM_RUN)

    run = Run(options, command, sam_run=["unshare", "--mount", *boot])
    run.shown(instance=1, state="running")

    os.rmdir(f"/proc/{run.pid}/root/run/sshd")
    os.kill(run.status()["pid"], SIGKILL)

    run.shown(instance=2, state="running")
    assert ask(port, b"", timeout=PATIENCE).startswith(b"SSH-2.0")


@pytest.mark.parametrize("more_options", ["", "--warn-signal none"])
def test_logins_survive_sam_restart_a_crash_a_hang_and_the_stop(more_options):
    port, folder = free_port(), os.getcwd()
    printed, _ = printed_line(port)
    options = re.sub(r"--interval \S+ --check-every \S+", f"--interval 4s {more_options}", printed)
    command = [*servers.sshd(unpacked, folder, port, SSH_UID), f"-oAuthorizedKeysFile={folder}/key.pub", "-oStrictModes=no"]
    run = Run(options, command, {"PATH": f"{ROOT}/usr/bin:{os.environ['PATH']}"})
    run.shown(state="running")
    logins = [log_in(port)]

    for instance, fault in enumerate([None, SIGKILL, SIGTERM, SIGSTOP], start=2):
        listener = run.status()["pid"]
        if fault:
            # An earlier exit would be a failed start.
            time.sleep(1.5)
            os.kill(listener, fault)
        else:
            assert capture(SAM_RESTART, str(run.pid), timeout=PATIENCE).returncode == 0

        run.shown(instance=instance, state="running")
        assert not is_alive(listener)
        logins.append(log_in(port))

    assert run.end_by(SIGTERM) == 0
    for session, far_end in logins:
        far_end.sendall(b"still here\n")
        assert session.stdout.readline() == "still here\n"
