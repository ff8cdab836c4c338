"""How the program is started, when it is restarted, and how sam-run exits."""

import os
import re
import resource
import shutil
import signal
import subprocess
import time
from signal import SIGKILL, SIGUSR1, SIGUSR2

import pytest
from harness.basics import read, require, sh, wait_for
from harness.network import free_port
from harness.paths import PYTHON, REPOSITORY, SAM_RUN
from harness.processes import wait_for_end
from harness.run import GUARD, IDLE, PROGRAM, SLEEP, Run, Served, public_copy, run_as
from harness.servers import NOBODY, write


def test_program_starts_as_it_would_without_sam_run() -> None:
    require(shutil.which("ps"), "ps is not installed")
    view = ("import os, sys\n"
            "status = open('/proc/self/status').read().splitlines()\n"
            "keep = ('SigBlk', 'SigIgn', 'ShdPnd', 'SigPnd', 'Uid', 'CapEff', 'NoNewPrivs', 'Seccomp')\n"
            "own = {'_', 'SHLVL', 'LC_CTYPE', 'LD_LIBRARY_PATH'}\n"
            "fds = sorted((int(fd), os.readlink(f'/proc/self/fd/{fd}')) for fd in os.listdir('/proc/self/fd') "
            "if os.path.exists(f'/proc/self/fd/{fd}') and fd != '1')\n"
            "print([line for line in status if line.startswith(keep)], fds, os.umask(0), os.getcwd(), "
            "os.getsid(0) == int(sys.argv[1]), open('/proc/self/oom_score_adj').read(), "
            "os.nice(0), sorted((name, value) for name, value in os.environ.items() if name not in own))\n")

    def prepare() -> None:
        for sign in [signal.SIGCHLD, SIGUSR2, signal.SIGPIPE]:
            signal.signal(sign, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_SETMASK, [SIGUSR1, signal.SIGALRM])
        os.dup2(os.open("/dev/zero", os.O_RDONLY), 7)
        os.close(0)
    environment = {"SAM_RESTART_LIMIT": "9/9", "SAM_NAME": "x", "SAM_CLI": "kept", "WATCHDOG_USEC": "5",
                   "LISTEN_FDS": "1", "LISTEN_PID": "1", "WATCHDOG_PID": "1", "NOTIFY_SOCKET": "@nobody"}
    script = "grep ^Sig[BI] /proc/self/status; exec \"$0\" -S -c \"$1\" $(ps -o sid= -p $$)"

    def view_with(options: str | None, variables: dict[str, str]) -> str:
        output = Run(options, ["sh", "-c", script, PYTHON, view], variables, preexec_fn=prepare).output()
        return re.sub(r"\('(NOTIFY_SOCKET|SAM_LOG)', '[^']*'\)(, )?|\(2, '[^']*'\)", "", output)
    plain = view_with(None, {"SAM_CLI": "kept"})
    for options in ["--restart=never", "--restart=on-failure"]:
        supervised = view_with(options, {**environment, "SAM_LOG": "off"})
        assert plain and supervised == plain, plain + supervised


def test_program_gets_variables_of_its_own() -> None:
    run = Served(f"--watchdog --ready --listen 127.0.0.1:{free_port()} -i 9s", env={"SAM_STANDBY": "0"})
    assert run.variables["WATCHDOG_PID"] == run.variables["LISTEN_PID"] == str(run.first), run.variables
    assert run.variables["WATCHDOG_USEC"] == "9000000" and run.variables["LISTEN_FDS"] == "1", run.variables
    assert not [name for name in run.variables if name.startswith("SAM_")], run.variables


def test_invalid_variable_is_named_with_its_accepted_forms() -> None:
    run = Run("--quorum", env={"SAM_RESTART_LIMIT": "many"})
    run.ends(125, 'sam-run: SAM_RESTART_LIMIT is "many", expected N/TIME, such as 5/60')


@pytest.mark.parametrize("options", ["", "--ready", "--check true"])
def test_exit_status_is_that_of_the_program(options: str) -> None:
    for script, code in [("exit 0", 0), ("exit 7", 7), ("kill -SEGV $$", -11), ("kill -KILL $$", -9)]:
        Run(f"--restart=never {options}", sh(script)).ends(code)


@pytest.mark.parametrize("options", ["", "--restart=on-failure", "--watchdog"])
def test_program_that_cannot_be_executed_is_not_restarted(options: str) -> None:
    Run(options, ["/nonexistent"]).ends(127)
    Run(options, ["/etc/passwd"]).ends(126)
    Run(options, ["sleep 5"]).ends(127, "without quotes")


@pytest.mark.parametrize(("damage", "repair"), [
    ("chmod -x bin/program", "chmod +x bin/program"),
    ("mv bin old", "mv old bin"),
    ("sed -i s,/bin/sh,/nonexistent, bin/program", "sed -i s,/nonexistent,/bin/sh, bin/program"),
])
def test_program_that_cannot_be_executed_for_a_moment_is_tried_again(damage: str, repair: str) -> None:
    os.mkdir("bin")
    os.chmod(write("bin/program", f"#!/bin/sh\n{IDLE}\n"), 0o755)
    run = Run("--restart-delay 10ms..100ms", [os.path.abspath("bin/program")])
    run.says("ready")
    subprocess.check_call(sh(damage))
    os.kill(run.program(), SIGKILL)
    run.logged("cannot execute", "restarted as instance 4")
    subprocess.check_call(sh(repair))
    run.says("ready")


def test_program_that_was_removed_is_tried_until_the_restart_limit() -> None:
    run = Run("--restart-limit 3/1min", [shutil.copy(shutil.which("sleep"), os.getcwd()), "1000"])
    main = run.program()
    os.remove("sleep")
    os.kill(main, SIGKILL)
    run.ends(127)


def test_program_is_tried_again_when_the_limit_of_processes_was_reached_for_a_moment() -> None:
    # A user without other processes.
    user = ["setpriv", "--reuid=65533", "--regid=65533", "--clear-groups"]
    run = run_as(user, "--restart-delay 50ms", SLEEP)
    prlimit, most = [*user, "prlimit", f"--pid={run.pid}"], resource.getrlimit(resource.RLIMIT_NPROC)[1]
    # First the supervisor cannot fork, then the guard, then the agent.
    for limit in [1, 2, 3]:
        first, seen = run.chain(), len(run.log())
        subprocess.check_call([*prlimit, f"--nproc={limit}:"])
        os.kill(first[PROGRAM], SIGKILL)
        wait_for_end(first[GUARD])
        # The log is written by a process of its own, which cannot be made either.
        time.sleep(0.5)
        subprocess.check_call([*prlimit, f"--nproc={'unlimited' if most == resource.RLIM_INFINITY else most}:"])
        wait_for("the reason in the log", lambda seen=seen: re.search("unavailable|EAGAIN", run.log()[seen:]))
    run.program()


@pytest.mark.parametrize(("options", "script"), [
    ("", "kill -SEGV $$"),
    ("--restart=on-failure", "exit 98"),
    ("--check true", "sleep 0.02; exit 1"),
])
def test_crash_loop_slows_down_whatever_the_time_to_the_crash(options: str, script: str) -> None:
    begin = time.monotonic()
    Run(options, sh(script)).logged("restarted as instance 12")
    # The sum of 1, 2, 4 .. 1024 ms.
    assert time.monotonic() - begin >= 2, time.monotonic() - begin


def test_restart_limit_that_the_delays_never_reach_is_told_at_the_start() -> None:
    Run("--restart-limit 20/10s").logged("too long to ever reach the limit")


def test_clean_exit_ends_on_failure_and_a_failure_restarts() -> None:
    run = Run("--restart=on-failure", sh("echo x >>count; [ $(wc -l <count) = 3 ] || exit 4"))
    run.ends(0, "exited 0")
    assert run.log().count("exited 4") == 2


@pytest.mark.parametrize("options", ["", "--check true"])
def test_exit_status_0_is_restarted_with_always(options: str) -> None:
    run = Run(options, sh("sleep 0.3; exit 0"))
    run.logged(f"for good: `kill {run.pid}` does", "restarted as instance 3")


def test_exit_status_0_is_restarted_with_always_although_a_child_is_left() -> None:
    # The supervisor would wait for an interval whether the program goes on in its child.
    Run("--check true -i 1h", sh("(while :; do sleep 1; done) & exit 0")).logged("restarted as instance 3")


def test_each_instance_finds_its_descriptors_as_the_first_one_did() -> None:
    # Shows its state, and leaves another.
    program = ("import fcntl, os, signal, socket\n"
               "listener, fds = socket.socket(fileno=3), [0, 1, 2, 3]\n"
               "state = [fcntl.fcntl(fd, fcntl.F_GETFL) for fd in fds]\n"
               "with socket.create_connection(listener.getsockname()): listener.accept()\n"
               "print(state, os.read(0, 100), flush=True)\n"
               "for fd in fds: fcntl.fcntl(fd, fcntl.F_SETFL, os.O_NONBLOCK | os.O_APPEND)\n"
               "listener.listen(0)\n"
               "listener.shutdown(socket.SHUT_RDWR)\n"
               "os.kill(os.getpid(), signal.SIGKILL)\n")
    file = os.open(write("input", "first line\nsecond line\n"), os.O_RDWR)
    os.lseek(file, 6, os.SEEK_SET)
    run = Run(f"--listen 127.0.0.1:{free_port()} --restart-limit 2/1h", [PYTHON, "-c", program], stdin=file)
    lines = run.output().splitlines()
    assert len(lines) == 3 and len(set(lines)) == 1 and "b'line\\nsecond" in lines[0], lines


def test_next_instance_starts_in_the_folder_that_has_the_name_now() -> None:
    subprocess.check_call(sh("mkdir one two && ln -s one current"))
    run = Run("", sh("pwd -P; sleep 1000"), {"PWD": os.path.abspath("current")}, cwd="current")
    run.says(os.path.realpath("one"))
    subprocess.check_call(sh("ln -sfn two current"))
    os.kill(run.program(), SIGKILL)
    run.says(os.path.realpath("two"))


@pytest.mark.parametrize("options", ["--restart=never", "--restart=on-failure"])
def test_setuid_program_works(options: str) -> None:
    assert run_as(NOBODY, options, [public_copy("id", 0o4755), "-u"]).output() == "0\n"


@pytest.mark.parametrize("options", ["", "--restart on-failure", "--check true"])
def test_listed_exit_code_is_final_and_others_are_not(options: str) -> None:
    run = Run(f"{options} --no-restart-on 2,78", sh("echo x >>count; [ $(wc -l <count) = 3 ] && exit 78; exit 1"))
    run.ends(78, "restarted as instance 3")


def test_worker_that_exits_with_0_after_each_job_is_neither_delayed_nor_failing() -> None:
    run = Run("", sh("echo x >>count; [ $(wc -l <count) = 5 ] && exec sleep 1000; sleep 1.5"))
    assert run.shown(instance=5, state="running", failing=False) == 0
    assert "restart delay)" not in run.log()


def test_program_that_exits_with_0_at_once_is_slowed_down_and_failing() -> None:
    run = Run("", ["true"])
    run.logged("instance 9 is started in")
    assert run.shown(failing=True) == 1


def test_first_restart_has_no_delay_unless_one_was_chosen() -> None:
    for options, is_delayed in [("", False), ("--restart-delay 1ms..10s", True)]:
        run = Run(options, ["false"])
        run.logged("instance 3 is started in")
        assert ("instance 2 is started in" in run.log()) == is_delayed


def test_value_after_a_switch_is_refused_and_an_unquoted_check_gets_a_warning() -> None:
    Run("--watchdog true").ends(125, "--watchdog takes no value")
    Run("--restart no --check test true").ends(0, "in quotes")
    run = Run(None, [SAM_RUN, "--restart=no", "echo", "log", "--", "file"], {"SAM_LOG": "off"})
    assert run.output() == "log -- file\n" and not run.log()


def test_restart_limits_of_the_container_guide_ride_out_an_outage_of_three_seconds() -> None:
    guide = read(f"{REPOSITORY}/docs/containers.md")
    options = re.search(r"`(--restart-limit .*?)`", guide)[1]
    variables = dict(word.split("=") for word in re.search(r"`(SAM_RESTART_LIMIT=.*?)`", guide)[1].split())
    program = sh(f"echo tried >&2; [ -e database ] || exit 1; {IDLE}")
    runs = [Run(options, program), Run("", program, variables)]
    for run in runs:
        run.logged("tried")

    time.sleep(3)
    write("database", "")

    for run in runs:
        run.says("ready")
