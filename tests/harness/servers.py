"""The real servers of tests/servers.

Each function writes what its server needs to a folder, and returns the command. `find` returns the path of a file by its pattern.
"""

import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness import packages

Find = Callable[[str], str]

IS_ROOT = os.geteuid() == 0
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
AS_USER = NOBODY if IS_ROOT else []

SSL_REQUEST = b"\0\0\0\x08\x04\xd2\x16\x2f"
HTTP = b"GET / HTTP/1.0\r\n\r\n"


def fastcgi_request(script: bytes) -> bytes:
    """Returns the records of a request: its beginning, its parameters, their end, and an empty input."""
    parameters = b"".join(bytes([len(name), len(value)]) + name + value for name, value in [
        (b"REQUEST_METHOD", b"GET"), (b"SCRIPT_NAME", script), (b"SCRIPT_FILENAME", script)])
    return (b"\1\1\0\1\0\x08\0\0\0\1\0\0\0\0\0\0" + b"\1\4\0\1" + len(parameters).to_bytes(2, "big") + b"\0\0" + parameters
            + b"\1\4\0\1\0\0\0\0" + b"\1\5\0\1\0\0\0\0")


@dataclass
class Server:
    """A server, and how it is asked."""

    name: str
    command: Callable[[Find, str, int], list[str]]
    # None: it has no port, and touches the file `beat`.
    question: bytes | None = HTTP
    answer: bytes = b"HTTP/1."
    # It opens its port itself, so HAProxy takes the clients, and connects to it.
    is_behind_haproxy: bool = False
    # Ends a running server by its own means.
    quit: Callable | None = None
    # What sam-run needs in addition to --listen.
    options: str = ""


def as_user(uid: int) -> list[str]:
    """Returns the words with which root runs a command as this user."""
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"] if IS_ROOT else []


def write(path: str, text: str) -> str:
    Path(path).write_text(text, encoding="utf-8")
    return path


def nginx(find: Find, folder: str, port: int) -> list[str]:
    paths = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    config = write(f"{folder}/nginx.conf",
                   f"pid {folder}/pid; error_log stderr; worker_processes 2; events {{}}\n"
                   f"http {{ access_log off; {paths} server {{ listen 127.0.0.1:{port}; return 200 'here'; }} }}\n")
    return [find("usr/sbin/nginx"), "-p", folder, "-e", "stderr", "-c", config]


def haproxy(find: Find, folder: str, port: int) -> list[str]:
    config = write(f"{folder}/haproxy.cfg",
                   "defaults\n mode http\n timeout client 60s\n timeout server 60s\n timeout connect 1s\n"
                   "frontend web\n bind fd@3\n http-request return status 200\n")
    return [find("usr/sbin/haproxy"), "-W", "-db", "-f", config]


def lighttpd(find: Find, folder: str, port: int) -> list[str]:
    write(f"{folder}/index.html", "here")
    config = write(f"{folder}/lighttpd.conf",
                   f"server.document-root = \"{folder}\"\nserver.systemd-socket-activation = \"enable\"\n"
                   f"server.bind = \"127.0.0.1\"\nserver.port = {port}\nindex-file.names = (\"index.html\")\n")
    return [find("usr/sbin/lighttpd"), "-D", "-f", config, "-m", find("usr/lib/lighttpd")]


def node(find: Find, folder: str, port: int) -> list[str]:
    script = "require('http').createServer((request, answer) => answer.end('here')).listen({fd: 3})"
    return [packages.node(), write(f"{folder}/server.js", script)]


def gunicorn(find: Find, folder: str, port: int) -> list[str]:
    write(f"{folder}/app.py", "def app(environ, start):\n    start('200 OK', [])\n    return [b'here']\n")
    path = f"PYTHONPATH={find('usr/lib/python3/dist-packages')}"
    # A worker that has just begun does not hear that it has to end.
    options = ["--workers=2", "--graceful-timeout=3", f"--chdir={folder}"]
    return ["env", path, "/usr/bin/python3", "-m", "gunicorn", *options, "app:app"]


def php_fpm(find: Find, folder: str, port: int) -> list[str]:
    config = write(f"{folder}/fpm.conf",
                   f"[global]\nerror_log = /dev/stderr\n[www]\nuser = nobody\nlisten = 127.0.0.1:{port}\n"
                   "pm = static\npm.max_children = 2\nping.path = /ping\n")
    return ["env", f"FPM_SOCKETS=127.0.0.1:{port}=3", find("usr/sbin/php-fpm*"), "-n", "-F", "-O", "-R", "-y", config]


def mariadb(find: Find, folder: str, port: int) -> list[str]:
    # Folder and files are named after mysql before version 11, and after mariadb since.
    system_tables = find("usr/share/m*/m*_system_tables.sql")
    data, share = f"{folder}/data", os.path.dirname(system_tables)
    # A starting server deletes the temporary tables that it finds, so two must not share --tmpdir.
    options = [find("usr/sbin/mariadbd"), "--no-defaults", f"--datadir={data}", f"--lc-messages-dir={share}",
               f"--socket={folder}/socket", f"--tmpdir={folder}", "--innodb-buffer-pool-size=8M"]
    os.mkdir(data)
    tables = "create database mysql;\nuse mysql;\n"
    for name in [system_tables, system_tables.replace(".sql", "_data.sql")]:
        tables += Path(name).read_text(encoding="utf-8")
    root = ["--user=root"] if IS_ROOT else []
    subprocess.run([*options, *root, "--bootstrap"], input=tables, text=True, check=True)
    account = write(f"{folder}/init.sql", "create user if not exists health@'127.0.0.1';\n")
    return [*options, *root, "--skip-name-resolve", f"--init-file={account}"]


def apache(find: Find, folder: str, port: int) -> list[str]:
    modules = find("usr/lib/apache2/modules")
    write(f"{folder}/index.html", "here")
    config = write(f"{folder}/apache.conf",
                   f"ServerRoot {folder}\nServerName localhost\nPidFile {folder}/pid\nErrorLog /dev/stderr\n"
                   f"LoadModule mpm_event_module {modules}/mod_mpm_event.so\n"
                   f"LoadModule authz_core_module {modules}/mod_authz_core.so\n"
                   f"LoadModule dir_module {modules}/mod_dir.so\nDocumentRoot {folder}\n"
                   f"DefaultRuntimeDir {folder}\nListen 127.0.0.1:{port}\nUser nobody\nGroup nogroup\n")
    return [find("usr/sbin/apache2"), "-D", "FOREGROUND", "-f", config]


def redis(find: Find, folder: str, port: int) -> list[str]:
    return [find("usr/bin/redis-server"), "--port", str(port), "--save", "", "--dir", folder, "--bind", "127.0.0.1"]


def memcached(find: Find, folder: str, port: int) -> list[str]:
    return [find("usr/bin/memcached"), "-p", str(port), "-l", "127.0.0.1", "-A", "-u", "nobody"]


def sshd(find: Find, folder: str, port: int, uid: int = 65534) -> list[str]:
    if not os.path.exists(f"{folder}/key"):
        subprocess.check_call([find("usr/bin/ssh-keygen"), "-q", "-t", "ed25519", "-N", "", "-f", f"{folder}/key"])
    if IS_ROOT:
        # As root sshd needs a user of its own, which the package would make.
        os.chown(f"{folder}/key", uid, uid)
    config = f"Port {port}\nListenAddress 127.0.0.1\nHostKey {folder}/key\nPidFile none\nUsePAM no\n"
    return [*as_user(uid), find("usr/sbin/sshd"), "-D", "-e", "-f", write(f"{folder}/config", config)]


def postgres(find: Find, folder: str, port: int) -> list[str]:
    data, programs = f"{folder}/data", os.path.dirname(find("usr/lib/postgresql/*/bin/postgres"))
    if not os.path.exists(data):
        os.chmod(folder, 0o777)
        subprocess.check_output([*AS_USER, f"{programs}/initdb", "-D", data, "-A", "trust", "-N", "-U", "test"])
        single_user = [*AS_USER, f"{programs}/postgres", "--single", "-F", "-D", data, "postgres"]
        subprocess.check_output(single_user, input=b"create user health\n")
    return [*AS_USER, f"{programs}/postgres", "-D", data, "-p", str(port), "-k", folder, "-h", "127.0.0.1"]


# The servers of the tables in docs/sam-run.md, by their names there.
SERVERS = [
    Server("nginx", lambda *place: ["env", "NGINX=3;", *nginx(*place)], options="--non-blocking"),
    Server("Apache", apache, is_behind_haproxy=True),
    Server("HAProxy", haproxy),
    Server("lighttpd", lighttpd),
    Server("Node.js", node),
    Server("gunicorn", gunicorn),
    Server("PHP-FPM", php_fpm, fastcgi_request(b"/ping"), b"\1\6"),
    Server("MariaDB", mariadb, b"", b""),
    Server("PostgreSQL", postgres, SSL_REQUEST, b"N", is_behind_haproxy=True),
    Server("Redis", redis, b"PING\r\n", b"+PONG", is_behind_haproxy=True),
]
