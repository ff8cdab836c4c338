"""The Python applications of website.py. They count each request in Redis, and answer with their version after 50 ms."""

import asyncio
import os
import socket
import time
from pathlib import Path

FAULT = Path("fault").read_text()
if FAULT == "crash":
    raise RuntimeError("this release is broken")

STATUS = 500 if FAULT == "500" else 200
VERSION = Path(os.environ["PWD"], "version")
redis = socket.create_connection(("127.0.0.1", int(os.environ["REDIS_PORT"])))


def begin_request(path):
    if FAULT == "hang" or path == "/hang":
        Path("hung").touch()
        time.sleep(1000)
    redis.sendall(f"INCR {path}\r\n".encode())
    redis.recv(100)


def wsgi(environ, start_response):
    begin_request(environ["PATH_INFO"])
    time.sleep(0.05)
    start_response(f"{STATUS} Status", [])
    return [VERSION.read_bytes()]


async def lifespan(receive, send):
    await receive()
    await send({"type": "lifespan.startup.complete"})
    await receive()
    Path("cleaned-up").touch()
    await send({"type": "lifespan.shutdown.complete"})


async def asgi(scope, receive, send):
    if scope["type"] == "lifespan":
        await lifespan(receive, send)
        return

    begin_request(scope["path"])
    await asyncio.sleep(0.05)
    await send({"type": "http.response.start", "status": STATUS})
    if scope["path"] == "/stream":
        await asyncio.sleep(1000)
    await send({"type": "http.response.body", "body": VERSION.read_bytes()})
