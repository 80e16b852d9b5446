"""Test finding the process that owns a connection."""

import os
import socket
from collections.abc import Callable

import pytest

from airflow_handoff.process import inodes, peers
from airflow_handoff.process.inodes import Address, Connection
from airflow_handoff.process.peers import address, owned_by_process, owned_by_tree


@pytest.mark.parametrize(
    ("seen", "host"),
    [
        (("127.0.0.1", 80), "127.0.0.1"),
        (("::ffff:127.0.0.1", 80, 0, 0), "127.0.0.1"),
        (("::127.0.0.1", 80, 0, 0), "127.0.0.1"),
        (("::1", 80, 0, 0), "::1"),
        (("::", 80, 0, 0), "::"),
    ],
)
def test_addresses_are_normalized(seen: tuple[object, ...], host: str) -> None:
    """IPv4-mapped addresses are converted to IPv4."""
    assert address(seen) == Address(host, 80)


def test_invalid_addresses() -> None:
    """Unix socket peers and malformed addresses have no owner."""
    assert address("") is None
    assert address(("::zz", 1)) is None


def by_look_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux's look-up, which must not fall back to the table."""
    if not hasattr(socket, "AF_NETLINK"):
        pytest.skip("only Linux looks connections up")
    if (why := _no_look_up()) is not None:
        pytest.skip(f"this kernel looks no connection up: {why}")
    monkeypatch.setattr(inodes, "_in_table", lambda wanted: {})


def _no_look_up() -> str | None:
    """Return why the kernel cannot look up a connection, such as a missing ``tcp_diag``."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, inodes._SOCK_DIAG) as kernel,
    ):
        mine = Connection(Address(*client.getsockname()), Address(*listener.getsockname()))
        try:
            return None if inodes._ask(kernel, mine) else "it finds nothing (no tcp_diag)"
        except OSError as error:
            return str(error)


def by_table(monkeypatch: pytest.MonkeyPatch) -> None:
    """A kernel without the look-up."""
    monkeypatch.delattr(socket, "AF_NETLINK", raising=False)


def by_psutil(monkeypatch: pytest.MonkeyPatch) -> None:
    """A system without /proc."""
    monkeypatch.setattr(peers, "links", lambda wanted: None)


@pytest.mark.parametrize("way", [by_look_up, by_table, by_psutil])
@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_process_owns_its_connection(
    family: socket.AddressFamily,
    way: Callable[[pytest.MonkeyPatch], None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The client end is found in the process that holds it, over IPv4 and over a dual-stack socket."""
    way(monkeypatch)
    with socket.socket() as listener, socket.socket(family) as client:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]
        client.connect(("127.0.0.1" if family == socket.AF_INET else "::ffff:127.0.0.1", port))
        conn, peer = listener.accept()
        with conn:
            wanted = Connection(Address(*peer), Address("127.0.0.1", port))
            stranger = Connection(Address("127.0.0.1", 1), Address("127.0.0.1", port))
            assert owned_by_process(os.getpid(), {wanted, stranger}) == {wanted}
            assert owned_by_process(os.getppid(), {wanted}) == set()
            assert owned_by_tree(os.getpid(), {wanted}) == set()
            assert owned_by_tree(os.getppid(), {wanted}) == {wanted}


def test_exited_process_owns_nothing() -> None:
    """An unused PID is not an error."""
    assert (
        owned_by_process(2**22 - 1, {Connection(Address("127.0.0.1", 1), Address("127.0.0.1", 2))}) == set()
    )


def test_listener_is_not_mistaken_for_closed_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    """After the client closes, the kernel returns any listener on its port."""
    by_look_up(monkeypatch)
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        gone = Connection(Address(*listener.getsockname()), Address("127.0.0.1", 1))
        assert inodes.links({gone}) == {}


def test_failed_lookup_falls_back_to_table(monkeypatch: pytest.MonkeyPatch) -> None:
    """This applies to every error except "no such connection"."""

    def refuse(kernel: socket.socket, connection: Connection) -> int:
        raise PermissionError("no look-up in this sandbox")

    monkeypatch.setattr(inodes, "_ask", refuse)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        wanted = Connection(Address(*client.getsockname()), Address(*listener.getsockname()))
        assert owned_by_process(os.getpid(), {wanted}) == {wanted}
