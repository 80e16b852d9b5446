"""The ports of the servers that tests start."""

from __future__ import annotations

from dev.processes import find_free_port


def test_ports_differ_although_no_server_has_bound_them():
    """A control plane chooses three ports before it starts its servers."""
    assert len({find_free_port() for _ in range(1_000)}) == 1_000
