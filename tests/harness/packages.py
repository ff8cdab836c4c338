"""Unpacks Debian's servers into the target directory, without installing them, and builds the static test server."""

import contextlib
import ctypes
import fcntl
import glob
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.basics import capture, require
from harness.paths import COROSYNC_LIBSAM_PREFIX, HERE, REPOSITORY, ROOT, STATIC_SERVER

PACKAGES = ["bash-completion", "redis-server", "nginx", "memcached", "openssh-server", "openssh-client", "lighttpd", "postgresql",
            "prometheus", "busybox-static", "apache2", "gunicorn", "haproxy", "mariadb-server-core", "nodejs",
            "php-fpm", "curl", "default-jre-headless", "elfutils", "rsync", "libfcgi-bin", "mariadb-client-core"]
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


def corosync_libsam() -> Path:
    """Returns corosync's libsam.so.4, or skips the test. Unlike libsam-rs, that library knows no SAM_LOG."""
    multiarch = capture("cc", "-print-multiarch").stdout.strip()
    library = Path(COROSYNC_LIBSAM_PREFIX, "lib", multiarch, "libsam.so.4")
    require(library.exists() and b"SAM_LOG" not in library.read_bytes(), "corosync's libsam is missing: run `make test-packages`")
    return library


def build_static_server() -> None:
    source = os.path.join(HERE, "server.rs")
    if not os.path.exists(STATIC_SERVER) or os.path.getmtime(STATIC_SERVER) < os.path.getmtime(source):
        require(shutil.which("rustc"), "rustc is not installed")
        compiler = ["rustc", "--edition=2024", "-O", "-C", "target-feature=+crt-static"]
        subprocess.check_call([*compiler, "-o", STATIC_SERVER, source])


def unpack() -> None:
    """Unpacks the packages that are not installed, with what they depend on."""
    if not os.path.exists("/etc/debian_version"):
        print("this system is not Debian, so only programs that are installed are run")
        return
    subprocess.check_call([REPOSITORY / "scripts/ci/unpack-packages", ROOT, *PACKAGES])
    link_java_configuration()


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
