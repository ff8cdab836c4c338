"""The diagnosis of a hang, with the C library and under sam-run.

On a busy machine a snapshot may be partial, or a busy loop starved. The programs hang again after each restart, so the
tests wait for an instance that gets the expected diagnosis."""

import os
import re
from signal import SIGKILL, SIGSTOP

import pytest
from harness.basics import capture, require, sh, wait_for
from harness.paths import PYTHON, SAM_STATUS
from harness.run import NOTIFY, Run, acting
from harness.servers import IS_ROOT

FUTEX = "waiting on a futex (lock or condition variable)"


@pytest.fixture(params=["library", "sam-run"])
def hang(request: pytest.FixtureRequest, stuck: str):
    """Returns a function that runs stuck.c with an interval of a second."""
    def start(how: str) -> Run:
        if request.param == "library":
            return Run(None, [stuck, how, "1000"])
        return Run("--watchdog -i 1s --restart-delay 0", [stuck, how])
    return start


def require_system_calls_in_proc() -> None:
    release = tuple(int(number) for number in re.findall(r"\d+", os.uname().release)[:2])
    require(release >= (5, 7) and os.path.exists("/proc/self/syscall"), "the kernel does not show system calls")


@pytest.mark.parametrize(("how", "expected"), [
    ("mutex", f'main thread {FUTEX}; "worker" (3 threads) {FUTEX}'),
    ("spin", "main thread running"),
    ("pipe", "main thread blocked in write on fd 20 (pipe)"),
    ("socket", "main thread blocked in read on fd 20 (socket)"),
    ("poll", "main thread waiting in poll"),
    ("stop", "main thread stopped by a signal"),
])
def test_log_says_what_the_threads_were_doing(hang, how: str, expected: str) -> None:
    require_system_calls_in_proc()
    run = hang(how)
    run.logged(f" was stuck: {expected}\n")
    assert re.search(r"instance (\d+) \(pid \d+\) silent for .*\n(.*has not sent.*\n)?.*: instance \1 was stuck: ", run.log())


def diagnosed(run: Run, pattern: str) -> re.Match[str]:
    """Waits for a diagnosis that matches the pattern as a whole."""
    return wait_for(pattern, lambda: re.search(f"was stuck: {pattern}\n", run.log()))


def test_child_process_is_named(hang) -> None:
    require_system_calls_in_proc()
    diagnosed(hang("child"), r'main thread waiting for a child process; child process "stuck" \(pid \d+\) sleeping')


def test_blocked_descendant_of_any_thread_comes_first(hang) -> None:
    require_system_calls_in_proc()
    phrases = [
        r'child process "writer" \(pid \d+\) blocked in write on fd 20 \(pipe\)',
        "main thread sleeping",
        r'child process "shell" \(pid \d+\) waiting for a child process',
        '"spawner" waiting for a child process',
    ]
    diagnosed(hang("grandchild"), "; ".join(phrases))


def test_processes_and_threads_share_the_limit(hang) -> None:
    line = diagnosed(hang("crowd"), r'.*; (\d+) child processes "process" .*; "thread" \((\d+) threads\) .*; '
                                    r"only (\d+) of 201 threads examined")
    processes, threads, examined = map(int, line.groups())
    assert abs(processes - threads) <= 1 and 1 + processes + threads == examined <= 64


def test_helpers_and_check_of_sam_run_are_left_out() -> None:
    run = Run("--check 'sleep 1000' --check-start 1s -i 1s", sh("sleep 1000; exit"))
    line = diagnosed(run, r'main thread [^;]*; child process "sleep" \(pid \d+\) [^;]*(; the check .*)?')
    assert "sam-" not in line[0]


def test_starvation_is_told_apart_from_a_busy_loop(hang) -> None:
    require(os.path.exists("/proc/self/schedstat"), "the kernel keeps no scheduler statistics")
    hang("starve").logged("was stuck: main thread runnable but starved of CPU; \"rival\" running\n")


def test_snapshot_of_many_threads_is_bounded_and_their_names_are_escaped(hang) -> None:
    run = hang("many")
    line = wait_for("a diagnosis", lambda: re.search(r'was stuck: (.*"a.*only (\d+) of 201 threads examined)\n', run.log()))
    assert int(line[2]) <= 64 and len(line[1]) < 600 and line[1].isprintable() and line[1].count('"') % 2 == 0


def test_sam_status_keeps_the_diagnosis_across_restarts() -> None:
    run = acting("--watchdog -i 2s --warn-signal KILL")
    assert run.status()["last_diagnosis"] is None
    assert len(capture(SAM_STATUS, str(run.pid)).stdout.splitlines()) == 2

    os.kill(run.program(), SIGSTOP)
    run.shown(instance=2, state="running")
    os.kill(run.program(), SIGKILL)
    run.shown(instance=3, state="running")

    diagnosis = run.status()["last_diagnosis"]
    assert (diagnosis["instance"], diagnosis["what"]) == (1, "main thread stopped by a signal")
    assert diagnosis["age_ms"] >= 0 and diagnosis["at"] > 0
    assert re.search(r"\nactor.py: instance 1 was stuck .* ago: main thread stopped by a signal\n$",
                     capture(SAM_STATUS, str(run.pid)).stdout)


def test_diagnosis_under_sam_run_has_the_failed_check_and_the_last_status() -> None:
    check = "--check 'echo first; echo pool is empty >&2; exit 1' --check-start 2s -i 2s"
    run = Run(check, sh('"$@" STATUS=loading; "$@" "STATUS=waiting for \033the pool"; exec sleep 1000', PYTHON, "-c", NOTIFY))
    expected = '; the check exited 1: "pool is empty"; last status: "waiting for \\u{1b}the pool"'
    run.logged(f"was stuck: main thread sleeping{expected}\n")
    wait_for("the status page", lambda: (run.status()["last_diagnosis"] or {"what": ""})["what"].endswith(expected))


def test_program_is_restarted_without_a_diagnosis_where_there_is_no_proc(stuck: str) -> None:
    private = ["unshare", *([] if IS_ROOT else ["--map-root-user"]), "--mount"]
    require(capture(*private, "mount", "-t", "tmpfs", "none", "/proc").returncode == 0, "cannot mount file systems")
    run = Run(None, [*private, *sh('mount -t tmpfs none /proc; exec "$@"', stuck, "poll", "200")])
    run.logged("silent for", "restarted as instance 2")
    assert "was stuck" not in run.log()


def test_locked_file_is_named_before_an_idle_pool() -> None:
    require_system_calls_in_proc()
    program = """if True:
        import fcntl, multiprocessing, threading
        pool = multiprocessing.get_context("fork").Pool(2)
        holder, waiter = open("lock", "w"), open("lock", "w")
        fcntl.flock(holder, fcntl.LOCK_EX)
        pool.map(abs, range(4))
        threading.Thread(target=fcntl.flock, args=(waiter, fcntl.LOCK_EX)).start()
        threading.Event().wait()
    """
    run = Run("--watchdog -i 2s --restart-delay 0", [PYTHON, "-c", program])

    locked = rf'"[^"]+" blocked in flock on fd \d+ \("{re.escape(os.path.abspath("lock"))}"\)'
    diagnosed(run, rf"{locked}; main thread {re.escape(FUTEX)}; .* blocked in read on fd \d+ \(pipe\)")


# With ten digits for each group, 340 of them put the end of the first 4096 bytes of `status` among the lines that matter.
# 2000 span several reads. With many more, a busy host would not finish a diagnosis within its time limit.
@pytest.mark.parametrize("count", [340, 400, 2000])
def test_hang_of_an_account_with_many_groups_is_explained(stuck: str, count: int) -> None:
    require_system_calls_in_proc()
    first = 1_500_000_000
    require(capture("setpriv", f"--groups={first}", "true").returncode == 0, "cannot set supplementary groups")
    run = Run(None, [stuck, "pipe", "1000"], extra_groups=range(first, first + count))
    run.logged("was stuck: main thread blocked in write on fd 20 (pipe)\n")
