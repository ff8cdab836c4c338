"""`sam.deadline` in threads and tasks, with and without a suspension."""

import textwrap

import pytest
from harness.python_package import run_python

from .stacks import TAKE_WARNING_WITH_GIL

JOBS = """
@sam.deadline(0.2)
def hanging_job():
    time.sleep(1000)

async def hanging_query():
    await asyncio.Event().wait()

@sam.deadline(0.2)
async def hanging_request():
    await hanging_query()

@sam.deadline(0.2)
def returns_coroutine():
    return hanging_query()

def in_thread(job):
    threading.Thread(target=job, daemon=True).start()
"""


def first_instance(body, env=None, before=""):
    """Runs `body` in the block of the first instance. Each instance that gets to the end reports its id."""
    return run_python(f"""{JOBS}
{before}
with sam.register(1) as instance:
    if instance.id == 1:
{textwrap.indent(textwrap.dedent(body), " " * 8)}
    say("instance", instance.id)
""", env)


# No other thread can run beside this job.
JOB_THAT_HOLDS_THE_GIL = "with instance.suspended(), sam.deadline(0.2): sum(range(10**15))"


@pytest.mark.parametrize(("body", "logged"), [
    ("with instance.suspended(): hanging_job()", "in hanging_job"),
    (JOB_THAT_HOLDS_THE_GIL, "in <module>"),
    ("with instance.suspended(): asyncio.run(hanging_request())", "in hanging_query"),
    ("with instance.suspended(): asyncio.run(returns_coroutine())", "in hanging_query"),
    ("""
        in_thread(hanging_job)
        while True:
            instance.heartbeat()
            time.sleep(0.05)
    """, "A deadline of 0.2 s is overdue in thread 0x"),
    ("""
        in_thread(hanging_job)
        while True:
            with instance.suspended(), sam.deadline(60):
                time.sleep(0.3)
    """, "in hanging_job"),
    ("""
        async def serve():
            async with instance:
                await asyncio.create_task(hanging_request(), name="checkout")
        asyncio.run(serve())
    """, "overdue in task 'checkout'"),
], ids=["suspended", "GIL held", "task while suspended", "returned coroutine", "heartbeats", "other jobs finish",
        "event loop"])
def test_overdue_deadline_is_a_hang(body, logged):
    run = first_instance(body, before="" if body == JOB_THAT_HOLDS_THE_GIL else TAKE_WARNING_WITH_GIL)

    assert run.output() == "instance 2\n"
    run.ends(0, logged, "SIGUSR1")
    assert run.log().count("is overdue") <= 1


def test_overdue_deadline_leads_to_sigkill_if_there_is_no_warning():
    run = first_instance("with instance.suspended(): hanging_job()", {"SAM_WARN_SIGNAL": "none"})

    assert run.output() == "instance 2\n"
    run.ends(0, "SIGKILL")


def test_graceful_shutdown_after_an_overdue_deadline_restarts():
    run = first_instance("with instance.suspended(): hanging_job()", {"SAM_WARN_SIGNAL": "TERM"},
                         before="signal.signal(signal.SIGTERM, lambda *_: sys.exit())")

    assert run.output() == "instance 2\n"


def test_neither_a_wait_nor_a_slow_job_that_holds_the_gil_is_a_hang():
    run = first_instance("""
        import contextlib

        with instance.suspended():
            with contextlib.suppress(ZeroDivisionError), sam.deadline(0.2):
                1 / 0
            with sam.deadline(60):
                # PyDLL keeps the GIL.
                ctypes.PyDLL(None).usleep(2_500_000)
    """)

    assert run.output() == "instance 1\n"


def test_each_user_of_a_shared_deadline_closes_its_own():
    run = first_instance("""
        limit = sam.deadline(0.5)

        async def hang():
            with limit:
                await hanging_query()

        async def serve():
            with limit:
                hung = asyncio.create_task(hang(), name="hung")
                await asyncio.sleep(0)
            while True:
                with limit:
                    await asyncio.sleep(0)

        with instance.suspended():
            asyncio.run(serve())
    """)

    assert run.output() == "instance 2\n"
    run.logged("overdue in task 'hung'", "in hanging_query")


def test_child_does_not_inherit_open_deadlines():
    run = first_instance("""
        with sam.deadline(0.2):
            if os.fork() == 0:
                for _ in range(25):
                    instance.heartbeat()
                    time.sleep(0.1)
                os._exit(0)
        os.wait()
    """)

    assert run.output() == "instance 1\n"


def test_decorator_keeps_the_function_and_does_nothing_without_supervision():
    run = run_python("""
        import inspect

        @sam.deadline(0.001)
        def add(a, *, b=1):
            time.sleep(0.01)
            return a + b

        class Application:
            async def __call__(self, a):
                return -a

        negate = sam.deadline(1)(Application())
        say(add.__name__, inspect.signature(add), add(1, b=2), inspect.iscoroutinefunction(negate), asyncio.run(negate(1)))
    """)

    assert run.output() == "add (a, *, b=1) 3 True -1\n"
    assert run.log() == ""


@pytest.mark.parametrize(("program", "status", "logged"), [
    ("sam.deadline(0)", 1, "ValueError: a deadline must be from 0.001 to 2147483 seconds, not 0"),
    ("@sam.deadline\ndef job(): pass", 1, "TypeError: a deadline must be a number of seconds or a timedelta, not function"),
    ("@sam.deadline(1)\ndef jobs(): yield", 1, "TypeError: a deadline cannot decorate a generator"),
    ("@sam.deadline(1)\nasync def jobs(): yield", 1, "around each step, but never around a `yield`"),
    ("with sam.deadline(9), sam.register(9): pass", 0, "program.py:6: RuntimeWarning: a deadline that was opened before"),
    ("sam.register(9)\nwith sam.deadline(9): pass", 0, "program.py:7: RuntimeWarning: deadlines have no effect until"),
    ("with sam.register(9): pass\nwith sam.deadline(9): pass", 0, "deadlines have no effect after"),
    ("with sam.register(9): os.wait() if os.fork() else sam.deadline(9)(int)()", 0, "that the instance has forked"),
    ("with sam.register(None), sam.deadline(1): pass", 0, "program.py:6: RuntimeWarning: deadlines have no effect"),
])
def test_deadline_that_cannot_work_is_reported(program, status, logged):
    run_python(program).ends(status, logged)


def test_warning_points_at_the_call_of_a_decorated_function():
    run = run_python("""
        job = sam.deadline(60)(int)
        with sam.register(None):
            job()
    """)

    run.ends(0, "deadlines have no effect")
    assert "_deadline.py" not in run.log()


def test_deadlines_that_work_or_are_over_at_register_get_no_warning():
    run = run_python("""
        job = sam.deadline(60)(int)
        job()
        instance = sam.register(60)

        early = threading.Thread(target=job)
        early.start()
        early.join()
        with instance:
            job()
    """)

    run.ends(0)
    assert "Warning" not in run.log()


def test_returned_coroutine_behaves_like_the_original():
    run = first_instance("""
        import inspect

        async def divide(number):
            await asyncio.sleep(0)
            return 6 // number

        async def main():
            call = sam.deadline(0.2)(lambda number: divide(number))
            waiting = call(2)
            say(inspect.iscoroutine(waiting), waiting.__qualname__)

            call(1).close()
            cancelled = asyncio.create_task(call(1))
            cancelled.cancel()
            results = await asyncio.gather(call(0), cancelled, return_exceptions=True)
            say(*(type(result).__name__ for result in results))

            # No deadline is open before the coroutine starts, or after it has ended in any way.
            await asyncio.sleep(2)
            say(await waiting)

        with instance.suspended():
            asyncio.run(main())
    """)

    assert run.output() == "True divide\nZeroDivisionError CancelledError\n3\ninstance 1\n"
    assert "Warning" not in run.log()


def test_other_unfinished_result_is_returned_as_it_is_with_a_warning():
    run = first_instance("""
        import concurrent.futures, contextlib

        class Request:
            def __await__(self):
                yield

        def chunks():
            yield

        async def async_chunks():
            yield

        async def main():
            results = [asyncio.create_task(hanging_query()), asyncio.Future(), concurrent.futures.Future(), Request(),
                       chunks(), async_chunks(), contextlib.contextmanager(chunks)()]
            for result in results:
                assert sam.deadline(0.2)(lambda: result)() is result

            # The task may be meant to run forever.
            await asyncio.sleep(2)

        with instance.suspended():
            asyncio.run(main())
    """)

    assert run.output() == "instance 1\n"
    for kind in ["Task", "Future", "Request", "generator", "async_generator", "_GeneratorContextManager"]:
        assert f"RuntimeWarning: the deadline of main.<locals>.<lambda> does not cover the {kind} that" in run.log()


def test_result_is_not_evaluated_and_gets_no_warning_without_supervision():
    run = run_python("""
        class Lazy:
            def __getattribute__(self, name):
                say("evaluated")

        sam.deadline(9)(lambda: (number for number in [1]))()
        with sam.register(9):
            sam.deadline(9)(Lazy)()
    """)

    assert run.output() == ""
    run.ends(0)
    assert "Warning" not in run.log()
