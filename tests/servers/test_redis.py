"""Redis with the options of docs/sam-run.md, when it cannot save, takes long to load, or refuses its check."""

import os
import re
import subprocess
import time
from pathlib import Path

import pytest
from harness import guide, servers
from harness.basics import PATIENCE, capture, sh, wait_for
from harness.network import ask, free_port
from harness.packages import unpacked
from harness.paths import REPOSITORY, SAM_RESTART, SAM_RUN, SAM_STOP
from harness.run import Run

REDIS = servers.Server("Redis", servers.redis)
INTERVAL_S = 3


class Redis(Run):
    """A Redis that has reached `state` under the options of the guide's table, with further `arguments`."""

    def __init__(self, *arguments: str, state: str = "running") -> None:
        self.port = free_port()
        command = [*REDIS.command(unpacked, os.getcwd(), self.port), *arguments]
        super().__init__(f"{guide.options(REDIS, self.port)} -i {INTERVAL_S}s", command, guide.environment(REDIS))
        self.shown(state=state)

    def reply(self, command: str) -> str:
        """Returns the reply to a command, which is empty if Redis is down."""
        return (ask(self.port, f"{command}\r\n".encode(), timeout=PATIENCE) or b"").decode().strip()


def test_redis_that_cannot_save_keeps_its_data() -> None:
    redis = Redis("--save", "1", "1")
    # As on a full disk, every snapshot fails, because it cannot be renamed over a directory.
    os.mkdir("dump.rdb")
    assert redis.reply("SET order 42") == "+OK"
    wait_for("a failed snapshot", lambda: redis.reply("SET other 1").startswith("-MISCONF"))

    # A check that fails would get Redis killed after two intervals.
    time.sleep(3 * INTERVAL_S)
    os.rmdir("dump.rdb")

    wait_for("Redis to take writes again", lambda: redis.reply("SET other 1") == "+OK")
    assert redis.reply("GET order") == "$2\r\n42"
    assert "silent" not in redis.log()


def test_load_that_outlasts_the_default_time_for_a_start_is_not_interrupted() -> None:
    # By default, the warning comes within 30 seconds and one interval. Each key takes a tenth of a second.
    keys = 10 * (30 + 2 * INTERVAL_S)
    # Redis answers clients during a load only after each block of this many bytes.
    answer_while_loading = ["--rdbcompression", "no", "--loading-process-events-interval-bytes", "1024"]
    redis = Redis("--save", "3600", "1", "--key-load-delay", "100000", *answer_while_loading)
    for key in range(keys):
        assert redis.reply(f"SET {key} {'x' * 1024}") == "+OK"

    subprocess.check_call([SAM_RESTART, str(redis.pid)], timeout=2 * PATIENCE)

    assert redis.reply("DBSIZE") == f":{keys}"
    assert redis.status()["instance"] == 2


def test_daemon_whose_pid_file_cannot_be_written_saves_its_data() -> None:
    port = free_port()
    # The save at the shutdown takes 3 seconds.
    slow_save = ["--save", "3600", "1", "--rdb-key-save-delay", "3000000"]
    command = [*REDIS.command(unpacked, os.getcwd(), port), *slow_save, "--daemonize", "yes", "--pidfile", "gone/pid"]
    options = f"--pid-file gone/pid --check 'redis-cli -e -p {port} dbsize' --check-start 15s --stop-timeout 1h"
    run = Run(options, command, guide.environment(REDIS))
    wait_for("Redis to take a key", lambda: ask(port, b"SET order 42\r\n", b"+OK"))

    run.logged("program still counts as starting: the pid file gone/pid", "restarted as instance 2")

    wait_for("the key in the next instance", lambda: ask(port, b"GET order\r\n", b"$2\r\n42"))


@pytest.mark.parametrize("script", [[], sh('"$@"; true')], ids=["directly", "behind a script"])
def test_start_after_sam_stop_finds_the_saved_keys(script: list[str]) -> None:
    port = free_port()
    name = f"redis-{port}"
    # The save at the shutdown takes 3 seconds.
    slow_save = ["--save", "3600", "1", "--rdb-key-save-delay", "3000000"]
    start = [SAM_RUN, "--name", name, "--", *script, *REDIS.command(unpacked, os.getcwd(), port), *slow_save]
    Run(None, start, guide.environment(REDIS)).shown()
    wait_for("Redis to take a key", lambda: ask(port, b"SET order 42\r\n", b"+OK"))

    second = Run(None, sh(f'{SAM_STOP} {name} && exec "$@"', *start), guide.environment(REDIS))

    second.says(f"{name} has stopped")
    wait_for("the key in the second Redis", lambda: ask(port, b"GET order\r\n", b"$2\r\n42"))
    assert second.status()["restarts"] == 0


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_script_with_the_trap_of_the_guide_lets_redis_save_before_its_own_final_work(shell: str) -> None:
    port = free_port()
    trap = re.search(r"`(trap 'kill [^`]*)`", guide.TEXT)[1]
    script = f'save() {{ sleep 1 && cp dump.rdb backup.rdb; }}; "$@" & pid=$!; {trap}'
    # The save at the shutdown takes a second.
    slow_save = ["--save", "3600", "1", "--rdb-key-save-delay", "1000000"]
    command = [shell, "-c", script, shell, *REDIS.command(unpacked, os.getcwd(), port), *slow_save]
    run = Run("", command, guide.environment(REDIS))
    wait_for("Redis to take a key", lambda: ask(port, b"SET order 42\r\n", b"+OK"))

    subprocess.check_call([SAM_RESTART, str(run.pid)], timeout=PATIENCE)

    wait_for("the key in the next instance", lambda: ask(port, b"GET order\r\n", b"$2\r\n42"))
    assert ask(port, b"RENAME order shipped\r\n", b"+OK")

    subprocess.check_call([SAM_STOP, str(run.pid)], timeout=PATIENCE)

    run.ends(0)
    assert b"shipped" in Path("backup.rdb").read_bytes()
    assert "left behind" not in run.log()


def test_check_without_the_password_is_logged_until_it_passes() -> None:
    redis = Redis("--requirepass", "secret", state="starting")

    redis.logged("NOAUTH")
    assert redis.status()["state"] == "starting"

    assert redis.reply('AUTH secret\r\nCONFIG SET requirepass ""').startswith("+OK")
    redis.shown(state="running", instance=1)
    wait_for("further checks", lambda: re.search(r"cmdstat_dbsize:calls=(?![012],)", redis.reply("INFO commandstats")))
    assert redis.stop() == 0

    waiting, passed = re.findall(r"^sam\[\d+\]: (.*\bcheck\b.*)", redis.log(), re.MULTILINE)
    report = re.fullmatch(r"still waiting for a check to pass after (\d+)s; the last one exited 1: NOAUTH .*", waiting)
    assert report and int(report[1]) >= 30, waiting
    assert passed == "check has passed for the first time"
    # A check's command may contain a password.
    assert "redis-cli" not in redis.log()


@pytest.mark.parametrize("place", ["guide", "man page", "help"])
def test_first_example_checks_redis_as_the_table_does(place: str) -> None:
    text = {
        "guide": guide.block("redis-server"),
        "man page": (REPOSITORY / "man/sam-run.1").read_text().replace("\\-", "-"),
        "help": capture(SAM_RUN, "--help").stdout,
    }[place]
    check = re.compile(r"--check .redis-cli -e (?:-p \d+ )?(\w+)(?:. --check-start (\w+))?")

    assert check.findall(text) == check.findall(guide.printed_options(REDIS)) != []
