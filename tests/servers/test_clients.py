"""With --listen, real servers refuse no client while they reload or restart."""

import os
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness import guide, servers
from harness.basics import wait_for
from harness.network import ask, clients, free_port
from harness.packages import unpacked
from harness.processes import descendants, handles, send
from harness.run import GUARD, Run
from harness.servers import Server


@pytest.mark.parametrize("server", servers.SERVERS, ids=lambda server: server.name)
def test_refuses_no_client(server: Server) -> None:
    """Reloads, crashes, hangs and restarts a server, and ends it."""
    folder, port = os.getcwd(), free_port()
    os.chmod(folder, 0o777)
    listen, own = f"--listen 127.0.0.1:{port}", port
    if server.is_behind_haproxy:
        own = free_port()
        Run(listen, guide.haproxy_before(own))
        listen = ""
    options, reload = guide.options(server, own), guide.reload_signal(server)
    run = Run(f"{listen} {server.options} {options} -i3s", server.command(unpacked, folder, own), guide.environment(server))

    def answer_of_next(last_guard: int | None) -> list[int]:
        wait_for("the next instance", lambda: run.chain()[GUARD] != last_guard)
        wait_for("an answer", lambda: ask(port, server.question, server.answer))
        # Workers may answer before their main process has its handlers.
        wait_for("its handlers", lambda: not reload or handles(run.program(), reload))
        run.shown(state="running")
        return run.chain()
    _, guard, _, main = answer_of_next(None)
    with clients(port, server.question, server.answer) as counts:
        if reload:
            os.kill(run.pid, reload)
            answered = counts["answered"]
            wait_for("more answers", lambda: counts["answered"] > answered + 100)
            assert run.program() == main, "a reload has ended the program"
        for sign in [SIGKILL, SIGSTOP, SIGTERM]:
            send(sign, [main, *(descendants(main) if sign == SIGSTOP else [])])
            _, guard, _, main = answer_of_next(guard)
    run.stop()
