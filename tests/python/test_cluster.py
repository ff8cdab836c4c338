"""The arguments `quorum` and `cmap`, with a real corosync."""

import signal
from pathlib import Path

import pytest
from drop_in.corosync import Corosync, can_run
from harness.basics import require, wait_for
from harness.python_package import run_python


@pytest.fixture
def corosync(working_directory):
    require(can_run(), "the tests cannot create namespaces, or corosync is not installed")
    daemon = Corosync(Path(working_directory))
    with daemon.network():
        yield daemon
    daemon.stop()


def lose_quorum(corosync):
    corosync.tool("corosync-cmapctl", "-s", "quorum.expected_votes", "u32", "3")


def test_instance_runs_only_with_quorum_and_can_be_stopped_while_it_waits(corosync):
    run = run_python("""
        signal.signal(signal.SIGTERM, lambda *_: say("handler"))
        with sam.register(60, quorum=True) as instance:
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(1000)
    """)
    run.says("handler")

    lose_quorum(corosync)
    run.shown(instance=2, state="waiting for quorum")

    assert run.end_by(signal.SIGTERM) == 0


@pytest.mark.parametrize(("setup", "number", "status"), [
    ("signal.signal(signal.SIGINT, lambda *_: None)", signal.SIGINT, 0),
    ("signal.signal(signal.SIGTERM, lambda *_: None)", signal.SIGTERM, 0),
    ("", signal.SIGINT, -signal.SIGINT),
    ("", signal.SIGTERM, -signal.SIGTERM),
])
def test_stop_request_ends_the_wait_for_quorum_without_a_traceback(corosync, setup, number, status):
    lose_quorum(corosync)
    run = run_python(f"""
        {setup}
        with sam.register(60, quorum=True):
            say("running without quorum")
    """)
    run.shown(state="waiting for quorum")

    assert run.end_by(number) == status
    assert run.output() == ""
    assert "Traceback" not in run.log()


def test_graceful_shutdown_after_a_loss_of_quorum_restarts(corosync):
    run = run_python("""
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        instance = sam.register(60, quorum=True, warn_signal=signal.SIGTERM)
        with instance:
            say("running")
            while True:
                time.sleep(0.01)
    """)
    run.says("running")

    lose_quorum(corosync)

    run.shown(instance=2, state="waiting for quorum")


def test_mark_failed_is_published_and_final(corosync):
    run = run_python("with sam.register(60, cmap=True) as instance: instance.mark_failed()")

    run.ends(-signal.SIGKILL)
    wait_for("the state", lambda: "failed" in corosync.tool("corosync-cmapctl", f"resources.process.{run.pid}.state"))
