"""Which edits of a literal list move or replace an item."""

from __future__ import annotations

import json

import pytest
from tests.unit.hitl.guards.dags import ask_each, each, parsed, step
from tests.unit.operators.conversations import reorder_keys

from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards.decisions import Evidence, InstanceDecision
from airflow_handoff.hitl.guards.edits import OtherVersion
from airflow_handoff.hitl.guards.graph import read_graph
from airflow_handoff.hitl.guards.routing import ItemMatches
from airflow_handoff.hitl.guards.start_check import StartCheck
from airflow_handoff.hitl.task_rules import TaskRules


def store(items, subjects="123", task_id="pay"):
    """Return the graph of a Dag whose dictionaries PostgreSQL has reordered."""
    dag, _ = parsed(lambda: ask_each([*subjects]) >> each(task_id, item=items) >> step("announce"))
    return read_graph(reorder_keys(dump_dag(dag)))


def approve_in(old):
    decision = InstanceDecision("success", asked_in=OtherVersion("old", old))
    return {"ask": Evidence(dict.fromkeys(range(3), decision), ItemMatches({"pay": frozenset()}))}


def list_stopped(old, new):
    return [index for index in range(3) if StartCheck(new, "pay").evaluate(approve_in(old), index)]


def build_rows(**columns):
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]


EDITS = {
    "swapped": ([*"ABC"], [*"BAC"], [0, 1]),
    "inserted": ([*"ABC"], [*"ANBC"], [1, 2]),
    "appended": ([*"ABC"], [*"ABCD"], []),
    "replaced in place": ([*"ABC"], [*"AXC"], []),
    "keys swapped": (dict.fromkeys("ABC", 1), dict.fromkeys("BAC", 2), [0, 1]),
    "values swapped": ({"A": 1, "B": 2, "C": 3}, {"A": 2, "B": 1, "C": 3}, []),
    "list becomes a dictionary": ([*"CBA"], dict.fromkeys("ABC"), [0, 2]),
    "rows swapped and changed": (build_rows(id="ABC", at="111"), build_rows(id="ACB", at="222"), [1, 2]),
    "timestamps": (build_rows(id="ABC", at="123"), build_rows(id="ABC", at="456"), []),
    "repeated value changed": (build_rows(id="ABC", size="SML"), build_rows(id="ABC", size="MML"), []),
}


@pytest.mark.parametrize(("before", "after", "stopped"), EDITS.values(), ids=EDITS)
def test_task_is_stopped_only_where_its_own_item_has_moved(before, after, stopped):
    assert list_stopped(store(before), store(after)) == stopped


REPLACEMENTS = {
    "only the subjects": ([*"ABC"], [*"ABC"], []),
    "item": ([*"ABC"], [*"XYC"], [0]),
    "key": (dict.fromkeys("ABC"), dict.fromkeys("XYC"), [0]),
    "value": ({"A": 1, "B": 2, "C": 3}, {"A": 9, "B": 8, "C": 3}, [0]),
    "timestamps": (build_rows(id="ABC", at="111"), build_rows(id="ABC", at="222"), [0, 2]),
}


@pytest.mark.parametrize(("before", "after", "stopped"), REPLACEMENTS.values(), ids=REPLACEMENTS)
@pytest.mark.parametrize("old_id", ["pay", "renamed"])
def test_task_is_stopped_where_its_item_and_the_question_have_both_changed(before, after, stopped, old_id):
    assert list_stopped(store(before, task_id=old_id), store(after, subjects="426")) == stopped


def test_question_can_get_its_item_through_another_task():
    def store_chain(items):
        dag, _ = parsed(lambda: ask_each(each("describe", item=items)) >> each("pay", item=items))
        return read_graph(dump_dag(dag))

    assert list_stopped(store_chain([*"ABC"]), store_chain([*"AXC"])) == [1]


def test_renamed_task_is_stopped_if_the_approvals_item_has_moved():
    assert list_stopped(store([*"ABC"], task_id="old"), store([*"BAC"], subjects="213")) == [0, 1]


def test_every_item_is_stopped_if_the_version_that_asked_is_gone():
    assert list_stopped(None, store([*"ABC"])) == [0, 1, 2]


def test_move_stops_no_later_task():
    check = StartCheck(store([*"BAC"], subjects="213"), "announce")
    assert check.evaluate(approve_in(store([*"ABC"])), -1) is None


@pytest.mark.parametrize(
    "build_items",
    [list, dict.fromkeys, lambda names: build_rows(task_id=names), lambda names: [[*names], [*names[::-1]]]],
    ids=["strings", "keys", "task IDs", "pairs"],
)
def test_record_changes_with_an_order_that_airflows_hash_ignores(build_items):
    first, same, swapped = (store(build_items(names)).nodes["ask"].rules for names in ("AB", "AB", "BA"))
    assert first == same != swapped


def test_dictionary_is_not_compared_with_a_record_of_0_8_0():
    old = store(dict.fromkeys("CBA"))
    record = {"version": 1, "kind": "approval", "item_order": "0123456789abcdef"}
    vars(old.nodes["ask"])["rules"] = TaskRules.parse(json.dumps(record))
    assert list_stopped(old, store(dict.fromkeys("CBA"))) == []


def test_keys_of_a_later_release_are_refused():
    with pytest.raises(FormatTooNew):
        TaskRules.parse(json.dumps({"version": 1, "expanded_keys": {"version": 2}}))
