"""sam-status finds supervisors that have many open files, and says so when it gives up."""

import json
import os
import re
import resource

from harness.basics import PATIENCE, capture, require, require_strace, sh, wait_for
from harness.paths import PREFIX, PYTHON, SAM_STATUS, SAM_STOP
from harness.run import Run

FILES = 1000

# Opens the files, closes a range of them again, and forks programs that each call sam_register.
# Each instance prints the pid of its supervisor.
PROGRAMS = """
import ctypes, os, resource, signal, sys
CS_OK, POLICY_QUIT = 1, 1
sam = ctypes.CDLL(sys.argv[1])
count, files, gap_start, gap_end = map(int, sys.argv[2:])

resource.setrlimit(resource.RLIMIT_NOFILE, (files + 24, files + 24))
for _ in range(files):
    os.dup(0)
for fd in range(gap_start, gap_end):
    os.close(fd)

for _ in range(count):
    if os.fork() == 0:
        works = sam.sam_initialize(0, POLICY_QUIT) == sam.sam_register(None) == sam.sam_start() == CS_OK
        os.write(1, b"%d\\n" % os.getppid() if works else b"failed\\n")
        break
signal.pause()
"""


def start_programs(name, count, gap=(0, 0)):
    require(resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= FILES + 24, "too few file descriptors are allowed")
    arguments = [f"{PREFIX}/lib/libsam.so.4", count, FILES, *gap]
    variables = {"SAM_NAME": name, "SAM_LOG": "off", "SAM_STANDBY": "0"}
    run = Run(None, [PYTHON, "-S", "-c", PROGRAMS, *map(str, arguments)], variables)
    supervisors = sorted(int(run.line()) for _ in range(count))

    # An instance can print before its supervisor has written the status page.
    wait_for("the status pages", lambda: supervisors_in(capture(SAM_STATUS, "--json", *map(str, supervisors))) == supervisors)
    return supervisors


def supervisors_in(result):
    return [program["supervisor"] for program in json.loads(result.stdout)]


def test_300_programs_with_1000_files_each_are_listed():
    name = f"many-{os.getpid()}"
    supervisors = start_programs(name, 300)

    assert supervisors_in(capture(SAM_STATUS, "--json", name)) == supervisors
    assert set(supervisors_in(capture(SAM_STATUS, "--json"))) >= set(supervisors)


def test_search_that_is_cut_short_says_so_and_a_pid_is_still_found():
    # The status pages land in the gap. Reaching them all would take 70,000 steps.
    name = f"hidden-{os.getpid()}"
    supervisors = start_programs(name, 100, gap=(700, 720))

    for arguments in [[], [name], ["--metrics"], ["--pid", name]]:
        assert "the search was cut short" in capture(SAM_STATUS, *arguments).stderr, arguments

    by_pid = capture(SAM_STATUS, "--json", *map(str, supervisors))
    assert supervisors_in(by_pid) == supervisors
    assert by_pid.stderr == ""

    # sam-stop also looks for a program that has the number as its name.
    stopped = capture(SAM_STOP, str(supervisors[0]), timeout=PATIENCE)
    assert stopped.stdout == f"{name} has stopped\n" and "cut short" not in stopped.stderr


def test_only_the_processes_of_a_program_that_is_named_by_pid_are_read():
    require_strace()
    wanted, _other = start_programs(f"pair-{os.getpid()}", 2)

    result = capture("strace", "-f", "-e", "trace=openat", SAM_STATUS, "--json", str(wanted), str(wanted))

    [program] = json.loads(result.stdout)
    assert set(re.findall(r'"/proc/(\d+)"', result.stderr)) == {str(wanted), str(program["pid"])}


def test_number_that_is_not_a_supervisor_is_still_a_name():
    name = str(os.getpid())
    supervisors = start_programs(name, 1)

    assert supervisors_in(capture(SAM_STATUS, "--json", name)) == supervisors


def test_main_process_is_found_behind_250_older_processes():
    # Like the sessions of a server that has moved to a new process, the orphans become its siblings.
    script = "(for _ in $(seq 250); do sleep 1000 & done); sh -c 'echo $$ >pid; echo $$; exec sleep 1000' &"
    run = Run("--pid-file pid", sh(script))

    run.shown(pid=int(run.line()))


def test_thread_of_a_supervisor_is_not_a_supervisor():
    script = """
import ctypes, signal, sys, threading
thread = threading.Thread(target=signal.pause)
thread.start()
sam = ctypes.CDLL(sys.argv[1])
sam.sam_initialize(0, 1), sam.sam_register(None)
print(thread.native_id, flush=True)
signal.pause()
"""
    run = Run(None, [PYTHON, "-S", "-c", script, f"{PREFIX}/lib/libsam.so.4"])
    thread = run.line()
    run.shown()

    assert supervisors_in(capture(SAM_STATUS, "--json", str(run.pid))) == [run.pid]
    assert supervisors_in(capture(SAM_STATUS, "--json", thread)) == []
