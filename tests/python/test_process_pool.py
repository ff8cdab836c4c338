"""A server with the process pool of docs/python.md answers again after a failure."""

import os
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import PATIENCE, wait_for
from harness.network import ask, free_port
from harness.processes import wait_for_end
from harness.python_package import guide_program, run_python

# Like aiohttp, this server handles SIGTERM in its event loop, and survives an exception in a request.
SERVER = """
import socket

def work(request):
    if request == b"die":
        os.kill(os.getpid(), signal.SIGKILL)
    if request == b"raise":
        raise ValueError(request)
    return os.getpid()

async def answer(reader, writer):
    try:
        worker = await run_in_pool(pool, work, await reader.read(100))
        writer.write(b"%d %d" % (instance.id, worker))
    except Exception as error:
        writer.write(type(error).__name__.encode())
    writer.close()

async def serve():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with instance, await asyncio.start_server(answer, sock=listener):
        await stop.wait()
        print("last job in", await run_in_pool(pool, work, b"work"), flush=True)

if __name__ == "__main__":
    from multiprocessing import resource_tracker

    resource_tracker.ensure_running()
    listener = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
    instance = sam.register(interval=30, kill_group=True)
    pool = create_pool()
    asyncio.run(serve())
"""


def instance_and_worker(port):
    return tuple(map(int, ask(port, b"work", timeout=PATIENCE).split()))


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_instance_is_restarted_after_the_death_of_a_worker_but_not_after_its_exception(is_busy):
    port = free_port()
    run = run_python(guide_program("BrokenProcessPool") + SERVER, {"PORT": str(port), "SAM_PROCESS_GROUP": "1"})
    run.shown(state="running")
    assert ask(port, b"raise", timeout=PATIENCE) == b"ValueError"
    instance, worker = instance_and_worker(port)
    assert instance == 1

    if not is_busy:
        os.kill(worker, SIGKILL)
        wait_for("the pool to reap its worker", lambda: not os.path.exists(f"/proc/{worker}"))
    assert not ask(port, b"die" if is_busy else b"work", timeout=PATIENCE)

    instance, next_worker = instance_and_worker(port)
    assert instance == 2
    run.logged("BrokenProcessPool", "exited 1")
    assert run.end_by(SIGTERM) == 0
    wait_for_end(worker, next_worker)


def test_pool_works_during_a_shutdown_that_was_signalled_to_the_process_group():
    port = free_port()
    run = run_python(guide_program("BrokenProcessPool") + SERVER, {"PORT": str(port), "SAM_PROCESS_GROUP": "1"})
    run.shown(state="running")
    instance_and_worker(port)

    os.killpg(run.pid, SIGTERM)

    assert run.line().startswith("last job in")
    run.ends(0)
    assert "BrokenProcessPool" not in run.log()
