"""The buffered output of an instance that exits in an orderly way, and is then restarted."""

import bz2
import gzip
import lzma
import textwrap
from pathlib import Path

import pytest
from harness.python_package import run_python


def restarted_once(work, before=""):
    """Runs `work` in two instances, of which the first is interrupted. Without an interval, nothing ends a hang."""
    run = run_python(f"""
import gc, io, logging.handlers
{textwrap.dedent(before)}
with sam.register(None) as instance:
{textwrap.indent(textwrap.dedent(work), " " * 4)}
    if instance.id == 1:
        raise KeyboardInterrupt
""")
    run.ends(0)
    return run


@pytest.mark.parametrize(("before", "after"), [("", ""), ("gc.freeze()", ""), ("", "gc.freeze()")],
                         ids=["not frozen", "frozen before register", "frozen in the instance"])
def test_files_get_the_output_of_each_instance_and_earlier_output_once(before, after):
    restarted_once(f"""
        text, binary = open("text", "a"), open("binary", "a+b")
        {after}
        print(instance.id, file=text)
        print(instance.id, file=inherited)
        binary.write(b"%d" % instance.id)
        if instance.id == 2:
            text.close(), binary.close(), inherited.close()
    """, before=f"""
        inherited = open("inherited", "w")
        print("heading", file=inherited)
        {before}
    """)

    assert Path("text").read_text() == "1\n2\n"
    assert Path("binary").read_text() == "12"
    assert Path("inherited").read_text() == "heading\n1\n2\n"


def test_search_for_files_does_not_copy_the_inherited_objects():
    run = restarted_once("""
        if instance.id == 1:
            report = Report()
    """, before="""
        def private_kb():
            with open("/proc/self/smaps_rollup") as lines:
                return next(int(line.split()[1]) for line in lines if line.startswith("Private_Dirty"))

        class Report(io.RawIOBase):
            def writable(self):
                return True

            def flush(self):
                say(private_kb())

        gc.disable()
        start_kb = private_kb()
        data = [[] for _ in range(500_000)]
        say(private_kb() - start_kb)
        if sys.version_info < (3, 12):
            gc.freeze()
    """)

    data_kb, copied_kb, *_ = map(int, run.output().split())
    assert copied_kb < data_kb / 2


def test_slow_search_is_not_a_hang_and_follows_the_flush_of_inherited_files():
    run = run_python("""
        def hold_the_gil_in_a_search(event, _):
            if event in ("gc.get_objects", "gc.get_referrers"):
                say(os.path.getsize("inherited"))
                ctypes.PyDLL(None).sleep(3)

        inherited = open("inherited", "w")
        with sam.register(1) as instance:
            if instance.id == 1:
                own = open("own", "w")
                own.write("kept"), inherited.write("kept")
                sys.addaudithook(hold_the_gil_in_a_search)
                raise KeyboardInterrupt
    """)

    run.ends(0)
    assert Path("own").read_text() == "kept"
    assert run.output() == "4\n"
    run.logged("exited 1")


def test_compressed_file_stays_readable():
    restarted_once("""
        import bz2, gzip, lzma

        files = [module.open(module.__name__, "at") for module in [bz2, gzip, lzma]]
        for file in files:
            print(instance.id, file=file)
            if instance.id == 2:
                file.close()
    """)

    for module in [bz2, gzip, lzma]:
        assert module.decompress(Path(module.__name__).read_bytes()) == b"1\n2\n"


def test_inherited_file_that_is_not_plain_is_left_to_the_last_instance():
    Path("input").write_text("first\nsecond\n")

    run = restarted_once("""
        say(source.readline().decode().strip())
        if instance.id == 2:
            pipe.close(), archive.close()
            say(os.read(reader, 100))
    """, before="""
        import gzip

        source = open("input", "r+b")
        source.readline()
        reader, writer = os.pipe()
        pipe, archive = open(writer, "w"), gzip.open("archive", "wt")
        pipe.write("once"), archive.write("once")
    """)

    assert run.output() == "second\nsecond\nb'once'\n"
    assert gzip.decompress(Path("archive").read_bytes()) == b"once"


def test_inherited_file_is_still_closed_with_its_last_reference():
    run = restarted_once("""
        descriptor = file.fileno()
        del file
        say(os.path.exists(f"/proc/self/fd/{descriptor}"))
    """, before="file = open('file', 'w')")

    assert run.output() == "False\nFalse\n"


def test_each_log_record_is_written_once_and_only_own_handlers_are_closed():
    run = restarted_once("""
        add_handler("own")
        logging.warning("instance %d", instance.id)
    """, before="""
        class Handler(logging.handlers.MemoryHandler):
            def close(self):
                say("closed", self.name)
                super().close()

        def add_handler(name):
            handler = Handler(100, target=logging.FileHandler(name))
            handler.name = name
            logging.root.addHandler(handler)

        add_handler("inherited")
        logging.warning("start")
    """)

    assert run.output() == "closed own\nclosed own\nclosed inherited\n"
    assert Path("own").read_text() == "instance 1\ninstance 2\n"
    assert Path("inherited").read_text() == "instance 1\nstart\ninstance 2\n"


ODD_OBJECTS = """
class Lazy:
    def __getattribute__(self, name):
        say("evaluated")

class Broken(io.RawIOBase):
    __hash__ = None

    def writable(self):
        return 1 / 0

def odd_objects():
    closed, detached, full = open("closed", "w"), open("detached", "w"), open("/dev/full", "w")
    closed.close(), detached.detach(), full.write("lost")
    handler = logging.Handler()
    handler.flush = lambda: 1 / 0
    return [Lazy(), Broken(), closed, detached, full, handler, io.TextIOWrapper.__new__(io.TextIOWrapper)]

inherited = odd_objects()
"""


def test_odd_objects_are_neither_evaluated_nor_in_the_way():
    run = restarted_once("""
        if instance.id == 1:
            logging.root.addHandler(logging.handlers.MemoryHandler(100, target=logging.FileHandler("log")))
            own = odd_objects()
            logging.warning("kept")
        else:
            inherited.clear()
    """, before=ODD_OBJECTS)

    assert run.output() == ""
    assert Path("log").read_text() == "kept\n"


FULL_PIPE = """
import fcntl, select

def open_pipe():
    _, writer = os.pipe()
    return open(writer, "wb"), bytes(fcntl.fcntl(writer, 1032))  # F_GETPIPE_SZ

def hang_in(function, pipe):
    threading.Thread(target=function, daemon=True).start()
    while select.select([], [pipe], [], 0)[1]:
        time.sleep(0.01)

signal.signal(signal.SIGALRM, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
"""


@pytest.mark.parametrize("block", [
    "os.write(pipe.fileno(), filling); pipe.write(b'more')",
    "hang_in(lambda: pipe.write(filling * 3), pipe)",
    "logging.basicConfig(stream=io.TextIOWrapper(pipe)); hang_in(lambda: logging.error(filling), pipe)",
], ids=["full pipe", "lock of a file", "lock of a log handler"])
def test_flush_that_blocks_prevents_neither_the_restart_nor_the_flush_of_regular_files(block):
    run = restarted_once(f"""
        if instance.id == 1:
            pipe, filling = open_pipe()
            {block}
            results = open("results", "w")
            results.write("kept")
    """, before=FULL_PIPE)

    assert Path("results").read_text() == "kept"
    run.logged("SIGALRM")


def test_thread_that_waits_for_input_does_not_block_the_flush():
    run = restarted_once("""
        if instance.id == 1:
            reader, _ = os.pipe()
            threading.Thread(target=open(reader).readline, daemon=True).start()
    """)

    run.logged("exited 1")
