"""SAM_PROCESS_GROUP, the remedy in docs/migrating.md for a master that signals its process group."""

import os
import re
from signal import SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM, SIGUSR2

import pytest
from harness.basics import read, wait_for
from harness.paths import REPOSITORY
from harness.processes import children, send, wait_for_end
from harness.run import Run

from drop_in import guide
from drop_in.combinations import parse
from drop_in.conftest import compile_program
from drop_in.requirements import allowed
from drop_in.test_terminal import Session, assert_ended, instance

TITLE = "An instance that sends SIGTERM or SIGINT to its process group is not restarted"
CTRL_C, CTRL_Z = b"\x03", b"\x1a"


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    directory = tmp_path_factory.mktemp("process-group")
    for name in ["retiring_master", "foreground"]:
        compile_program(directory / name, REPOSITORY / f"c-tests/{name}.c")
    return directory


def remedy():
    """Returns the first setting that the guide names for this difference."""
    text = guide.section("Differences that a program can notice").partition(f"### {TITLE}\n")[2]
    name, value = re.search(r"`(SAM_\w+)=(\w+)`", text).groups()
    return {name: value}


class Master(Run):
    """c-tests/retiring_master.c. `master` is the pid of the current instance."""

    def __init__(self, programs, env, sign=SIGTERM, habit=""):
        super().__init__(None, ["prlimit", "--core=0", programs / "retiring_master", str(int(sign)), habit], env)
        self.sign = sign
        self.wait_until_ready()

    def wait_until_ready(self):
        word, pid = self.line().split()
        assert word == "ready"
        self.master = int(pid)

    def reload(self, request=SIGHUP):
        os.kill(self.master, request)
        self.says(f"retired {int(self.sign)}")
        self.wait_until_ready()

    def crash(self):
        os.kill(self.master, SIGKILL)
        self.wait_until_ready()

    def survives_reloads_and_crashes_and_then_stops(self):
        for _ in range(2):
            master = self.master
            self.reload()
            self.reload()
            assert self.master == master
            self.crash()

        assert "stopping" not in self.log()
        assert self.end_by(SIGTERM) == -SIGTERM
        wait_for_end(self.master)


def test_reload_stops_the_service_without_the_remedy(programs):
    run = Master(programs, {})

    os.kill(run.master, SIGHUP)

    run.logged(f"stopping: SIGTERM from process {run.master}")
    # The master survives the forwarded signal if that arrives while it is still ignored.
    send(SIGKILL, children(run.pid))
    run.logged("the supervisor ends")
    assert "restarted" not in run.log()


@pytest.mark.parametrize("sign", [SIGTERM, SIGINT, SIGQUIT])
def test_master_reloads_and_is_restarted(programs, sign):
    Master(programs, remedy(), sign).survives_reloads_and_crashes_and_then_stops()


def test_spare_gets_its_group_when_it_takes_over(programs):
    run = Master(programs, remedy() | {"SAM_STANDBY": "1"})

    def replace_with_spare():
        run.shown(pid=run.master)
        spare = wait_for("a spare", lambda: run.status()["spare"])
        assert os.getpgid(spare) == run.pid
        run.crash()
        return run.master == spare

    # On a stalled host, the supervisor gives up a spare that is slow to take over, and forks instead.
    wait_for("a takeover", replace_with_spare)

    assert os.getpgid(run.master) == run.master
    run.survives_reloads_and_crashes_and_then_stops()


def test_master_can_call_daemon(programs):
    run = Master(programs, remedy(), habit="daemon")
    run.shown(pid=run.master)

    run.reload()
    run.crash()

    assert "stopping" not in run.log()


def test_master_can_upgrade_itself(programs):
    run = Master(programs, remedy())

    run.reload(SIGUSR2)
    run.reload(SIGUSR2)

    run.survives_reloads_and_crashes_and_then_stops()


def test_master_follows_quorum(programs, corosync):
    with allowed(parse("cluster=quorum"), corosync):
        run = Master(programs, remedy(), habit="quorum")

    run.survives_reloads_and_crashes_and_then_stops()


def on_a_terminal(programs):
    session = Session("bash", f"SAM_PROCESS_GROUP=1 {programs}/foreground journal")
    assert os.getpgid(session.instance) == session.instance
    return session


def test_ctrl_c_stops_the_program(programs):
    session = on_a_terminal(programs)

    session.terminal.write(CTRL_C)

    assert_ended(session)


def test_hang_up_stops_the_program(programs):
    session = on_a_terminal(programs)

    session.hang_up()

    assert_ended(session)


def test_ctrl_z_suspends_the_program_and_fg_continues_it(programs):
    session = on_a_terminal(programs)

    def stopped():
        return [") T " in read(f"/proc/{pid}/stat") for pid in [session.supervisor, session.instance]]

    session.terminal.write(CTRL_Z)
    wait_for("both processes to stop", lambda: all(stopped()))
    session.terminal.write(b"fg\n")
    wait_for("both processes to continue", lambda: not any(stopped()))

    os.kill(session.instance, SIGKILL)
    assert instance(2)[0] == session.supervisor
