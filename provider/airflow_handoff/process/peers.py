"""Check whether the peer of a loopback connection belongs to a process tree."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Any

import psutil

from airflow_handoff.process.inodes import Address, Connection, links


def address(value: Any) -> Address | None:
    """
    Normalize a socket address.

    A runtime with IPv6 sockets reports 127.0.0.1 as ``::ffff:127.0.0.1`` or ``::127.0.0.1``.

    :param value: An address from ``getpeername``, ``getsockname`` or psutil.
    :returns: None if the value is not an IP address with a port.
    """
    if not isinstance(value, tuple) or len(value) < 2:
        return None
    host, port = str(value[0]), int(value[1])
    if ":" in host:
        try:
            parsed = ipaddress.IPv6Address(host)
        except ValueError:
            return None
        if parsed.ipv4_mapped is not None:
            host = str(parsed.ipv4_mapped)
        elif 1 < int(parsed) < 2**32:
            host = str(ipaddress.IPv4Address(int(parsed)))
    return Address(host, port)


def owned_by_process(pid: int, wanted: Set[Connection]) -> set[Connection]:
    """Return the given connections that a process owns, or an empty set if it has exited."""
    inodes = links(wanted)
    return _owned_by_psutil(pid, wanted) if inodes is None else _owned(pid, inodes)


def owned_by_tree(root: int, wanted: Iterable[Connection]) -> set[Connection]:
    """
    Return the given connections that descendants of ``root`` own.

    :param root: The PID of a subreaper, so that orphaned processes remain its descendants.
    """
    missing = set(wanted)
    found: set[Connection] = set()
    inodes = links(missing)
    for pid in _below(root):
        if not missing:
            break
        owned = _owned_by_psutil(pid, missing) if inodes is None else _owned(pid, inodes)
        found |= owned
        missing -= owned
    return found


def _below(root: int) -> Iterator[int]:
    try:
        yield from (process.pid for process in psutil.Process(root).children(recursive=True))
    except (psutil.Error, OSError):
        return


def _owned(pid: int, inodes: Mapping[str, Connection]) -> set[Connection]:
    found: set[Connection] = set()
    try:
        descriptors = os.listdir(f"/proc/{pid}/fd")
    except OSError:
        return found
    for descriptor in descriptors:
        try:
            link = os.readlink(f"/proc/{pid}/fd/{descriptor}")
        except OSError:
            continue
        if link in inodes:
            found.add(inodes[link])
    return found


# -- systems without /proc


def _owned_by_psutil(pid: int, wanted: Set[Connection]) -> set[Connection]:
    try:
        owned = psutil.Process(pid).net_connections(kind="tcp")
    except (psutil.Error, OSError):
        return set()
    found = set()
    for entry in owned:
        local, remote = address(entry.laddr), address(entry.raddr)
        if local and remote and Connection(local, remote) in wanted:
            found.add(Connection(local, remote))
    return found
