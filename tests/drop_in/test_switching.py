"""The section "Switching a program" of docs/migrating.md, with a program that was built for corosync's libsam.

tests/systemd runs the block for a systemd service.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness.basics import capture, read, require, wait_for
from harness.paths import COROSYNC_LIBSAM_PREFIX, PREFIX, REPOSITORY

from drop_in import guide
from drop_in.requirements import PRIVILEGE_CHECKS, succeeds

PRELOAD, SEARCH_PATH, RELINK = "Preload the library", "Set the search path", "Relink the program"
AS_NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
# The guide calls the program `daemon`, which is also the name of programs that other tests run at the same time.
NAME = f"switch-{os.getpid()}"


@pytest.fixture(autouse=True)
def installation(build):
    """Installs libsam-rs where every user can read it, and builds the program for corosync's libsam."""
    require(Path(COROSYNC_LIBSAM_PREFIX, "include/corosync/sam.h").exists(), "corosync's sam.h is missing: install libsam-dev")
    Path("libsam/lib/pkgconfig").mkdir(parents=True)
    for directory in ["libsam", "libsam/lib"]:
        Path(directory).chmod(0o755)
    shutil.copy(build / "ours/libsam.so.4", "libsam/lib")
    shutil.copy(f"{PREFIX}/lib/pkgconfig/libsam.pc", "libsam/lib/pkgconfig")
    Path("libsam/bin").symlink_to(f"{PREFIX}/bin")

    shutil.copy(REPOSITORY / "examples/daemon.c", f"{NAME}.c")
    # DT_RUNPATH stands in for the default search path, which may lead to libsam-rs. Both yield to LD_LIBRARY_PATH.
    compile_for_corosync(build, "--enable-new-dtags")


def compile_for_corosync(build, kind_of_search_path):
    subprocess.check_call(["cc", f"-I{COROSYNC_LIBSAM_PREFIX}/include", f"{NAME}.c", build / "theirs/libsam.so.4",
                           f"-Wl,{kind_of_search_path},-rpath,{build}/theirs", "-o", NAME], umask=0o022)


def block(title):
    return guide.commands(title).replace("daemon", NAME).replace("/opt/libsam", f"{Path.cwd()}/libsam")


def paste(script, launcher=()):
    """Runs a script to its end, and returns its output so far. A program that it has started may still run."""
    with open("output", "w") as output:
        status = subprocess.call([*launcher, "bash", "-euc", script], env={"PATH": os.environ["PATH"]},
                                 stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    assert status == 0, read("output")
    return read("output")


def library_of(pid):
    """Returns whose libsam a process has loaded."""
    [path] = set(re.findall(r"/.*/libsam\.so.*", read(f"/proc/{pid}/maps")))
    return "ours" if Path(path) == Path("libsam/lib/libsam.so.4").resolve() else "theirs"


def library_after(script, launcher=()):
    """Runs a script that starts the program in the background. Returns whose libsam the program has loaded."""
    pid = re.search(r"started (\d+)", paste(f"{script}echo started $!", launcher))[1]
    wait_for("the first instance", lambda: "instance 1 works" in read("output"))
    return library_of(pid)


def require_pkg_config(way):
    require(way != RELINK or shutil.which("pkg-config"), "pkg-config is not installed")


def require_maps_of_another_user():
    """Skips the test for root in a container, which lacks CAP_SYS_PTRACE."""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user=65534) as other:
        require(read(f"/proc/{other.pid}/maps"), "cannot read /proc of another user's process, which needs CAP_SYS_PTRACE")


@pytest.mark.parametrize("way", [PRELOAD, SEARCH_PATH, RELINK])
def test_switched_program_recovers_from_a_crash_and_a_hang(way):
    require_pkg_config(way)
    printed = paste(block(way) + block("Check the result") + "wait")

    assert re.findall(r"^instance (\d+) works$", printed, re.MULTILINE) == ["1", "2", "3"]


def test_check_waits_for_a_program_that_loads_slowly_and_has_a_long_interval(build):
    source = Path(f"{NAME}.c")
    before, announcement, after = source.read_text().partition('printf("instance %u works')
    assert announcement
    assert "sam_initialize(2000" in before
    before = before.replace("sam_initialize(2000", "sam_initialize(5000")
    source.write_text(f"{before}poll(NULL, 0, 2000);\n{announcement}{after}")
    compile_for_corosync(build, "--enable-new-dtags")

    printed = paste(block(PRELOAD) + block("Check the result") + "wait")

    assert re.findall(r"^instance (\d+) works$", printed, re.MULTILINE) == ["1", "2", "3"]


def test_check_waits_for_the_restart_of_a_program_with_a_living_fork(build):
    source = Path(f"{NAME}.c")
    before, announcement, after = source.read_text().partition('printf("instance %u works')
    assert announcement
    fork = "if (instance == 1 && fork() == 0) { pause(); _exit(0); }"
    source.write_text(f"#include <unistd.h>\n{before}{fork}\n{announcement}{after}")
    compile_for_corosync(build, "--enable-new-dtags")

    # The wait for workers lasts as long as with an interval of 7 s.
    printed = paste("export SAM_WORKER_WAIT=14s\n" + block(PRELOAD) + block("Check the result"))

    assert re.findall(r"^instance (\d+) works$", printed, re.MULTILINE) == ["1", "2", "3"]


def test_check_ends_with_an_error_if_a_restart_fails():
    check = re.sub(r"--wait \d+min", "--wait 1s", block("Check the result"))

    printed = paste(f"export SAM_RESTART_DELAY=1min\n{block(PRELOAD)}{check}echo status $?")

    assert printed.endswith("status 1\n")


def test_check_does_not_wait_for_a_service_that_has_ended():
    printed = paste(f"export SAM_RESTART_LIMIT=1/1h\n{block(PRELOAD)}{block('Check the result')}echo status $?")

    assert printed.endswith("status 3\n")


def test_check_fails_if_the_loader_has_fallen_back_to_corosyncs_libsam():
    os.remove("libsam/lib/libsam.so.4")

    assert library_after(block(SEARCH_PATH)) == "theirs"
    assert capture("libsam/bin/sam-status", NAME).returncode != 0


@pytest.mark.parametrize(("way", "library"), [(PRELOAD, "ours"), (SEARCH_PATH, "theirs")])
def test_only_preloading_overrides_a_built_in_search_path(build, way, library):
    compile_for_corosync(build, "--disable-new-dtags")

    assert library_after(block(way)) == library


@pytest.mark.parametrize(("way", "library"), [(PRELOAD, "theirs"), (SEARCH_PATH, "theirs"), (RELINK, "ours")])
@pytest.mark.parametrize("mode", [0o4755, 0o2755], ids=["setuid", "setgid"])
def test_privileged_program_must_be_relinked(mode, way, library):
    require_pkg_config(way)
    is_honoured = not os.statvfs(".").f_flag & os.ST_NOSUID and "NoNewPrivs:\t1" not in read("/proc/self/status")
    require(is_honoured and succeeds(PRIVILEGE_CHECKS["setuid"]), "no privilege for a set-user-ID program")
    require_maps_of_another_user()
    *preparation, start = block(way).splitlines(keepends=True)
    paste("".join(preparation))
    os.chmod(NAME, mode)

    assert library_after(start, AS_NOBODY) == library
    assert read("output").count("\n") == 2, "the loader does not warn"


@pytest.mark.parametrize(("way", "library"), [(PRELOAD, "theirs"), (SEARCH_PATH, "theirs"), (RELINK, "ours")])
def test_new_environment_loses_the_variable(way, library):
    require_pkg_config(way)

    assert library_after(block(way).replace(f"./{NAME} &", f"env -i ./{NAME} &")) == library


@pytest.mark.parametrize(("way", "is_loaded_everywhere"), [(PRELOAD, True), (SEARCH_PATH, False)])
def test_child_processes_inherit_the_variable(way, is_loaded_everywhere):
    # The program is now a script, which runs an unrelated program and then one that uses libsam.
    os.rename(NAME, "child")
    Path(NAME).write_text("#!/bin/sh\ncat /proc/self/maps >maps\nexec ./child\n")
    os.chmod(NAME, 0o755)

    assert library_after(block(way)) == "ours"
    assert ("libsam.so" in read("maps")) == is_loaded_everywhere
