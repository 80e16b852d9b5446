"""Inspect the other end of a loopback connection: who owns it, and what it has not read yet."""

from __future__ import annotations

import ipaddress
import socket
import struct
from collections.abc import Set
from typing import NamedTuple

import psutil


class Address(NamedTuple):
    """A host and port. IPv4-mapped addresses are stored in plain IPv4 form."""

    host: str
    port: int


class Connection(NamedTuple):
    """A TCP connection as its client sees it."""

    local: Address
    remote: Address


def normalize_address(value: object) -> Address | None:
    """
    Normalize a socket address.

    A runtime with IPv6 sockets reports 127.0.0.1 as ``::ffff:127.0.0.1`` or ``::127.0.0.1``.

    :param value: An address from ``getpeername``, ``getsockname`` or psutil.
    :returns: None if the value is not an IP address with a port.
    """
    if not isinstance(value, tuple) or len(value) < 2:
        return None
    host = str(value[0])
    port = int(value[1])
    if ":" in host:
        try:
            ipv6_address = ipaddress.IPv6Address(host)
        except ValueError:
            return None
        if ipv6_address.ipv4_mapped is not None:
            host = str(ipv6_address.ipv4_mapped)
        elif 1 < int(ipv6_address) < 2**32:
            host = str(ipaddress.IPv4Address(int(ipv6_address)))
    return Address(host, port)


def filter_owned_by_process(pid: int, candidates: Set[Connection]) -> set[Connection]:
    """Return the given connections that a process owns, or an empty set if it has exited."""
    try:
        open_sockets = psutil.Process(pid).net_connections(kind="tcp")
    except (psutil.Error, OSError):
        return set()
    endpoints = {(normalize_address(entry.laddr), normalize_address(entry.raddr)) for entry in open_sockets}
    return {connection for connection in candidates if connection in endpoints}


def filter_owned_by_tree(root: int, candidates: Set[Connection]) -> set[Connection]:
    """
    Return the given connections that descendants of ``root`` own.

    :param root: The PID of a subreaper, so that orphaned processes remain its descendants.
    """
    try:
        descendants = psutil.Process(root).children(recursive=True)
    except (psutil.Error, OSError):
        return set()
    owned_connections: set[Connection] = set()
    for process in descendants:
        if owned_connections == candidates:
            break
        owned_connections |= filter_owned_by_process(process.pid, candidates)
    return owned_connections


# -- sock_diag(7), because psutil does not report queue lengths

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
#: nlmsghdr: length, type, flags, sequence, port.
_HEADER = struct.Struct("=IHHII")
#: inet_diag_req_v2: family, protocol, extensions, padding, states; then inet_diag_sockid with no cookie.
_DIAG_REQUEST = struct.Struct("=BBBBI 4s16s16sIII")
#: The ports and the receive queue length in inet_diag_msg.
_DIAG_REPLY = struct.Struct("=4x4s48xI")
_MATCH_ANY = 0xFFFFFFFF


def count_unread_bytes(connection: Connection) -> int | None:
    """
    Return the number of unread bytes in a connection's receive queue.

    :returns: None if sock_diag is unavailable or the connection does not exist.
    """
    ports = struct.pack("!HH", connection.local.port, connection.remote.port)
    try:
        hosts = (socket.inet_aton(end.host) for end in connection)
        body = _DIAG_REQUEST.pack(
            socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _MATCH_ANY, ports, *hosts, 0, _MATCH_ANY, _MATCH_ANY
        )
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
            kernel.settimeout(1)  # The kernel normally replies before send() returns.
            header = _HEADER.pack(_HEADER.size + len(body), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 1, 0)
            kernel.send(header + body)
            reply = kernel.recv(8192)
    except (OSError, AttributeError):
        return None
    _length, reply_type, *_ = _HEADER.unpack_from(reply)
    if reply_type != _SOCK_DIAG_BY_FAMILY:  # An error, such as an unknown connection.
        return None
    reply_ports, queue_length = _DIAG_REPLY.unpack_from(reply, _HEADER.size)
    # If the connection has closed, the kernel may return a socket that listens on its port instead.
    return int(queue_length) if reply_ports == ports else None
