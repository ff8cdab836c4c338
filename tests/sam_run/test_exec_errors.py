"""The message for a program that cannot be executed names the real cause."""

import os
import re
import shutil
from pathlib import Path

import pytest
from harness.paths import SAM_RUN
from harness.run import Run, public_copy
from harness.servers import NOBODY


def executable(path: str, contents: bytes) -> None:
    Path(path).write_bytes(contents)
    os.chmod(path, 0o755)


@pytest.mark.parametrize(("first_line", "code", "cause"), [
    ("#!/bin/sh\r", 127, r'"/bin/sh\r", which ends in a carriage return'),
    ("#! moved/bin/python -u", 127, '"moved/bin/python", which does not exist'),
    ("#!./link", 127, '"./link", which is a broken symbolic link to "python3.1"'),
    ("#!./nested", 127, 'the #! line of "./nested" names the interpreter "missing", which does not exist'),
    ("#!./data", 126, '"./data", which is not executable'),
])
@pytest.mark.parametrize("program", ["./script", "script"])
def test_interpreter_is_named(program: str, first_line: str, code: int, cause: str) -> None:
    executable("script", f"{first_line}\necho hello\n".encode())
    executable("nested", b"#!missing\n")
    os.symlink("python3.1", "link")
    Path("data").touch()

    Run("", [program], {"PATH": f"/nonexistent:{os.getcwd()}"}).ends(code, f"cannot execute {program}: ", cause)


def test_dynamic_loader_is_named() -> None:
    contents = Path(shutil.which("true")).read_bytes()
    loader = re.search(rb"/[\w/]*/ld[\w.-]*\.so\.\d", contents)[0].decode()
    missing = loader.replace("/ld", "/no")
    executable("program", contents.replace(loader.encode(), missing.encode(), 1))

    Run("", ["./program"]).ends(127, f'"./program" needs the dynamic loader "{missing}", which does not exist')


def test_target_of_a_broken_link_is_named() -> None:
    os.symlink("python3.1", "python")
    Run("", ["./python"]).ends(127, '"./python" is a broken symbolic link to "python3.1"')


def test_names_keep_their_combining_marks() -> None:
    executable("सेवा", "#!தரவு\n".encode())
    Run("", ["./सेवा"]).ends(127, 'the #! line of "./सेवा" names the interpreter "தரவு"')


def test_fault_of_the_script_itself_is_not_blamed_on_its_interpreter() -> None:
    Path("script").write_text("#!missing\n")
    Run("", ["./script"]).ends(126, "cannot execute ./script: Permission denied")
    Run("", ["./other"]).ends(127, "cannot execute ./other: No such file or directory")


@pytest.mark.parametrize(("command", "code", "tip"), [
    (["STAGE=live", "./server"], 127, "write -- env NAME=VALUE PROGRAM"),
    (["STAGE=", "./server"], 127, "write -- env NAME=VALUE PROGRAM"),
    (["DATA=/srv/data", "./server"], 127, "write -- env NAME=VALUE PROGRAM"),
    (["OPTIONS=-a -b", "./server"], 127, "write -- env NAME=VALUE PROGRAM"),
    (["KEY=" + "x" * 300 + "/x", "./server"], 126, "write -- env NAME=VALUE PROGRAM"),
    (["SAM_LOG=stderr", "./server"], 127, "write env NAME=VALUE sam-run"),
    (["DATA=~/data", "./server"], 127, "write -- sh -c 'NAME=VALUE exec PROGRAM'"),
    (["WORKERS=$(nproc)", "./server"], 127, "write -- sh -c 'NAME=VALUE exec PROGRAM'"),
    (["interval=5s", "./server"], 127, "write --interval=VALUE"),
    (["stop-timeout=3s", "./server"], 127, "write --stop-timeout=VALUE"),
    (["check=test -e x"], 127, "write --check=VALUE"),
    (["exec", "./server"], 127, "pass the whole line to sh -c"),
    (["export", "STAGE=live"], 127, "pass the whole line to sh -c"),
    ([".", "./settings"], 126, "pass the whole line to sh -c"),
    (["source", "./settings"], 127, "pass the whole line to bash -c"),
    (["~/server"], 127, "only a shell expands ~"),
    (["$HOME/server"], 127, "only a shell expands variables"),
    (["my-server"], 127, 'write "./my-server"'),
    (["my server"], 127, 'write "./my server"'),
])
def test_line_for_a_shell_gets_a_tip(command, code, tip):
    executable("my-server", b"#!/bin/sh\n")
    executable("my server", b"#!/bin/sh\n")

    run = Run("", command)

    run.ends(code, tip)
    assert run.log().count("Tip:") == 1 and "without quotes" not in run.log()


@pytest.mark.parametrize("command", [["sleep 5"], ["STAGE=live ./server"], ["./server --port", "80"]])
def test_line_in_quotes_gets_a_tip(command):
    Run("", command).ends(127, "write it without quotes")


def test_line_in_quotes_gets_a_tip_although_a_directory_in_path_cannot_be_searched():
    sam_run = public_copy(SAM_RUN)
    private = Path(sam_run).with_name("private")
    private.mkdir(mode=0o700)

    run = Run("", ["sleep 5"], {"LD_LIBRARY_PATH": ""}, [*NOBODY, "env", f"PATH={private}:/usr/bin", sam_run])

    run.ends(126, "Permission denied", "write it without quotes")


@pytest.mark.parametrize(("program", "code"), [
    ("missing", 127),
    ("./missing", 127),
    ("data", 127),
    ("directory", 127),
    ("not=executable", 126),
    ("no=interpreter", 127),
])
def test_other_failure_gets_no_tip(program, code):
    Path("data").touch()
    Path("directory").mkdir()
    Path("directory/not=executable").touch()
    executable("directory/no=interpreter", b"#!missing\n")

    run = Run("", [program], {"PATH": f"{os.getcwd()}/directory"})

    run.ends(code, f"cannot execute {program}: ")
    assert "Tip" not in run.log()


@pytest.mark.parametrize("program", ["STAGE=live", "interval=5s", "my server", "exec", "~/server"])
def test_program_with_the_name_of_shell_syntax_runs(program):
    Path("~").mkdir()
    executable(program, b"#!/bin/sh\necho ran\n")

    run = Run("--restart never", [program], {"PATH": os.getcwd()})

    run.says("ran")
    run.ends(0)
    assert "Tip" not in run.log()


def test_typing_mistake_takes_precedence_over_a_file_in_the_working_directory():
    executable("my-server", b"#!/bin/sh\n")

    run = Run("-name my-server", ["true"])

    run.ends(127, "write --name")
    assert "./my-server" not in run.log()
