"""State of the standard library that precedes the fork: log files, helper processes, event loops and socket files."""

from pathlib import Path

import pytest
from harness.python_package import run_python


@pytest.mark.parametrize(("setup", "log"), [
    ("logging.root.addHandler(handler)", "logging.root.handle"),
    ("import gc; gc.freeze()", "handler.handle"),
], ids=["on a logger", "frozen and on no logger"])
def test_restarted_instance_logs_to_the_current_file(setup, log):
    run = run_python(f"""
        import logging.handlers

        handler = logging.handlers.RotatingFileHandler("log", maxBytes=12, backupCount=1, encoding="utf-16-le")
        {setup}
        with sam.register(None) as instance:
            for text in ["aa", "bb", "cc", "d"] if instance.id == 1 else ["e"]:
                {log}(logging.makeLogRecord({{"msg": text * 2, "levelno": 50}}))
            if instance.id == 1:
                os._exit(1)
    """)

    run.ends(0)
    assert Path("log").read_text("utf-16-le") == "dd\nee\n"
    assert Path("log.1").read_text("utf-16-le") == "cccc\n"


def test_restarted_instance_does_not_repeat_a_timed_rollover():
    run = run_python("""
        import logging.handlers

        with open("log", "w") as file:
            file.write("yesterday\\n")
        os.utime("log", (time.time() - 100_000,) * 2)

        handler = logging.handlers.TimedRotatingFileHandler("log", when="D")
        logging.root.addHandler(handler)
        with sam.register(None) as instance:
            logging.error("instance %d", instance.id)
            if instance.id == 1:
                os._exit(1)
            say(handler.rolloverAt > time.time())
    """)

    assert run.output() == "True\n"
    assert [path.read_text() for path in sorted(Path().glob("log*"))] == ["instance 1\ninstance 2\n", "yesterday\n"]


def test_log_file_that_cannot_be_reopened_gets_a_warning():
    run = run_python("""
        import logging, shutil

        os.mkdir("logs")
        logging.basicConfig(filename="logs/log")
        with sam.register(None) as instance:
            if instance.id == 1:
                shutil.rmtree("logs")
                os._exit(1)
    """)

    run.ends(0, "RuntimeWarning: cannot reopen a log file", "logs/log")


def test_handler_without_a_file_does_not_prevent_a_restart():
    run = run_python("""
        import logging.handlers

        try:
            logging.handlers.TimedRotatingFileHandler("missing/log")
        except OSError as error:
            failure = error
        delayed = logging.handlers.TimedRotatingFileHandler("log", delay=True)
        with sam.register(None) as instance:
            assert instance.id == 2
    """)

    run.ends(0)
    assert "RuntimeWarning" not in run.log()


def test_idle_event_loop_gets_a_warning():
    run = run_python("loop = asyncio.new_event_loop(); sam.register(1)")

    run.ends(0, "program.py:6: RuntimeWarning: all instances will share the epoll descriptor")


def use_pools(method_before):
    return run_python(f"""
        from multiprocessing import get_context

        def use_pool(method):
            with get_context(method).Pool(1) as pool:
                say(pool.map(abs, [-1]))

        if __name__ == "__main__":
            use_pool("{method_before}")
            with sam.register(None, restart_limit=(1, 600)) as instance:
                use_pool("forkserver")
                if instance.id == 1:
                    os._exit(1)
    """)


def test_fork_server_gets_a_warning():
    use_pools("forkserver").logged("RuntimeWarning: the instances cannot use the fork server", '"spawn"')


def test_remedy_for_the_fork_server_works():
    run = use_pools("spawn")

    run.says("[1]", "[1]", "[1]")
    run.ends(0)
    assert "RuntimeWarning" not in run.log()


def test_running_process_gets_a_warning():
    run = run_python("""
        import multiprocessing

        multiprocessing.get_context("fork").Process(target=time.sleep, args=[1000], name="indexer", daemon=True).start()
        sam.register(None)
    """)

    run.logged("RuntimeWarning: the instances cannot join the processes that were started before register (indexer)")


def serve_on_unix_socket(keywords, after=""):
    run = run_python(f"""
        import socket

        async def serve():
            # Older versions have no such argument, and leave the file alone.
            keywords = {keywords} if sys.version_info >= (3, 13) else {{}}
            async with await asyncio.start_unix_server(print, sock=listener, **keywords):
                pass

        listener = socket.socket(socket.AF_UNIX)
        listener.bind("the socket")
        listener.listen()
        with sam.register(None) as instance:
            if instance.id == 1:
                asyncio.run(serve())
                {after}
                os._exit(1)
            say(socket.socket(socket.AF_UNIX).connect_ex("the socket") == 0)
    """)
    return run.output(), run.log()


def test_removed_socket_file_gets_a_warning():
    output, log = serve_on_unix_socket({}, after="sys.version_info < (3, 13) and os.remove('the socket')")

    assert output == "False\n"
    assert "/the socket has been removed" in log
    assert "cleanup_socket=False" in log


def test_remedy_for_a_socket_file_works():
    output, log = serve_on_unix_socket({"cleanup_socket": False})

    assert output == "True\n"
    assert "RuntimeWarning" not in log


def semaphores_left_by_pools(method, setup=""):
    """Lets two instances die with a process pool, and returns the semaphores that outlive the service."""
    run = run_python(f"""
        import gc
        from concurrent.futures import ProcessPoolExecutor
        from multiprocessing import get_context, resource_tracker, synchronize

        if __name__ == "__main__":
            {setup}
            with sam.register(None, kill_group=True, restart_limit=(2, 600)) as instance:
                with ProcessPoolExecutor(1, get_context("{method}")) as pool:
                    assert pool.submit(abs, -1).result() == 1
                    say(*[lock._semlock.name for lock in gc.get_objects() if isinstance(lock, synchronize.SemLock)])
                    if instance.id < 3:
                        os.kill(os.getpid(), signal.SIGKILL)
    """)

    # Resource trackers inherit standard output, so they have finished when it is closed. A semaphore whose file was
    # removed at once has the name None.
    names = run.output().split()
    files = [Path(f"/dev/shm/sem.{name.lstrip('/')}") for name in names]
    left = [path for path in files if path.exists()]
    for path in left:
        path.unlink()

    run.ends(0)
    assert names
    return left


def fork_keeps_resource_tracker():
    """Returns whether the interpreter lacks the fix for CPython's gh-146313, which closes the tracker's pipe at a fork."""
    run = run_python("""
        from multiprocessing.resource_tracker import ResourceTracker

        say(hasattr(ResourceTracker, "_after_fork_in_child"))
    """)
    return run.output() == "False\n"


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_process_pool_leaks_semaphores_unless_the_instances_share_a_resource_tracker(method):
    assert semaphores_left_by_pools(method)

    left = semaphores_left_by_pools(method, setup="resource_tracker.ensure_running()")
    assert (left == []) == fork_keeps_resource_tracker()


def test_process_pool_that_forks_leaks_no_semaphores():
    assert semaphores_left_by_pools("fork") == []
