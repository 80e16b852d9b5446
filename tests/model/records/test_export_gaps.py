"""The export has what was released exactly once, and says what it lacks. A backup has the rest."""

from __future__ import annotations

import hashlib
import io
import json
import zipfile
from datetime import UTC, datetime, timedelta

import pytest
from airflow.models import Log
from airflow.utils.session import create_session
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from sqlalchemy import delete, select, update
from tests.model.audit_downloads import read_entries
from tests.model.exports import (
    FILES,
    LARGE,
    as_cells,
    die_after_the_outcome,
    effects,
    export_sheets,
    logged,
    read_changes,
    read_record_page,
    read_released_rows,
)
from tests.model.history_pages import read_list_rows as listed
from tests.model.reviews import INVOICES, Review
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM
from tests.unit.spreadsheets import read_sheets, records

pytestmark = pytest.mark.full

RETRY = {"retries": 1, "retry_delay": 0}
PATCH = {"row_changes": {"INV-4100": {"amount": "119.00"}}, "excluded_rows": {"INV-4101": "Paid"}}


@pytest.fixture
def both(cli):
    """Return the workbooks of the History page and of the CLI."""

    def export(run):
        content = cli("audit", "--format=xlsx", "--dag-id", run.dag_id).stdout_bytes
        return export_sheets(run), read_sheets(io.BytesIO(content))

    return export


def table(airflow, **arguments):
    return Review(airflow, invoices.build_payment_run(3), PaymentRun, **INVOICES, **arguments)


def send(run, user, **data):
    """Approve, without letting the task resume."""
    body = {"options": ["Approve"], "data": data}
    assert run.airflow.call(user, "POST", f"{run.api}/answer/review", json=body).is_success


def rewrite(entry_id, extra):
    with create_session() as session:
        session.execute(update(Log).filter_by(id=entry_id).values(extra=extra))


@pytest.mark.parametrize("crash", ["at once", "after the outcome"])
def test_retry_exports_the_same_rows_and_changes(airflow, both, crash):
    run = table(airflow, **RETRY)
    send(run, "ada", **PATCH)
    if crash == "at once":
        assert airflow.advance(run.dag_id, kill_after=1)
    else:
        die_after_the_outcome(run)
    (paid,) = run.paid
    assert run.call("rita", "DELETE", run.path).is_success
    for sheets in both(run):
        assert read_released_rows(sheets) == as_cells(paid.model_dump()["invoices"])
        (decision,) = records(sheets["Decisions"])
        assert (decision["Counted"], decision["Truncated"]) == ("yes", "no")
        assert json.loads(decision["Values"])["total_eur"] == str(paid.total_eur)
        found = read_changes(sheets, "Change", "Approver", "Row", "Column", "After")
        assert found[0] == ("changed", "ada", "INV-4100", "amount", 119)
        assert found[-1] == ("calculated", None, "INV-4100", "vat", 19)
        assert not dict(sheets["About"]).get("Requests without a decision")


def test_outcome_without_a_result_of_an_earlier_release_uses_the_answer(airflow):
    """12108e0c recorded no question with the outcome of a retry. Corrected rows cannot be reproduced."""
    for patch, rows, truncated in (({}, 3, "no"), (PATCH, None, "yes")):
        run = table(airflow)
        run.approve("ada", **patch)
        ((entry_id, extra),) = logged(run, "handoff_outcome")
        rewrite(
            entry_id, json.dumps({name: one for name, one in json.loads(extra).items() if name != "question"})
        )
        (decision,) = records(export_sheets(run)["Decisions"])
        assert (decision.get("Released rows"), decision["Truncated"]) == (rows, truncated)


def test_rule_that_approves_again_after_a_crash_releases_once(airflow, both):
    run = table(airflow, approve_if=lambda result: True, **RETRY)
    airflow.call("bob", "POST", f"{run.path}/clear", json={"dry_run": False})
    die_after_the_outcome(run)
    assert len(run.paid) == 2
    for sheets in both(run):
        assert [outcome for _, _, outcome in effects(sheets)] == [
            "approved_by_rule",
            "cancelled",
            "approved_by_rule",
        ]
        assert len(read_released_rows(sheets)) == 6


def test_approval_whose_task_failed_releases_nothing(airflow, both):
    run = table(airflow)
    send(run, "ada", **PATCH)
    die_after_the_outcome(run)
    assert (run.state("review"), "Released rows" in export_sheets(run)) == ("failed", False)
    run.clear("review", include_downstream=True)
    run.approve("bob")
    (paid,) = run.paid
    for sheets in both(run):
        assert effects(sheets) == [("ada", "no", "cancelled"), ("bob", "yes", "approved")]
        assert read_released_rows(sheets) == as_cells(paid.model_dump()["invoices"])


def test_marking_a_finished_approval_as_failed_does_not_hide_its_rows(airflow):
    run = table(airflow)
    run.approve("ada")
    assert run.mark("review", "failed", user="olaf").is_success
    assert len(read_released_rows(export_sheets(run))) == len(run.paid[0].invoices)


def test_exclusions_of_an_unread_answer_are_cancelled_by_a_clear(airflow):
    run = table(airflow)
    send(run, "ada", excluded_rows={"INV-4101": "Paid"})
    run.clear("review")
    run.approve("bob")
    sheets = export_sheets(run)
    assert set(read_changes(sheets, "Approver", "Counted", "Outcome")) == {("ada", "no", "cancelled")}
    assert len(read_released_rows(sheets)) == 3


def test_date_as_until_includes_that_day(airflow):
    run = Run(airflow, APPROVAL)
    run.approve()
    day = datetime.fromisoformat(read_entries(run)[0]["when"][:19]).replace(tzinfo=UTC).date()
    for full in (False, True):
        assert len(read_entries(run, since=str(day), until=str(day), full=full)) == 1
        assert read_entries(run, until=str(day - timedelta(days=1)), full=full) == []


def test_shortened_subject_is_marked(airflow):
    run = Run(airflow, APPROVAL, subject="Pay " + "x" * 3_000)
    run.approve()
    (entry,) = read_entries(run)
    assert (len(entry["subject"]) < 3_000, entry["truncated"], entry["question"]["truncated"]) == (
        True,
        True,
        True,
    )


@pytest.mark.parametrize("setting", ["guards", "guard_airflow_api"])
def test_answer_that_bypassed_the_plugin_is_reported(airflow, both, configure, setting):
    configure(setting, "False")
    run = table(airflow)
    run.answer("review", "Approve")
    for sheets in both(run):
        assert f"{run.dag_id}/review (1)" in dict(sheets["About"])["Incomplete"]
        assert [effect[1:] for effect in effects(sheets)] == [("yes", "approved")]
        assert read_released_rows(sheets) == as_cells(run.paid[0].model_dump()["invoices"])


def test_answers_through_the_guarded_endpoint_are_complete(airflow, both):
    run = table(airflow)
    run.answer("review", "Maybe", status=400)
    run.answer("review", "Approve")
    assert not any("Incomplete" in dict(sheets["About"]) for sheets in both(run))


def test_outcome_stands_in_for_an_answer_that_was_cleaned(airflow):
    run = table(airflow)
    run.approve("ada")
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=run.dag_id, event="handoff_answer"))
    sheets = export_sheets(run)
    assert (effects(sheets), len(read_released_rows(sheets))) == ([("ada", "yes", "approved")], 3)


DAMAGES = {
    "later release": lambda stored: json.dumps({**stored, "version": 99}),
    "wrong type": lambda stored: json.dumps({**stored, "chosen_options": 7}),
    "cut off": lambda stored: json.dumps(stored)[:90],
    "empty": lambda stored: None,
}


@pytest.mark.parametrize("event", ["handoff_answer", "handoff_outcome"])
@pytest.mark.parametrize(
    "damage", [pytest.param(name, marks=[] if name == "cut off" else pytest.mark.full) for name in DAMAGES]
)
def test_unreadable_entry_is_reported_and_the_rest_works(airflow, both, cli, event, damage):
    run = table(airflow, required_approvals=2)
    run.approve("ada")
    run.approve("bob")
    entry_id, extra = logged(run, event)[0]
    rewrite(entry_id, DAMAGES[damage](json.loads(extra)))
    try:
        assert run.open("admin").status == 200
        for sheets in both(run):
            rows = records(sheets["Decisions"])
            assert [row["Entry ID"] for row in rows if row["Decision"] == "unreadable"] == [entry_id]
            assert f"entry {entry_id}" in dict(sheets["About"])["Incomplete"]
            if event == "handoff_answer":
                assert (effects(sheets)[-1], len(read_released_rows(sheets))) == (
                    ("bob", "yes", "approved"),
                    3,
                )
            else:
                assert effects(sheets)[:2] == [("ada", None, None), ("bob", None, None)]
        result = cli("audit", "--answers-only", "--dag-id", run.dag_id)
        assert (result.exit_code, f"entry {entry_id}" in result.stderr) == (0, event == "handoff_answer")
        assert run.call("rita", "DELETE", run.path).is_success
        assert "cannot be read" in " ".join(listed(run))
        assert "cannot be read" in read_record_page(run)
    finally:
        rewrite(entry_id, extra)


def test_backup_has_everything_that_cleaning_the_log_deletes(airflow, cli, tmp_path):
    run = table(airflow, attachments=FILES, assigned_users=["ada"])
    assert run.call("ada", "POST", f"{run.api}/requests/review/hand-over", to="bob", note="Away").is_success
    run.approve("bob", **PATCH)
    target = tmp_path / "backup.zip"
    result = cli("backup", target, "--dag-id", run.dag_id, "--json")
    assert (result.exit_code, json.loads(result.stdout)["incomplete"]) == (0, []), result.output
    with create_session() as session:
        query = select(Log.id, Log.extra).filter_by(dag_id=run.dag_id).where(Log.event.contains("handoff"))
        stored = dict(session.execute(query).all())
    with zipfile.ZipFile(target) as archive:
        saved = [json.loads(line) for line in archive.open("audit-log.jsonl")]
        (decision,) = map(json.loads, archive.open("decisions.jsonl"))
        contents = {one["name"]: archive.read(f"files/{one['sha256']}") for one in decision["files"]}
        sheets = read_sheets(io.BytesIO(archive.read("decisions.xlsx")))
    assert stored.items() <= {one["id"]: one["extra"] for one in saved}.items()
    assert "handoff_handed_over" in {one["event"] for one in saved}
    paid = run.paid[0].model_dump(mode="json")["invoices"]
    assert decision["tables"][0]["rows"] == json.loads(contents["released.json"]) == paid
    assert (contents["statement.pdf"], len(read_released_rows(sheets))) == (LARGE, 2)

    digest = hashlib.sha256(target.read_bytes()).digest()
    assert cli("backup", target).exit_code == cli("backup", tmp_path / "missing" / "b.zip").exit_code == 2
    assert (hashlib.sha256(target.read_bytes()).digest(), list(tmp_path.iterdir())) == (digest, [target])
    assert run.call("rita", "DELETE", run.path).is_success
    result = cli("backup", tmp_path / "later.zip", "--dag-id", run.dag_id)
    assert (result.exit_code, "'statement.pdf'" in result.stderr) == (0, True)


def test_stored_entries_need_the_audit_permission_and_include_deleted_dags(airflow, cli, tmp_path):
    run = Run(airflow, QUORUM)
    run.approve()
    run.delegate("ada", "bob")
    path = "/handoff/v1/audit/entries"
    for query in ({}, {"dag_id": run.dag_id}):
        assert [airflow.call(user, "GET", path, params=query).status_code for user in (None, "ada")] == [
            401,
            403,
        ]
    run.ok("admin", "DELETE", f"/api/v2/dags/{run.dag_id}")
    found = []
    cursor = logged(run, "handoff_requested")[0].id - 1
    while cursor is not None:
        page = airflow.call("admin", "GET", path, params={"cursor": cursor, "limit": 2}).json()
        found += [(one["event"], one["dag_id"]) for one in page["entries"]]
        cursor = page["next_cursor"]
    assert (found.count(("handoff_answer", run.dag_id)), found.count(("handoff_delegation", None))) == (2, 1)
    assert len(records(export_sheets(run)["Decisions"])) == 2
    result = cli("backup", tmp_path / "deleted.zip", "--dag-id", run.dag_id)
    assert result.exit_code == 0
    query = {"dag_id": run.dag_id, "full": True}
    assert airflow.call("ada", "GET", "/handoff/v1/audit", params=query).status_code == 403


def test_secrets_are_masked_in_the_changes_unless_the_dag_exempts_them(airflow):
    rows = [{"id": "a", "api_key": 1234, "token_count": 5}, {"id": "b", "api_key": 5678, "token_count": 6}]
    result = {"rows": rows, "tokens_used": "few"}
    exempt = ["rows.token_count", "tokens_used"]
    run = Review(
        airflow, result, row_key="rows.id", edit=["rows.token_count"], allow_exclude=True, not_secret=exempt
    )
    run.approve("ada", row_changes={"a": {"token_count": 7}}, excluded_rows={"b": "Test"})
    sheets = export_sheets(run)
    assert read_changes(sheets, "Row", "Column", "Before", "After") == [
        ("a", "token_count", 5, 7),
        ("b", "id", "b", None),
        ("b", "api_key", "***", None),
        ("b", "token_count", 6, None),
    ]
    assert json.loads(records(sheets["Decisions"])[0]["Values"]) == {"tokens_used": "few"}
