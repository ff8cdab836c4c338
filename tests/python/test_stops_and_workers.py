"""`shutdown_time` and `worker_wait`."""

import os
import textwrap
from pathlib import Path
from signal import SIGKILL, SIGQUIT, SIGTERM

import pytest
from harness.basics import wait_for
from harness.processes import wait_for_end
from harness.python_package import run_python


def stopped_during(body, options=""):
    """Runs `body` in the block after SIGTERM has arrived."""
    run = run_python(f"""
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
with sam.register(1, {options}) as instance:
    say("ready")
    while not stop.wait(0.05):
        instance.heartbeat()
{textwrap.indent(textwrap.dedent(body), "    ")}
""")
    run.says("ready")
    os.kill(run.pid, SIGTERM)
    return run


def test_save_needs_no_heartbeats():
    run = stopped_during("""
        while not os.path.exists("finish"):
            time.sleep(0.01)
        say("saved")
    """)
    run.logged("of its shutdown")

    Path("finish").touch()

    run.says("saved")
    run.ends(0)


def test_status_shows_the_time_that_a_silent_save_has_left():
    run = stopped_during("time.sleep(1000)", "shutdown_time=3600")

    # Without that time, the supervisor would be overdue after two intervals and a second.
    wait_for("a long silence", lambda: run.status()["heartbeat_age_ms"] > 3200)

    status = run.status()
    assert status["state"] == "told to end"
    assert 3_000_000 < status["time_left_ms"] < 3_600_000


def test_hung_instance_dies_of_its_warning_signal_if_the_supervisor_is_killed_in_the_second_interval():
    run = stopped_during("time.sleep(1000)")
    instance = run.status()["pid"]
    run.logged("SIGUSR1 follows if the supervisor dies")

    run.end_by(SIGKILL)

    wait_for_end(instance)


def test_sigquit_gives_no_time():
    run = run_python("""
        signal.signal(signal.SIGQUIT, signal.SIG_DFL)
        with sam.register(1, shutdown_time=3600) as instance:
            if instance.id == 1:
                signal.signal(signal.SIGQUIT, lambda *_: time.sleep(1000))
                say("ready")
                while True:
                    instance.heartbeat()
                    time.sleep(0.05)
    """)
    run.says("ready")

    os.kill(run.pid, SIGQUIT)

    run.ends(0, "(limit 1000), sent SIGUSR1", "restarted as instance 2")


@pytest.mark.parametrize("time", [0, 1.5])
def test_argument_limits_the_time(time):
    run = stopped_during("time.sleep(1000)", f"shutdown_time={time}")

    run.logged("(limit 1000), sent SIGUSR1")


@pytest.mark.parametrize("body", [
    "with instance.suspended(), sam.deadline(0.2): time.sleep(1000)",
    """
        threading.Thread(target=sam.deadline(0.2)(time.sleep), args=[1000], daemon=True).start()
        while True:
            instance.heartbeat()
            time.sleep(0.05)
    """,
], ids=["suspended", "in a thread"])
def test_overdue_deadline_ends_the_stop(body):
    run = stopped_during(body, "shutdown_time=3600")

    run.logged("is overdue", "after its silence")

    assert "health check" not in run.log()


@pytest.mark.parametrize(("options", "waits"), [("", False), ("worker_wait=3600", True)])
def test_restart_waits_for_workers_only_on_request(options, waits):
    run = run_python(f"""
        with sam.register(3600, {options}) as instance:
            if instance.id == 1:
                if worker := os.fork():
                    say(worker)
                    os._exit(1)
                time.sleep(1000)
    """)
    worker = int(run.line())

    if waits:
        run.logged("(SAM_WORKER_WAIT)")
        os.kill(worker, SIGKILL)

    run.ends(0, "restarted as instance 2")
    assert ("SAM_WORKER_WAIT" in run.log()) == waits
