"""--pid-file: following a program to the process that the file names, and files that name no such process."""

import os
import subprocess
from pathlib import Path
from signal import SIGCONT, SIGHUP, SIGKILL, SIGTERM, SIGUSR2

import pytest
from harness.basics import cleanup, read, require_strace, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.processes import children, is_alive, parent_of, stop, wait_for_end
from harness.run import IDLE, Run, trapping
from harness.servers import write

# Prints the pid of a process that is left behind. Neither its name nor its session suggests a daemon.
LEAVE_PROCESS = "sleep 1000 & echo $!"
# For a subshell that prints more lines, which could come before its parent's `echo $!`. In a subshell, $$ is the parent.
PRINT_OWN_PID = "read pid _ </proc/self/stat; echo $pid"


def waiting(options: str = "", script: str = LEAVE_PROCESS) -> tuple[Run, int]:
    """Runs a program whose first process exits, and returns the process that it has left behind."""
    run = Run(f"--pid-file pid {options}", sh(f"echo $$; {script}"))
    first, daemon = int(run.line()), int(run.line())
    wait_for_end(first)
    assert run.shown(state="starting") == 1
    return run, daemon


def test_daemon_that_writes_the_file_late_is_followed_in_every_instance() -> None:
    run, daemon = waiting()
    write("pid", f"{daemon}\n")
    assert run.shown(pid=daemon, state="running", instance=1) == 0

    os.kill(daemon, SIGKILL)
    _first, next_daemon = run.line(), int(run.line())
    run.shown(state="starting", instance=2)
    assert read("pid") == f"{daemon}\n"

    write("pid", str(next_daemon))
    assert run.shown(pid=next_daemon, state="running", instance=2) == 0
    assert run.stop() == -SIGTERM
    assert read("pid") == str(next_daemon)


def test_program_in_the_foreground_is_followed_to_its_successor() -> None:
    run = trapping(f"echo $$ >pid; trap '{LEAVE_PROCESS}; echo $! >pid; exit 0' USR2", "--pid-file pid --check true")
    os.kill(run.pid, SIGUSR2)
    assert run.shown(pid=int(run.line()), state="running", instance=1) == 0


def test_daemon_takes_over_while_orphans_keep_exiting() -> None:
    require_strace()
    # Each read of the file is slowed down, so that an orphan exits during every one.
    strace = ["strace", "--daemonize", "--follow-forks", "--output=trace", "--trace-path=pid", "--inject=/^open:delay_exit=300ms"]
    script = "while :; do (sleep 0.02 &); sleep 0.02; done & echo $! | tee pid"

    run = Run("--pid-file pid --restart never", sh(script), sam_run=[*strace, SAM_RUN])

    assert run.shown(pid=int(run.line()), state="running") == 0
    assert "DELAYED" in read("trace")


def test_process_of_a_client_is_not_taken_for_the_daemon() -> None:
    # The guess would adopt the subshell, which has the program's name.
    serve = f"setsid sh -c '{IDLE}' &"
    run, daemon = waiting(script=f"(trap 'rm pid; exit 0' TERM; {PRINT_OWN_PID}; {serve} wait) &")
    run.says("ready")
    write("pid", str(daemon))
    run.shown(pid=daemon)

    os.kill(daemon, SIGTERM)

    run.logged("the pid file pid cannot be read: No such file or directory", "restarted as instance 2")
    assert run.log().count("is the main process") == 1 and "--pid-file" not in run.log()


def test_failure_is_restarted_whatever_the_file_says() -> None:
    run = Run("--pid-file pid", sh("sleep 1000 & echo $! >pid; exit 1"))
    run.logged("exited 1", "restarted as instance 2")
    assert "is the main process" not in run.log()


def test_daemon_that_dies_before_it_writes_the_file_is_restarted_at_once() -> None:
    run, daemon = waiting("--start-timeout 1h --check true")
    os.kill(daemon, SIGKILL)
    run.logged("restarted as instance 2")


# The parent of the first daemon exits at once. The second daemon is a zombie by then, and the third is gone.
# None may exit while a shell is its parent, because the shell would reap it.
@pytest.mark.parametrize("script", [
    "(while [ -e /proc/$$ ]; do sleep 0.05; done; exit 1) &",
    f"exec {PYTHON} -c 'import os; os.fork() or os._exit(1); os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)'",
    ("daemon=$( (until rm go; do sleep 0.05; done; exit 1) >/dev/null 2>&1 & echo $!); touch go; "
     "while [ -e /proc/$daemon ]; do sleep 0.05; done"),
], ids=["living", "zombie", "reaped"])
def test_daemon_that_exits_before_it_writes_the_file_is_a_failed_start(script: str) -> None:
    Run("--pid-file pid --restart never", sh(script)).ends(124, "exited during its start: the pid file pid cannot be read")
    Run("--pid-file pid --restart on-failure --no-restart-on 1", sh(script)).logged("restarted as instance 2")


@pytest.mark.parametrize("failure", ["exit 1", "kill -KILL $$"])
def test_daemon_that_is_named_and_fails_before_its_parent_exits_is_a_failed_start(failure: str) -> None:
    script = f"""(sh -c 'echo $$ >pid; until [ -e go ]; do sleep 0.05; done; {failure}' &)
        until [ -e go ]; do sleep 0.05; done
        while [ -e /proc/$(cat pid) ]; do sleep 0.05; done"""
    run = Run("--pid-file pid --restart never", sh(script))
    run.shown(state="running")

    write("go", "")

    run.ends(124, "exited during its start")


def test_job_whose_named_process_was_reaped_by_its_parent_is_a_failed_start() -> None:
    script = "sh -c 'echo $$ >reaped'; mv reaped pid; while [ -e /proc/$$ ]; do sleep 0.05; done &"
    Run("--pid-file pid --restart never", sh(script)).ends(124, "which is not a running process of the program")


def test_launcher_that_names_itself_hides_the_failure_of_its_daemon() -> None:
    script = "echo $$ >pid; (while [ -e /proc/$$ ]; do sleep 0.05; done; exit 1) &"
    Run("--pid-file pid --restart never", sh(script)).ends(0)


@pytest.mark.parametrize(("options", "script"), [
    ("", "true"),
    ("", "sleep 0.1 & wait"),
    # The agent reaps the aborted check, which is no process of the program.
    ("--check 'echo >>checks; sleep 1000' --check-timeout 100ms", 'until [ "$(cat checks | wc -l)" -ge 2 ]; do sleep 0.05; done'),
    ("", "echo $$ >pid; sleep 0.2 &"),
    ("", "sh -c 'sleep 0.3; echo $$ >pid' &"),
    ("", "sh -c 'sleep 0.3; echo $$ >pid' | cat | cat &"),
], ids=["instant", "with a child", "aborted check", "named", "named after its exit", "in a pipeline"])
def test_short_job_is_a_success(options: str, script: str) -> None:
    Run(f"--pid-file pid --restart never {options}", sh(script)).ends(0)


def test_job_that_writes_the_file_and_exits_just_after_a_read_is_a_success() -> None:
    os.mkfifo("go")
    run, job = waiting("--restart never", "sh -c 'read _ <go; echo $$ >pid' & echo $!")
    agent = parent_of(job)

    def is_stopped_during_a_read() -> bool:
        os.kill(agent, SIGCONT)
        # A reader lives too briefly for wait_for to see it.
        for _ in range(1000):
            if children(agent) != [job]:
                break
        stop(agent)
        return children(agent) != [job]

    wait_for("a read", is_stopped_during_a_read)
    wait_for_end(*set(children(agent)) - {job})
    write("go", "\n")
    wait_for_end(job)
    os.kill(agent, SIGCONT)

    run.ends(0)


@pytest.mark.parametrize("on_sigterm", ["-", "'exit 143'"])
def test_job_that_stops_its_own_daemon_is_a_success(on_sigterm: str) -> None:
    write("daemon", f"trap {on_sigterm} TERM; echo $$ >pid; while :; do sleep 0.05; done")
    script = """(sh daemon &)
        until [ -e go ]; do sleep 0.05; done
        kill $(cat pid)
        while [ -e /proc/$(cat pid) ]; do sleep 0.05; done"""
    run = Run("--pid-file pid --restart never", sh(script))
    run.shown(state="running")

    write("go", "")

    run.ends(0)


def test_launcher_is_starting_until_its_child_is_named_and_stays_the_main_process() -> None:
    run = Run("--pid-file pid", sh(f"trap 'echo reloaded' HUP; {LEAVE_PROCESS}; {IDLE}"))
    child, launcher = int(run.line()), run.program()
    run.says("ready")
    assert run.shown(pid=launcher, state="starting") == 1

    os.kill(run.pid, SIGHUP)
    run.says("reloaded")

    write("pid", f"{child}\0")
    assert run.shown(pid=launcher, state="running", instance=1) == 0


def test_daemon_that_hangs_before_it_forks_is_killed_at_the_start_timeout() -> None:
    Run("--pid-file pid --start-timeout 1s").logged(
        "the pid file pid cannot be read", "did not write its pid file within --start-timeout", "restarted as instance 2")


def test_stop_request_ends_the_wait() -> None:
    run, daemon = waiting("--start-timeout 1h")
    assert run.end_by(SIGTERM) == 0 and not is_alive(daemon)


def test_signal_during_the_wait_reaches_the_daemon() -> None:
    run, daemon = waiting(script=f"(trap 'echo reloaded' HUP; {PRINT_OWN_PID}; {IDLE}) &")
    run.says("ready")
    os.kill(run.pid, SIGHUP)
    write("pid", str(daemon))
    run.says("reloaded")


@pytest.mark.parametrize(("command", "problem"), [
    (":", "cannot be read: No such file or directory"),
    (": >pid", "contains no pid"),
    ("echo -1 >pid", "contains no pid"),
    ("truncate -s 1G pid", "contains no pid"),
    ("mkfifo pid", "is not a regular file"),
    ("ln -s /dev/zero pid", "is not a regular file"),
])
def test_start_fails_if_the_file_never_holds_a_pid(command: str, problem: str) -> None:
    subprocess.check_call(sh(command))
    run = Run("--pid-file pid --start-timeout 3s --restart never", sh(LEAVE_PROCESS))
    daemon = int(run.line())
    run.ends(124, f"the pid file pid {problem}")
    assert not is_alive(daemon)


def test_stale_file_gets_no_bystander_signalled() -> None:
    bystander = cleanup.enter_context(subprocess.Popen(["sleep", "1000"]))
    cleanup.callback(bystander.kill)
    write("pid", f"{bystander.pid}\n")

    run = Run("--pid-file pid --start-timeout 3s", sh(LEAVE_PROCESS))
    run.logged(f"names pid {bystander.pid}, which is not a running process of the program", "restarted as instance 2")
    run.end_by(SIGTERM)

    assert bystander.poll() is None


def test_process_of_the_check_is_not_adopted() -> None:
    check = "--check 'echo $$ >pid; exec sleep 1000' --check-start 3s"
    run = Run(f"--pid-file pid {check} --restart never", sh(LEAVE_PROCESS))
    run.ends(124, "which is not a running process of the program")


def test_symbolic_link_to_the_file_is_followed() -> None:
    Path("pid").symlink_to("real")
    run, daemon = waiting()
    write("real", f"{daemon}\nmore lines\n")
    assert run.shown(pid=daemon, state="running") == 0
