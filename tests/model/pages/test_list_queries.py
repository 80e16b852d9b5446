"""The queries that spare a page from loading requests give the same lists on every database."""

from __future__ import annotations

from datetime import timedelta

import pytest
from dev import rows
from dev.payments import Payments, review
from tests.model.reviews import Review

from airflow_handoff._store import inbox, other_runs, records
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Vote
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.server.services.request import StoredRequest


def count_keys(run, voter_id):
    return len(inbox.read_keys(inbox.RequestFilters(dag_ids=[run.dag_id]), "oldest", voter_id=voter_id))


def list_awaited_users(run):
    path = f"/handoff/v1/inbox?mine=true&dag_id={run.dag_id}"
    return [user for user in ("ada", "bob") if run.airflow.call(user, "GET", path).json()["hitl_details"]]


@pytest.mark.compat
def test_a_correction_returns_a_request_to_its_first_approver(airflow):
    run = Review(airflow, {"amount": 500}, edit=True, required_approvals=2)
    assert list_awaited_users(run) == ["ada", "bob"]
    run.approve("ada")
    (vote,) = StoredRequest.load(records.TaskKey(run.dag_id, "R", "review")).state.votes
    assert (count_keys(run, vote.respondent.id), list_awaited_users(run)) == (0, ["bob"])
    correction = {"options": ["Approve"], "data": {"amount": 300}}
    airflow.call("bob", "POST", f"{run.api}/answer/review", json=correction).raise_for_status()
    assert list_awaited_users(run) == ["ada"]
    airflow.advance(run.dag_id)
    assert list_awaited_users(run) == ["ada"]


def test_only_the_exact_id_of_a_voter_omits_a_request(airflow):
    run = Payments(airflow, lambda: review("A"))
    vote = Vote(chosen_options=("Approve",), respondent="zoë")
    rows.add_task(run.dag_id, "R", "voted", policy=Rules(required_approvals=2), votes=(vote,))
    rows.add_task(run.dag_id, "R", "standard", ours=False)
    assert [count_keys(run, voter_id) for voter_id in ("zoë", "Zoë", "zoe", "zoë ")] == [2, 3, 3, 3]
    for voter_id, count in (("zoë", 2), ("Zoë", 3)):
        sample = inbox.RequestFilters(
            dag_ids=[run.dag_id], ti_ids=inbox.sample_suspended_ids(10**4, voter_id)
        )
        assert len(inbox.read_keys(sample, "oldest")) == count


def test_other_runs_are_the_newest_ones_in_order(airflow):
    run = Payments(airflow, lambda: review("A"))
    began = records.read_request(run.dag_id, "R", "review", -1).run_after
    for run_id, minutes in {"d": 3, "a": -1, "b": 1, "c": 1, "e": 4}.items():
        rows.add_run(run.dag_id, run_id)
        rows.change_run(run.dag_id, run_id, run_after=began + timedelta(minutes=minutes))
        # After approve_if, a task has no request.
        rows.add_task(run.dag_id, run_id, "review", state="success", row=run_id != "d")
    rows.change_task(run.dag_id, "e", "review", state="failed")

    def list_runs(**arguments):
        record = records.read_request(run.dag_id, "R", "review", -1)
        return "".join(
            other.run_id for other in other_runs.read_task_instances(record, ["success"], **arguments)
        )

    assert list_runs(newer=True, limit=9) == "dcb"
    assert list_runs(newer=True, limit=2) == "dc"
    assert list_runs(newer=False, limit=9) == "a"


def test_pending_requests_with_another_subject_are_not_loaded(airflow):
    subject = """Pay "Zoë" 💶{{ ' again' if run_id in ('other', 'closed') else '' }}?"""
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject=subject))
    for run_id in ("same", "other", "closed"):
        run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id=run_id, logical_date=None)
    run.call("ada", "POST", f"/handoff/v1/dags/{run.dag_id}/runs/closed/answer/ask", options=["Approve"])
    record = records.read_request(run.dag_id, "R", "ask", -1)
    states = [rows.SUSPENDED, "success"]
    others = other_runs.read_task_instances(record, states, newer=True, limit=9, subject=record.row.subject)
    assert [other.run_id for other in others] == ["closed", "same"]
