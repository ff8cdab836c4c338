"""The containers of docs/containers.md, as chroots with namespaces of their own."""

import json
import os
import re
import shutil
import subprocess
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import PATIENCE, capture, read, require, sh, wait_for
from harness.packages import unpacked
from harness.paths import LIBRARIES, PREFIX, REPOSITORY, ROOT, STATIC, STATIC_SERVER
from harness.processes import children, descendants, name_of
from harness.run import Run
from harness.servers import IS_ROOT, write


def install(file: str, place: str) -> None:
    os.makedirs(os.path.dirname(place), exist_ok=True)
    shutil.copy(file, place)


def base_of(image: str, folder: str) -> None:
    """Makes a root folder with what matters of an image: `scratch` is empty, `alpine` has busybox and no glibc, `debian` has
    glibc, and `nginx` has an entrypoint."""
    if image == "scratch":
        return
    name = image.partition(":")[0]
    for part in ["bin", "etc/nginx", "var/lib/nginx", "var/log/nginx", "run"]:
        os.makedirs(f"{folder}/{part}")
    for program in {"alpine": [], "debian": ["usr/bin/env"], "nginx": ["usr/sbin/nginx"]}[name]:
        shutil.copy(unpacked(program), f"{folder}/bin")
        needed = subprocess.check_output(["ldd", unpacked(program)], env={"LD_LIBRARY_PATH": LIBRARIES}, text=True)
        for library in re.findall(r"(/.*) \(0x", needed):
            install(library, folder + library.removeprefix(ROOT))
    shutil.copy(shutil.which("busybox", path=f"{ROOT}/bin:{ROOT}/usr/bin:/bin"), f"{folder}/bin")
    subprocess.run(["chroot", folder, "/bin/busybox", "--install", "-s", "/bin"], check=True)
    if name == "nginx":
        write(f"{folder}/etc/passwd", "nobody:x:65534:65534::/:\n")
        write(f"{folder}/etc/group", "nogroup:x:65534:\n")
        write(f"{folder}/etc/nginx/nginx.conf", "events {} http { server { return 200; } }\n")
        os.chmod(write(f"{folder}/docker-entrypoint.sh", '#!/bin/sh\nexec "$@"\n'), 0o755)


def build_image(dockerfile: str, folder: str) -> tuple[dict[str, str], dict[str, list[str]]]:
    """Fills a root folder from the working folder. Returns the variables, and the commands by their instruction."""
    variables, commands = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, {"CMD": []}
    for line in dockerfile.splitlines():
        word, _, rest = line.partition(" ")
        if word == "FROM":
            base_of(rest, folder)
        elif word == "COPY":
            name, place = rest.split()
            install(name, folder + place)
        elif word == "ENV":
            variables.update(pair.split("=", 1) for pair in rest.split())
        else:
            assert word in ["HEALTHCHECK", "ENTRYPOINT", "CMD"], line
            commands[word] = json.loads(rest.removeprefix("CMD "))
    return variables, commands


@pytest.mark.parametrize("number", [0, 1, 2, 3])
def test_containers_of_the_guide_are_healthy_recover_and_end(number: int) -> None:
    require(IS_ROOT, "to change the root folder needs root")
    guide = read(f"{REPOSITORY}/docs/containers.md")
    images = re.findall(r"^```dockerfile\n(.*?)^```", guide, re.MULTILINE | re.DOTALL)
    assert len(images) == 4, images
    subprocess.check_call(["cc", f"-I{PREFIX}/include", "-D_GNU_SOURCE", f"{REPOSITORY}/demo/counter.c", "-o", "daemon",
                           f"-L{PREFIX}/lib", "-lsam"])
    for name, file in [("server", STATIC_SERVER), ("libsam.so.4", f"{PREFIX}/lib/libsam.so.4"),
                       *((f"{tool}-static", f"{STATIC}/{tool}") for tool in ["sam-restart", "sam-run", "sam-status", "sam-stop"])]:
        os.symlink(file, name)
    variables, commands = build_image(images[number], "root")
    # podman passes the proxy variables of the host on.
    variables["http_proxy"] = "127.0.0.1:9"
    engine = ("mkdir -p root/proc root/dev && touch root/dev/null && ip link set lo up && "
              'mount -t proc proc root/proc && mount --bind /dev/null root/dev/null && exec chroot root "$@"')
    run = Run(None, ["env", "-i", *map("=".join, variables.items()), "unshare", "--mount", "--net", "--pid", "--fork",
                     "--kill-child", *sh(engine, *commands["ENTRYPOINT"], *commands["CMD"])])
    init, = wait_for("process 1", lambda: children(run.pid))
    health = ["nsenter", "--all", "--root", f"--target={init}", *commands["HEALTHCHECK"]]
    wait_for("health", lambda: capture(*health, env=variables).returncode == 0)
    named = wait_for("the program", lambda: [pid for pid in descendants(init) if name_of(pid) == health[-1]])
    os.kill(named[0], SIGKILL)
    run.logged("restarted as instance 2")
    wait_for("health after a crash", lambda: capture(*health, env=variables).returncode == 0)
    if commands["ENTRYPOINT"][0].endswith("sam-run"):
        restart = [word.replace("sam-status", "sam-restart") for word in health]
        subprocess.check_call(restart, env=variables, timeout=PATIENCE)
        run.logged("instance 3")
    os.kill(init, SIGTERM)
    print(f"    {images[number].splitlines()[0]}: ended with {run.process.wait(PATIENCE)}")
