#!/usr/bin/env python3
"""Compares sam-run with runit's runsv and s6-supervise: restart time and memory.

Usage: compare_run.py PREFIX [DIRECTORY]

The service directories are created in DIRECTORY, by default beside PREFIX. Its file system
matters, because runsv and s6-supervise write status files at every start.
"""

import os
import select
import shutil
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

# sam-run treats an exit within 10 s as part of a crash loop, and the others one within 1 s.
UPTIME_S = 10.5
ROUNDS = 3
# Several services of each kind give more samples in the same time.
COPIES = 8
PAUSE_S = 0.05
TIMEOUT_S = 30

# The service: reports its pid and the time of its start, tells s6 that it is ready, and waits.
PROGRAM = r"""
#include <fcntl.h>
#include <time.h>
#include <unistd.h>

int main(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long long report[] = {getpid(), now.tv_sec * 1000000000LL + now.tv_nsec};

    if (write(9, "\n", 1) == 1)
        close(9);
    if (write(open("started", O_WRONLY), report, sizeof report) < 0)
        return 1;
    for (;;)
        pause();
}
"""
REPORT = struct.Struct("qq")


def process_tree(pid: int) -> list[int]:
    """Returns a process and its descendants."""
    pids = [pid]
    with suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            pids += process_tree(int(child))
    return pids


def memory_kib(pid: int, field: str) -> int:
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        name, _, value = line.partition(":")
        if name == field:
            return int(value.split()[0])
    sys.exit(f"this kernel does not report {field}")


class Service:
    """A supervisor that runs the program in a directory of its own."""

    def __init__(self, command: list[str], program: Path) -> None:
        directory = Path(tempfile.mkdtemp(dir=program.parent))
        (directory / "run").symlink_to(program)
        # Without readiness, s6-supervise waits for a second before each restart.
        (directory / "notification-fd").write_text("9\n")
        os.mkfifo(directory / "started")
        self.reports = os.open(directory / "started", os.O_RDWR)

        self.supervisor = subprocess.Popen(
            command,
            cwd=directory,
            env={"PATH": os.defpath},
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self.pid, self.started_ns = self.next_start()

    def next_start(self) -> tuple[int, int]:
        if not select.select([self.reports], [], [], TIMEOUT_S)[0]:
            sys.exit(f"{self.supervisor.args!r} has not started the program")
        pid, started_ns = REPORT.unpack(os.read(self.reports, REPORT.size))
        return pid, started_ns

    def restart_ms(self) -> float:
        """Kills the program, and returns the time until the next one runs."""
        uptime_s = (time.monotonic_ns() - self.started_ns) / 1e9
        time.sleep(max(PAUSE_S, UPTIME_S - uptime_s))

        killed_ns = time.monotonic_ns()
        os.kill(self.pid, signal.SIGKILL)
        self.pid, self.started_ns = self.next_start()
        return (self.started_ns - killed_ns) / 1e6

    def own_processes(self) -> list[int]:
        return [pid for pid in process_tree(self.supervisor.pid) if pid != self.pid]

    def close(self) -> None:
        # All three supervisors pass SIGTERM on to the program and then exit.
        self.supervisor.terminate()
        self.supervisor.wait(TIMEOUT_S)
        os.close(self.reports)


def find(name: str, package: str) -> str:
    path = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin")
    return path or sys.exit(f"{name} is not installed: it is in Debian's package {package}")


def build_program(directory: Path) -> Path:
    program = directory / "program"
    compiler = ["cc", "-O2", "-static", "-x", "c", "-o", str(program), "-"]
    subprocess.run(compiler, input=PROGRAM, text=True, check=True)
    return program


def compare(commands: dict[str, list[str]], program: Path) -> None:
    times: dict[str, list[float]] = {name: [] for name in commands}
    with ExitStack() as stack:
        # The supervisors take turns, so that a busy moment of the machine hits them all.
        services = [
            (name, stack.enter_context(closing(Service(command, program))))
            for _ in range(COPIES)
            for name, command in commands.items()
        ]
        for _ in range(ROUNDS):
            for name, service in services:
                times[name].append(service.restart_ms())
        time.sleep(1)

        print("| | restart | relative to runsv | processes | anonymous memory |")
        print("|---|---|---|---|---|")
        for name, service in services[: len(commands)]:
            median = statistics.median(times[name])
            ratio = median / statistics.median(times["runsv"])
            pids = service.own_processes()
            memory = sum(memory_kib(pid, "Pss_Anon") for pid in pids)
            print(f"| {name} | {median:.2f} ms | {ratio:.2f} | {len(pids)} | {memory} KiB |")


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    prefix = Path(sys.argv[1]).resolve()
    parent = Path(sys.argv[2]).resolve() if len(sys.argv) == 3 else prefix.parent

    commands = {
        "sam-run": [str(prefix / "bin/sam-run"), "--", "./run"],
        "runsv": [find("runsv", "runit"), "."],
        "s6-supervise": [find("s6-supervise", "s6"), "."],
    }
    with tempfile.TemporaryDirectory(prefix="compare-run.", dir=parent) as directory:
        file_system = subprocess.check_output(["findmnt", "-no", "FSTYPE", "-T", directory], text=True)
        subprocess.check_call([Path(__file__).resolve().with_name("describe-host")])
        print(f"Medians of {ROUNDS * COPIES} restarts each, on {file_system.split()[-1]}:\n", flush=True)
        compare(commands, build_program(Path(directory)))


if __name__ == "__main__":
    main()
