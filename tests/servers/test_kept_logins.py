"""The guide's command for sshd keeps a login through every kind of restart."""

import os
import re
import time
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness import guide, servers
from harness.basics import PATIENCE, capture
from harness.network import free_port
from harness.packages import unpacked
from harness.paths import ROOT, SAM_RESTART
from harness.processes import is_alive
from harness.run import Run

from .logins import SSH_UID, log_in


@pytest.mark.parametrize("more_options", ["", "--warn-signal none"])
def test_logins_survive_sam_restart_a_crash_a_hang_and_the_stop(more_options):
    port, folder = free_port(), os.getcwd()
    printed = re.search(r"^sam-run (.*) -- /usr/sbin/sshd -D$", guide.block("sshd -D"), re.MULTILINE)[1]
    options = f"{printed.replace('-p 22', f'-p {port}')} --interval 4s {more_options}"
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
