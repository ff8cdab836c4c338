"""What the log and sam-status say about the program."""

import os
import re
import resource
import shutil
import socket
from signal import SIGKILL

import pytest
from harness.basics import PATIENCE, capture, read, require, sh
from harness.network import unix_socket
from harness.paths import PYTHON, SAM_RUN
from harness.run import NOTIFY, Run, sam_status_prints
from harness.servers import IS_ROOT, write
from harness.terminal import Terminal


@pytest.mark.parametrize(("options", "name"), [("", "sleep"), ("--name web --check true", "web")])
def test_sam_status_shows_the_program_by_its_name(options: str, name: str) -> None:
    Run(options).shown(program=name, state="running")


def test_program_with_a_name_that_is_not_utf_8_is_found() -> None:
    name = os.fsdecode(b"d\xe4mon")
    run = Run("", [shutil.copy(shutil.which("sleep"), os.path.abspath(name)), "1000"])
    sam_status_prints(run.pid, "--supervisor", name)


@pytest.mark.parametrize(("options", "message"), [
    ("--check 'test -e go' -i1s", "STATUS=x"),
    ("--ready", "READY=1"),
    ("--watchdog", "WATCHDOG=1"),
    ("--watchdog", "READY=1"),
])
def test_program_is_starting_until_it_has_shown_that_it_works(options: str, message: str) -> None:
    run = Run(options, sh('until [ -e go ]; do sleep 0.05; done; "$@"; sleep 1000', PYTHON, "-c", NOTIFY, message))
    for instance in [1, 2]:
        assert run.shown(instance=instance, state="starting") == 1
        write("go", "")
        assert run.shown(state="running") == 0
        os.remove("go")
        os.kill(run.program(), SIGKILL)
        run.logged(f"restarted as instance {instance + 1}")


def test_agent_logs_where_the_supervisor_does() -> None:
    require(not os.path.exists("/dev/log"), "a syslog daemon gets the log of this machine")
    run = Run("--check 'exit 22' --check-start 1ms -i 500ms", env={"SAM_LOG": "auto"})
    run.logged(f"sam[{run.pid}]: check `exit 22` exited 22", f"sam[{run.pid}]: instance 1")


def test_log_has_times_on_a_terminal_and_on_request() -> None:
    time_of_day = r"\w{3} [ \d]\d \d\d:\d\d:\d\d "
    for variables, before in [({}, ""), ({"SAM_LOG_TIME": "1"}, time_of_day)]:
        run = Run("--restart=never", ["false"], variables)
        run.ends(1, "the supervisor ends")
        assert re.fullmatch(rf"({before}sam\[\d+\]: .*\n){{3}}", run.log())
    for variable, before in [("", time_of_day), ("SAM_LOG_TIME=0", "")]:
        shown = Terminal().type(f"{variable} {SAM_RUN} --restart=never false\n", "exited 1")
        assert re.search(rf"\n{before}sam\[.*$", shown)


@pytest.mark.parametrize(("options", "variable", "name"), [
    ("", "", "sleep"),
    ("", '"web"', "web"),
    (os.fsdecode(b"--name caf\xe9"), "web", "caf\ufffd"),
])
def test_name_is_taken_as_people_type_it(options: str, variable: str, name: str) -> None:
    Run(options, env={"SAM_NAME": variable}).shown(program=name)


def test_core_dump_of_the_program_is_reported() -> None:
    require(not read("/proc/sys/kernel/core_pattern").startswith(("|", "/", "@")), "core files go elsewhere")
    require(resource.getrlimit(resource.RLIMIT_CORE)[1] == resource.RLIM_INFINITY, "core files are limited")
    run = Run("--restart-delay 1h", sh("ulimit -c unlimited; kill -SEGV $$"))
    run.shown(state="delayed")
    assert run.status()["last_end"]["core"]
    run.logged("died of SIGSEGV (core requested) and is restarted")


def test_journal_has_the_pid_of_the_program_in_every_event() -> None:
    private = ["unshare", *([] if IS_ROOT else ["--map-root-user"]), "--mount"]
    require(capture(*private, "mount", "-t", "tmpfs", "none", "/run").returncode == 0, "cannot mount file systems")
    journal = unix_socket(socket.SOCK_DGRAM)
    journal.bind("journal")
    journal.settimeout(PATIENCE)
    script = 'mount -t tmpfs none /run; mkdir -p /run/systemd/journal; ln -s "$PWD/journal" /run/systemd/journal/socket; exec "$@"'
    run = Run("--restart-limit 1/1h", sh("echo $$; exit 1"), {"SAM_LOG": "journal"}, [*private, *sh(script, SAM_RUN)])
    first, second = run.line(), run.line()

    events = []
    while ("gave-up", None) not in events:
        fields = dict(re.findall(r"(?m)^(SAM_\w+)=(.*)", journal.recv(4096).decode()))
        events.append((fields["SAM_STEP"], fields.get("SAM_PID")))
    assert [event for event in events if event[0] != "program"] == [
        ("started", first), ("lost", first), ("restarted", second), ("lost", second), ("gave-up", None)]


def test_first_line_gives_the_default_delay_as_the_manual_does():
    Run("", ["sleep", "1000"]).logged("restart delay 2..10000 ms after the first restart,")
