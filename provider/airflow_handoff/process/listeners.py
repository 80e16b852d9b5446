"""The two loopback listeners for a runtime. Untrusted peers are dropped without delaying startup."""

from __future__ import annotations

import contextlib
import errno
import selectors
import socket
import time

import msgspec

from airflow_handoff.process.peers import Connection, address, owned_by_process, owned_by_tree

NAMES = ("comm", "logs")
#: Seconds between ownership checks of pending connections.
POLL_INTERVAL = 0.01
#: Seconds after which a connection from outside the process tree is dropped.
VERIFY_TIMEOUT = 2.0
#: The maximum number of pending connections. The oldest is dropped first.
MAX_PENDING = 64


class Unverified(msgspec.Struct, frozen=True):
    """A connection whose owner is not established yet."""

    listener: str
    conn: socket.socket
    seen_as: Connection
    accepted_at: float


class Listeners:
    """
    Two listening sockets on 127.0.0.1 and their accepted connections.

    :param selector: The selector to register the sockets with.
    """

    def __init__(self, selector: selectors.BaseSelector) -> None:
        self.dropped = 0
        self._selector = selector
        self._accepted: dict[str, socket.socket] = {}
        self._waiting: list[Unverified] = []
        self._root: int | None = None
        self._runtime: int | None = None
        self._next_poll = 0.0
        self._listeners = {name: self._listen(name) for name in NAMES}
        self._addresses = {name: listener.getsockname() for name, listener in self._listeners.items()}

    def _listen(self, name: str) -> socket.socket:
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        listener.bind(("127.0.0.1", 0))
        listener.listen(128)
        listener.setblocking(False)
        self._selector.register(listener, selectors.EVENT_READ, lambda: self._accept(name, listener))
        return listener

    def address(self, name: str) -> str:
        """Return the address of a listener, as ``HOST:PORT``."""
        host, port = self._addresses[name]
        return f"{host}:{port}"

    def expect(self, *, root: int, runtime: int) -> None:
        """
        Set the process tree whose connections are accepted.

        :param root: The PID of the root of the tree.
        :param runtime: The PID of the process that is most likely to connect.
        """
        self._root = root
        self._runtime = runtime

    @property
    def timeout(self) -> float:
        """Seconds until the next ownership check."""
        return POLL_INTERVAL if self._waiting else float("inf")

    @property
    def half(self) -> str:
        """An error suffix that names the missing channel if only one is connected."""
        missing = [name for name in NAMES if name not in self._accepted]
        return f": --{missing[0]} is missing" if len(missing) == 1 else ""

    def _accept(self, name: str, listener: socket.socket) -> None:
        for _ in range(MAX_PENDING):
            try:
                conn, peer = listener.accept()
            except OSError as error:  # There are no more connections, or the peer has disconnected.
                if error.errno in (errno.EMFILE, errno.ENFILE):  # the listener stays readable: do not spin
                    time.sleep(POLL_INTERVAL)
                return
            endpoints = Connection(address(peer) or address(("", 0)), address(conn.getsockname()))  # type: ignore[arg-type]
            self._waiting.append(Unverified(name, conn, endpoints, time.monotonic()))
            # A check takes about 10 ms, so give the other channel a moment to connect first.
            has_both_channels = {*self._accepted, *(pending.listener for pending in self._waiting)} == set(
                NAMES
            )
            self._next_poll = 0.0 if has_both_channels else time.monotonic() + POLL_INTERVAL
            if len(self._waiting) > MAX_PENDING:
                self._drop(self._waiting[0])

    def _drop(self, candidate: Unverified) -> None:
        self._waiting.remove(candidate)
        candidate.conn.close()
        self.dropped += 1

    def admit(self) -> dict[str, socket.socket] | None:
        """Verify pending connections, and return both channels once they are connected."""
        now = time.monotonic()
        if self._root is not None and self._waiting and now >= self._next_poll:
            self._verify_pending(self._root)
            self._next_poll = time.monotonic() + POLL_INTERVAL
            for candidate in list(self._waiting):
                if now - candidate.accepted_at > VERIFY_TIMEOUT:
                    self._drop(candidate)
        if len(self._accepted) < len(NAMES):
            return None
        accepted = self._accepted
        self._accepted = {}
        return accepted

    def _verify_pending(self, root_pid: int) -> None:
        pending_endpoints = {candidate.seen_as for candidate in self._waiting}
        owned_endpoints: set[Connection] = set()
        if self._runtime:
            owned_endpoints = owned_by_process(self._runtime, pending_endpoints)
        if not owned_endpoints:
            owned_endpoints = owned_by_tree(root_pid, pending_endpoints)
        for candidate in list(self._waiting):
            if candidate.seen_as not in owned_endpoints or candidate.listener in self._accepted:
                continue
            self._waiting.remove(candidate)
            candidate.conn.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._accepted[candidate.listener] = candidate.conn

    def close(self) -> None:
        """Close the listeners and all pending connections."""
        for listener in self._listeners.values():
            with contextlib.suppress(KeyError, ValueError):
                self._selector.unregister(listener)
            listener.close()
        for candidate in self._waiting:
            candidate.conn.close()
        for conn in self._accepted.values():
            conn.close()
        self._waiting.clear()
        self._accepted.clear()
