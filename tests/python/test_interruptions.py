"""Trio's cancellations and exception groups, which are interruptions or failures depending on what they hold."""

import os
import signal

import pytest
from harness.basics import require
from harness.packages import pip_install
from harness.python_package import INTERPRETER, PRELUDE, run_python

TRIO_PRELUDE = f"""{PRELUDE}
import contextlib, trio
if sys.version_info < (3, 11):
    from exceptiongroup import BaseExceptionGroup
"""


@pytest.fixture(scope="module", autouse=True)
def fetch_trio():
    """Without a network, this skips the module after one attempt instead of one for each test."""
    require(os.environ.get("INSTALL_PACKAGES") != "no", "INSTALL_PACKAGES=no, so Trio is not fetched")
    pip_install(INTERPRETER, "trio")


def run_with_trio(source):
    return run_python(source, {"PYTHONPATH": str(pip_install(INTERPRETER, "trio"))}, TRIO_PRELUDE)


SERVICE = """
def block(place):
    return instance if place == {place!r} else contextlib.nullcontext()

async def beat():
    with block("in a task"):
        while True:
            instance.heartbeat()
            await trio.sleep(0.2)

async def work():
    try:
        await trio.sleep(0.01)
        say(os.getpid())
        await trio.sleep_forever()
    finally:
        with trio.CancelScope(shield=True):
            await trio.sleep(0.1)
            say("saved")

async def main():
    with trio.open_signal_receiver(signal.SIGTERM) as signals, block("around the nursery"):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(beat)
            nursery.start_soon(work)
            async for _ in signals:
                nursery.cancel_scope.cancel()

instance = sam.register(60)
try:
    with block("around trio.run"):
        trio.run(main)
except BaseExceptionGroup:
    say("interrupted")
finally:
    say("cleaned up")
"""


@pytest.mark.parametrize("place", ["in a task", "around the nursery", "around trio.run"])
@pytest.mark.parametrize(("number", "output"), [
    (signal.SIGINT, "saved\ninterrupted\ncleaned up\n"),
    (signal.SIGTERM, "saved\ncleaned up\n"),
], ids=["Ctrl-C", "cancelled nursery"])
def test_stop_lets_a_trio_program_save_and_clean_up(number, output, place):
    run = run_with_trio(SERVICE.format(place=place))
    assert run.line()

    assert run.end_by(number) == 0
    assert run.output() == output


def test_trio_program_that_nobody_has_asked_to_stop_cleans_up_and_is_restarted():
    run = run_with_trio(SERVICE.format(place="in a task"))
    first = int(run.line())

    os.kill(first, signal.SIGTERM)

    run.says("saved", "cleaned up")
    assert int(run.line()) != first


def test_error_of_another_trio_task_is_printed_and_restarts():
    run = run_with_trio("""
        async def fail():
            if instance.id == 1:
                raise ValueError("out of stock")

        async def main():
            async with trio.open_nursery() as nursery:
                with instance:
                    nursery.start_soon(fail)
                    await trio.sleep(1000 if instance.id == 1 else 0)

        instance = sam.register(60)
        trio.run(main)
    """)

    run.ends(0, "ValueError: out of stock", "exited 1", "restarted as instance 2")


@pytest.mark.parametrize(("afterwards", "output"), [
    ("with instance: pass", "1 timed out\n"),
    ("return", "1 timed out\n2 timed out\n"),
    ("await trio.sleep_forever()", "1 timed out\n2 timed out\n"),
], ids=["new block", "exit", "hang"])
def test_supervision_continues_after_a_trio_timeout_around_the_block(afterwards, output):
    run = run_with_trio(f"""
        async def main():
            with trio.move_on_after(0.01), instance:
                await trio.sleep_forever()
            say(instance.id, "timed out")

            if instance.id == 1:
                {afterwards}
            else:
                with instance:
                    pass

        instance = sam.register(2)
        trio.run(main)
    """)

    assert run.output() == output
    run.ends(0)


def raise_in_first_instance(error):
    return run_with_trio(f"""
        def group(*members):
            return BaseExceptionGroup("group", members)

        class OwnGroup(BaseExceptionGroup):
            pass

        class OwnInterrupt(KeyboardInterrupt):
            pass

        class Cancelled(BaseException):
            exceptions = [KeyboardInterrupt()]

        def cancelled():
            async def catch():
                with trio.move_on_after(0):
                    try:
                        await trio.sleep_forever()
                    except trio.Cancelled as error:
                        return error
            return trio.run(catch)

        try:
            with sam.register(None) as instance:
                if instance.id == 1:
                    raise {error}
        finally:
            say(instance.id, "cleaned up")
    """)


@pytest.mark.parametrize("error", [
    "group(KeyboardInterrupt())",
    "group(cancelled(), group(asyncio.CancelledError(), group(GeneratorExit(), KeyboardInterrupt())))",
    "OwnGroup('group', [OwnInterrupt()])",
])
def test_group_of_interruptions_propagates_and_restarts(error):
    run = raise_in_first_instance(error)

    assert run.output() == "1 cleaned up\n2 cleaned up\n"
    run.ends(0)


@pytest.mark.parametrize("error", [
    "group(ValueError())",
    "group(KeyboardInterrupt(), ValueError())",
    "group(cancelled(), group(KeyboardInterrupt(), group(ValueError())))",
    "group(SystemExit(0))",
    "group(cancelled(), SystemExit(3))",
    "Cancelled()",
])
def test_other_group_or_lookalike_is_a_failure(error):
    run = raise_in_first_instance(error)

    assert run.output() == "2 cleaned up\n"
    run.ends(0, "exited 1")


def test_failure_imports_neither_trio_nor_the_backport_of_groups():
    run = run_python("""
        sys.excepthook = lambda *_: say(sorted({"trio", "exceptiongroup"} & sys.modules.keys()))
        with sam.register(None) as instance:
            assert instance.id == 2
    """, {"PYTHONPATH": str(pip_install(INTERPRETER, "trio"))})

    assert run.output() == "[]\n"
