"""Heartbeats, health checks, suspension, and the stacks that a failure prints."""

import signal

import pytest
from harness.python_package import run_python


def fail_by(statement, before="", env=None):
    """Runs `statement` in the first instance, beside a second thread, and waits until the next one has finished."""
    run = run_python(f"""
        def bystander():
            time.sleep(1000)

        def culprit():
            {statement}

        {before}
        with sam.register(1) as instance:
            if instance.id == 1:
                threading.Thread(target=bystander).start()
                time.sleep(0.1)
                culprit()
            say("instance", instance.id)
    """, env)
    assert run.output() == "instance 2\n"
    run.ends(0)
    return run


@pytest.mark.parametrize(("statement", "logged"), [
    ("threading.Event().wait()", "SIGUSR1"),
    # The loop of sum is written in C, and never releases the GIL.
    ("sum(range(10**15))", "SIGUSR1"),
    ("ctypes.string_at(0)", "SIGSEGV"),
    ("os.abort()", "SIGABRT"),
])
def test_hang_or_crash_prints_the_stack_of_every_thread(statement, logged):
    run = fail_by(statement)

    run.logged('program.py", line 11 in culprit', logged)
    # After a crash, free-threaded Python prints only the crashed thread.
    if logged == "SIGUSR1" or "while the GIL is disabled" not in run.program_log():
        run.logged("in bystander")


@pytest.mark.parametrize("env", [
    {"SAM_WARN_SIGNAL": "usr2"},
    {"SAM_WARN_SIGNAL": " 'SIGRTMIN+3' "},
    {"SAM_WARN_SIGNAL": "15"},
    {"SAM_WARN_SIGNAL": "none", "SAM_HANG_SIGNAL": "USR2"},
    {"SAM_WARN_SIGNAL": "0", "SAM_HANG_SIGNAL": "ABRT"},
], ids=str)
def test_signal_from_the_environment_prints_the_stacks(env):
    fail_by("time.sleep(1000)", env=env).logged("in culprit")


@pytest.mark.parametrize("fileno", ["io.StringIO().fileno", "lambda: None", "Mock(side_effect=NotImplementedError)"])
def test_stacks_reach_standard_error_if_sys_stderr_has_no_descriptor(fileno):
    before = f"import io; from unittest.mock import Mock; sys.stderr = io.StringIO(); sys.stderr.fileno = {fileno}"

    fail_by("time.sleep(1000)", before=before).logged("in culprit")


def test_stacks_are_not_written_if_there_is_no_standard_error():
    run = fail_by("os.abort()", before="sys.stderr = sys.__stderr__ = None")

    assert "culprit" not in run.log()


def test_hang_before_the_block_restarts_after_the_start_timeout():
    run = run_python("""
        def connect():
            time.sleep(1000)

        instance = sam.register(60, start_timeout=2)
        if instance.id == 2:
            connect()
        with instance:
            if instance.id == 1:
                os._exit(1)
            say("instance", instance.id)
    """)

    assert run.output() == "instance 3\n"
    run.ends(0, "in connect")


def test_heartbeats_keep_the_instance_alive():
    run = run_python("""
        with sam.register(1) as instance:
            for _ in range(25):
                instance.heartbeat()
                time.sleep(0.1)
            say(instance.id, instance.interval)
    """)

    assert run.output() == "1 1.0\n"


def run_async(statement, block="instance", definitions=""):
    """Runs `statement` in the block of the first instance. The next one only reports its id."""
    return run_python(f"""
{definitions}

async def serve():
    async with {block}:
        if instance.id == 1:
            {statement}
        say("instance", instance.id)

instance = sam.register(1)
asyncio.run(serve())
""")


@pytest.mark.parametrize("check", [
    "lambda: say(time.monotonic()) or True",
    "lambda: asyncio.to_thread(say, time.monotonic())",
])
def test_passing_check_is_called_at_most_once_per_interval(check):
    run = run_async("await asyncio.sleep(1000)", f"instance.checked_by({check})")

    times = [float(run.line()) for _ in range(3)]

    assert times[2] - times[0] >= 2
    assert run.status()["instance"] == 1


def test_event_loop_sends_heartbeats_even_if_the_program_cancels_all_tasks():
    cancel = "[task.cancel() for task in asyncio.all_tasks() - {asyncio.current_task()}]"

    assert run_async(f"{cancel}; await asyncio.sleep(2.5)").output() == "instance 1\n"


def test_blocked_event_loop_is_a_hang():
    run = run_async("time.sleep(1000)")

    assert run.output() == "instance 2\n"
    run.logged("in serve")


@pytest.mark.parametrize(("definition", "logged"), [
    ("def check(): return False", "returned False"),
    ("async def check(): return False", "returned False"),
    ("def check(): raise OSError('no database')", "OSError: no database"),
    ("async def check(): raise OSError('no database')", "OSError: no database"),
    ("def check(): time.sleep(1000)", "in check"),
    ("async def check(): await asyncio.sleep(1000)", "SIGUSR1"),
])
def test_failing_check_restarts_despite_other_heartbeats(definition, logged):
    busy = "while not instance.heartbeat(): await asyncio.sleep(0.05)"
    run = run_async(busy, "instance.checked_by(check)", definition)

    assert run.output() == "instance 2\n"
    run.ends(0, logged)


def test_check_is_not_called_while_suspended():
    run = run_async("with instance.suspended(): await asyncio.sleep(2.5)", "instance.checked_by(lambda: say(0))")

    assert run.output() == "instance 1\n"


def test_event_loop_keeps_running_after_the_supervisor_has_died():
    run = run_async("say('ready'); await asyncio.sleep(2)", definitions="signal.signal(signal.SIGTERM, signal.SIG_IGN)")
    run.says("ready")

    run.end_by(signal.SIGKILL)

    assert run.output() == "instance 1\n"
    assert "Traceback" not in run.log()


def test_suspension_lasts_until_the_outermost_block_is_left():
    run = run_python("""
        with sam.register(1) as instance:
            if instance.id == 1:
                with instance.suspended():
                    with instance.suspended():
                        instance.heartbeat()
                    # PyDLL keeps the GIL.
                    ctypes.PyDLL(None).usleep(2_500_000)
                say("survived")
                time.sleep(1000)
            say("instance", instance.id)
    """)

    assert run.output() == "survived\ninstance 2\n"


@pytest.mark.parametrize("statement", ["os.kill(os.getpid(), signal.SIGKILL)", "1 / 0"])
@pytest.mark.parametrize("interval", [60, None])
def test_failure_while_suspended_restarts(statement, interval):
    run = run_python(f"""
        with sam.register({interval}) as instance, instance.suspended():
            if instance.id == 1:
                {statement}
            say("instance", instance.id)
    """)

    assert run.output() == "instance 2\n"
    run.ends(0)


def test_crash_while_a_suspension_begins_or_ends_restarts():
    run = run_python("""
        import itertools

        def crash_at_line(number):
            lines = itertools.count(1)

            def trace(*_):
                if next(lines) == number:
                    os._exit(1)
                return trace
            sys.settrace(trace)

        # Each instance gets one line further than the last.
        with sam.register(60, restart_delay=(0, 0), log="off") as instance:
            crash_at_line(instance.id)
            with instance.suspended():
                pass
            sys.settrace(None)
            say(instance.id > 20)
    """)

    assert run.output() == "True\n"


def test_threads_may_suspend_send_heartbeats_and_store_at_once():
    run = run_python("""
        from concurrent.futures import ThreadPoolExecutor

        def work(number):
            for _ in range(300):
                instance.heartbeat()
                with instance.suspended():
                    instance.store(bytes([number]) * number * 1000)
                data = instance.restore()
                assert data == data[:1] * data[0] * 1000

        sys.setswitchinterval(1e-5)
        with sam.register(60, recovery="quit") as instance, ThreadPoolExecutor(4) as pool:
            say(len(list(pool.map(work, [1, 2, 3, 4]))))
    """)

    assert run.output() == "4\n"
