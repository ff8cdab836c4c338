"""With --listen, real servers refuse no client while they reload or restart."""

import os
import shutil
import subprocess
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness import guide, servers
from harness.basics import PATIENCE, read, wait_for
from harness.network import ask, clients, free_port
from harness.packages import unpacked
from harness.paths import REPOSITORY, SAM_RESTART
from harness.processes import descendants, handles, is_alive, send, stop
from harness.run import GUARD, Run
from harness.servers import Server, write


def enable_draining(server: Server) -> None:
    """Makes Node.js and PHP-FPM finish their requests when they stop, as the other web servers do by default."""
    if server.name == "Node.js":
        # server.close() would reset a connection whose request has not been read yet.
        shutil.copy(REPOSITORY / "examples/server.mjs", ".")
        write("app.js", "module.exports = (request, response) => response.end('here')")
        write("server.js", "import('./server.mjs')")
    elif server.name == "PHP-FPM":
        write("fpm.conf", read("fpm.conf").replace("[www]", "process_control_timeout = 2s\n[www]"))


@pytest.mark.parametrize("server", servers.SERVERS, ids=lambda server: server.name)
def test_refuses_no_client(server: Server) -> None:
    """Restarts a server on request. Then reloads, crashes, hangs and terminates it, and stops sam-run."""
    folder, port = os.getcwd(), free_port()
    os.chmod(folder, 0o777)
    listen, own = f"--listen 127.0.0.1:{port}", port
    if server.is_behind_haproxy:
        own = free_port()
        Run(listen, guide.haproxy_before(own))
        listen = ""
    options, reload = guide.options(server, own), guide.reload_signal(server)
    command = server.command(unpacked, folder, own)
    enable_draining(server)
    run = Run(f"{listen} {server.options} {options} -i3s", command, guide.environment(server))

    def answer_of_next(last_guard: int | None) -> list[int]:
        wait_for("the next instance", lambda: run.chain()[GUARD] != last_guard)
        wait_for("an answer", lambda: ask(port, server.question, server.answer))
        # Workers may answer before their main process has its handlers.
        wait_for("its handlers", lambda: not reload or handles(run.program(), reload))
        run.shown(state="running")
        return run.chain()
    _, guard, _, main = answer_of_next(None)

    with clients(port, server.question, server.answer) as counts:
        wait_for("answers", lambda: counts["answered"] > 10)
        subprocess.check_call([SAM_RESTART, str(run.pid)], timeout=PATIENCE)
        assert not is_alive(main) and run.status()["state"] == "running"
        _, guard, _, main = answer_of_next(guard)
    # A server that closes its own socket resets the connections in its backlog. MariaDB does not drain its connections.
    if not server.is_behind_haproxy and server.name != "MariaDB":
        assert counts["cut off"] == 0, counts

    with clients(port, server.question, server.answer) as counts:
        if reload:
            os.kill(run.pid, reload)
            answered = counts["answered"]
            wait_for("more answers", lambda: counts["answered"] > answered + 100)
            assert run.program() == main, "a reload has ended the program"
        for sign in [SIGKILL, SIGSTOP, SIGTERM]:
            if sign == SIGSTOP:
                # Stop the main process first, or it may fork another worker, which would answer the checks.
                stop(main)
                send(SIGSTOP, descendants(main))
            else:
                send(sign, [main])
            _, guard, _, main = answer_of_next(guard)
    run.stop()
