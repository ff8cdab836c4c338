"""The arguments of `register`, the store, and calls at the wrong time."""

import re

import pytest
from harness.basics import read, require
from harness.packages import corosync_libsam
from harness.paths import REPOSITORY
from harness.python_package import run_python
from harness.servers import IS_ROOT

# Prints the exception that each statement raises, and then whether the program is still in its first process.
ATTEMPT = """
def attempt(*statements):
    pid = os.getpid()
    for statement in statements:
        try:
            exec(statement, globals())
            say("no error")
        except Exception as error:
            say(f"{type(error).__name__}: {error}")
    say("same process" if os.getpid() == pid else "forked")
"""


def assert_errors(expected, before="", env=None):
    """Runs each key of `expected`, whose value is the beginning of the error."""
    run = run_python(f"{ATTEMPT}\n{before}\nattempt(*{list(expected)})", env)
    for statement, beginning in expected.items():
        assert run.line().startswith(beginning), statement
    run.says("same process")
    return run


def test_bad_argument_raises_before_anything_forks():
    errors = {
        "'2'": "TypeError: interval must be a number of seconds or a timedelta, not str",
        "True": "TypeError: interval",
        "0": "ValueError: interval must be from 0.001 to 2147483 seconds, not 0",
        "-1": "ValueError: interval",
        "float('nan')": "ValueError: interval",
        "float('inf')": "ValueError: interval",
        "10**400": "ValueError: interval",
        "timedelta(days=25)": "ValueError: interval",
        "1, recovery='never'": "ValueError: recovery must be one of 'restart', 'quit', not 'never'",
        "1, quorum='no'": "TypeError: quorum must be True or False",
        "1, warn_signal='USR1'": "TypeError: warn_signal must be an int",
        "1, warn_signal=65": "ValueError: warn_signal",
        "1, hang_signal=0": "ValueError: hang_signal",
        "1, name=b'shop'": "TypeError: name",
        "1, name='a\\0b'": "ValueError: name",
        "1, log='file'": "ValueError: log",
        "1, notify=[]": "ValueError: notify",
        "1, standby=1": "TypeError: standby",
        "1, restart_limit=5": "TypeError: restart_limit must be a pair (restarts, window)",
        "1, restart_limit=(0, 60)": "ValueError: the restarts of restart_limit",
        "1, restart_limit=(5, 1.5)": "ValueError: the window of restart_limit must be a whole number",
        "1, restart_delay=(2, 1)": "ValueError: restart_delay",
        "1, restart_delay=(0, 1)": "ValueError: restart_delay",
        "1, core_grace=86401": "ValueError: core_grace",
        "1, start_timeout=0": "ValueError: start_timeout",
        "1, priority=100": "ValueError: priority",
        "1, priority='high'": "ValueError: priority",
    }
    calls = {f"sam.register({arguments})": error for arguments, error in errors.items()}

    assert_errors(calls, before="from datetime import timedelta")


def test_invalid_variable_is_named():
    error = "Error: cannot register: a variable is invalid, as the log explains: SAM_LOG='stderr', SAM_STANDBY='maybe'"

    assert_errors({"sam.register(1)": error}, env={"SAM_STANDBY": "maybe"}).logged('SAM_STANDBY is "maybe", expected')


def test_privileged_interpreter_refuses_arguments_that_the_library_would_ignore():
    require(IS_ROOT, "only root can give a program rights, or become another user")
    # The kernel treats a program as privileged if its real and effective groups differ.
    become_privileged = "if os.getegid() == 0: os.setegid(65534); os.execv(sys.executable, [sys.executable, *sys.argv])"

    assert_errors({"sam.register(1, name='shop')": "Error: cannot set name"}, before=become_privileged)


def test_every_method_of_the_rust_builder_is_an_argument():
    builder = read(REPOSITORY / "libsam/src/api/supervisor.rs")
    methods = set(re.findall(r"pub fn (\w+)\((?:mut )?self,", builder))

    run = run_python("say(*sam.register.__kwdefaults__)")

    assert set(run.output().split()) == methods


def test_arguments_reach_the_library_and_not_the_children():
    run = run_python("""
        from datetime import timedelta

        # A fork handler in C sees the variables while they are set.
        libc = ctypes.CDLL(None)
        show = ctypes.CFUNCTYPE(None)(lambda: libc.system(b"echo $(env | grep ^SAM_ | LC_ALL=C sort)"))
        getattr(libc, "__register_atfork")(show, None, None, None)

        del os.environ["SAM_LOG"]
        with sam.register(
            timedelta(seconds=40.03), name="shop", log="stderr", log_time=False, restart_limit=(5, timedelta(minutes=1)),
            restart_delay=(0.0001, 4.03), restart_reset=30, restart_early=True, standby=False, kill_group=True,
            hang_signal=signal.SIGABRT, hang_grace=3, core_grace=4, debug_hold=True, forward_signals=True,
            notify="readiness", priority="off", start_timeout=90, shutdown_time=8, worker_wait=0,
        ):
            os.system("echo children see $(env | grep ^SAM_)")
            time.sleep(1000)
    """, {"SAM_CORE_GRACE": "5s"})

    assert run.line().split() == [
        "SAM_CORE_GRACE=5s", "SAM_DEBUG_HOLD=1", "SAM_FORWARD_SIGNALS=1", "SAM_HANG_GRACE=3000ms", "SAM_HANG_SIGNAL=6",
        "SAM_KILL_GROUP=1", "SAM_LOG=stderr", "SAM_LOG_TIME=0", "SAM_NAME=shop", "SAM_NOTIFY=ready", "SAM_PRIORITY=off",
        "SAM_RESTART_DELAY=1ms..4030ms", "SAM_RESTART_EARLY=1", "SAM_RESTART_LIMIT=5/60000ms",
        "SAM_RESTART_RESET=30000ms", "SAM_SHUTDOWN_TIME=8000ms", "SAM_STANDBY=0", "SAM_START_TIMEOUT=90000ms",
        "SAM_WORKER_WAIT=0ms",
    ]
    run.says("children see SAM_CORE_GRACE=5s")
    run.shown(program="shop", interval_ms=40030)


@pytest.mark.parametrize(("arguments", "env", "instances"), [
    ("recovery='quit'", {}, "1"),
    ("restart_limit=(1, 60), restart_delay=(0, 0)", {}, "1 2"),
    ("restart_limit=(1, 60)", {"SAM_RESTART_LIMIT": "2/60"}, "1 2 3"),
])
def test_supervisor_gives_up_with_the_status_of_the_last_instance(arguments, env, instances):
    run = run_python(f"""
        with sam.register(None, {arguments}) as instance:
            say(instance.id)
            sys.exit(7)
    """, env)

    assert run.output().split() == instances.split()
    run.ends(7)


@pytest.mark.parametrize(("env", "warnings"), [({}, 0), ({"SAM_CORE_GRACE": "30"}, 1)])
def test_only_a_variable_can_lack_its_unit(env, warnings):
    run = run_python("""
        with sam.register(None, core_grace=0.03, hang_grace=30, restart_limit=(1, 60)):
            sys.exit(7)
    """, env)

    run.ends(7, "restarted")
    assert run.log().count("add a unit") == warnings


def test_instances_inherit_memory_but_not_buffered_output_or_random_numbers():
    run = run_python("""
        import random

        print("from Python")
        ctypes.CDLL(None).puts(b"from C")
        model = ["loaded"]
        with sam.register(None) as instance:
            print(*model, random.getrandbits(64))
            model.clear()
            sys.exit(3 - instance.id)
    """)

    once, _, rest = run.output().partition("loaded")
    assert once == "from Python\nfrom C\n"
    assert len({int(number) for number in rest.split("loaded")}) == 3


def test_store_survives_a_restart():
    run = run_python("""
        with sam.register(None) as instance:
            say(instance.restore())
            if instance.id < 4:
                instance.store([b"a\\0b\\0", memoryview(bytearray(b"x-y"))[::2], b""][instance.id - 1])
                os.kill(os.getpid(), signal.SIGKILL)
    """)

    run.says("None", r"b'a\x00b\x00'", "b'xy'", "None")


def test_forked_worker_restores_whole_records_while_the_instance_stores():
    run = run_python("""
        records = [b"a" * 20000, b"b" * 10, b"c" * 3000]
        with sam.register(None, recovery="quit") as instance:
            instance.store(records[0])
            worker = os.fork()
            if worker == 0:
                say(sum(instance.restore() not in records for _ in range(50000)), "mixed")
                os._exit(0)
            while not os.waitpid(worker, os.WNOHANG)[0]:
                for record in records:
                    instance.store(record)
    """)

    assert run.output() == "0 mixed\n"


def test_wrong_calls_in_an_instance_raise():
    assert_errors({
        "sam.register(1)": "Error: cannot register twice",
        "instance.heartbeat()": "Error: cannot send a heartbeat before",
        "with instance.suspended(): pass": "Error: cannot suspend",
        "instance.store('text')": "TypeError",
        "instance.store(5)": "TypeError",
        "instance.store(None)": "TypeError",
        "assert instance.restore() == b'kept'": "no error",
        "instance.checked_by(True)": "TypeError: the health check must be callable",
        "instance.checked_by(bool)": "ValueError: a health check needs an interval",
        "instance.mark_failed()": "Error: cannot mark the program as failed: that needs register(cmap=True)",
        "instance.__enter__()": "no error",
        "with instance: pass": "Error: cannot enter",
        "instance.__exit__(None, None, None)": "no error",
        "with instance as again: pass": "Error: cannot start health checking: supervision has ended",
        "instance.store(b'late')": "Error: cannot store the data: supervision has ended",
    }, before="instance = sam.register(None); instance.store(b'kept')")


def test_other_threads_are_refused_by_name():
    run = run_python(ATTEMPT + """
done = threading.Event()
thread = threading.Thread(target=done.wait, name="mailer")
thread.start()
attempt("sam.register(1)")

done.set()
thread.join()
attempt("sam.register(1)")
""")

    assert run.line().startswith("Error: cannot register while other threads run (mailer)")
    run.says("same process", "no error", "forked")


def test_running_event_loop_is_refused():
    assert_errors({"asyncio.run(main())": "Error: cannot register in a running event loop"},
                  before="async def main(): sam.register(1)")


def test_register_can_be_repeated_after_a_system_error():
    run = run_python(ATTEMPT + """
import resource

limits = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (4, limits[1]))
attempt("sam.register(1, name='shop')")

resource.setrlimit(resource.RLIMIT_NOFILE, limits)
os.system("echo name $SAM_NAME")
attempt("sam.register(2)", "sam.register(1, name='shop')")
""")

    run.says("OSError: [Errno 24] cannot register: Too many open files", "same process", "name")
    assert "same arguments" in run.line()
    run.says("no error", "forked")


def test_own_library_is_used_even_if_that_of_corosync_is_loaded():
    run = run_python("with sam.register(60): time.sleep(1000)", {"LD_PRELOAD": str(corosync_libsam())})

    # sam-status does not list the programs of corosync's libsam.
    run.shown(state="running")
