"""The API server keeps the current graph of each Dag, and forgets replaced ones."""

from __future__ import annotations

import gc
import weakref
from unittest import mock

import pytest
from tests.unit.hitl.guards.dags import ask, parsed, step

from airflow_handoff._store import dags
from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards.branches import find_branches
from airflow_handoff.hitl.guards.edits import OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.guards.start_check import get_start_check
from airflow_handoff.server.services.tasks import graphs

VERSIONS = [f"{number:04}" for number in range(500)]


@pytest.fixture(autouse=True)
def read_dag(monkeypatch):
    reader = mock.Mock(return_value=dump_dag(parsed(lambda: ask() >> step("pay"))[0]))
    monkeypatch.setattr(dags, "read_serialized_dag", reader)
    monkeypatch.setattr(dags, "read_version_hash", lambda _: "hash")
    monkeypatch.setattr(graphs, "KNOWN_DAGS", set())
    yield reader
    graphs.CACHE.clear()


@pytest.mark.parametrize(("versions", "limit"), [(VERSIONS, 1), (VERSIONS[::-1], 129)], ids=["new", "pinned"])
def test_replaced_versions_are_forgotten_with_their_derived_values(versions, limit):
    alive = weakref.WeakSet()
    previous = None
    for version in versions:
        graph = graphs.read_graph("busy", version)
        get_start_check(graph, "pay")
        find_branches(graph)
        plan_rejection(graph, "ask")
        find_new_paths(graph, "ask", frozenset({"pay"}), OtherVersion("previous", previous))
        alive.add(graph)
        previous = graph
    gc.collect()
    assert len(alive) == limit


def test_old_versions_displace_no_current_one(read_dag):
    current = {f"dag {version}": f"9{version}" for version in VERSIONS}
    first = [graphs.read_graph(*key) for key in current.items()]
    for version in VERSIONS:
        graphs.read_graph("dag 0000", version)
    read_dag.reset_mock()
    assert [graphs.read_graph(*key) for key in current.items()] == first
    graphs.read_earlier_graph("dag 0000", VERSIONS[-1])
    read_dag.assert_not_called()


def test_version_that_is_updated_in_place_is_read_again():
    assert graphs.read_graph("dag", "1", "before") is not graphs.read_graph("dag", "1", "after")


def test_version_without_approvals_has_a_graph_only_for_comparisons(read_dag):
    read_dag.return_value = dump_dag(parsed(lambda: step("pay"))[0])
    assert list(graphs.read_earlier_graph("dag", "1").nodes) == ["pay"]
    assert graphs.read_graph("dag", "1") is None
