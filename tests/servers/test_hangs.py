"""Realistic hangs of real programs. The diagnosis, or the recipe in docs/troubleshooting.md, must lead to the bug.

The recipes are read from that page, so each of its rows is run as it is written there."""

import os
import re
import resource
import shlex
import shutil
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness import servers
from harness.basics import PATIENCE, capture, cleanup, read, require, sh, wait_for
from harness.network import ask, free_port, send_bytes
from harness.packages import node, unpacked
from harness.paths import PYTHON, REPOSITORY
from harness.processes import children
from harness.run import Run

SOURCES = Path(__file__).parent / "hangs"
FUTEX = re.escape("waiting on a futex (lock or condition variable)")
# On a busy host, a thread in an endless loop gets little CPU time.
BUSY = "(running|runnable but starved of CPU)"


@dataclass
class Recipe:
    """A row of the table in "Get the stack"."""

    sam_run_options: str
    program_options: list[str]
    where: str


def read_recipes():
    section = (REPOSITORY / "docs/troubleshooting.md").read_text().split("### Get the stack")[1].split("\n#")[0]
    rows = [line.strip("|").split("|") for line in section.splitlines() if line.startswith("|")]
    cells = [[cell.strip() for cell in row] for row in rows[2:]]
    return {name: Recipe(ours.strip("`"), shlex.split(theirs.strip("`")), where) for name, ours, theirs, where in cells}


RECIPES = read_recipes()


class Hanging(Run):
    """A program whose health check passes until the test has seen it hang. The check then hangs too."""

    def __init__(self, command, runtime=None, **more):
        options = "--restart never -i 3s --check 'test ! -e hung || sleep 1000'"
        if runtime:
            self.recipe = RECIPES[runtime]
            options += f" {self.recipe.sam_run_options}"
            command = [command[0], *self.recipe.program_options, *command[1:]]
        super().__init__(options, command, **more)

    def diagnosis(self):
        """Lets the check fail, and returns the phrases of the diagnosis that are about the program."""
        self.shown(state="running")
        Path("hung").touch()
        line = wait_for("a diagnosis", lambda: re.search(r"was stuck: (.*?)(; the check .*)?\n", self.log()))[1]

        assert not re.search(r'idle|"sleep"|"sam-|not shown', line), line
        require("no details available" not in line, "no privilege for reading the state of the program")
        return line.split("; ")

    def stack(self):
        """Waits until the program is gone, and returns the stack from the place that the recipe names."""
        output = self.output()
        if self.recipe.where == "standard output":
            return output
        if self.recipe.where == "standard error":
            return self.program_log()

        command = re.fullmatch("a core file: `(.*)`", self.recipe.where)[1]
        core = next(Path().glob("core*"))
        tool, *arguments = shlex.split(command.replace("FILE", str(core)).replace("PROGRAM", "deadlock"))
        libraries = {"LD_LIBRARY_PATH": os.path.dirname(unpacked("usr/lib/*/libdw.so.1"))}
        return capture(unpacked(f"usr/bin/{tool}"), *arguments, env=libraries).stdout


def assert_names(stack, *functions):
    assert all(function in stack for function in functions), stack


def build_c_deadlock():
    require(shutil.which("cc"), "cc is not installed")
    subprocess.check_call(["cc", "-O2", "-pthread", SOURCES / "deadlock.c", "-o", "deadlock"])


def test_every_recipe_has_a_test():
    assert set(RECIPES) == set(re.findall(r'runtime="(\w[^"]*)"', Path(__file__).read_text()))


def test_nginx_worker_blocked_on_a_full_log_pipe():
    port = free_port()
    command = servers.nginx(unpacked, os.getcwd(), port)
    config = read("nginx.conf").replace("access_log off", "access_log /dev/stdout").replace("processes 2", "processes 1")
    servers.write("nginx.conf", config)
    run = Hanging([*command, "-g", "daemon off;"])
    wait_for("an answer", lambda: ask(port, servers.HTTP))
    [worker] = children(run.program())

    # Nobody reads the standard output.
    long_request = b"GET /" + b"a" * 4000 + b" HTTP/1.0\r\n\r\n"
    wait_for("a full pipe", lambda: not ask(port, long_request))

    first, *others = run.diagnosis()
    assert re.fullmatch(rf'child process "nginx" \(pid {worker}\) blocked in write on fd \d+ \(pipe\)', first), first
    assert others == ["main thread sleeping"]


def test_gunicorn_worker_blocked_on_its_database():
    database = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
    database.settimeout(PATIENCE)
    port = free_port()
    command = servers.gunicorn(unpacked, os.getcwd(), port)
    servers.write("app.py", "import os, socket\n"
                            "def app(environ, start):\n"
                            f"    connection = socket.create_connection({database.getsockname()})\n"
                            "    connection.sendall(b'%d' % os.getpid())\n"
                            "    return [connection.recv(100)]\n")
    run = Hanging([*command, f"--bind=127.0.0.1:{port}", "--timeout=1000"])
    run.logged("Booting worker")

    # The database accepts the query, and never answers.
    send_bytes(port, servers.HTTP)
    worker = int(cleanup.enter_context(database.accept()[0]).recv(100))

    # The master wakes up every second.
    phrases = [phrase for phrase in run.diagnosis() if not re.search(f"{BUSY}$", phrase)]
    assert re.fullmatch(rf'child process "\S+" \(pid {worker}\) blocked in recv on fd \d+ \(socket\)', phrases[0]), phrases


def test_hung_server_behind_a_shell_wrapper():
    build_c_deadlock()
    run = Hanging(sh("./deadlock; echo done"))
    run.says("hanging")
    [server] = children(run.program())

    wrapper, main, threads = run.diagnosis()
    assert wrapper == "main thread waiting for a child process"
    assert re.fullmatch(rf'child process "deadlock" \(pid {server}\) {FUTEX}', main), main
    assert re.fullmatch(rf'"deadlock" \(2 threads\) of pid {server} {FUTEX}', threads), threads


def test_python_deadlock():
    run = Hanging([PYTHON, str(SOURCES / "deadlock.py")], runtime="Python")
    run.says("hanging")

    main, threads = run.diagnosis()
    assert main == "main thread waiting in poll"
    assert re.fullmatch(rf".*2 threads\)? {FUTEX}", threads), threads
    assert_names(run.stack(), "transfer", "audit")


def test_java_deadlock():
    java = unpacked("usr/lib/jvm/java-*-openjdk-*/bin/java")
    run = Hanging([java, str(SOURCES / "Deadlock.java")], runtime="Java")
    run.says("hanging")

    phrases = run.diagnosis()
    assert any(re.fullmatch(rf"\d+ threads {FUTEX}", phrase) for phrase in phrases), phrases
    assert_names(run.stack(), "Found one Java-level deadlock", "Deadlock.transfer", "Deadlock.audit")


def test_node_busy_loop():
    run = Hanging([node(), str(SOURCES / "busy.js")], runtime="Node.js")
    run.says("hanging")

    first = run.diagnosis()[0]
    assert re.fullmatch(f"main thread {BUSY}", first), first
    assert_names(run.stack(), "parseForever")


def test_go_program_blocked_on_its_input():
    # Debian's Prometheus is written in Go, which saves the tests a compiler.
    run = Hanging([unpacked("usr/bin/promtool"), "check", "metrics"], runtime="Go", stdin=subprocess.PIPE)
    cleanup.callback(run.process.stdin.close)
    threads = Path(f"/proc/{run.program()}/task")
    wait_for("the read", lambda: any("pipe_" in read(path) for path in threads.glob("*/wchan")))

    first = run.diagnosis()[0]
    assert first.endswith("blocked in read on fd 0 (pipe)"), first

    # Reading the output would first close the input.
    run.process.wait(PATIENCE)
    assert re.search(r"main\.[cC]heckMetrics", run.stack())


def hanging_redis(request):
    port = free_port()
    run = Hanging([*servers.redis(unpacked, os.getcwd(), port), "--enable-debug-command", "yes"], runtime="Redis")
    wait_for("an answer", lambda: ask(port, b"PING\r\n", b"+PONG"))

    send_bytes(port, request)
    wait_for("the hang", lambda: not ask(port, b"PING\r\n", b"+PONG", timeout=0.5))
    return run


def test_redis_in_debug_sleep():
    run = hanging_redis(b"DEBUG SLEEP 1000\r\n")

    assert run.diagnosis()[0] == "main thread sleeping"
    assert_names(run.stack(), "(debugCommand+")


def test_redis_busy_loop_in_a_script():
    run = hanging_redis(b'EVAL "while true do end" 0\r\n')

    first = run.diagnosis()[0]
    assert re.fullmatch(f"main thread {BUSY}", first), first
    assert_names(run.stack(), "(evalGenericCommand+", "while true do end")


def assert_core_file_shows_deadlock():
    is_unlimited = resource.getrlimit(resource.RLIMIT_CORE)[1] == resource.RLIM_INFINITY
    require(is_unlimited and re.fullmatch(r"core[^/]*", read("/proc/sys/kernel/core_pattern")), "cannot get a core file")

    run = Hanging(["./deadlock"], runtime="C, Rust",
                  preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CORE, (resource.RLIM_INFINITY,) * 2))
    run.says("hanging")

    main, threads = run.diagnosis()
    assert re.fullmatch(f"main thread {FUTEX}", main), main
    assert re.fullmatch(rf'"deadlock" \(2 threads\) {FUTEX}', threads), threads
    assert_names(run.stack(), "transfer", "audit")


def test_c_deadlock():
    build_c_deadlock()
    assert_core_file_shows_deadlock()


def test_rust_deadlock():
    require(shutil.which("rustc"), "rustc is not installed")
    subprocess.check_call(["rustc", "--edition=2024", SOURCES / "deadlock.rs"])
    assert_core_file_shows_deadlock()
