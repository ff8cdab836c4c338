"""The restart after a crash waits for the workers of a prefork daemon, as it does with corosync's libsam."""

import os
import time
from pathlib import Path
from signal import SIGKILL, SIGTERM, SIGUSR1, SIGUSR2

import pytest
from harness.basics import require, wait_for
from harness.processes import children, name_of, wait_for_sleep
from harness.units import holding_forks, manager_variables, request_hold, wait_for_hold

from drop_in.finishing import BOTH_LIBRARIES, INTERVAL, Finishing
from drop_in.requirements import PRIVILEGE_CHECKS, succeeds

WAIT = "(SAM_WORKER_WAIT)"
# A test that had to wait for this time would fail.
LONG_WAIT = {"SAM_WORKER_WAIT": "1h"}
WITH_AND_WITHOUT_SPARE = pytest.mark.parametrize("standby", ["0", "1"], ids=["no spare", "spare"])


def spare_of(daemon):
    # Once the log writer has written, it has its name, and cannot be taken for the spare.
    daemon.logged("instance 1")
    [spare] = wait_for("the spare", lambda: set(children(daemon.pid)) - {daemon.instance})
    return spare


def restarted_without_wait(daemon, number):
    daemon.logged(f"restarted as instance {number}")
    return WAIT not in daemon.log()


@pytest.mark.parametrize("library", BOTH_LIBRARIES)
def test_next_instance_finds_the_address_free_and_the_last_record_written(build, library):
    daemon = Finishing(build, "worker", library=library)

    os.kill(daemon.instance, SIGKILL)
    time.sleep(0.2 * INTERVAL)
    Path("finish").touch()

    address, record = daemon.line().split(", ")
    assert record == "record"
    # corosync's libsam restarts once the worker's exit has closed its pipe, which may be before the socket is closed.
    assert address == "bound" or library == "theirs"


@pytest.mark.parametrize("library", BOTH_LIBRARIES)
def test_worker_that_stays_delays_the_restart_for_a_limited_time(build, library):
    daemon = Finishing(build, "worker", library=library)

    began = time.monotonic()
    os.kill(daemon.instance, SIGKILL)

    daemon.says("in use, no record")
    assert time.monotonic() >= began + INTERVAL


@WITH_AND_WITHOUT_SPARE
@pytest.mark.parametrize("words", [[], ["no-root"]], ids=["plain", "no root"])
def test_wait_is_logged_and_ends_with_the_last_worker(build, standby, words):
    require(not words or succeeds(PRIVILEGE_CHECKS["setuid"]), "no privilege for becoming another user")
    os.chmod(".", 0o777)
    daemon = Finishing(build, "worker", *words, env={**LONG_WAIT, "SAM_STANDBY": standby})
    spare = spare_of(daemon) if standby == "1" else None

    os.kill(daemon.instance, SIGKILL)
    daemon.logged("instance 2 is started once the workers of its predecessor have exited", WAIT)
    daemon.shown(state="delayed")
    Path("finish").touch()

    daemon.says("bound, record")
    assert spare in [None, daemon.wait_for_instance(2)]


@WITH_AND_WITHOUT_SPARE
@pytest.mark.parametrize("word", ["exec", "closing"])
def test_child_without_the_descriptor_is_not_waited_for(build, standby, word):
    daemon = Finishing(build, word, env={**LONG_WAIT, "SAM_STANDBY": standby})
    [child] = children(daemon.instance)
    wait_for("the child to let go", lambda: name_of(child) == "sleep" or len(os.listdir(f"/proc/{child}/fd")) == 3)
    # The kernel releases the files only when the system call returns.
    wait_for_sleep(child)

    os.kill(daemon.instance, SIGKILL)

    assert restarted_without_wait(daemon, 2)


@pytest.mark.parametrize("env", [{"SAM_WORKER_WAIT": "0"}, {**LONG_WAIT, "SAM_KILL_GROUP": "1"}], ids=["off", "kill group"])
def test_setting_turns_the_wait_off(build, env):
    daemon = Finishing(build, "worker", env=env)

    os.kill(daemon.instance, SIGKILL)

    assert restarted_without_wait(daemon, 2)


@WITH_AND_WITHOUT_SPARE
def test_worker_of_an_instance_that_exited_with_0_delays_no_restart(build, standby):
    daemon = Finishing(build, "worker", env={**LONG_WAIT, "SAM_STANDBY": standby})
    os.kill(daemon.instance, SIGUSR1)
    daemon.says("in use, no record")
    second = daemon.wait_for_instance(2)
    os.kill(second, SIGUSR2)
    daemon.says("forked")

    os.kill(second, SIGKILL)

    assert restarted_without_wait(daemon, 3)


def test_new_witness_is_not_taken_for_a_worker(build):
    request_hold("sam-witness")
    daemon = Finishing(build, env={**LONG_WAIT, **manager_variables(), **holding_forks()})
    wait_for_hold()
    os.kill(daemon.instance, SIGUSR2)
    daemon.says("forked")

    os.kill(daemon.instance, SIGKILL)

    daemon.wait_for_instance(2)


def test_stop_during_the_wait_starts_no_instance(build):
    daemon = Finishing(build, "worker", env=LONG_WAIT)
    os.kill(daemon.instance, SIGKILL)
    daemon.logged(WAIT)

    assert daemon.end_by(SIGTERM) == -SIGTERM
    daemon.logged("instance 2 is not started")
