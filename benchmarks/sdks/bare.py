"""A minimal Python task that implements the wire protocol without an SDK."""

import json  # noqa: F401
import logging  # noqa: F401
import os
import socket
import struct
import sys


def dial(name):
    """Connect to one of the two addresses."""
    address = next(a for a in sys.argv if a.startswith(name))[len(name) :]
    host, _, port = address.rpartition(":")
    sock = socket.create_connection((host, int(port)))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def read_frame(sock):
    """Read one frame."""
    (size,) = struct.unpack(">I", sock.recv(4, socket.MSG_WAITALL))
    return sock.recv(size, socket.MSG_WAITALL)


def write_frame(sock, ident, tail):
    """Write one request."""
    payload = struct.pack(">BBI", 0x92, 0xCE, ident) + tail
    sock.sendall(struct.pack(">I", len(payload)) + payload)


comm, logs = dial("--comm="), dial("--logs=")
read_frame(comm)
rounds = int(os.environ.get("HANDOFF_ROUNDS", "1"))
for number in range(1, rounds + 1):
    write_frame(comm, number, b"\x82\xa4type\xabGetVariable\xa3key\xa2v1")
    read_frame(comm)
write_frame(
    comm,
    rounds + 1,
    b"\x84\xa4type\xabSucceedTask\xa8end_date\xb42026-11-30T10:00:00Z\xactask_outlets\x90\xadoutlet_events\x90",
)
read_frame(comm)
