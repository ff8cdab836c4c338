"""Builds the guide's Dockerfiles with podman, and crashes, hangs, pauses and stops their containers."""

import json
import os
import re
import shutil
import subprocess
import time
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
from harness import packages
from harness.basics import capture, cleanup, read, require, wait_for
from harness.paths import PREFIX, REPOSITORY, STATIC, STATIC_SERVER
from harness.processes import descendants, name_of
from harness.servers import IS_ROOT, write
from servers.test_containers import base_of

GUIDE = read(f"{REPOSITORY}/docs/containers.md")
DOCKERFILES = {text.split()[1]: text for text in re.findall(r"^```dockerfile\n(.*?)^```", GUIDE, re.MULTILINE | re.DOTALL)}

# The engine keeps its images and containers in the test's directory.
ENGINE = ["--root", "storage", "--runroot", "run", "--storage-driver", "vfs", "--cgroup-manager", "cgroupfs",
          "--events-backend", "none", "--runtime", "runc"]
# podman's default limits are higher than root may set without CAP_SYS_RESOURCE.
LIMITS = ["--ulimit", "nofile=1024:1024", "--ulimit", "nproc=4096:4096"]
RESTRICTED = ["--read-only", "--cap-drop", "all", "--security-opt", "no-new-privileges", "--user", "65534"]
INTERVAL_S = 2


def podman(*arguments):
    result = capture("podman", *ENGINE, *arguments)
    assert result.returncode == 0, result
    return result.stdout + result.stderr


def build(tag, dockerfile, context):
    write(f"{context}/Dockerfile", dockerfile)
    # Only Docker's image format has HEALTHCHECK.
    podman("build", "--pull=never", "--network", "none", "--format", "docker", "--tag", tag, context)


@pytest.fixture(autouse=True)
def context(static_server, working_directory):
    """Fills the directory `context` with the files that the Dockerfiles copy."""
    require(IS_ROOT and shutil.which("podman") and shutil.which("runc"), "needs root, podman and runc")
    with packages.exclusively():
        packages.unpack()

    os.mkdir("context")
    subprocess.check_call(["cc", f"-I{PREFIX}/include", "-D_GNU_SOURCE", f"{REPOSITORY}/demo/counter.c", "-o", "context/daemon",
                           f"-L{PREFIX}/lib", "-lsam"])
    shutil.copy(STATIC_SERVER, "context/server")
    shutil.copy(f"{PREFIX}/lib/libsam.so.4", "context")
    for tool in ["sam-restart", "sam-run", "sam-status", "sam-stop"]:
        shutil.copy(f"{STATIC}/{tool}", f"context/{tool}-static")


class Container:
    def __init__(self, base, options=(), command=()):
        # The tests use no registry, so the base image is a stand-in that is made of this host's programs.
        if base != "scratch":
            base_of(base, "base/root")
            build(base, "FROM scratch\nCOPY root /\nENV PATH=/usr/bin:/bin\n", "base")
        build("test", DOCKERFILES[base], "context")

        cleanup.callback(capture, "podman", *ENGINE, "rm", "--force", "--time", "0", "test")
        podman("run", "--detach", "--pull=never", "--network", "none", "--name", "test", *LIMITS, *options, "test", *command)
        cleanup.callback(lambda: print(self.log()))
        self.wait_until_healthy()

    def inspect(self):
        return json.loads(podman("container", "inspect", "test"))[0]

    def log(self):
        return podman("logs", "test")

    def is_healthy(self):
        # Without systemd, podman does not schedule the health check by itself.
        return capture("podman", *ENGINE, "healthcheck", "run", "test").returncode == 0

    def wait_until_healthy(self):
        wait_for("the health check to pass", self.is_healthy)

    def wait_for_instance(self, number):
        wait_for(f"instance {number}", lambda: f"restarted as instance {number}" in self.log())
        self.wait_until_healthy()

    def signal_program(self, signal):
        facts = self.inspect()
        name = facts["Config"]["Healthcheck"]["Test"][-1]
        os.kill(next(pid for pid in descendants(facts["State"]["Pid"]) if name_of(pid) == name), signal)

    def stop(self):
        """Returns the exit status, which is 137 if podman had to kill the container."""
        podman("stop", "--time", "30", "test")
        return self.inspect()["State"]["ExitCode"]


def empty_image_with_http_check(options):
    entrypoint = ["/sam-run", "--interval", f"{INTERVAL_S}s", "--check-http", "http://127.0.0.1:8080/", "--"]
    return Container("scratch", [*options, "--entrypoint", json.dumps(entrypoint)], ["/server", "8080"])


@pytest.mark.parametrize("base", DOCKERFILES)
def test_image_of_the_guide_recovers_from_a_crash_and_obeys_podman_stop(base):
    container = Container(base)

    container.signal_program(SIGKILL)
    container.wait_for_instance(2)

    # The small server does not handle SIGTERM.
    has_small_server = "COPY server" in DOCKERFILES[base]
    assert container.stop() == (128 + SIGTERM if has_small_server else 0)


@pytest.mark.parametrize("options", [[], RESTRICTED], ids=["default", "restricted"])
def test_empty_image_recovers_from_a_crash_and_a_hang_and_survives_a_pause(options):
    container = empty_image_with_http_check(options)

    container.signal_program(SIGKILL)
    container.wait_for_instance(2)

    podman("pause", "test")
    time.sleep(3 * INTERVAL_S)
    podman("unpause", "test")
    time.sleep(2 * INTERVAL_S)
    assert "silent" not in container.log()

    container.signal_program(SIGSTOP)
    wait_for("the health check to fail", lambda: not container.is_healthy())
    container.wait_for_instance(3)

    assert container.stop() == 128 + SIGTERM
