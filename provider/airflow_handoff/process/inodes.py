"""
Find the inode of a TCP connection on Linux, using sock_diag or else ``/proc/net/tcp``.

Reading ``/proc/net/tcp`` scans every hash bucket, even if there are few connections. On a machine with a lot
of memory, that adds about 10 ms to each task launch.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
import sys
from collections.abc import Iterable, Mapping
from typing import NamedTuple


class Address(NamedTuple):
    """A host and port. IPv4-mapped addresses are stored in plain IPv4 form."""

    host: str
    port: int


class Connection(NamedTuple):
    """A TCP connection as its client sees it."""

    local: Address
    remote: Address


def links(wanted: Iterable[Connection]) -> Mapping[str, Connection] | None:
    """
    Map ``/proc/<pid>/fd`` link targets to the given connections, omitting any that do not exist.

    :returns: None if neither sock_diag nor ``/proc`` is available.
    """
    wanted = [one for one in wanted if _is_ipv4(one)]
    found = _looked_up(wanted)
    # The kernel returns ENOENT both for an unknown connection and if sock_diag is unavailable.
    return found or _in_table(wanted)


def _is_ipv4(connection: Connection) -> bool:
    try:
        return all(socket.inet_aton(end.host) for end in connection)
    except OSError:  # The listeners only use IPv4.
        return False


# -- sock_diag(7)

_SOCK_DIAG, _BY_FAMILY, _REQUEST = 4, 20, 1
#: nlmsghdr: length, type, flags, sequence, port.
_HEADER = struct.Struct("=IHHII")
#: inet_diag_req_v2: family, protocol, extensions, padding, states; then inet_diag_sockid with no cookie.
_DIAG_REQUEST = struct.Struct("=BBBBI 4s16s16sIII")
#: inet_diag_msg: family and state, ports, unused fields, inode.
_REPLY = struct.Struct("=BBBB 4s60xI")
#: The same message, up to the receive queue length.
_UNREAD = struct.Struct("=56xI")
_PORTS = struct.Struct("!HH")
_ANY = 0xFFFFFFFF
#: A safety timeout in seconds. The kernel normally replies before send() returns.
_TIMEOUT = 1.0


def _looked_up(wanted: Iterable[Connection]) -> dict[str, Connection]:
    found: dict[str, Connection] = {}
    with (
        contextlib.suppress(OSError, AttributeError, struct.error),  # sock_diag is not available.
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel,
    ):
        kernel.settimeout(_TIMEOUT)
        for connection in wanted:
            inode = _ask(kernel, connection)
            if inode:
                found[f"socket:[{inode}]"] = connection
    return found


def unread(connection: Connection) -> int | None:
    """
    Return the number of unread bytes in a connection's receive queue.

    :returns: None if sock_diag is unavailable or the connection does not exist.
    """
    with (
        contextlib.suppress(OSError, AttributeError, struct.error),
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel,
    ):
        kernel.settimeout(_TIMEOUT)
        reply = _reply(kernel, connection)
        if reply is not None:
            return int(_UNREAD.unpack_from(reply, _HEADER.size)[0])
    return None


def _ask(kernel: socket.socket, connection: Connection) -> int:
    """Return the inode of an IPv4 or dual-stack connection, or 0 if it does not exist."""
    reply = _reply(kernel, connection)
    return 0 if reply is None else int(_REPLY.unpack_from(reply, _HEADER.size)[-1])


def _reply(kernel: socket.socket, connection: Connection) -> bytes | None:
    local, remote = connection
    ports = _PORTS.pack(local.port, remote.port)
    hosts = (socket.inet_aton(end.host) for end in connection)
    request = _DIAG_REQUEST.pack(socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _ANY, ports, *hosts, 0, _ANY, _ANY)
    kernel.send(_HEADER.pack(_HEADER.size + len(request), _BY_FAMILY, _REQUEST, 1, 0) + request)
    reply = kernel.recv(8192)
    if _HEADER.unpack_from(reply)[1] != _BY_FAMILY:
        code = -struct.unpack_from("=i", reply, _HEADER.size)[0]
        if code != errno.ENOENT:
            raise OSError(code, "sock_diag lookup failed")
        return None
    seen = _REPLY.unpack_from(reply, _HEADER.size)[-2]
    # If the connection has closed, the kernel may return a socket that listens on its port instead.
    return reply if seen == ports else None


# -- /proc/net/tcp


def _in_table(wanted: Iterable[Connection]) -> dict[str, Connection] | None:
    try:
        with open("/proc/net/tcp", "rb") as file:
            table = file.read()
        with open("/proc/net/tcp6", "rb") as file:
            table6 = file.read()
    except FileNotFoundError as error:
        if error.filename == "/proc/net/tcp":
            return None
        table6 = b""
    except OSError:
        return None
    found: dict[str, Connection] = {}
    for connection in wanted:
        ends = [(_word(end.host), b"%04X" % end.port) for end in connection]
        for rows, prefix in ((table, b""), (table6, b"0000000000000000" + _mapped())):
            at = rows.find(
                b" %b:%b %b:%b " % tuple(part for word, port in ends for part in (prefix + word, port))
            )
            if at >= 0:
                inode = rows[at : rows.find(b"\n", at)].split()[8].decode()
                found[f"socket:[{inode}]"] = connection
    return found


def _word(host: str) -> bytes:
    return b"%08X" % int.from_bytes(socket.inet_aton(host), sys.byteorder)


def _mapped() -> bytes:
    return b"%08X" % int.from_bytes(b"\0\0\xff\xff", sys.byteorder)
