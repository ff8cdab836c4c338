"""With --keep-leftovers, only the main process is ended, and a kept process never stands in for it."""

import ctypes
import os
import re
import select
import time
from pathlib import Path
from signal import SIGCONT, SIGINT, SIGKILL, SIGTERM, SIGUSR1, SIGUSR2

import pytest
from harness.basics import PATIENCE, capture, cleanup, read, require, sh, wait_for
from harness.paths import HERE, PYTHON, SAM_RUN
from harness.processes import (
    children,
    is_alive,
    name_of,
    parent_of,
    send,
    stop,
    wait_for_end,
)
from harness.run import AGENT, GUARD, SUPERVISOR, Run
from harness.servers import IS_ROOT
from harness.terminal import Terminal

from .restarting import restart

SERVER = [PYTHON, "-S", f"{HERE}/job_server.py"]
KEEPING = "keeping what the program left behind: "


class Instance:
    """The processes of the instance of job_server.py that has printed `line`."""

    def __init__(self, run, line=None):
        self.run = run
        self.supervisor = run.pid
        self.main, *self.jobs = map(int, (line or run.line()).split()[-3:])
        run.shown(pid=self.main, state="running")

        self.agent = parent_of(self.main)
        while name_of(self.agent) != "sam-agent":
            self.agent = parent_of(self.agent)
        self.guard = parent_of(self.agent)

    def end(self, how):
        if how in ["exit", "crash"]:
            # An earlier exit would be a failed start.
            time.sleep(1.5)
            os.kill(self.main, SIGTERM if how == "exit" else SIGKILL)
        elif how == "hang":
            os.kill(self.main, SIGUSR1)
        elif how == "frozen agent":
            stop(self.agent)
        elif how == "restart":
            assert restart(self.run, "--no-wait").returncode == 0
        elif how == "stop":
            os.kill(self.supervisor, SIGTERM)
        elif "+" in how:
            self.kill_together([getattr(self, name) for name in how.split("+")])
        else:
            os.kill(getattr(self, how), SIGKILL)

    def kill_together(self, victims):
        """Kills the victims so that the survivor cannot leave the cleanup to one that is about to die."""
        # The guard would exit as soon as the agent is dead. It is not stopped otherwise, because the supervisor's death
        # sends a stopped guard SIGHUP and SIGCONT (_exit(2)), and the agent would pass SIGHUP on to the program.
        if self.agent in victims:
            stop(self.guard)

        # The agent would wait only briefly for a supervisor that outlives the guard.
        for pid in [self.agent, self.supervisor, self.guard]:
            if pid in victims:
                os.kill(pid, SIGKILL)
                wait_for_end(pid)

        if self.guard not in victims:
            send(SIGCONT, [self.guard])

    def assert_only_jobs_survive(self):
        wait_for_end(self.main, self.agent, self.guard)
        assert all(map(is_alive, self.jobs))


def start(options="", modes="", **more):
    require(IS_ROOT or "setuid" not in modes, "only root can become another user")
    os.chmod(".", 0o777)
    pid_file = "--pid-file pid" if "daemon" in modes else ""
    # This parent is kept, and never reaps the main process.
    wrapper = sh('"$@" & exec sleep 1000') if "mainpid" in modes else []
    return Run(f"--keep-leftovers {pid_file} {options}", [*wrapper, *SERVER, *modes.split()], **more)


@pytest.mark.parametrize("victim", ["guard", "agent"])
def test_line_about_kept_processes_follows_the_log_settings(victim):
    run = start(env={"SAM_LOG_TIME": "1"})

    Instance(run).end(victim)

    run.logged(KEEPING)
    assert re.search(rf"\d\d:\d\d:\d\d sam\[{run.pid}\]: {KEEPING}", run.log())


@pytest.mark.parametrize(("how", "options", "modes"), [
    ("exit", "", ""),
    ("exit", "", "daemon"),
    ("crash", "", ""),
    ("restart", "--stop-timeout 1h", ""),
    ("restart", "--stop-timeout 200ms", "deaf"),
    ("hang", "--watchdog -i 2s", ""),
    ("hang", "--watchdog -i 2s", "deaf"),
    ("hang", "--check 'rm beat' -i 2s", ""),
    ("hang", "--check 'rm beat' -i 2s", "deaf daemon"),
    ("frozen agent", "--watchdog -i 2s", ""),
    *[(victims, "", modes) for victims in ["guard", "agent", "guard+agent"] for modes in ["", "setuid", "daemon", "mainpid"]],
])
def test_jobs_of_all_instances_survive_a_restart(how, options, modes):
    run = start(options, modes)
    earlier = Instance(run)
    earlier.end("agent")
    current = Instance(run)

    current.end(how)

    line = run.line()
    assert not is_alive(current.main)
    Instance(run, line)
    earlier.assert_only_jobs_survive()
    current.assert_only_jobs_survive()
    assert not re.search("could not|has not exited yet|guess", run.log())
    if how != "guard+agent":
        run.logged(*[f"(pid {job})" for job in current.jobs])
        assert run.log().count(KEEPING) == 2

    send(SIGTERM, current.jobs)
    wait_for("the jobs to be reaped", lambda: not any(os.path.exists(f"/proc/{job}") for job in current.jobs))


@pytest.mark.parametrize(("how", "options", "modes", "code"), [
    ("stop", "--stop-timeout 1h", "", 0),
    ("stop", "--stop-timeout 200ms", "deaf", -SIGKILL),
    ("hang", "--restart never --watchdog -i 2s", "deaf", -SIGKILL),
    ("guard+agent", "--restart never", "mainpid", -SIGKILL),
    ("supervisor", "", "", -SIGKILL),
    *[(victims, "", "deaf daemon", -SIGKILL) for victims in ["supervisor", "supervisor+guard", "supervisor+agent"]],
])
def test_jobs_but_no_files_survive_the_end_of_sam_run(how, options, modes, code):
    run = start(options, modes)
    instance = Instance(run)
    socket = Path(re.search("NOTIFY_SOCKET=([^\0]*)", read(f"/proc/{instance.main}/environ"))[1])
    assert socket.exists()

    instance.end(how)

    run.ends(code)
    assert "supervisor" in how or not is_alive(instance.main)
    instance.assert_only_jobs_survive()
    assert not socket.parent.exists() and "has not exited yet" not in run.log()


@pytest.mark.parametrize("how", ["guard", "agent", "guard+agent"])
@pytest.mark.parametrize("modes", ["daemon", "mainpid"])
def test_main_process_is_killed_without_pidfds(without_pidfd, how, modes):
    run = start("", modes, sam_run=without_pidfd)
    instance = Instance(run)

    instance.end(how)

    Instance(run)
    instance.assert_only_jobs_survive()


@pytest.mark.parametrize("how", ["crash", "restart", "stop", "guard", "agent", "guard+agent", "supervisor"])
def test_running_check_is_not_kept(how):
    check = 'mkdir passed && exit; trap "" TERM; setsid sleep 1000 & echo $PPID $$ $! >checks; wait'
    run = start(f"-i 1h --check-every 100ms --check '{check}'")
    instance = Instance(run)
    checks = [int(pid) for pid in wait_for("a check", lambda: read("checks")).split()]

    instance.end(how)

    wait_for_end(*checks)
    instance.assert_only_jobs_survive()
    assert not any(f"(pid {pid})" in run.log() for pid in checks)


def test_supervisor_adopts_no_login_that_proc_hides():
    limited = ["setpriv", "--bounding-set", "-all,+kill,+setuid,+dac_override"]
    require(capture(*limited, "true").returncode == 0, "cannot drop capabilities")
    run = start("", "setuid", sam_run=[*limited, SAM_RUN])
    instance = Instance(run)
    # The supervisor would adopt only a single candidate.
    os.kill(instance.jobs.pop(0), SIGKILL)

    instance.end("restart")

    Instance(run)
    instance.assert_only_jobs_survive()


def next_instance_beside_a_job_that_sends(message, options):
    run = start(f"--notify-access all {options}")
    first = Instance(run)
    first.end("restart")
    second = Instance(run)

    Path("message").write_text(message)
    os.kill(first.jobs[0], SIGUSR2)
    run.says("talking")
    return second


def test_heartbeats_of_a_kept_job_hide_no_hang():
    instance = next_instance_beside_a_job_that_sends("WATCHDOG=1", "--watchdog -i 2s")

    instance.end("hang")

    instance.run.logged("silent for", "restarted as instance 3")


def test_shutdown_of_a_kept_job_does_not_end_the_next_instance():
    instance = next_instance_beside_a_job_that_sends("STOPPING=1", "--stop-timeout 500ms")

    time.sleep(1)

    status = instance.run.status()
    assert (status["pid"], status["state"]) == (instance.main, "running")


@pytest.mark.parametrize("how", ["restart", "guard", "agent", "guard+agent"])
def test_next_instance_gets_the_terminal(how):
    terminal = Terminal([SAM_RUN, "--keep-leftovers", "--", *SERVER])
    terminal.see("pids")
    first = Instance(terminal.run, terminal.see("\n"))

    first.end(how)
    terminal.see("pids")
    second = Instance(terminal.run, terminal.see("\n"))
    assert os.tcgetpgrp(terminal.terminal) == second.main
    terminal.type("\x03", "^C")

    terminal.run.ends(-SIGINT)
    first.assert_only_jobs_survive()


def test_terminal_is_taken_back_from_a_grandchild():
    script = "(sleep 1000 & exec setsid sh -c 'echo detached; exec sleep 1000') & exec sleep 1000"
    terminal = Terminal([SAM_RUN, "--keep-leftovers", "--", *sh(script)])
    terminal.see("detached")

    assert restart(terminal.run).returncode == 0

    assert os.tcgetpgrp(terminal.terminal) == terminal.run.status()["pid"]


@pytest.mark.parametrize(("options", "end"), [
    ("", "exit 0"),
    ("", "exit 1"),
    ("--pid-file wrong --start-timeout 2s", "sleep 1.2"),
    ("--pid-file wrong --start-timeout 2s", "wait"),
    ("--pid-file wrong --check false --check-start 1s -i 1s", "wait"),
])
def test_daemon_of_a_failed_start_does_not_multiply(options, end):
    run = Run(f"--keep-leftovers {options}", sh(f"setsid sleep 1000 & echo $!; {end}"))

    first, _second = int(run.line()), int(run.line())

    assert not is_alive(first) and KEEPING not in run.log()


def test_stop_ends_a_daemon_that_has_not_written_its_pid_file_yet():
    run = Run("--keep-leftovers --pid-file pid", sh("setsid sleep 1000 & echo $!"))
    daemon = int(run.line())

    run.end_by(SIGTERM)

    assert not is_alive(daemon)
    run.logged("keeping nothing, because the pid file has not named the main process")


def watch_reads(path):
    """Returns a descriptor that becomes readable when some process has read data from the file."""
    in_access = 1
    libc = ctypes.CDLL(None)
    events = libc.inotify_init1(os.O_CLOEXEC)
    require(events >= 0, "inotify is not available")
    cleanup.callback(os.close, events)
    require(libc.inotify_add_watch(events, os.fsencode(path), in_access) >= 0, "inotify is not available")
    return events


def test_pid_file_that_is_written_after_the_time_for_the_start_still_counts():
    Path("pid").touch()
    reads = watch_reads("pid")
    script = "sleep 1000 & echo $!; sleep 1; echo $$ >pid; exec sleep 1000"
    run = Run("--keep-leftovers --pid-file pid --check true --check-start 100ms", sh(script))
    job = int(run.line())
    agent = parent_of(parent_of(job))

    wait_for("a read of the pid", lambda: select.select([reads], [], [], 0)[0])
    wait_for("the agent to reap the reader", lambda: "sam-pid-file" not in map(name_of, children(agent)))
    run.end_by(SIGTERM)

    assert is_alive(job)


@pytest.mark.parametrize("killed", [SUPERVISOR, GUARD, AGENT])
def test_death_of_sam_run_ends_a_daemon_that_has_not_written_its_pid_file_yet(killed):
    run = Run("--keep-leftovers --pid-file pid", sh("trap '' TERM; setsid sleep 1000 & echo $!"))
    daemon = int(run.line())
    wait_for("the exit of the launcher", lambda: name_of(parent_of(daemon)) == "sam-agent")
    agent = parent_of(daemon)
    wait_for("the launcher to be reaped", lambda: "sh" not in map(name_of, children(agent)))

    os.kill([run.pid, parent_of(agent), agent][killed], SIGKILL)

    wait_for_end(daemon)


def test_stop_during_a_handover_ends_the_successor():
    script = "echo $$ >pid; sleep 1000 & echo $!; sleep 1000 & echo $!; echo $$; sleep 1.5"
    run = Run("--keep-leftovers --pid-file pid", sh(script))
    successor, job, first = (int(run.line()) for _ in range(3))
    wait_for_end(first)
    run.shown(state="starting")

    os.kill(run.pid, SIGTERM)
    wait_for("the stop", lambda: run.status()["state"] != "starting")
    Path("pid").write_text(f"{successor}\n")

    run.process.wait(PATIENCE)
    assert not is_alive(successor) and is_alive(job)


def test_restarts_with_kept_jobs_use_up_nothing():
    run = Run("--keep-leftovers --restart-delay 0", sh("sleep 1000 & echo $$ $! $NOTIFY_SOCKET; exec sleep 1000"))
    jobs, usage = [], {}

    for number in range(1, 221):
        main, job, socket = run.line().split()
        jobs.append(int(job))
        run.shown(pid=int(main), state="running")
        assert list(Path(socket).parent.iterdir()) == [Path(socket)]
        if number in [20, 220]:
            # The supervisor opens its last descriptors after it has started the instance.
            wait_for("an idle supervisor", lambda: ") S " in read(f"/proc/{run.pid}/stat"))
            memory_kib = int(re.search(r"VmData:\s*(\d+)", read(f"/proc/{run.pid}/status"))[1])
            usage[number] = len(os.listdir(f"/proc/{run.pid}/fd")), memory_kib

        agent = parent_of(int(main))
        if number % 3 == 0:
            assert restart(run, "--no-wait").returncode == 0
        else:
            os.kill(agent if number % 3 == 1 else parent_of(agent), SIGKILL)

    assert usage[220] == usage[20]
    assert all(map(is_alive, jobs))
    send(SIGKILL, jobs)
    wait_for("only the guard to remain", lambda: len(children(run.pid)) == 1)


def test_listen_is_refused_before_the_socket_is_opened():
    run = Run(f"--keep-leftovers --listen {os.getcwd()}/socket")

    run.ends(125, "cannot be used with --listen: a kept process could take the clients")
    assert not os.path.exists("socket")


def test_sockets_of_a_service_manager_are_refused():
    manager = sh('LISTEN_PID=$$ LISTEN_FDS=1 exec "$@" 3</dev/null', SAM_RUN)

    Run("--keep-leftovers", sam_run=manager).ends(125, "cannot be used with the sockets of a service manager")


@pytest.mark.parametrize(("options", "value", "warning"), [
    ("", "0", "unless you use --keep-leftovers\n"),
    ("--keep-leftovers", "1", "because --keep-leftovers overrides it\n"),
    ("--keep-leftovers", "0", ""),
])
def test_sam_kill_group_gets_a_warning_if_it_contradicts_the_options(options, value, warning):
    run = Run(f"--restart never {options}", ["true"], {"SAM_KILL_GROUP": value, "SAM_LOG": "off"})

    run.ends(0, warning)
    assert bool(run.log()) == bool(warning)
