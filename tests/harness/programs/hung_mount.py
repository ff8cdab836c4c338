"""Mounts a FUSE file system that never answers, like a network file system whose server is down.

Usage: hung_mount.py DIRECTORY. Mounts the file system, and leaves a process behind that keeps it connected."""

import ctypes
import os
import signal
import sys

device = os.open("/dev/fuse", os.O_RDWR)
options = f"fd={device},rootmode=40000,user_id=0,group_id=0"
if ctypes.CDLL(None).mount(b"none", sys.argv[1].encode(), b"fuse", 0, options.encode()) != 0:
    sys.exit("mount(2) has failed")

if os.fork() == 0:
    os.closerange(0, 3)
    signal.pause()
