"""Provides the programs that the tests need: packages from Debian, PyPI and npm, Node.js, and the static server."""

import contextlib
import ctypes
import fcntl
import functools
import glob
import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.basics import capture, require
from harness.paths import COROSYNC_LIBSAM_PREFIX, HERE, REPOSITORY, ROOT, STATIC_SERVER

PACKAGES = ["bash-completion", "redis-server", "nginx", "memcached", "openssh-server", "openssh-client", "lighttpd", "postgresql",
            "prometheus", "busybox-static", "apache2", "gunicorn", "haproxy", "mariadb-server-core",
            "php-fpm", "curl", "default-jre-headless", "elfutils", "rsync", "libfcgi-bin", "mariadb-client-core"]
CONSTRAINTS = REPOSITORY / "tests/constraints.txt"
CA_CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
NODE_VERSION = 26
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


def install_once(installer: list[str], versions: str = "", environment: dict[str, str] | None = None) -> Path:
    """Runs `installer` with a directory as its last argument, and returns that directory. Skips the test if the installer fails.

    The directory is reused for as long as the command and `versions` stay the same.
    """
    digest = hashlib.sha256(repr([installer, versions]).encode()).hexdigest()
    directory = Path(ROOT, f"fetched-{digest[:12]}")
    with exclusively():
        if not (directory / ".complete").exists():
            shutil.rmtree(directory, ignore_errors=True)
            result = capture(*installer, str(directory), env=environment)
            require(result.returncode == 0, f"cannot fetch packages with {' '.join(installer)}: {result.stderr}")
            (directory / ".complete").touch()
    return directory


def pip_install(interpreter: str, *names: str) -> Path:
    """Installs packages from PyPI, in their pinned versions, and returns their directory."""
    pins = CONSTRAINTS.read_text()
    assert all(f"\n{name}==" in pins for name in names), f"tests/constraints.in must list each of {names}"

    return run_pip(interpreter, [f"--constraint={CONSTRAINTS}", *names], pins)


def pip_install_version(interpreter: str, name: str, version: str) -> Path:
    """Installs another version of a pinned package, without its dependencies, and returns its directory."""
    return run_pip(interpreter, ["--no-deps", f"{name}=={version}"])


def run_pip(interpreter: str, arguments: list[str], pins: str = "") -> Path:
    python = capture(interpreter, "-c", "import pip, sys; print(sys.version)")
    require(python.returncode == 0, "pip (package python3-pip) is not installed")

    installer = [interpreter, "-m", "pip", "install", "--retries=1", *arguments, "--target"]
    return install_once(installer, python.stdout + pins)


@functools.cache
def node() -> str:
    """Returns the path of Node.js: from PATH if that is new enough, or else from conda-forge. Skips the test if there is none."""
    if shutil.which("node"):
        # The command in PATH can be a link, or the shim of a version manager.
        result = capture("node", "--print", f"parseInt(process.versions.node) >= {NODE_VERSION} ? process.execPath : ''")
        if installed := result.stdout.strip():
            return installed

    with exclusively():
        result = capture(str(REPOSITORY / "scripts/ci/conda-env"), "nodejs")
    require(result.returncode == 0, f"install Node.js {NODE_VERSION} or micromamba. {result.stderr}")
    return f"{result.stdout.strip()}/bin/node"


def path_with_node() -> str:
    """Returns a PATH in which scripts such as npm find node()."""
    return f"{os.path.dirname(node())}:{os.environ['PATH']}"


def copy_node(prefix: Path) -> None:
    """Copies Node.js to the existing directory `prefix`/bin, for a user who may be unable to reach the original."""
    shutil.copy(node(), prefix / "bin/node")

    # conda-forge's build loads its libraries from $ORIGIN/../lib.
    libraries = Path(node()).parents[1] / "lib"
    if any(libraries.glob("libnode.so*")):
        (prefix / "lib").mkdir()
        for library in libraries.glob("*.so.*"):
            shutil.copy(library, prefix / "lib", follow_symlinks=False)


def npm() -> str:
    """Returns the path of npm, which needs path_with_node(). Skips the test if there is none."""
    installed = shutil.which("npm", path=path_with_node())
    require(installed, "npm is not installed")
    return str(installed)


def npm_install(*pinned: str) -> Path:
    """Installs packages from npm, and returns their node_modules. Name each with its version, and their dependencies too."""
    options = ["--no-audit", "--no-fund", "--no-update-notifier", "--ignore-scripts", "--fetch-retries=0", "--cache=cache"]
    environment = os.environ | {"PATH": path_with_node()}
    # Node.js has its own list of CAs, but the host may be behind a proxy with a private one.
    if os.path.exists(CA_CERTIFICATES):
        environment.setdefault("NODE_EXTRA_CA_CERTS", CA_CERTIFICATES)

    return install_once([npm(), "install", *options, *pinned, "--prefix"], environment=environment) / "node_modules"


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
    """Shows the unpacked files below /usr, where sshd looks for its parts, in a mount namespace of this process."""
    commands = [["mount", "--make-rprivate", "/"], ["mount", "-t", "overlay", "-o", f"lowerdir={ROOT}/usr:/usr", "none", "/usr"]]
    clone_newns = 0x20000
    return ctypes.CDLL(None).unshare(clone_newns) == 0 and all(subprocess.call(words) == 0 for words in commands)
