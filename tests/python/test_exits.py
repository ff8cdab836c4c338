"""What follows each way of leaving `with instance:`."""

import glob
import os
import signal

import pytest
from harness.basics import read, require
from harness.python_package import run_python
from harness.servers import IS_ROOT

BLOCKS = {
    "with": """
def main():
    with instance:
        step()
""",
    "async with": """
async def serve():
    async with instance:
        step()

def main():
    asyncio.run(serve())
""",
    "async with inside with": """
async def serve():
    async with instance:
        step()

def main():
    with instance:
        asyncio.run(serve())
""",
}


def leave_by(statement, block="with", interval=None):
    """Runs `statement` in the block of the first instance. Any later instance leaves the block normally."""
    return run_python(f"""
import atexit
atexit.register(say, "exit handler")
instance = sam.register({interval})

def keep_interpreter_alive():
    threading.Thread(target=time.sleep, args=[1000]).start()

def step():
    say("instance", instance.id)
    if instance.id == 1:
        {statement}
{BLOCKS[block]}
main()
""")


@pytest.mark.parametrize("block", BLOCKS)
@pytest.mark.parametrize("statement", ["pass", "sys.exit()", "sys.exit(0)"])
def test_planned_exit_is_not_restarted(statement, block):
    run = leave_by(statement, block)

    assert run.output() == "instance 1\nexit handler\n"
    run.ends(0)


@pytest.mark.parametrize("block", BLOCKS)
def test_exception_is_printed_and_restarts_even_if_a_thread_runs(block):
    run = leave_by("keep_interpreter_alive(); print('buffered'); {}['key']", block)

    assert run.output() == "instance 1\nbuffered\ninstance 2\nexit handler\n"
    run.ends(0, "in step", "KeyError: 'key'", "exited 1")


@pytest.mark.parametrize(("statement", "logged"), [
    ("sys.exit(3)", "exited 3"),
    ("sys.exit('out of stock')", "out of stock"),
    ("raise BaseException('panic')", "BaseException: panic"),
    ("sys.excepthook = lambda *_: os.write(2, b'own hook'); 1 / 0", "own hook"),
    ("sys.excepthook = None; 1 / 0", "exited 1"),
    ("sys.stderr.close(); sys.stdout = None; 1 / 0", "exited 1"),
])
def test_other_failure_restarts_even_if_a_thread_runs(statement, logged):
    run = leave_by(f"keep_interpreter_alive(); {statement}")

    assert run.output() == "instance 1\ninstance 2\nexit handler\n"
    run.ends(0, logged)


def test_keyboard_interrupt_that_nobody_sent_restarts_even_if_a_thread_runs():
    run = leave_by("keep_interpreter_alive(); raise KeyboardInterrupt", interval=1)

    assert run.output() == "instance 1\ninstance 2\nexit handler\n"
    run.ends(0, "KeyboardInterrupt")


def test_planned_exit_waits_for_threads_whose_heartbeats_are_ignored():
    run = run_python("""
        def finish():
            time.sleep(2.2)
            instance.heartbeat()
            say("finished")

        with sam.register(1) as instance:
            threading.Thread(target=finish).start()
    """)

    assert run.output() == "finished\n"
    run.ends(0)


WAITING = """
try:
    with sam.register(None) as instance:
        say(os.getpid())
        while instance.id == 1:
            time.sleep(0.01)
except KeyboardInterrupt:
    say("interrupted")
"""

CANCELLED = """
async def serve():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with instance:
        say(os.getpid())
        if instance.id == 1:
            await asyncio.sleep(1000)

instance = sam.register(60)
try:
    asyncio.run(serve())
except asyncio.CancelledError:
    say("interrupted")
"""

STOP_REQUESTS = pytest.mark.parametrize(("program", "number", "output", "status"), [
    (WAITING, signal.SIGTERM, [], -signal.SIGTERM),
    (WAITING, signal.SIGINT, ["interrupted"], 0),
    (CANCELLED, signal.SIGTERM, ["interrupted"], 0),
], ids=["SIGTERM", "KeyboardInterrupt", "CancelledError"])


@STOP_REQUESTS
def test_signal_to_the_supervisor_stops_the_program(program, number, output, status):
    run = run_python(program)
    assert run.line()

    assert run.end_by(number) == status
    assert run.output().split() == output


@STOP_REQUESTS
def test_signal_to_the_instance_restarts_the_program(program, number, output, status):
    run = run_python(program)
    first = int(run.line())

    os.kill(first, number)

    run.says(*output)
    assert int(run.line()) != first
    run.ends(0)


TEMPORARY_DIRECTORY = """
import atexit, tempfile

def main():
    directory = tempfile.TemporaryDirectory(dir=".", prefix="work")
    atexit.register(say, "inherited handler")
    instance = sam.register(1, {arguments})
    atexit.register(say, "own handler")
    say(instance.id, os.path.exists(directory.name))
    {before}
    try:
        with instance:
            if instance.id == 1:
                {statement}
    except {caught}:
        pass

main()
"""


def with_temporary_directory(statement, arguments="", before="", caught="()"):
    return run_python(TEMPORARY_DIRECTORY.format(statement=statement, arguments=arguments, before=before, caught=caught))


@pytest.mark.parametrize("case", [
    {"statement": "raise KeyboardInterrupt"},
    {"statement": "raise asyncio.CancelledError", "caught": "asyncio.CancelledError"},
    {"statement": "time.sleep(1000)", "arguments": "warn_signal=signal.SIGTERM",
     "before": "signal.signal(signal.SIGTERM, lambda *_: sys.exit())"},
], ids=["uncaught", "caught", "warned"])
def test_inherited_exit_handlers_do_not_run_before_a_restart(case):
    run = with_temporary_directory(**case)

    assert run.output() == "1 True\nown handler\n2 True\nown handler\ninherited handler\n"
    run.ends(0)
    assert not glob.glob("work*")


# Makes `signals` pending at once, in the first pause of the wait for a stop request. The buffered text shows the last flush.
SIGNALS_DURING_THE_WAIT = """
    def time_out(*_):
        raise TimeoutError

    def interrupted_sleep(_, sleep=time.sleep):
        time.sleep = sleep
        signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        say("waiting")
        for number in signals:
            os.kill(os.getpid(), number)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)

    signals = [{signals}]
    signal.signal(signal.SIGALRM, time_out)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    if instance.id == 1:
        time.sleep = interrupted_sleep
        sys.file = open("saved", "w")
        sys.file.write("buffered")
"""


@pytest.mark.parametrize("names", ["INT", "ALRM", "TERM", "INT ALRM TERM"])
def test_exception_from_a_signal_handler_does_not_end_the_wait_for_a_stop_request(names):
    signals = ", ".join(f"signal.SIG{name}" for name in names.split())
    run = with_temporary_directory("raise KeyboardInterrupt", before=SIGNALS_DURING_THE_WAIT.format(signals=signals))

    assert run.output() == "1 True\nown handler\nwaiting\n2 True\nown handler\ninherited handler\n"
    assert read("saved") == "buffered"


def test_repeating_signal_does_not_postpone_the_restart():
    # Every pause of the wait for a stop request is interrupted.
    before = """
    def interrupted_sleep(_, sleep=time.sleep):
        sleep(0.05)
        signal.raise_signal(signal.SIGINT)

    if instance.id == 1:
        time.sleep = interrupted_sleep
    """
    run = with_temporary_directory("raise KeyboardInterrupt", before=before)

    assert run.output() == "1 True\nown handler\n2 True\nown handler\ninherited handler\n"


def test_second_ctrl_c_during_the_wait_stops_the_program_and_runs_the_inherited_exit_handlers():
    # Only the second press reaches the supervisor, so the instance is sure to be waiting by then.
    before = f"""{INTERRUPT_ONCE}
    sam._exit_handlers.STOP_REQUEST_TIMEOUT_S = 1000
    sleep = time.sleep

    def press_ctrl_c(_):
        time.sleep = sleep
        os.killpg(0, signal.SIGINT)

    time.sleep = press_ctrl_c
    """
    run = with_temporary_directory("raise KeyboardInterrupt", before=before)

    assert run.output() == "1 True\nown handler\ninherited handler\n"
    run.ends(-signal.SIGINT)
    assert not glob.glob("work*")


def test_exit_is_not_held_up_by_a_wait_that_fails_by_itself():
    run = leave_by("sam._exit_handlers.time = None; raise KeyboardInterrupt")

    run.ends(0, "AttributeError", "restarted as instance 2")


def test_inherited_exit_handlers_do_not_run_before_an_early_restart():
    run = with_temporary_directory("os._exit(1)", "restart_early=True", before="assert instance.id != 2")

    assert run.output() == "1 True\n2 True\nown handler\n3 True\nown handler\ninherited handler\n"


# A signal to the whole group reaches the instance twice, and a second KeyboardInterrupt could abort an exit handler.
INTERRUPT_ONCE = """
    def interrupt_once(*_):
        signal.signal(signal.SIGINT, lambda *_: None)
        raise KeyboardInterrupt

    signal.signal(signal.SIGINT, interrupt_once)
"""


@pytest.mark.parametrize(("send", "before"), [(os.kill, ""), (os.killpg, INTERRUPT_ONCE)], ids=["kill", "killpg"])
def test_inherited_exit_handlers_run_after_a_stop_request(send, before):
    # A signal that arrives just before a sleep does not interrupt it.
    wait = "with instance.suspended(): say('running'); [time.sleep(0.01) for _ in range(10**5)]"
    run = with_temporary_directory(wait, before=before)
    run.says("1 True", "running")

    send(run.pid, signal.SIGINT)

    run.says("own handler", "inherited handler")
    run.ends(-signal.SIGINT)
    assert not glob.glob("work*")


@pytest.mark.parametrize(("ending", "output"), [
    ("raise KeyboardInterrupt", "instance 1\ninstance 2\ninherited handler\n"),
    ("say('ready'); [time.sleep(0.01) for _ in range(10**5)]", "inherited handler\n"),
], ids=["restart", "stop request"])
def test_instance_that_has_changed_its_user_knows_whether_a_restart_follows(ending, output):
    require(IS_ROOT, "only root can become another user")
    run = run_python(f"""
        import atexit

        atexit.register(say, "inherited handler")
        with sam.register(None) as instance:
            os.setuid(65534)
            say("instance", instance.id)
            if instance.id == 1:
                {ending}
    """)

    if "ready" in ending:
        run.says("instance 1", "ready")
        run.end_by(signal.SIGINT)

    assert run.output() == output


def test_inherited_exit_handlers_run_if_the_supervisor_has_died():
    run = run_python(f"""
import atexit

atexit.register(say, "inherited handler")
signal.signal(signal.SIGTERM, signal.default_int_handler)
{WAITING}""")
    assert run.line()

    run.end_by(signal.SIGKILL)

    run.says("interrupted", "inherited handler")


def test_signal_during_a_fork_reaches_its_handler():
    # A fork handler in C runs before the interpreter knows that it is the child. alarm(2) would be too late.
    run = run_python("""
        libc = ctypes.CDLL(None)
        send = ctypes.CFUNCTYPE(None)(lambda: libc.kill(libc.getpid(), signal.SIGHUP))
        getattr(libc, "__register_atfork")(None, None, send, None)

        events = []
        os.register_at_fork(after_in_child=lambda: events.append("fork hook"))
        signal.signal(signal.SIGHUP, lambda *_: events.append("handler"))
        with sam.register(None):
            say(events)
    """)

    assert run.output() == "['fork hook', 'handler']\n"


GRACEFUL = """
stopping = []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
with sam.register(1) as instance:
    say("instance", instance.id)
    while instance.id == 1 and not stopping:
        time.sleep(0.01)
    instance.heartbeat()
"""


def test_graceful_shutdown_after_a_warning_restarts():
    run = run_python(GRACEFUL, {"SAM_WARN_SIGNAL": "TERM"})

    # The second instance was not warned, so its exit is final.
    assert run.output() == "instance 1\ninstance 2\n"
    run.ends(0)


def test_long_suspension_is_not_mistaken_for_a_warning():
    run = run_python("""
        with sam.register(1, warn_signal=signal.SIGTERM, restart_limit=(1, 60)) as instance:
            with instance.suspended():
                time.sleep(1.5)
            say("instance", instance.id)
    """)

    assert run.output() == "instance 1\n"


def test_lost_supervisor_is_an_error():
    run = run_python("""
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        with sam.register(60) as instance:
            instance.store(b"kept")
            say("ready")
            try:
                while True:
                    instance.heartbeat()
                    time.sleep(0.01)
            except sam.Error as error:
                say(error, instance.restore())
    """)
    run.says("ready")

    run.end_by(signal.SIGKILL)

    run.says("cannot send a heartbeat: the supervisor has died, so the program should exit b'kept'")


@pytest.mark.parametrize("statement", ["sys.exit(0)", "sys.exit(1)", "1 / 0"])
def test_forked_child_that_leaves_the_block_does_not_end_supervision(statement):
    run = run_python(f"""
        with sam.register(None) as instance:
            say("instance", instance.id)
            if instance.id == 1:
                if os.fork() == 0:
                    {statement}
                os.wait()
                os.kill(os.getpid(), signal.SIGKILL)
    """)

    assert run.output() == "instance 1\ninstance 2\n"


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_multiprocessing_works_in_every_instance(method):
    run = run_python(f"""
        import multiprocessing

        if __name__ == "__main__":
            with sam.register(None) as instance:
                with multiprocessing.get_context("{method}").Pool(1) as pool:
                    say(pool.map(abs, [-instance.id]))
                if instance.id == 1:
                    os.kill(os.getpid(), signal.SIGKILL)
    """)

    run.says("[1]", "[2]")
    run.ends(0)
