"""Files that are open for reading at `register`, and whose offset an instance moves before it crashes."""

import textwrap
import zipfile
from pathlib import Path

import pytest
from harness.python_package import run_python

# They fill more than the largest buffer, which has 128 KiB from Python 3.14 on.
LINES = [f"{number:099}\n" for number in range(5000)]


def outputs(before, work, env=None):
    """Runs `work` in three instances, of which two crash, and returns the lines that they say."""
    run = run_python(f"""
import csv, gc, io, zipfile
{textwrap.dedent(before)}
with sam.register(None) as instance:
{textwrap.indent(textwrap.dedent(work), " " * 4)}
    if instance.id < 3:
        os._exit(1)
""", env)
    output = run.output()
    run.ends(0)
    return output.splitlines()


@pytest.fixture(autouse=True)
def table(working_directory):
    Path("table").write_text("".join(LINES))


@pytest.mark.parametrize(("before", "env"), [("", {}), ("gc.freeze()", {}), ("", {"SAM_STANDBY": "1"})],
                         ids=["plain", "frozen", "spare"])
def test_lookup_returns_the_record_that_was_asked_for(before, env):
    said = outputs(f"""
        table = open("table", "rb")

        def look_up(number):
            table.seek(number * 100)
            return int(table.read(100))

        look_up(0)
        {before}
    """, "say(sum(look_up(number) != number for number in range(3000)))", env)

    assert said == ["0"] * 3


@pytest.mark.parametrize("before", [
    "file = open('table', 'rb'); file.readline()",
    "file = open('table'); file.readline()",
    "file = open('table'); next(file)",
    "file = open('table'); next(csv.reader(file))",
    "file = io.TextIOWrapper(io.FileIO('table')); file.readline()",
    "file = type('Reader', (io.BufferedReader,), {})(io.FileIO('table')); file.readline()",
    "os.dup2(os.open('table', os.O_RDONLY), 0); file = open(0); file.readline()",
], ids=["binary", "text", "iterated", "csv", "text without a buffer", "subclass", "standard input"])
def test_every_instance_reads_the_rest_of_a_partly_read_file(before):
    said = outputs(before, "say([int(line) for line in file] == list(range(1, 5000)))")

    assert said == ["True"] * 3


def test_every_instance_reads_the_members_of_an_archive():
    with zipfile.ZipFile("model.zip", "w") as archive:
        archive.writestr("small", "1")
        archive.write("table")

    said = outputs("model = zipfile.ZipFile('model.zip'); model.read('small')", "say(len(model.read('table')))")

    assert said == ["500000"] * 3


def test_every_instance_reads_the_rest_of_a_file_that_fits_in_the_buffer():
    Path("small").write_text("heading\nrest\n")

    assert outputs("file = open('small'); file.readline()", "say(file.read().strip())") == ["rest"] * 3


@pytest.mark.parametrize("before", [
    "file = open('table', 'rb')",
    "file = open('table')",
    "file = open('table', 'rb', buffering=0); file.read(100); file.seek(0)",
], ids=["binary", "text", "unbuffered"])
def test_file_without_data_read_ahead_continues_where_the_last_instance_has_stopped(before):
    assert outputs(before, "say(len(file.read()))") == ["500000", "0", "0"]


@pytest.mark.parametrize(("encoding", "mark", "read"), [
    ("utf-8", "", "file.read()"),
    ("utf-8", "", "list(file)"),
    ("utf-8", "", "file.readline()"),
    ("utf-8", "", "file.seek(0, os.SEEK_END)"),
    ("utf-8", "", "next(file); file.readline()"),
    ("utf-8", "", "next(file); file.seek(0, os.SEEK_END)"),
    # The decoder of one of these has a state, which is part of the result of `tell`.
    ("utf-16-be", "\ufeff", "file.readline()"),
    ("utf-16-le", "\ufeff", "file.readline()"),
])
def test_reader_at_the_end_of_a_log_sees_each_line_once(encoding, mark, read):
    Path("log").write_text(f"{mark}old\n", encoding)

    said = outputs(f"file = open('log', encoding='{'utf-16' if mark else encoding}'); {read}", f"""
        with open("log", "a", encoding="{encoding}") as log:
            print(instance.id, file=log)
        say(*file.read().split())
    """)

    assert said == ["1", "2", "3"]


@pytest.mark.parametrize("before", [
    "file = open('table', 'r+b'); file.readline()",
    "file = open(os.open('table', os.O_RDWR), 'rb'); file.readline()",
], ids=["one object", "a reader on a descriptor that can also write"])
def test_file_that_is_open_for_update_keeps_what_was_appended(before):
    outputs(before, """
        if instance.id == 1:
            os.lseek(file.fileno(), 0, os.SEEK_END)
        os.write(file.fileno(), b"%d" % instance.id)
    """)

    assert Path("table").read_text() == "".join(LINES) + "123"


def test_fork_hook_can_still_rewind_a_file_even_if_it_precedes_the_import():
    run = run_python("""
        import os

        file = open("table")
        file.readline()
        os.register_at_fork(after_in_child=lambda: file.seek(0))

        import libsam_rs as sam

        with sam.register(None) as instance:
            print(len(file.read()), flush=True)
            if instance.id == 1:
                os._exit(1)
    """, prelude="")

    assert run.output() == "500000\n" * 2


def test_every_instance_continues_after_what_a_fork_hook_has_read():
    said = outputs("""
        file = open("table")
        file.readline()
        os.register_at_fork(before=lambda: file.read(199_900))
    """, "say([int(line) for line in file] == list(range(2000, 5000)))")

    assert said == ["True"] * 3


def test_descriptor_that_a_fork_hook_has_reused_is_left_alone():
    outputs("""
        file = open("table")
        file.readline()
        output = os.open("output", os.O_WRONLY | os.O_CREAT)
        os.register_at_fork(before=lambda: os.dup2(output, file.fileno()))
    """, "os.write(output, b'%d' % instance.id)")

    assert Path("output").read_text() == "123"


def test_file_is_still_closed_with_its_last_reference():
    said = outputs("file = open('table'); file.readline(); descriptor = file.fileno()", """
        del file
        say(os.path.exists(f"/proc/self/fd/{descriptor}"))
    """)

    assert said == ["False"] * 3


def test_thread_that_waits_for_a_pipe_does_not_block_register():
    said = outputs("""
        reader, writer = os.pipe()
        pipe = open(reader)
        os.write(writer, b"first\\npartial")
        pipe.readline()
        threading.Thread(target=pipe.readline, daemon=True).start()
    """, "say(instance.id)")

    assert said == ["1", "2", "3"]
