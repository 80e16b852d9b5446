"""The two loopback listeners for a runtime. Untrusted peers are dropped without delaying startup."""

from __future__ import annotations

import contextlib
import errno
import selectors
import socket
import time

import msgspec

from airflow_handoff._process.peers import (
    Connection,
    filter_owned_by_process,
    filter_owned_by_tree,
    normalize_address,
)

CHANNEL_NAMES = ("comm", "logs")
#: Seconds between ownership checks of pending connections.
POLL_INTERVAL_SECONDS = 0.01
#: Seconds after which a connection from outside the process tree is dropped.
VERIFY_TIMEOUT_SECONDS = 2.0
#: The maximum number of pending connections. The oldest is dropped first.
MAX_PENDING_CONNECTIONS = 64


class PendingConnection(msgspec.Struct, frozen=True):
    """A connection whose owner is not established yet."""

    channel: str
    conn: socket.socket
    endpoints: Connection
    accepted_at: float


class Listeners:
    """
    Two listening sockets on 127.0.0.1 and their accepted connections.

    :param selector: The selector to register the sockets with.
    """

    def __init__(self, selector: selectors.BaseSelector) -> None:
        self._selector = selector
        self._accepted: dict[str, socket.socket] = {}
        self._pending: list[PendingConnection] = []
        self._root_pid: int | None = None
        self._runtime_pid: int | None = None
        self._next_poll = 0.0
        self._listeners = {name: self._open_listener(name) for name in CHANNEL_NAMES}
        self._addresses = {name: listener.getsockname() for name, listener in self._listeners.items()}

    def _open_listener(self, name: str) -> socket.socket:
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        listener.bind(("127.0.0.1", 0))
        listener.listen(128)
        listener.setblocking(False)
        self._selector.register(
            listener, selectors.EVENT_READ, lambda: self._accept_connections(name, listener)
        )
        return listener

    def get_address(self, name: str) -> str:
        """Return the address of a listener, as ``HOST:PORT``."""
        host, port = self._addresses[name]
        return f"{host}:{port}"

    def trust_process_tree(self, *, root: int, runtime: int) -> None:
        """
        Set the process tree whose connections are accepted.

        :param root: The PID of the root of the tree.
        :param runtime: The PID of the process that is most likely to connect.
        """
        self._root_pid = root
        self._runtime_pid = runtime

    @property
    def timeout(self) -> float:
        """Seconds until the next ownership check."""
        return POLL_INTERVAL_SECONDS if self._pending else float("inf")

    @property
    def missing_channel_hint(self) -> str:
        """An error suffix that names the missing channel if only one is connected."""
        missing = [name for name in CHANNEL_NAMES if name not in self._accepted]
        return f": --{missing[0]} is missing" if len(missing) == 1 else ""

    def _accept_connections(self, name: str, listener: socket.socket) -> None:
        for _ in range(MAX_PENDING_CONNECTIONS):
            try:
                conn, peer = listener.accept()
            except OSError as error:  # There are no more connections, or the peer has disconnected.
                if error.errno in (errno.EMFILE, errno.ENFILE):  # the listener stays readable: do not spin
                    time.sleep(POLL_INTERVAL_SECONDS)
                return
            client_address = normalize_address(peer) or normalize_address(("", 0))
            server_address = normalize_address(conn.getsockname())
            endpoints = Connection(client_address, server_address)  # type: ignore[arg-type]
            self._pending.append(PendingConnection(name, conn, endpoints, time.monotonic()))
            # A check takes about 10 ms, so give the other channel a moment to connect first.
            has_both_channels = {*self._accepted, *(pending.channel for pending in self._pending)} == set(
                CHANNEL_NAMES
            )
            self._next_poll = 0.0 if has_both_channels else time.monotonic() + POLL_INTERVAL_SECONDS
            if len(self._pending) > MAX_PENDING_CONNECTIONS:
                self._drop_connection(self._pending[0])

    def _drop_connection(self, candidate: PendingConnection) -> None:
        self._pending.remove(candidate)
        candidate.conn.close()

    def take_verified_channels(self) -> dict[str, socket.socket] | None:
        """Verify pending connections, and return both channels once they are connected."""
        now = time.monotonic()
        if self._root_pid is not None and self._pending and now >= self._next_poll:
            self._verify_pending(self._root_pid)
            self._next_poll = time.monotonic() + POLL_INTERVAL_SECONDS
            for candidate in list(self._pending):
                if now - candidate.accepted_at > VERIFY_TIMEOUT_SECONDS:
                    self._drop_connection(candidate)
        if len(self._accepted) < len(CHANNEL_NAMES):
            return None
        channels = self._accepted
        self._accepted = {}
        return channels

    def _verify_pending(self, root_pid: int) -> None:
        pending_endpoints = {candidate.endpoints for candidate in self._pending}
        owned_endpoints: set[Connection] = set()
        if self._runtime_pid:
            owned_endpoints = filter_owned_by_process(self._runtime_pid, pending_endpoints)
        if not owned_endpoints:
            owned_endpoints = filter_owned_by_tree(root_pid, pending_endpoints)
        for candidate in list(self._pending):
            if candidate.endpoints not in owned_endpoints or candidate.channel in self._accepted:
                continue
            self._pending.remove(candidate)
            candidate.conn.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._accepted[candidate.channel] = candidate.conn

    def close(self) -> None:
        """Close the listeners and all pending connections."""
        for listener in self._listeners.values():
            with contextlib.suppress(KeyError, ValueError):
                self._selector.unregister(listener)
            listener.close()
        for candidate in self._pending:
            candidate.conn.close()
        for conn in self._accepted.values():
            conn.close()
        self._pending.clear()
        self._accepted.clear()
