"""What the records that are left of an instance say about its decision."""

from __future__ import annotations

import pytest
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, graph_of, review_each, step

from airflow_handoff._schema.entries import Outcome
from airflow_handoff.hitl.guards.decisions import NOT_ASKED, UNRECORDED
from airflow_handoff.hitl.guards.evidence import derive_decision
from airflow_handoff.hitl.guards.legacy_formats import derive_item_matches
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.presentation import text
from airflow_handoff.operators.hitl import HITLOperator

REJECTED, FAILED = {"outcome": "rejected"}, {"outcome": "rejected", "code": "HumanRejected"}
SKIPS, NOTHING = Routing(frozenset({"pay"})).serialize(), Routing(frozenset()).serialize()


def asked(state="success", **fields):
    return TaskRecords(state, has_request=True, **fields)


def read(found, approval=ask, name="pay"):
    graph = graph_of(lambda: approval() >> step("pay") >> step("book"))
    decision = derive_decision(graph, graph.nodes["ask"], found)
    return decision.state, decision.excludes(graph, graph.nodes["ask"], graph.nodes[name])


#: The records of an approval, its state for the start check, and whether it excludes the next task.
RECORDS = {
    "approved": (asked(xcoms={"handoff": None}), "success", False),
    "routing": (asked(xcoms={"handoff_routing": SKIPS}), "success", True),
    "Airflow's record": (asked(xcoms={"skipmixin_key": {"followed": []}}), "success", True),
    "rejection that excludes nothing": (
        asked(xcoms={"handoff_routing": NOTHING, "handoff": REJECTED}, chosen=["Reject"]),
        "success",
        False,
    ),
    "skip by a subclass": (
        asked(xcoms={"handoff_routing": NOTHING, "skipmixin_key": {"skipped": ["pay"]}}),
        "success",
        True,
    ),
    "outcome": (asked(xcoms={"handoff": REJECTED}), "success", True),
    "outcome beside a backend": (
        asked(xcoms={"handoff": None, "handoff_outcome": REJECTED}),
        "success",
        True,
    ),
    "audit log": (
        asked(entries={"handoff_outcome": Outcome(**REJECTED)}, chosen=["Approve"]),
        "success",
        True,
    ),
    "Reject in the row": (asked(chosen=["Reject"]), "success", True),
    "Approve in the row": (asked(chosen=["Approve"]), "success", False),
    "nothing after a timeout": (asked(), UNRECORDED, False),
    "never asked": (TaskRecords("success"), "success", False),
    "nothing after a retry": (TaskRecords("success", try_number=2), UNRECORDED, False),
    "a program's result": (asked(xcoms={"return_value": None}), "success", False),
    "marked while suspended": (asked(is_suspended=True), "success", False),
    "marked before it started": (TaskRecords("success", has_started=False, try_number=2), "success", False),
    "marked in the audit log": (asked(entries={"handoff_marked_success": {}}), "success", False),
    "overridden failure": (asked(xcoms={"handoff": FAILED}, chosen=["Reject"]), "success", False),
    "rejected, then marked as failed": (asked("failed", xcoms={"handoff_routing": SKIPS}), "failed", True),
    "cleared": (asked(None, xcoms={"handoff_routing": SKIPS}), None, False),
    "skipped by a timeout": (asked("skipped", xcoms={"handoff": None}), "skipped", False),
    "skipped by the Dag": (TaskRecords("skipped"), NOT_ASKED, False),
    "skipped by a user": (TaskRecords("skipped", entries={"handoff_marked_skipped": {}}), "skipped", True),
}


@pytest.mark.parametrize("name", RECORDS)
def test_decision(name):
    found, state, excludes = RECORDS[name]
    assert read(found) == (state, excludes)


def test_last_vote_of_a_quorum_is_no_record_of_an_approval():
    assert read(asked(chosen=["Approve"]), lambda: ask(required_approvals=2)) == (UNRECORDED, False)


def test_choice_named_reject_excludes_nothing():
    def choice():
        return HITLOperator(task_id="ask", subject="Pay?", options=["Approve", "Reject"])

    assert read(asked(chosen=["Reject"]), choice) == ("success", False)


@pytest.mark.parametrize("all_levels", [False, True])
def test_lost_rejection_reaches_as_far_as_the_recorded_one(all_levels):
    found = read(asked(chosen=["Reject"]), lambda: ask(ignore_downstream_trigger_rules=all_levels), "book")
    assert found == ("success", all_levels)


NOTE = text.escape_markdown(
    "ask 1: skipped all items of pay_all, because their map indexes cannot be matched with this"
)
VERSION_1 = {"version": 1, "skipped": ["pay_all"], "followed": [], "withholds": False}
#: The XComs of a rejected item, and the tasks that match for a run without ``handoff_items``.
EARLIER = {
    "0.2.0": ({"skipmixin_key": {"skipped": ["pay_all"]}}, {"pay_all", "book"}),
    "matched by version 1": ({"handoff_routing": VERSION_1}, {"pay_all", "book"}),
    "not matched by version 1": ({"handoff_routing": VERSION_1, "handoff_note": NOTE}, {"book"}),
    "timed out instead": ({"handoff": None}, {"book"}),
    "record of the items deleted": ({"handoff_routing": SKIPS}, set()),
    "all XComs deleted": ({}, set()),
}


@pytest.mark.parametrize("name", EARLIER)
def test_runs_of_earlier_releases_match_as_they_did(name):
    xcoms, expected = EARLIER[name]
    graph = graph_of(lambda: ask_each([*"AB"]) >> each("pay_all", x=[1, 2]) >> each("book", ONE, x=[1, 2]))
    assert derive_item_matches(graph, graph.nodes["ask"], [asked(xcoms=xcoms)]).same.keys() == expected


@pytest.mark.parametrize(
    "xcoms",
    [{"skipmixin_key": {"skipped": ["pay"]}}, {"handoff_routing": {**VERSION_1, "withholds": True}}, {}],
    ids=["0.2.0", "version 1", "deleted"],
)
def test_earlier_rejection_does_not_exclude_the_approved_results(xcoms):
    graph = graph_of(lambda: each("pay", x=review_each(step("items"))))
    decision = derive_decision(graph, graph.nodes["ask"], asked(xcoms=xcoms, chosen=["Reject"]))
    assert decision.routing.absent == {"pay"}
