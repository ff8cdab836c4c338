"""A real-time process with one CPU pauses before it reaps a child that had threads, in the library and in sam-run.

The pause avoids a livelock, see "Kernel" in docs/requirements.md. These tests cannot provoke it, because every thread is
gone long before its process exits.
"""

import os
import shlex
from collections import Counter

import pytest
from harness.basics import read, require, require_real_time, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.preload import build_preload
from harness.processes import is_alive
from harness.run import NOTIFY, Run

SLEEPS_PER_PAUSE = 20
# The variable makes the supervisor outrank the programs of other tests under a seccomp filter too.
REAL_TIME = ["env", "SAM_PRIORITY=11", "chrt", "--fifo", "10"]
ONE_CPU = ["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]

PRELUDE = """import ctypes, os, pathlib, threading, time
def have_thread():
    threading.Thread().start()
    while "Threads:\\t1\\n" not in pathlib.Path("/proc/self/status").read_text():
        time.sleep(0.01)
    time.sleep(0.1)
def register():
    sam, no_interval, quit = ctypes.PyDLL("libsam.so.4"), 0, 1
    assert sam.sam_initialize(no_interval, quit) == sam.sam_register(None) == 1
"""


@pytest.fixture(autouse=True)
def suitable_host():
    require_real_time()


@pytest.fixture(params=["library", "sam-run"])
def supervisor(request):
    return request.param


def program(code):
    return [PYTHON, "-c", f"{PRELUDE}{code}\nos._exit(7)"]


def start(launcher, options, command, log="off"):
    """Starts `command` under sam-run, or by itself if `options` is None. Without pidfds, a log would add a sleep."""
    if options is not None:
        command = [SAM_RUN, "--restart", "never", *shlex.split(options), "--", *command]
    return Run(None, [*launcher, *command], {"LD_PRELOAD": build_preload("count_sleeps"), "SAM_LOG": log})


def count_sleeps(supervisor, launcher, code, options=""):
    """Runs `code` to its end, and returns the number of sleeps in all pauses."""
    if supervisor == "library":
        start(launcher, None, program(f"register()\n{code}")).ends(7)
    else:
        start(launcher, options, program(code)).ends(7)
    return len(read("sleeps").split())


def require_schedstat():
    has_cpu_time = read("/proc/self/schedstat").split()[:1] not in ([], ["0"])
    require(has_cpu_time, "the kernel has no /proc/PID/schedstat")


@pytest.mark.parametrize("has_filter", [False, True])
def test_pause_needs_a_single_cpu(supervisor, has_filter, without_pidfd):
    require_schedstat()
    require(len(os.sched_getaffinity(0)) > 1, "there is only one CPU")
    launcher = [*REAL_TIME, without_pidfd[0]] if has_filter else REAL_TIME

    assert count_sleeps(supervisor, launcher, "have_thread()") == 0
    assert count_sleeps(supervisor, ONE_CPU + launcher, "have_thread()") == SLEEPS_PER_PAUSE


def test_pause_needs_threads_and_a_real_time_priority(supervisor):
    require_schedstat()

    assert count_sleeps(supervisor, ONE_CPU + REAL_TIME, "pass") == 0
    assert count_sleeps(supervisor, ONE_CPU, "have_thread()") == 0
    assert count_sleeps(supervisor, ONE_CPU + REAL_TIME, "have_thread()") == SLEEPS_PER_PAUSE


def test_one_pause_serves_a_burst_of_exits(supervisor, monkeypatch):
    monkeypatch.setenv("SAM_KILL_GROUP", "1")
    # The workers are zombies by the time that they are orphaned.
    code = """workers = [os.fork() or have_thread() or os._exit(0) for _ in range(30)]
for worker in workers:
    os.waitid(os.P_PID, worker, os.WEXITED | os.WNOWAIT)"""

    pauses = count_sleeps(supervisor, ONE_CPU + REAL_TIME, code) / SLEEPS_PER_PAUSE

    # Each stall of the host can cause another one.
    assert 1 <= pauses < 10


def test_status_is_kept_if_another_thread_reaps_the_instance_during_the_pause():
    # Without a child, the thread could not begin to wait.
    code = """os.posix_spawnp("sleep", ["sleep", "1000"], {})
threading.Thread(target=os.wait).start()
time.sleep(0.1)
register()
have_thread()"""

    start(ONE_CPU + REAL_TIME, None, program(code)).ends(7)


@pytest.mark.parametrize(("interval", "message"), [("80ms", "STATUS=up"), ("1h", "WATCHDOG_USEC=80000")])
def test_pause_of_sam_run_ends_after_an_eighth_of_the_interval(interval, message):
    require_schedstat()
    code = f"import sys; sys.argv.append({message!r})\n{NOTIFY}have_thread()"

    # Before READY=1, the short interval is not enforced.
    sleeps = count_sleeps("sam-run", ONE_CPU + REAL_TIME, code, f"--ready --watchdog --interval {interval}")

    assert 1 <= sleeps <= 10


def test_exit_just_before_the_deadline_is_not_taken_for_a_hang():
    code = f"""have_thread()
import socket, sys; sys.argv.append("READY=1\\nWATCHDOG=1")
deadline = time.monotonic() + 1
{NOTIFY}time.sleep(deadline - 0.015 - time.monotonic())
os._exit(0)"""

    def is_warned():
        run = start(ONE_CPU + REAL_TIME, "--ready --watchdog --interval 1s", program(code), log="stderr")
        run.logged("the supervisor ends")
        return "silent" in run.log()

    # A stall of the host can make the program miss its deadline.
    assert not all(is_warned() for _ in range(5))


def test_mainpid_counts_if_the_launcher_exits_during_the_pause_for_an_orphan():
    # The pipe reaches its end when the orphan exits.
    code = f"""server = os.fork() or time.sleep(1000)
reader, writer = os.pipe()
if os.fork() == 0:
    os.fork() or have_thread()
    os._exit(0)
os.close(writer)
import socket, sys; sys.argv.append(f"MAINPID={{server}}")
os.read(reader, 1)
time.sleep(0.005)
{NOTIFY}"""

    run = start(ONE_CPU + REAL_TIME, "", program(code), log="stderr")

    run.logged("is the main process")


def finished_pauses_of_checks(code):
    """Starts a check with a timeout of 2 s, and returns a function that lists the number of sleeps in each pause."""
    check = shlex.quote(f"exec {shlex.join(program(code))}")
    start(ONE_CPU + REAL_TIME, f"--interval 1h --check-timeout 2s --check {check}", ["sleep", "1000"])

    def pauses():
        finished = [pid for pid in Counter(read("sleeps").split()) if not is_alive(int(pid))]
        # A check may have slept again between that reading and its exit.
        sleeps = Counter(read("sleeps").split())
        return [sleeps[pid] for pid in finished]
    return pauses


def test_pause_of_a_check_is_shorter_just_before_its_timeout():
    code = """have_thread()
start_ticks = int(pathlib.Path(f"/proc/{os.getppid()}/stat").read_text().split()[21])
time.sleep(start_ticks / os.sysconf("SC_CLK_TCK") + 1.95 - time.clock_gettime(time.CLOCK_BOOTTIME))"""

    pauses = finished_pauses_of_checks(code)

    wait_for("a short pause", lambda: any(sleeps < SLEEPS_PER_PAUSE for sleeps in pauses()))


def test_pause_of_a_check_that_has_timed_out_is_complete():
    pauses = finished_pauses_of_checks("have_thread(); time.sleep(1000)")

    assert wait_for("a pause", pauses)[0] == SLEEPS_PER_PAUSE
