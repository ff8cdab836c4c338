"""The `dbm.dumb` and `dbm.ndbm` databases and the ZIP archives of a failed instance."""

import dbm.dumb
import gzip
import shelve
import zipfile
from pathlib import Path

import pytest
from harness import python_package
from harness.basics import capture, require
from harness.paths import PYTHON

from .failing import each_failure, fail_after

# The second value changes the entry in the index, but only in memory.
CHANGE_SHELF = """
shelf = shelve.Shelf(dbm.dumb.open("shelf"))
shelf["job"] = "queued"
shelf["job"] = "done, with a longer result"
"""


def shelf_contents():
    with shelve.Shelf(dbm.dumb.open("shelf", "r")) as shelf:
        return dict(shelf)


def create_archive():
    with zipfile.ZipFile("archive", "w") as archive:
        archive.writestr("old", "old")


def members():
    with zipfile.ZipFile("archive") as archive:
        return {name: archive.read(name).decode() for name in archive.namelist()}


@pytest.mark.parametrize("before", ["", "import gc; gc.freeze()"], ids=["not frozen", "frozen"])
@each_failure
def test_shelf_and_archive_keep_their_changes(failure, before):
    create_archive()

    fail_after(f"""{CHANGE_SHELF}
archive = zipfile.ZipFile("archive", "a")
archive.writestr("new", "new")
""", failure, before)

    assert shelf_contents() == {"job": "done, with a longer result"}
    assert members() == {"old": "old", "new": "new"}


@each_failure
def test_unfinished_member_neither_looks_complete_nor_costs_the_old_ones(failure):
    create_archive()

    fail_after("""
        archives = [zipfile.ZipFile("archive", "a"), zipfile.ZipFile("new archive", "w")]
        archives[0].writestr("new", "new")
        unfinished = [archive.open("unfinished", "w") for archive in archives]

        # An index is found only near the end of the file. The long member shows that the rest is cut off.
        unfinished[0].write(bytes(100_000))
        unfinished[1].write(b"half")
    """, failure)

    assert members() == {"old": "old", "new": "new"}
    assert not zipfile.is_zipfile("new archive")


@each_failure
def test_nothing_is_saved_for_a_reader_a_pipe_or_what_was_inherited(failure):
    create_archive()
    with shelve.Shelf(dbm.dumb.open("shelf")) as shelf:
        shelf["job"] = "done"
    Path("shelf.bak").write_text("outdated")

    run = fail_after("""
        unchanged, closed = dbm.dumb.open("shelf"), dbm.dumb.open("closed")
        closed["key"] = "value"
        closed.close()
        reader = Archive("archive")
        piped = Archive(open(os.pipe()[1], "wb"), "w")
    """, failure, before="""
        class Archive(zipfile.ZipFile):
            def close(self):
                say("closed")

        inherited_archive = Archive("inherited", "w")
        inherited_database = dbm.dumb.open("inherited")
        inherited_database["key"] = "value"
        inherited_database.sync = lambda: say("synced")
    """)

    assert run.output() == ""
    assert shelf_contents() == {"job": "done"}


@pytest.mark.parametrize("thread", ["start(pause)", "import _thread; _thread.start_new_thread(pause, ()); paused.acquire()"],
                         ids=["threading", "_thread"])
@each_failure
def test_nothing_is_saved_beside_another_thread(failure, thread):
    run = fail_after(f"""{CHANGE_SHELF}
archive = zipfile.ZipFile("archive", "w")
archive.close = shelf.dict.sync = lambda: say("saved")
{thread}
""", failure)

    assert run.output() == ""


@each_failure
def test_cache_of_a_shelf_is_not_written_back(failure):
    fail_after("""
        shelf = shelve.Shelf(dbm.dumb.open("shelf"), writeback=True)
        shelf["jobs"] = []
        shelf["jobs"].append("half done")
    """, failure)

    assert shelf_contents() == {"jobs": []}


@pytest.mark.parametrize("obstacle", [
    "resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))",
    "resource.setrlimit(resource.RLIMIT_FSIZE, (5000, 5000))",
    "shelf.dict._chmod = lambda _: time.sleep(1000)",
], ids=["no descriptors", "no space", "no time"])
@each_failure
def test_sync_that_cannot_finish_leaves_the_old_index(failure, obstacle):
    fail_after(f"""
        shelf = shelve.Shelf(dbm.dumb.open("shelf"))
        for number in range(1000):
            shelf[str(number)] = number

        # Printing the exception must not need a descriptor.
        sys.excepthook = sys.__excepthook__ = lambda kind, *_: print(kind.__name__, file=sys.stderr)
        sam._last_flush.TIMEOUT_S = sam._exit_handlers.INDEX_TIMEOUT_S = 2

        # The alarm of the previous step must not stand in for that of the index.
        sam._exit_handlers.FLUSH_TIMEOUT_S = 1000
        {obstacle}
    """, failure, before="import resource", status=None)

    assert shelf_contents() == {str(number): number for number in range(1000)}


def test_log_handler_can_still_write_to_its_archive():
    fail_after("""
        class Handler(logging.Handler):
            def close(self):
                archive.writestr("log", "records")

        archive = zipfile.ZipFile("archive", "w")
        logging.root.addHandler(Handler())
    """, "KeyboardInterrupt")

    assert members() == {"log": "records"}


@pytest.mark.parametrize("method", ["__exit__", "__del__"])
@each_failure
def test_subclass_that_handles_a_failure_itself_is_closed_only_in_append_mode(failure, method):
    create_archive()

    run = fail_after(f"""
        class Careful(zipfile.ZipFile):
            def {method}(self, *error):
                pass

        class Backup(Careful):
            def close(self):
                super().close()
                say("published", self.filename)

        archives = [Backup("archive", "a"), Backup("written", "w"), Backup("created", "x")]
        for archive in archives:
            archive.writestr("new", "new")
    """, failure)

    assert run.output() == "published archive\n"
    assert members() == {"old": "old", "new": "new"}


@each_failure
def test_subclass_finishes_its_archive_in_its_own_close(failure):
    fail_after("""
        class Wheel(zipfile.ZipFile):
            def close(self):
                self.writestr("RECORD", "list")
                super().close()

        archive = Wheel("archive", "w")
    """, failure)

    assert members() == {"RECORD": "list"}


WRAPPERS = """
import functools

class Descriptor:
    '''Like the wrappers of wrapt, this returns a new object at each access, even through the class.'''

    def __init__(self, method):
        self.method = method

    def __get__(self, instance, owner):
        return functools.partial(self.method.__get__(instance, owner))

def function(method):
    return lambda *arguments: method(*arguments)
"""

each_wrapper = pytest.mark.parametrize("wrapper", ["Descriptor", "functools.partialmethod", "function"])


@pytest.mark.parametrize("method", ["__exit__", "__del__"])
@each_wrapper
@each_failure
def test_archive_is_closed_if_a_method_of_zipfile_is_wrapped(failure, wrapper, method):
    fail_after("""
        archives = [zipfile.ZipFile("archive", "w"), zipfile.PyZipFile("of a subclass", "x")]
        for archive in archives:
            archive.writestr("new", "new")
    """, failure, before=f"{WRAPPERS}\nzipfile.ZipFile.{method} = {wrapper}(zipfile.ZipFile.{method})")

    assert members() == {"new": "new"}
    assert zipfile.is_zipfile("of a subclass")


@pytest.mark.parametrize("method", ["__exit__", "__del__"])
@each_wrapper
def test_subclass_that_handles_a_failure_in_a_wrapped_method_is_not_closed(wrapper, method):
    run = fail_after(f"""
        class Careful:
            {method} = {wrapper}(lambda *_: None)

        class Backup(Careful, zipfile.ZipFile):
            def close(self):
                say("published")

        archive = Backup("archive", "w")
    """, "ValueError", before=f"{WRAPPERS}\nzipfile.ZipFile.{method} = {wrapper}(zipfile.ZipFile.{method})")

    assert run.output() == ""


def test_subclass_that_only_repeats_the_methods_of_zipfile_is_closed():
    fail_after("""
        class Archive(zipfile.ZipFile):
            __exit__, __del__ = zipfile.ZipFile.__exit__, zipfile.ZipFile.__del__

        archive = Archive("archive", "w")
        archive.writestr("new", "new")
    """, "ValueError")

    assert members() == {"new": "new"}


# Like those of wrapt, this proxy passes for a class with isinstance and issubclass.
PROXY = """
class Proxy:
    __class__ = type

    def __init__(self, wrapped):
        self.wrapped = wrapped

    def __call__(self, *arguments):
        return self.wrapped(*arguments)

    def __subclasscheck__(self, kind):
        return issubclass(kind, self.wrapped)
"""


@pytest.mark.parametrize("proxy", ["Proxy(zipfile.ZipFile)", "mock.Mock(spec=type)"])
@each_failure
def test_proxy_for_zipfile_prevents_neither_register_nor_the_flush(failure, proxy):
    fail_after(CHANGE_SHELF, failure, before=f"from unittest import mock\n{PROXY}\nzipfile.ZipFile = {proxy}")

    assert shelf_contents() == {"job": "done, with a longer result"}


@each_failure
def test_compressed_file_is_closed_behind_a_proxy_for_its_class(failure):
    fail_after("""
        file = gzip.GzipFile("compressed", "wb")
        file.write(b"kept")
    """, failure, before=f"{PROXY}\ngzip.GzipFile = Proxy(gzip.GzipFile)")

    assert gzip.decompress(Path("compressed").read_bytes()) == b"kept"


@pytest.fixture
def ndbm(monkeypatch):
    """Runs the programs with the system's Python if the one under test lacks ndbm, as those of conda-forge do."""
    check = "import dbm.ndbm, sys; assert sys.version_info >= (3, 10)"
    usable = [python for python in [python_package.INTERPRETER, PYTHON] if capture(python, "-c", check).returncode == 0]
    require(usable, "dbm.ndbm is missing, or Python is older than 3.10")
    monkeypatch.setattr(python_package, "INTERPRETER", usable[0])


# Some of the library's pages are on disk afterwards, and some only in its cache.
FILL_NDBM = """
database = dbm.ndbm.open("database", "c")
for number in range(3000):
    database[str(number)] = "x" * 200
"""


def ndbm_keys():
    """Returns how many of the keys of FILL_NDBM can be read. The file may be in a format that pytest's Python lacks."""
    program = "import dbm.ndbm; database = dbm.ndbm.open('database'); print(sum(str(n) in database for n in range(3000)))"
    return int(capture(python_package.INTERPRETER, "-c", program).stdout or 0)


@pytest.mark.usefixtures("ndbm")
@pytest.mark.parametrize("before", ["", "import dbm.ndbm, gc; gc.freeze()"], ids=["imported later", "frozen"])
@each_failure
def test_ndbm_database_keeps_its_keys(failure, before):
    fail_after(f"import dbm.ndbm\n{FILL_NDBM}", failure, before)

    assert ndbm_keys() == 3000


@pytest.mark.usefixtures("ndbm")
@pytest.mark.parametrize(("before", "work"), [(FILL_NDBM, "pass"), ("", FILL_NDBM + "start(pause)")],
                         ids=["inherited", "beside a thread"])
@each_failure
def test_ndbm_database_is_left_alone(failure, before, work):
    fail_after(f"""{work}
for path in pathlib.Path().glob("database*"):
    pathlib.Path(f"copy of {{path}}").write_bytes(path.read_bytes())
""", failure, before=f"import dbm.ndbm, pathlib\n{before}")

    paths = list(Path().glob("database*"))
    assert paths
    assert [path for path in paths if path.read_bytes() != Path(f"copy of {path}").read_bytes()] == []


@pytest.mark.usefixtures("ndbm")
def test_inherited_ndbm_database_is_still_closed_when_the_instance_drops_it():
    fail_after("del database", "ValueError", before=f"import dbm.ndbm\n{FILL_NDBM}")

    assert ndbm_keys() == 3000


def test_file_that_has_the_id_of_a_freed_ndbm_database_is_flushed():
    fail_after("""
        file = open("rows", "w")
        file.write("row")
        instance._inherited.ndbm_ids.add(id(file))
    """, "ValueError")

    assert Path("rows").read_text() == "row"
