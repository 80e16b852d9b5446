"""If the guards do not work, only Dags with approvals stop. One setting turns them off."""

from __future__ import annotations

import sys
import traceback
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest
from airflow import settings
from airflow.providers.standard.operators import hitl as standard
from dev.payments import Payments, add_step, pay
from sqlalchemy import event
from tests.model.event_logs import list_event_logs

import airflow_handoff
from airflow_handoff._airflow import apiserver
from airflow_handoff._store import dags, records, requesters, starts
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.server import known_dags
from airflow_handoff.server.middleware import dispatch
from airflow_handoff.server.services.tasks import graphs


def guarded(**arguments):
    (
        add_step("total")
        >> ApprovalOperator(task_id="ask", subject="Pay?", **arguments)
        >> add_step("prepare")
        >> pay("A")
    )


def unguarded():
    add_step("prepare") >> pay("B")


def fail(*_):
    raise ConnectionError


@pytest.fixture(autouse=True)
def forget_unchecked_starts(monkeypatch):
    """Keep the errors of these tests out of the health checks of others."""
    monkeypatch.setattr("airflow_handoff.server.middleware.start_check.UNCHECKED_START_COUNTS", Counter())


@pytest.fixture
def move_model(monkeypatch):
    """Return a function that makes the plugin load again, with an Airflow that has moved a model."""

    def unload():
        prefixes = ("airflow_handoff._store", "airflow_handoff._airflow", "airflow_handoff.server")
        dispatch._try_import.cache_clear()
        return {name: sys.modules.pop(name) for name in list(sys.modules) if name.startswith(prefixes)}

    def move(name):
        for package in ("_store", "_airflow", "server"):
            monkeypatch.setattr(airflow_handoff, package, getattr(airflow_handoff, package))
        loaded.update(unload())
        monkeypatch.delattr(name)

    loaded = {}
    yield move
    if loaded:
        unload()
        sys.modules.update(loaded)


def test_moved_model_stops_only_dags_with_approvals(airflow, move_model):
    ours = Payments(airflow, guarded)
    airflow.call("olaf", "PATCH", f"{ours.path}/taskInstances/ask", json={"new_state": "success"})
    move_model("airflow.jobs.job.Job")
    other = Payments(airflow, unguarded)
    assert (other.clear("pay").status_code, other.mark("pay", "failed").status_code) == (200, 200)
    assert other.paid == ["B", "B"]
    airflow.advance(ours.dag_id)
    assert (ours.state("prepare"), ours.paid) == ("failed", [])
    backfill = airflow.call("bob", "POST", "/api/v2/backfills", json={"dag_id": ours.dag_id})
    health = airflow.call("admin", "GET", "/handoff/v1/health")
    for response in (ours.mark("prepare"), ours.clear("total"), backfill, health):
        assert (response.status_code, "handoff doctor" in response.json()["detail"]) == (503, True)


def test_moved_model_withholds_only_what_cannot_be_masked(airflow, move_model):
    ours = Payments(airflow, guarded)
    move_model("airflow.jobs.job.Job")
    other = Payments(airflow, unguarded)
    statuses = [airflow.call("bob", "GET", f"{run.path}/hitlDetails").status_code for run in (ours, other)]
    assert statuses == [503, 200]
    for path in ("/api/v2/dags/~/dagRuns/~/hitlDetails?", "/ui/dags?has_pending_actions=true&"):
        responses = [
            airflow.call("bob", "GET", f"{path}dag_id_pattern={run.dag_id}") for run in (ours, other)
        ]
        assert [response.status_code for response in responses] == [503, 200]


def test_moved_model_withholds_only_the_details_of_own_entries(airflow, move_model):
    def list_detailed_events():
        entries = list_event_logs(airflow, "admin", dag_id=run.dag_id)
        return {entry["event"] for entry in entries if entry["extra"]}

    run = Payments(airflow, guarded)
    run.answer("ask", "Approve")
    events = list_detailed_events()
    move_model("airflow.jobs.job.Job")
    own_events = {event for event in events if event.startswith("handoff_")} | {"update_hitl_detail"}
    assert events - list_detailed_events() == own_events
    assert "handoff_requested" in own_events


def test_dag_with_approvals_runs_without_its_guards_after_a_model_has_moved(airflow, move_model, configure):
    configure("guards", "False")
    run = Payments(airflow, guarded)
    move_model("airflow.jobs.job.Job")
    assert (run.mark("ask").status_code, run.paid) == (200, ["A"])


def test_error_in_the_check_stops_only_dags_with_approvals_also_after_a_restart(airflow, monkeypatch):
    run = Payments(airflow, guarded)
    monkeypatch.setattr(starts, "read_effective_dag_version", fail)
    monkeypatch.setattr(known_dags, "KNOWN_DAGS", set())
    run.answer("ask", "Approve")
    assert (run.state("ask"), run.paid) == ("success", [])
    assert Payments(airflow, unguarded).paid == ["B"]
    findings = airflow.call("admin", "GET", "/handoff/v1/health").json()["findings"]
    assert "start-unchecked" in [finding["check"] for finding in findings]


def test_task_does_not_start_while_the_database_fails(airflow, monkeypatch):
    run = Payments(airflow, guarded)
    monkeypatch.setattr(starts, "read_effective_dag_version", fail)
    monkeypatch.setattr(known_dags, "KNOWN_DAGS", set())
    monkeypatch.setattr(known_dags, "list_dag_hashes", fail)
    run.answer("ask", "Approve")
    assert (run.state("prepare"), run.paid) == ("failed", [])


def test_task_does_not_start_if_no_version_of_its_dag_is_stored(airflow, monkeypatch):
    run = Payments(airflow, guarded)
    graphs.CACHE.clear()
    monkeypatch.setattr(dags, "read_serialized_dag", lambda *_: {})
    monkeypatch.setattr(known_dags, "list_dag_hashes", lambda _: ())
    assert run.mark("prepare", user="olaf").status_code == 200
    assert (run.paid, run.state("pay")) == ([], "failed")
    assert Payments(airflow, unguarded).paid == ["B"]


def test_fallback_reads_each_dag_version_once(airflow, monkeypatch):
    monkeypatch.setattr(starts, "read_effective_dag_version", fail)
    with mock.patch.object(known_dags, "read_dag_json", wraps=known_dags.read_dag_json) as read:
        run = Payments(airflow, unguarded)
        assert (run.paid, read.call_count) == (["B"], 1)
        run.deploy(guarded)
        assert (known_dags.may_have_approvals([run.dag_id]), read.call_count) == (True, 2)


def test_error_in_reading_a_dag_stops_only_dags_with_approvals(airflow, monkeypatch):
    def change_run(run):
        xcoms = f"{run.path}/taskInstances/prepare/xcomEntries"
        responses = [run.clear("pay"), run.mark("ask"), run.call("admin", "POST", xcoms, key="k", value=1)]
        responses.append(run.call("bob", "PATCH", run.path, state="success"))
        return [response.status_code for response in responses]

    def ask_with_standard_operators():
        unguarded()
        standard.ApprovalOperator(task_id="ask", subject="Pay?")
        standard.ApprovalOperator(task_id="confirm", subject="Sure?")

    ours = Payments(airflow, guarded)
    graphs.CACHE.clear()
    monkeypatch.setattr(known_dags, "KNOWN_DAGS", set())
    monkeypatch.setattr(dags, "read_serialized_dag", fail)
    other = Payments(airflow, ask_with_standard_operators)
    other.answer("confirm", "Approve")
    assert (change_run(other), other.paid) == ([200, 200, 201, 200], ["B", "B"])
    assert (change_run(ours), ours.state("ask"), ours.paid) == ([503] * 4, "pending", [])


def test_requester_is_recorded_if_a_dag_with_approvals_cannot_be_read(airflow, monkeypatch, configure):
    configure("guards", "False  # incident")
    monkeypatch.setattr(dags, "read_serialized_dag", fail)
    run = Payments(airflow, guarded)
    assert run.state("total") == "success"
    record = records.read_request(run.dag_id, "R", "ask", -1)
    assert requesters.read_requester(record)["username"] == "rita"


def test_unknown_dag_format_stops_only_dags_with_approvals(airflow, monkeypatch):
    run, read = Payments(airflow, guarded), dags.read_serialized_dag
    graphs.CACHE.clear()
    monkeypatch.setattr(dags, "read_serialized_dag", lambda *key: {**read(*key), "__version": 4})
    assert (run.clear("total").status_code, run.mark("ask").status_code) == (503, 503)
    assert (run.mark("prepare", user="olaf").status_code, run.paid) == (200, [])
    assert Payments(airflow, unguarded).paid == ["B"]


def test_one_setting_turns_off_the_guards_but_not_the_calls_of_workers(airflow, configure):
    configure("guards", "False")
    run = Payments(airflow, lambda: guarded(note_on_run=True))
    assert (run.clear("total").status_code, run.mark("prepare").status_code, run.paid) == (200, 200, ["A"])
    run.answer("ask", "Approve")
    assert "approved by" in run.run_note()
    findings = airflow.call("admin", "GET", "/handoff/v1/health").json()["findings"]
    assert sum(finding["check"] == "guard-off" for finding in findings) == 6


def test_users_are_authenticated_again_only_for_handoff_tasks(airflow, monkeypatch, configure):
    configure("guard_mark_success", "False")
    configure("guard_partial_clears", "False")
    ours, other = Payments(airflow, guarded), Payments(airflow, unguarded)
    monkeypatch.setattr(apiserver, "authenticate_request", fail)
    responses = [other.clear("pay"), other.mark("pay", "failed"), ours.clear("total"), ours.mark("prepare")]
    assert [one.status_code for one in responses] == [200] * 4


@pytest.mark.parametrize("build", [guarded, unguarded])
def test_listeners_take_no_second_connection(airflow, build):
    """Concurrent requests that each wait for a second connection would exhaust the pool."""
    taken = []

    def note(*_):
        frames = {(Path(frame.filename).name, frame.name) for frame in traceback.extract_stack()}
        listeners = {name for file, name in frames if file in ("task_changes.py", "requesters.py")}
        # These take the session's own first connection, which Airflow's commit would take anyway.
        is_first = "_within" in listeners or (
            listeners == {"_on_commit"} and ("session.py", "flush") in frames
        )
        if any(name.startswith("_on_") for name in listeners) and not is_first:
            taken.append(listeners)

    event.listen(settings.engine, "checkout", note)
    try:
        run = Payments(airflow, build)
        responses = [run.clear("prepare"), run.mark("pay", "skipped"), run.mark("pay")]
        responses += [run.mark("ask", user="olaf")] if build is guarded else []
    finally:
        event.remove(settings.engine, "checkout", note)
    assert ({one.status_code for one in responses}, taken) == ({200}, [])
