"""Mounts a FUSE file system on which a process blocks so that not even SIGKILL terminates it.

Usage: dead_storage.py DIRECTORY. Mounts the file system, and leaves its server behind. Killing the server releases all processes.

Unlike harness/programs/hung_mount.py, the server reads each request. The wait for its reply is then uninterruptible."""

import ctypes
import os
import struct
import sys

# The largest request fits in this buffer.
BUFFER_SIZE = 1 << 16

device = os.open("/dev/fuse", os.O_RDWR)
options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other"
if ctypes.CDLL(None).mount(b"none", sys.argv[1].encode(), b"fuse", 0, options.encode()) != 0:
    sys.exit("mount(2) has failed")

# The first request is FUSE_INIT, and the kernel sends no other until it has the reply. See fuse(4).
_length, _opcode, request_id = struct.unpack_from("IIQ", os.read(device, BUFFER_SIZE))
protocol_version = struct.pack("II16x", 7, 22)
os.write(device, struct.pack("IiQ", 16 + len(protocol_version), 0, request_id) + protocol_version)

if os.fork() == 0:
    os.closerange(0, 3)
    while True:
        os.read(device, BUFFER_SIZE)
