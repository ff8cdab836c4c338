"""The buffered output of an instance whose block is left by an exception or by `sys.exit`."""

import bz2
import gzip
import lzma
import os
import signal
import socket
import textwrap
import time
from pathlib import Path

import pytest
from harness.python_package import run_python

from .gil import require_gil

HELPERS = """
import atexit, contextlib, fcntl, gc, gzip, io, logging.handlers

def start(function):
    thread = threading.Thread(target=function, daemon=True)
    thread.start()
    return thread

def in_the_search(function):
    sys.addaudithook(lambda event, _: event in ("gc.get_objects", "gc.get_referrers") and function())

def hold_the_gil(seconds):
    ctypes.PyDLL(None).sleep(seconds)

def fill(descriptor):
    os.write(descriptor, bytes(fcntl.fcntl(descriptor, 1032)))  # F_GETPIPE_SZ

def shorten_the_time_limit():
    sam._last_flush.TIMEOUT_S = 2
"""


def run_once(program, before="", interval=None):
    """Runs `program` in an instance that is not restarted, and that has buffered the word "kept" for a file."""
    return run_python(f"""{HELPERS}
{textwrap.dedent(before)}
instance = sam.register({interval}, recovery="quit")
results = open("results", "w")
results.write("kept")
{textwrap.dedent(program)}
""")


def assert_kept(run, status):
    run.ends(status)
    assert Path("results").read_text() == "kept"


def restarted_once(work, before=""):
    """Runs `work` in two instances, of which the first fails."""
    run = run_python(f"""{HELPERS}
{textwrap.dedent(before)}
with sam.register(None) as instance:
{textwrap.indent(textwrap.dedent(work), " " * 4)}
    if instance.id == 1:
        raise ValueError
""")
    run.ends(0, "exited 1")
    return run


@pytest.mark.parametrize(("statement", "status"), [
    ("raise ValueError", 1),
    ("sys.exit(3)", 3),
    ("sys.exit('out of stock')", 1),
    ("sys.excepthook = lambda *_: sys.exit(5); raise ValueError", 1),
])
@pytest.mark.parametrize("call", ["main()", "start(main).join()", "asyncio.run(serve())"])
def test_file_and_status_are_kept(call, statement, status):
    run = run_once(f"""
        def main():
            with instance:
                {statement}

        async def serve():
            async with instance:
                {statement}

        {call}
    """, interval=60)

    assert_kept(run, status)


def test_file_is_kept_after_a_failed_health_check():
    run = run_once("""
        async def serve():
            async with instance.checked_by(lambda: False):
                await asyncio.sleep(1000)

        asyncio.run(serve())
    """, interval=2)

    assert_kept(run, 1)


@pytest.mark.parametrize("freeze", ["", "gc.freeze()"], ids=["not frozen", "frozen"])
def test_files_get_the_output_of_each_instance_and_earlier_output_once(freeze):
    restarted_once("""
        files = [inherited, open("text", "a"), open("update", "a+")]
        for file in files:
            print(instance.id, file=file, flush=instance.id == 2)
    """, before=f"""
        inherited = open("inherited", "w")
        print("heading", file=inherited)
        {freeze}
    """)

    assert Path("text").read_text() == Path("update").read_text() == "1\n2\n"
    assert Path("inherited").read_text() == "heading\n1\n2\n"


def test_compressed_file_stays_readable():
    restarted_once("""
        import bz2, lzma

        files = [module.open(module.__name__, "at") for module in [bz2, gzip, lzma]]
        for file in files:
            print(instance.id, file=file)
            if instance.id == 2:
                file.close()
    """)

    for module in [bz2, gzip, lzma]:
        assert module.decompress(Path(module.__name__).read_bytes()) == b"1\n2\n"


def test_other_inherited_output_is_left_to_the_last_instance():
    run = restarted_once("""
        if instance.id == 2:
            pipe.close(), archive.close(), update.close()
            say(os.read(reader, 100))
    """, before="""
        reader, writer = os.pipe()
        pipe, archive, update = open(writer, "w"), gzip.open("archive", "wt"), open("update", "a+")
        pipe.write("once"), archive.write("once"), update.write("once")
        logging.root.addHandler(logging.handlers.MemoryHandler(100, target=logging.FileHandler("log")))
        logging.warning("once")
    """)

    assert run.output() == "b'once'\n"
    assert gzip.decompress(Path("archive").read_bytes()) == b"once"
    assert Path("update").read_text() == "once"
    assert Path("log").read_text() == "once\n"


def test_own_pipes_sockets_and_log_handlers_are_not_flushed():
    listener = socket.create_server("socket", family=socket.AF_UNIX)
    run = run_once("""
        pipe, connection = open(os.dup(1), "w"), sender.makefile("w")
        pipe.write("lost"), connection.write("lost")
        handler = logging.Handler()
        handler.flush = lambda: say("flushed")
        with instance:
            sys.exit(3)
    """, before="""
        import socket

        sender = socket.socket(socket.AF_UNIX)
        sender.connect("socket")
    """)

    assert_kept(run, 3)
    assert run.output() == ""
    with listener, listener.accept()[0] as connection:
        assert connection.recv(100) == b""


def test_full_pipe_does_not_keep_a_compressed_file_from_being_closed():
    run = run_once("""
        reader, writer = os.pipe()
        fill(writer)
        pipe, archive = open(writer, "w"), gzip.open("archive", "wt")
        pipe.write("lost"), archive.write("kept")
        with instance:
            sys.exit(3)
    """)

    assert_kept(run, 3)
    assert gzip.decompress(Path("archive").read_bytes()) == b"kept"


def test_forked_worker_does_not_write_the_output_of_the_instance_again():
    run = run_once("""
        if os.fork() == 0:
            with instance:
                sys.exit(3)
        say(os.waitstatus_to_exitcode(os.wait()[1]))
        results.close()
        os._exit(4)
    """)

    assert_kept(run, 4)
    assert run.output() == "3\n"


def test_standard_output_waits_for_a_reader_that_is_slower_than_the_time_limit():
    run = run_once("""
        shorten_the_time_limit()
        fill(1)
        print("buffered")
        with instance:
            sys.exit("full")
    """)
    run.logged("full")

    time.sleep(3)

    assert run.output().lstrip("\0") == "buffered\n"
    assert_kept(run, 1)


def test_status_and_other_files_survive_a_thread_that_holds_the_lock_of_a_file():
    run = run_once("""
        class Stuck(io.FileIO):
            def write(self, data):
                is_locked.set()
                time.sleep(1000)

        shorten_the_time_limit()
        is_locked = threading.Event()
        stuck = io.BufferedWriter(Stuck("stuck", "w"))
        start(lambda: stuck.write(bytes(1 << 20)))
        is_locked.wait()
        later = open("later", "w")
        later.write("kept")
        with instance:
            sys.exit(3)
    """)

    assert_kept(run, 3)
    assert Path("later").read_text() == "kept"


def test_gil_that_is_never_released_is_a_hang_after_the_flush_of_inherited_files():
    require_gil()
    run = run_once("""
        shorten_the_time_limit()
        inherited.write("kept")
        in_the_search(lambda: hold_the_gil(1000))
        with instance:
            sys.exit(3)
    """, before="inherited = open('inherited', 'w')", interval=1)

    run.ends(-signal.SIGUSR1)
    assert Path("inherited").read_text() == "kept"


def test_slow_search_is_not_a_hang_whatever_other_threads_do():
    run = run_once("""
        def search_slowly():
            waiting.close()
            sam.deadline(0.1).__enter__()
            hold_the_gil(3)

        in_the_search(search_slowly)
        with instance:
            waiting = contextlib.ExitStack()
            waiting.enter_context(instance.suspended())
            sam.deadline(0.5).__enter__()
            sys.exit(3)
    """, interval=1)

    assert_kept(run, 3)


@pytest.mark.parametrize("name", ["SIGALRM", "SIGTERM"])
def test_signal_handler_does_not_interrupt_the_flush(name):
    run = run_once(f"""
        signal.signal(signal.{name}, lambda *_: sys.exit(5))
        in_the_search(lambda: signal.raise_signal(signal.{name}))
        with instance:
            sys.exit(3)
    """)

    assert_kept(run, 3)


def test_end_of_the_main_thread_does_not_interrupt_the_flush():
    run = run_once("""
        def main():
            with instance:
                sys.exit(3)

        def let_the_main_thread_end():
            is_searching.set()
            time.sleep(1)

        atexit.register(say, "exit handler")
        is_searching = threading.Event()
        in_the_search(let_the_main_thread_end)
        start(main)
        is_searching.wait()
    """)

    assert_kept(run, 3)
    assert run.output() == ""


def test_thread_that_keeps_writing_changes_neither_the_status_nor_earlier_lines():
    run = run_once("""
        def write_lines():
            while True:
                lines.write(b"line\\n")
                has_written.set()

        def write_after_the_close():
            while not below_archive.closed:
                time.sleep(0.01)
            archive.write(b"late")

        class WaitsForTheFailure(io.FileIO):
            def flush(self):
                if archive.closed:
                    late_writer.join()

        threading.excepthook = lambda _: os._exit(5)
        lines, archive, slow = open("lines", "wb"), gzip.open("archive", "wb"), WaitsForTheFailure("slow", "w")
        # The property `archive.closed` would make the archive a local variable of the thread for a moment.
        below_archive = archive.fileobj
        archive.write(b"kept")
        has_written = threading.Event()
        late_writer = start(write_after_the_close)
        start(write_lines)
        has_written.wait()
        with instance:
            sys.exit(3)
    """)

    assert_kept(run, 3)
    assert gzip.decompress(Path("archive").read_bytes()) == b"kept"
    assert Path("lines").read_text().startswith("line\n")


def test_file_is_kept_if_no_thread_can_be_started():
    run = run_once("""
        threading.stack_size(sys.maxsize // 2)
        with instance:
            sys.exit(3)
    """)

    assert_kept(run, 3)


def test_instance_that_has_used_up_its_address_space_is_restarted():
    run = run_python("""
        import resource

        leak = []
        with sam.register(None) as instance:
            if instance.id <= 6:
                # The C library keeps this thread's stack, so that a later thread starts but has no memory to run in.
                (thread := threading.Thread()).start()
                thread.join()

                with open("/proc/self/statm") as file:
                    limit = int(file.read().split()[0]) * resource.getpagesize() + (20 << 20)
                resource.setrlimit(resource.RLIMIT_AS, (limit, limit))
                while True:
                    leak.append(bytes(10_000))
    """)

    run.ends(0, "restarted as instance 7")


def test_file_is_kept_if_the_supervisor_has_died():
    run = run_once("""
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        with instance:
            say("ready")
            while True:
                instance.heartbeat()
                time.sleep(0.01)
    """, interval=60)
    run.says("ready")

    os.kill(run.pid, signal.SIGKILL)

    assert run.output() == ""
    assert Path("results").read_text() == "kept"
