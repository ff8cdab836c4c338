"""Runs a program that fails in its block, in each of the two ways that end with a flush."""

import textwrap

import pytest
from harness.python_package import run_python

each_failure = pytest.mark.parametrize("failure", ["ValueError", "KeyboardInterrupt"], ids=["exception", "interruption"])

HELPERS = """
import bz2, dbm.dumb, gzip, io, logging, lzma, shelve, zipfile

def start(function):
    '''Runs `function` in a thread, until it calls `pause`.'''
    threading.Thread(target=function, daemon=True).start()
    paused.acquire()

def pause():
    paused.release()
    time.sleep(1000)

paused = threading.Semaphore(0)
"""


def fail_after(work, failure, before="", status=1):
    """Runs `work` in the first instance, which then raises `failure`. The second instance exits without finalizers."""
    run = run_python(f"""{HELPERS}
{textwrap.dedent(before)}
with sam.register(None) as instance:
    if instance.id == 1:
{textwrap.indent(textwrap.dedent(work), " " * 8)}
        raise {failure}
os._exit(0)
""")
    run.ends(0, "restarted as instance 2")
    assert run.program_log().splitlines()[-1] == failure
    if status is not None:
        run.logged(f"exited {status}")
    return run
