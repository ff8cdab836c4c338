"""The garbage collector is paused while the frames of other threads are being read, and only then."""

import textwrap
from pathlib import Path

import pytest
from harness.python_package import run_python

from .failing import each_failure, fail_after

COLLECTS = """
import gc

def collects():
    '''Returns True if allocating many objects starts a collection.'''
    before = sum(generation["collections"] for generation in gc.get_stats())
    objects = [[] for _ in range(200_000)]
    return sum(generation["collections"] for generation in gc.get_stats()) > before

def on_reading(function):
    sys.addaudithook(lambda event, _: event == "sys._current_frames" and function())

def in_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    thread.join()
"""

# Before Python 3.11.9, freeing a `local` takes a lock that sys._current_frames holds.
PROVOKE_DEADLOCK = """
import gc

for _ in range(20):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
gc.callbacks.append(lambda *_: threading.local())
gc.set_threshold(1)
"""


def output_of(program):
    run = run_python(COLLECTS + textwrap.dedent(program))
    output = run.output()
    run.ends(0)
    return output.splitlines()


def test_frequent_collections_do_not_block_register():
    assert output_of(PROVOKE_DEADLOCK + "with sam.register(None): say('running')") == ["running"]


@each_failure
def test_frequent_collections_do_not_block_the_flush(failure):
    fail_after(f"""{PROVOKE_DEADLOCK}
file = open("rows", "w")
file.write("row")
""", failure)

    assert Path("rows").read_text() == "row"


def test_register_pauses_even_if_a_thread_enables_the_collector():
    output = output_of("""
        def enable_and_allocate():
            in_thread(gc.enable)
            say("reading", collects())

        on_reading(enable_and_allocate)
        with sam.register(None):
            say("running", collects())
    """)

    assert set(output) == {"reading False", "running True"}


@each_failure
def test_flush_pauses_only_to_read_frames_and_variables(failure):
    run = fail_after("""
        class File(io.FileIO):
            def flush(self):
                say("flush", collects())

        def values_of(frame, original=sam._thread_variables.values_of):
            say("variables", collects())
            return original(frame)

        file, compressed = File("file", "w"), gzip.open("compressed", "wb")
        start(pause)
        on_reading(lambda: say("frames", collects()))
        sam._thread_variables.values_of = values_of

        # Without the GIL, the variables are not read. Those of a sleeping thread are safe to read.
        sys._is_gil_enabled = lambda: True

        # On a busy host, the allocations of `collects` can outlast the time for the flush.
        sam._exit_handlers.FLUSH_TIMEOUT_S = 1000
    """, failure, before=COLLECTS)

    assert set(run.output().splitlines()) == {"frames False", "variables False", "flush True"}


@pytest.mark.parametrize("setting", ["set_threshold(123, 4, 5)", "set_threshold(0)", "set_threshold(2**31 - 1)", "disable()"])
def test_instance_and_its_child_keep_the_settings_of_the_program(setting):
    expected, *found = output_of(f"""
        gc.{setting}
        say(gc.isenabled(), gc.get_threshold())
        with sam.register(None):
            say(gc.isenabled(), gc.get_threshold())
            if os.fork() == 0:
                say(gc.isenabled(), gc.get_threshold())
                os._exit(0)
            os.wait()
    """)

    assert found == [expected, expected]


@pytest.mark.parametrize("threshold", [0, 123])
def test_threshold_that_a_thread_sets_during_a_pause_is_kept(threshold):
    assert output_of(f"""
        with sam._collector.paused():
            in_thread(lambda: gc.set_threshold({threshold}))
        say(gc.get_threshold()[0])
    """) == [str(threshold)]


def test_reading_that_fails_ends_its_pause():
    assert output_of("""
        on_reading(lambda: 1 / 0)
        try:
            sam.register(None)
        except ZeroDivisionError:
            say(collects())
    """) == ["True"]


def test_overlapping_pauses_end_with_the_last_one():
    assert output_of("""
        first, second = sam._collector.paused(), sam._collector.paused()
        first.__enter__()
        in_thread(second.__enter__)
        first.__exit__(None, None, None)
        say(collects())
        in_thread(lambda: second.__exit__(None, None, None))
        say(collects())
    """) == ["False", "True"]


def test_child_that_another_thread_forks_during_a_pause_collects_and_can_pause():
    assert output_of("""
        def fork():
            if os.fork() == 0:
                say("child", collects())
                with sam._collector.paused():
                    say("paused child", collects())
                say("child", collects())
                os._exit(0)
            os.wait()

        with sam._collector.paused(), sam._collector.lock:
            in_thread(fork)
            say("parent", collects())
    """) == ["child True", "paused child False", "child True", "parent False"]
