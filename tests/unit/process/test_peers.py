"""Test finding the process that owns a connection."""

import os
import socket

import pytest

from airflow_handoff._process.peers import (
    Address,
    Connection,
    count_unread_bytes,
    filter_owned_by_process,
    filter_owned_by_tree,
    normalize_address,
)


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
    assert normalize_address(seen) == Address(host, 80)


def test_invalid_addresses() -> None:
    """Unix socket peers and malformed addresses have no owner."""
    assert normalize_address("") is None
    assert normalize_address(("::zz", 1)) is None


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_process_owns_its_connection(family: socket.AddressFamily) -> None:
    """The client end is found in the process that holds it, over IPv4 and over a dual-stack socket."""
    with socket.socket() as listener, socket.socket(family) as client:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]
        client.connect(("127.0.0.1" if family == socket.AF_INET else "::ffff:127.0.0.1", port))
        conn, peer = listener.accept()
        with conn:
            wanted = Connection(Address(*peer), Address("127.0.0.1", port))
            stranger = Connection(Address("127.0.0.1", 1), Address("127.0.0.1", port))
            assert filter_owned_by_process(os.getpid(), {wanted, stranger}) == {wanted}
            assert filter_owned_by_process(os.getppid(), {wanted}) == set()
            assert filter_owned_by_tree(os.getpid(), {wanted}) == set()
            assert filter_owned_by_tree(os.getppid(), {wanted}) == {wanted}


def test_exited_process_owns_nothing() -> None:
    """An unused PID is not an error."""
    assert (
        filter_owned_by_process(2**22 - 1, {Connection(Address("127.0.0.1", 1), Address("127.0.0.1", 2))})
        == set()
    )


def test_unread_bytes() -> None:
    """A listener is not mistaken for a closed connection on its port."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        connection = Connection(Address(*client.getsockname()), Address(*listener.getsockname()))
        if count_unread_bytes(connection) is None:
            pytest.skip("this kernel has no sock_diag for TCP")
        server.sendall(b"12345")
        assert (client.recv(2), count_unread_bytes(connection)) == (b"12", 3)
        assert count_unread_bytes(Connection(connection.remote, Address("127.0.0.1", 1))) is None
