"""Unpacks Debian's servers into the target directory, without installing them, and builds the static test server."""

import contextlib
import ctypes
import fcntl
import glob
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness.basics import capture, read, require
from harness.paths import HERE, ROOT, STATIC_SERVER
from harness.servers import IS_ROOT, write

PACKAGES = ["bash-completion", "redis-server", "nginx", "memcached", "openssh-server", "openssh-client", "lighttpd", "postgresql",
            "prometheus", "busybox-static", "apache2-bin", "gunicorn", "haproxy", "mariadb-server-core", "nodejs",
            "php-fpm", "curl", "default-jre-headless", "elfutils", "rsync"]
is_merged = False


def unpacked(pattern: str) -> str:
    places = ["/", ROOT] if is_merged else [ROOT, "/"]
    found = [path for place in places for path in glob.glob(os.path.join(place, pattern))]
    return found[0] if found else "/" + pattern


@contextlib.contextmanager
def exclusively() -> Iterator[None]:
    """Creates ROOT and locks it against the other pytest workers."""
    os.makedirs(ROOT, exist_ok=True)
    directory = os.open(ROOT, os.O_RDONLY)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX)
        yield
    finally:
        os.close(directory)


def build_static_server() -> None:
    source = os.path.join(HERE, "server.rs")
    if not os.path.exists(STATIC_SERVER) or os.path.getmtime(STATIC_SERVER) < os.path.getmtime(source):
        require(shutil.which("rustc"), "rustc is not installed")
        compiler = ["rustc", "--edition=2024", "-O", "-C", "target-feature=+crt-static"]
        subprocess.check_call([*compiler, "-o", STATIC_SERVER, source])


def unpack() -> None:
    """Unpacks the packages that are not installed, with what they depend on."""
    done = os.path.join(ROOT, "unpacked")
    if read(done) == " ".join(PACKAGES):
        return
    if not shutil.which("apt-get"):
        print("this system has no apt-get, so only programs that are installed are run")
        return
    if IS_ROOT:
        # The packages that the machine knows may be gone.
        subprocess.run(["apt-get", "-q", "update"], check=False, stdout=subprocess.DEVNULL)
    plan = capture("apt-get", "-s", "install", "--no-install-recommends", *PACKAGES)
    needed = re.findall(r"^Inst (\S+)", plan.stdout, re.MULTILINE)
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        if needed:
            download = ["apt-get", "-q", "-o", "APT::Sandbox::User=root", "download", *needed]
            subprocess.run(download, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        for package in os.listdir(folder):
            subprocess.run(["dpkg", "-x", os.path.join(folder, package), ROOT], check=True)
    link_java_configuration()
    write(done, " ".join(PACKAGES))


def link_java_configuration() -> None:
    """Points the links of an unpacked Java runtime to its unpacked files in /etc."""
    for link in Path(ROOT).glob("usr/lib/jvm/**/*"):
        target = os.readlink(link) if link.is_symlink() else ""
        if target.startswith("/etc/"):
            link.unlink()
            link.symlink_to(ROOT + target)


def merge() -> bool:
    """Shows the unpacked files below /usr, where sshd and Node.js look for their parts, in a mount namespace of this process."""
    commands = [["mount", "--make-rprivate", "/"], ["mount", "-t", "overlay", "-o", f"lowerdir={ROOT}/usr:/usr", "none", "/usr"]]
    clone_newns = 0x20000
    return ctypes.CDLL(None).unshare(clone_newns) == 0 and all(subprocess.call(words) == 0 for words in commands)
