"""Threads that exist at `register`: Python's daemon threads, OpenMP's pools and other native threads."""

import ctypes
import shutil
import signal
from pathlib import Path

import pytest
from harness.python_package import run_python

CRASH_ONCE = """
with sam.register(60) as instance:
    if instance.id == 1:
        os._exit(1)
    say("recovered")
"""


def recovered_after(setup, block=CRASH_ONCE, env=None):
    """Runs a program whose second instance has to finish, and returns its log."""
    run = run_python(setup + block, env)
    assert run.output() == "recovered\n"
    run.ends(0)
    return run.program_log()


def test_daemon_thread_gets_one_warning_with_its_name():
    log = recovered_after("threading.Thread(target=time.sleep, args=[1000], name='mailer', daemon=True).start()")

    assert "program.py:7: RuntimeWarning: daemon threads that were started before register (mailer)" in log
    assert log.count("RuntimeWarning") == 1


def test_thread_that_wants_the_gil_does_not_block_a_later_instance():
    # The thread asks for the GIL once it has waited for the switch interval, which is long before the second fork.
    recovered_after("""
import _thread

def tick():
    started.set()
    while True:
        time.sleep(0.001)

started = threading.Event()
_thread.start_new_thread(tick, ())
started.wait()
""", """
with sam.register(60, restart_delay=(0.1, 0.1)) as instance:
    if instance.id < 3:
        os._exit(1)
    say("recovered")
""")


@pytest.mark.parametrize("setup", ["""
def start():
    threading.Thread(target=time.sleep, args=[1000], daemon=True).start()

start()
os.register_at_fork(after_in_child=start)
""", """
class TMonitor(threading.Thread):
    pass

TMonitor(target=time.sleep, args=[1000], daemon=True).start()
""", """
threading.get_ident = lambda: threading.main_thread().ident
threading.main_thread()._ident = 1
threading._active[1] = threading._active.popitem()[1]
"""], ids=["started again by a fork hook", "tqdm's monitor", "identifiers as under gevent"])
def test_harmless_thread_gets_no_warning(setup):
    assert "RuntimeWarning" not in recovered_after(setup)


def test_each_openmp_runtime_works_with_all_its_threads():
    # PyTorch and scikit-learn each bring a copy.
    ctypes.CDLL("libgomp.so.1")
    mappings = Path("/proc/self/maps").read_text().split()
    shutil.copy(next(word for word in mappings if "/libgomp.so" in word), "runtime.so")

    log = recovered_after("""
runtimes = [ctypes.CDLL("libgomp.so.1"), ctypes.CDLL("./runtime.so")]

def run_parallel_regions():
    for runtime in runtimes:
        runtime.GOMP_parallel(ctypes.CDLL(None).getpid, None, 0, 0)

run_parallel_regions()
""", """
with sam.register(20, restart_limit=(1, 600)) as instance:
    run_parallel_regions()
    if instance.id == 1:
        os._exit(1)
    assert len(os.listdir("/proc/self/task")) == 5
    say("recovered")
""", {"OMP_NUM_THREADS": "3"})

    assert "RuntimeWarning" not in log


NATIVE_THREAD = """
libc = ctypes.CDLL(None)
thread, mutex = ctypes.c_ulong(), (ctypes.c_long * 16)()
libc.pthread_mutex_lock(mutex)
assert libc.pthread_create(ctypes.byref(thread), None, libc.pthread_mutex_lock, mutex) == 0
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_threads_in_the_supervisor_do_not_take_its_signals(number):
    run = run_python(NATIVE_THREAD + """
threading.Thread(target=time.sleep, args=[1000], daemon=True).start()
signal.signal(signal.SIGHUP, lambda *_: say("reload"))
with sam.register(None):
    say("running")
    while True:
        time.sleep(0.01)
""")
    run.says("running")

    run.process.send_signal(signal.SIGHUP)
    run.says("reload")

    assert run.end_by(number) == -number
    run.logged("the supervisor ends")


def test_native_thread_gets_a_warning():
    assert "RuntimeWarning: native threads that were started before register (1)" in recovered_after(NATIVE_THREAD)


def test_thread_that_a_fork_handler_stops_gets_no_warning():
    # This is what OpenBLAS does.
    run = run_python(NATIVE_THREAD + """
stop = ctypes.CFUNCTYPE(None)(lambda: libc.pthread_mutex_unlock(mutex) or libc.pthread_join(thread, None))
getattr(libc, "__register_atfork")(stop, None, None, None)
sam.register(1)
""")

    run.ends(0)
    assert "RuntimeWarning" not in run.log()
