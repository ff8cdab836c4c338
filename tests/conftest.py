"""Isolates each test: an empty working directory, a clean environment, default signals, and no process left behind.

SAM_TESTS_REQUIRE=all turns every skipped test into a failure.
"""

import contextlib
import ctypes
import os
import signal
import tempfile
import threading

import pytest

pytest.register_assert_rewrite("harness")

from harness import packages
from harness.basics import cleanup
from harness.processes import descendants, is_alive, send, wait_for_end

PR_SET_CHILD_SUBREAPER = 36
SKIPS_ARE_FAILURES = os.environ.get("SAM_TESTS_REQUIRE") == "all"


# Runs before pytest reads the option basetemp.
@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    # By default, pytest keeps the directories of its last three runs.
    if not config.option.basetemp:
        directory = tempfile.TemporaryDirectory(prefix="sam-pytest-", ignore_cleanup_errors=True)
        config.add_cleanup(directory.cleanup)
        config.option.basetemp = directory.name

    # The PATH of an ordinary user lacks programs such as chroot(8).
    os.environ["PATH"] += ":/usr/sbin:/sbin"

    # Container images often set this variable. print() then writes each word separately, so a log line can land
    # inside a line of output, and the tests of buffered output have no buffer.
    os.environ.pop("PYTHONUNBUFFERED", None)

    # CI runners and desktop terminals are often units of systemd. With these variables, each supervisor would have a
    # witness as a further child. They are removed here, because fixtures of any scope start programs.
    for name in ["INVOCATION_ID", "MANAGERPID"]:
        os.environ.pop(name, None)

    # Orphans become children of this process, so that none is lost.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)

    # A pytest-xdist worker may run in another thread. It has then inherited the signals of its controller.
    if threading.current_thread() is threading.main_thread():
        reset_signals()


def reset_signals():
    # A shell starts background jobs with some signals ignored, and nohup(1) ignores SIGHUP. Programs inherit that.
    for number in signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}:
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, set())

    # KeyboardInterrupt runs the teardown, which kills what the current test has started.
    for number in [signal.SIGINT, signal.SIGTERM]:
        signal.signal(number, signal.default_int_handler)


def fail_if_skipped(report):
    if SKIPS_ARE_FAILURES and report.skipped and not hasattr(report, "wasxfail"):
        _file, _line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"{reason} (a failure, because SAM_TESTS_REQUIRE=all)"


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    fail_if_skipped((yield).get_result())


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_make_collect_report():
    fail_if_skipped((yield).get_result())


def own_children():
    """Returns all children of this process, including zombies and log writers."""
    pids = set()
    for thread in os.listdir("/proc/self/task"):
        with contextlib.suppress(OSError), open(f"/proc/self/task/{thread}/children") as file:
            pids.update(map(int, file.read().split()))
    return pids


def kill_orphans(spared):
    """Kills and reaps what a test has left behind, including what a program forked while it was being killed."""
    while orphans := own_children() - spared:
        everyone = [pid for orphan in orphans for pid in [orphan, *descendants(orphan)]]
        send(signal.SIGKILL, filter(is_alive, everyone))
        wait_for_end(*everyone)
        for pid in orphans:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(pid, os.WNOHANG)


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    """Hides the variables that libsam-rs and sam-run read. SAM_PREFIX is available as harness.paths.PREFIX."""
    for name in list(os.environ):
        if name.startswith(("SAM_", "LISTEN_", "NOTIFY_SOCKET")):
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def working_directory(monkeypatch):
    """Runs the test in an empty directory, and afterwards kills every process that it has started."""
    # Unlike tmp_path, this directory is open to other users, and its path is short enough for a Unix socket.
    with tempfile.TemporaryDirectory(prefix="sam-test-", ignore_cleanup_errors=True) as directory, cleanup:
        os.chmod(directory, 0o755)
        monkeypatch.chdir(directory)

        # Children that exist already belong to fixtures of a wider scope.
        cleanup.callback(kill_orphans, spared=own_children())
        yield directory


@pytest.fixture(scope="session", autouse=True)
def runtime_directory():
    """Gives an ordinary user's sam-run a place for its socket, which stays behind if a test kills all of its processes."""
    # TMPDIR could make the path of the socket too long.
    with tempfile.TemporaryDirectory(prefix="sam-test-", dir="/tmp") as directory, pytest.MonkeyPatch.context() as patch:
        # Root's tests also run sam-run as other users.
        os.chmod(directory, 0o1777)
        patch.setenv("XDG_RUNTIME_DIR", directory)
        yield


@pytest.fixture(scope="session")
def static_server():
    """Builds harness/programs/server.rs as harness.paths.STATIC_SERVER."""
    with packages.exclusively():
        packages.build_static_server()
