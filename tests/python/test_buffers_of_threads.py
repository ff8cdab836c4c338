"""The last flush of a failed instance does no harm to its other threads."""

import bz2
import gzip
import itertools
import lzma
from pathlib import Path

import pytest
from harness.python_package import run_python

from .failing import each_failure, fail_after
from .gil import require_gil


def contents(name):
    return gzip.decompress(Path(name).read_bytes())


@each_failure
def test_compressed_file_of_another_thread_is_neither_flushed_nor_closed(failure):
    require_gil()
    fail_after("""
        def export(module, mode, data):
            with module.open(f"{module.__name__}.{mode}", mode) as file:
                file.write(data)
                pause()

        for module in [bz2, gzip, lzma]:
            start(lambda: export(module, "wb", b"half"))
            start(lambda: export(module, "wt", "half"))

        own = gzip.open("own", "wt")
        own.write("kept")
    """, failure)

    assert contents("own") == b"kept"
    for module, mode in itertools.product([bz2, gzip, lzma], ["wb", "wt"]):
        # There is at most a header.
        path = Path(f"{module.__name__}.{mode}")
        if path.read_bytes():
            with module.open(path) as file, pytest.raises(EOFError):
                file.read(1)


@each_failure
def test_file_that_another_thread_leaves_to_its_finalizer_is_complete(failure):
    fail_after("""
        def publish():
            file = bz2.open("draft", "wb")
            write = file.write
            write(b"whole")
            paused.release()
            is_flushing.wait()
            del file, write
            os.rename("draft", "export")
            is_published.set()
            pause()

        class Slow(io.FileIO):
            def flush(self):
                is_flushing.set()
                is_published.wait()

        is_flushing, is_published = threading.Event(), threading.Event()
        slow = Slow("slow", "w")
        start(publish)
    """, failure)

    assert bz2.decompress(Path("export").read_bytes()) == b"whole"


@each_failure
@pytest.mark.parametrize(("before", "target"), [("", "'log'"), ("raw = open('log', 'wb')", "raw")], ids=["own", "inherited"])
def test_file_to_which_another_thread_appends_is_closed(failure, before, target):
    fail_after(f"""
        def append():
            with gzip.open({target}, "at") as file:
                file.write("first ")
                pause()

        start(append)
    """, failure, before)

    with gzip.open("log", "at") as file:
        file.write("second")
    assert contents("log") == b"first second"


@each_failure
def test_file_that_another_thread_merely_knows_is_closed(failure):
    fail_after("""
        def know(files):
            exec("pause()", globals())

        def enclose(file):
            return lambda: (pause(), file)

        names = ["global", "in a list", "in a closure"]
        in_globals, in_list, in_closure = [gzip.open(name, "wt") for name in names]
        in_globals.write("kept"), in_list.write("kept"), in_closure.write("kept")
        start(lambda: know([in_list]))
        start(enclose(in_closure))
    """, failure)

    assert contents("global") == contents("in a list") == contents("in a closure") == b"kept"


@pytest.mark.parametrize("work", [
    "variables = locals(); wait_for_the_flush(); say(variables['file'].name)",
    "exec('name = file.name'); wait_for_the_flush(); say(eval('name') if sys.version_info < (3, 13) else file.name)",
    "sys._getframe().f_trace = lambda *_: wait_for_the_flush(); sys.settrace(lambda *_: None)",
    "sys.setprofile(lambda frame, *_: is_flushing.is_set() or wait_for_the_flush()); len('')",
], ids=["result of locals", "exec", "tracer", "profiler"])
def test_other_thread_keeps_its_variables(work):
    run = fail_after(f"""
        def wait_for_the_flush():
            paused.release()
            is_flushing.wait()

        def work(file):
            {work}
            say(file.name)
            is_done.set()

        class Slow(io.FileIO):
            def flush(self):
                is_flushing.set()
                is_done.wait()

        is_flushing, is_done = threading.Event(), threading.Event()
        slow, archive = Slow("slow", "w"), gzip.open("archive", "wb")
        start(lambda: work(open("kept", "w")))
    """, "ValueError")

    assert set(run.output().split()) == {"kept"}


def test_variables_of_other_threads_are_not_read_without_the_gil():
    fail_after("""
        def export():
            with gzip.open("export", "wt") as file:
                file.write("half")
                pause()

        sys._is_gil_enabled = lambda: False
        start(export)
    """, "ValueError")

    assert contents("export") == b"half"


def test_local_file_of_the_failing_thread_is_closed_with_identifiers_as_under_gevent():
    run = run_python("""
        import _thread, gzip

        def main():
            file = gzip.open("own", "wt")
            file.write("kept")
            with instance:
                sys.exit(3)

        instance = sam.register(None, recovery="quit")
        threading.get_ident = _thread.get_ident = lambda: 1
        threading.main_thread()._ident = 1
        threading._active[1] = threading._active.popitem()[1]
        main()
    """)

    run.ends(3)
    assert contents("own") == b"kept"


@each_failure
def test_search_does_not_break_the_tuples_that_other_threads_are_building(failure):
    run = fail_after("""
        def slow_items():
            for item in range(3):
                time.sleep(0.001)
                yield item

        def build():
            paused.release()
            try:
                while True:
                    tuple(slow_items())
            except SystemError as error:
                say(error)

        # The search has to outlast the time after which a thread asks for the GIL.
        sys.setswitchinterval(0.0001)
        objects = [[] for _ in range(300_000)]
        for _ in range(3):
            start(build)
    """, failure, before="sys.addaudithook(lambda *_: None)")

    assert run.output() == ""
