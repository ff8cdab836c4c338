"""The static sam-run, in a chroot with nothing but itself and a static server: no /proc, /dev, /etc, /tmp or shell."""

import os
import shutil
import subprocess
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness.basics import PATIENCE, require
from harness.network import free_port, pid_at
from harness.paths import PYTHON, STATIC, STATIC_SERVER
from harness.processes import is_alive, wait_for_end
from harness.run import Run, Served, sam_status_prints
from harness.servers import IS_ROOT


def bare_sam_run() -> list[str]:
    require(IS_ROOT, "to change the root folder needs root")
    os.mkdir("root")
    shutil.copy(f"{STATIC}/sam-run", "root/init")
    shutil.copy(STATIC_SERVER, "root")
    return ["chroot", "root", "/init"]


def bare(options: str = "") -> Served:
    return Served(options, lambda port: ["/server", str(port)], sam_run=bare_sam_run())


def test_program_of_static_sam_run_crashes() -> None:
    run, last = bare("--restart-limit=2/1min"), None
    for _ in range(3):
        last = pid_at(run.port, other_than=last)
        run.tell("exit 3")
    run.ends(3, "restart limit reached")


@pytest.mark.parametrize("options", ["--check='/server ask PORT' --check-start=1s", "--watchdog"])
def test_program_of_static_sam_run_hangs(options: str) -> None:
    run = bare(f"{options} -i2s")
    run.lives_on(3)
    os.kill(run.first, SIGSTOP)
    wait_for_end(run.first)
    run.next_instance()
    run.logged("silent for")


def test_program_of_static_sam_run_is_told_to_end() -> None:
    assert bare().end_by(SIGTERM) == -SIGTERM


def test_program_of_static_sam_run_is_shown_by_sam_status() -> None:
    run = bare()
    sam_status_prints(run.first, "--pid", str(run.pid))


def test_program_of_static_sam_run_is_restarted_by_static_sam_restart() -> None:
    run = bare("--watchdog")
    run.shown()
    subprocess.check_call([f"{STATIC}/sam-restart", str(run.pid)], timeout=PATIENCE)
    assert pid_at(run.port) != run.first


def test_program_of_static_sam_run_is_stopped_by_static_sam_stop() -> None:
    run = bare()
    run.shown()
    subprocess.check_call([f"{STATIC}/sam-stop", str(run.pid)], timeout=PATIENCE)
    assert not is_alive(run.pid) and not is_alive(run.first)


def test_program_of_static_sam_run_leaves_an_orphan() -> None:
    run, other = bare(), free_port()
    run.tell(f"start {other}")
    orphan = pid_at(other)
    os.kill(run.first, SIGKILL)
    run.next_instance()
    assert not is_alive(orphan)


def test_static_sam_run_takes_a_name_below_localhost_for_loopback() -> None:
    port = free_port()
    server = [PYTHON, "-m", "http.server", "--bind", "127.0.0.1", str(port)]

    Run(f"--check-http app.localhost:{port}", server, sam_run=[f"{STATIC}/sam-run"]).shown(state="running")


@pytest.mark.parametrize(("option", "lacks"), [
    ("--check='a | b'", "/bin/sh"),
    ("--quorum", "the sam-run that is not static"),
    ("--cmap", "the sam-run that is not static"),
])
def test_static_sam_run_says_what_it_lacks(option: str, lacks: str) -> None:
    Run(option, ["/server"], sam_run=bare_sam_run()).ends(125, lacks)


@pytest.mark.parametrize("name", ["sam-restart", "sam-run", "sam-status", "sam-stop"])
def test_static_programs_need_no_file(name: str) -> None:
    shown = subprocess.check_output(["readelf", "-ldW", f"{STATIC}/{name}"], text=True)
    assert "NEEDED" not in shown and "INTERP" not in shown, shown


@pytest.mark.parametrize("name", ["sam-restart", "sam-run", "sam-status", "sam-stop"])
def test_static_programs_have_the_unwind_index_that_a_backtrace_needs(name: str) -> None:
    shown = subprocess.check_output(["readelf", "-lW", f"{STATIC}/{name}"], text=True)
    # 32-bit Arm has its own format.
    assert "GNU_EH_FRAME" in shown or "EXIDX" in shown, shown
