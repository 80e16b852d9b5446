"""Every result that opens can be shown, released, exported and backed up."""

from __future__ import annotations

import csv
import io
import json
import math
import random
from decimal import Decimal
from pathlib import Path

import pandas as pd
import pytest
from airflow.models import DagModel, Log
from airflow.utils.session import create_session
from dev import rows
from dev.harness import mock_supervisor
from pydantic import BaseModel, field_validator
from sqlalchemy import delete, select
from tests.tiers import list_seeds
from tests.unit.results.approvals import Approval
from tests.unit.results.corpus import CORPUS, KEYED, describe_value, pass_plainly
from tests.unit.results.generated_tables import GeneratedTable, sum_amounts
from tests.unit.server.journeys import Journey, Server
from tests.unit.spreadsheets import records

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow
#: CI takes the other results of the corpus only through their task, in ``results/test_corpus.py``.
IN_CI = ("SQL without rows", "no columns", "pct_change", "epoch floats", "completion", "two frames")


@pytest.fixture
def driver():
    """Airflow's task runner with a double for the supervisor."""
    with mock_supervisor() as made:
        yield made


@pytest.fixture
def server(api, tmp_path, monkeypatch):
    """The API server."""
    monkeypatch.setenv("AIRFLOW__API__SECRET_KEY", "the-secret-of-the-api-server")
    return Server(api, tmp_path)


@pytest.mark.parametrize("seed", list_seeds(ci=range(6), full=60, matrix=210))
def test_a_generated_table_goes_the_whole_way(server, driver, seed):
    """Each step has the rows and the sums that the generator expects."""
    table = GeneratedTable(seed)
    question = Question(result=table.build_result(table.proposed), before=table.build_before())
    journey = Journey(server, Approval(driver, question, table.returns, **(KEYED if table.has_key else {})))
    page = journey.open_page()
    notification = journey.write_notification()
    if table.has_key and table.proposed:
        assert f"{len(table.proposed)} row" in notification
        for currency, amount in sum_amounts(table.proposed).items():
            assert f"{amount:,} {currency}" in page.text
        count = len({**table.proposed, **(table.old or {})})
        assert [len(download) for download in journey.download_rows(page)] == [count, count]
        for key, cells in table.changes.items():
            page.enter(f"{key}, Amount", cells["amount"])
        for key in table.excluded:
            page.enter(f"Exclude {key}" if table.old is None else f"Exclude the change to {key}", True)
        page = page.press("Approve").give_reasons("Not now")
        assert all(f"{amount:,}" in page.text for amount in sum_amounts(table.expected).values())

    table.check_released(journey.approve(page))

    decision, sheets = journey.check_record()
    table.check_recorded([row for released in decision["tables"] for row in released["rows"]])
    changes = [change for change in decision["changes"] if change["action"] != "excluded"]
    assert [(change["row"], change["after"]) for change in changes] == [
        (key, "7.50") for key in table.changes
    ]
    lines = records(sheets.get("Releases", []))
    assert sum(line.get("Rows", 0) for line in lines) == len(table.expected)
    sums = {line["Currency"]: Decimal(str(line["Sum"])) for line in lines if line.get("Column") == "amount"}
    assert sums == (sum_amounts(table.expected) if table.has_key else {})


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.full] * (name not in IN_CI)) for name in CORPUS]
)
def test_what_a_plain_task_can_pass_goes_the_whole_way(server, driver, name):
    """No value in the corpus is masked as a secret."""
    case = CORPUS[name]
    approval = Approval(driver, case.function, case.returns, **case.arguments)
    expected = pass_plainly(driver, case)
    if expected is None and not approval.is_open:
        pytest.skip("Airflow cannot pass this result.")
    journey = Journey(server, approval)
    page = journey.open_page()
    assert "***" not in page.text + journey.write_notification()
    journey.download_rows(page)
    assert describe_value(journey.approve(page)) == (expected or describe_value(case.function()))
    decision, _ = journey.check_record()
    assert decision["changes"] == []
    assert "***" not in json.dumps([decision["values"], decision["tables"]])


def test_large_fields_beside_a_table_are_attached_and_exported(server, driver):
    """Small ones stay on the page, and can be corrected."""
    frame = pd.DataFrame({"n": range(700), "text": "x" * 400, "password": "hunter2"})
    result = {"account": "DE02", "debits": frame, "credits": frame[:600]}
    approval = Approval(driver, result, edit=True)

    journey = Journey(server, approval)
    text = journey.open_page().response.text
    assert all(fact in text for fact in ("DE02", "600 more rows", "other-fields.json"))
    assert len(journey.approve(account="DE03")["credits"]) == 600
    decision, sheets = journey.check_record()
    assert decision["values"]["account"] == "DE03"
    assert {row["password"] for row in records(sheets["Released rows"])} == {"***"}
    assert [(line["Field"], line["Rows"]) for line in records(sheets["Releases"])] == [
        ("debits", 700),
        ("credits", 600),
    ]


class Item(BaseModel):
    """A row."""

    id: str
    amount: int


class SortedItems(BaseModel):
    """Sorts its rows by amount."""

    items: list[Item]

    @field_validator("items")
    @classmethod
    def _sort(cls, items):
        return sorted(items, key=lambda item: item.amount)


def test_sorting_is_not_exported_as_a_change(server, driver):
    """The correction moves A behind B."""
    result = SortedItems(items=[Item(id="A", amount=1), Item(id="B", amount=2)])
    journey = Journey(server, Approval(driver, result, SortedItems, row_key="items.id", edit=True))
    journey.approve(row_changes={"A": {"amount": 3}})
    changes = journey.check_record()[0]["changes"]
    assert [(change["row"], change["before"], change["after"]) for change in changes] == [("A", 1, 3)]


def test_each_release_has_its_own_control_totals(server, driver):
    """The rows come from CSV files. No total spans currencies or releases."""
    for dag_id, lines in (("a", "1,1.50,EUR,7\n2,2.25,EUR,7\n3,900,JPY,8"), ("b", "1,5.00,CHF,7")):
        result = csv.DictReader(io.StringIO(f"id,amount,currency,cost_center\n{lines}"))
        Journey(server, Approval(driver, result, row_key="id"), dag_id).approve()
    sheets = server.export_history()
    columns = ("Dag", "Sheet", "Rows", "Column", "Sum", "Currency")
    assert [tuple(map(line.get, columns)) for line in records(sheets["Releases"])] == [
        ("a", "Released rows", 3, "amount", 3.75, "EUR"),
        ("a", "Released rows", None, "amount", 900, "JPY"),
        ("b", "Released rows", 1, "amount", 5, "CHF"),
    ]
    assert not any("sum of" in label for label, _ in sheets["About"])


def test_a_withheld_sum_is_explained(server, driver):
    """The margin would double it."""
    journey = Journey(
        server, Approval(driver, CORPUS["margins"].function, row_key="shop", sum_columns="amount")
    )
    assert "All appears to be a total" in journey.open_page().text
    journey.approve()
    (line,) = records(journey.check_record()[1]["Releases"])
    assert "All appears to be a total" in line["Note"]
    assert "Sum" not in line


def rewrite_snapshots(dag_id, **fields):
    """Replace fields of the question in the stored answers and outcomes of a Dag."""
    query = select(Log).filter_by(dag_id=dag_id).where(Log.event.in_(["handoff_answer", "handoff_outcome"]))
    with create_session() as session:
        for entry in session.scalars(query):
            stored = json.loads(entry.extra)
            stored["question"] |= fields
            entry.extra = json.dumps(stored)


def test_an_infinity_that_was_stored_without_quotes_is_exported(server):
    """Release 0.4.0 wrote these entries for ``pct_change`` of the corpus."""
    rows.add_dag("d")
    with create_session() as session:
        for columns in json.loads(Path(__file__).with_name("infinity_entries.json").read_text()):
            session.add(Log(**columns))
    assert records(server.export_history()["Released rows"])[1]["sales"] == "Infinity"
    decision = json.loads(server.back_up()["decisions.jsonl"])
    assert decision["tables"][0]["rows"] == [{"sales": None}, {"sales": "Infinity"}]


@pytest.mark.parametrize(
    ("damage", "decision"),
    [
        ({"values": {"a": {"b": 1}}, "types": {"a": {"properties": 7}}}, "unreadable"),
        ({"values": {"a": [{"b": "\ud800"}]}}, "answer"),
        ({"values": {"a": [{"b": math.nan, "c": 10**400}]}}, "answer"),
    ],
    ids=["types", "surrogate", "numbers"],
)
def test_one_bad_entry_does_not_stop_an_export(server, driver, damage, decision):
    """If it cannot be exported, that is reported."""
    for dag_id in ("bad", "good"):
        Journey(server, Approval(driver, [{"id": 1}]), dag_id).approve()
    rewrite_snapshots("bad", **damage)
    sheets = server.export_history()
    files = server.back_up()
    assert [line["Decision"] for line in records(sheets["Decisions"])] == [decision, "answer"]
    assert [json.loads(line)["decision"] for line in files["decisions.jsonl"].splitlines()] == [
        decision,
        "answer",
    ]
    assert ("Incomplete" in dict(sheets["About"])) == (decision == "unreadable")
    assert bool(json.loads(files["summary.json"])["incomplete"]) == (decision == "unreadable")


def read_named_files(files):
    """Return the files of a backup by the names in its index. A missing one is ``None``."""
    index = csv.DictReader(io.StringIO(files["files.csv"].decode("utf-8-sig")))
    return {line["name"]: files.get(line["path"]) for line in index}


def test_a_backup_has_the_files_of_an_unanswered_request_or_lists_them(server, driver):
    """Deleting the Dag loses the large one."""
    attachments = {"query.sql": b"select 1", "statement.pdf": random.Random(0).randbytes(300_000)}
    Journey(server, Approval(driver, "Pay?", attachments=attachments))
    files = server.back_up()
    assert read_named_files(files) == attachments
    assert json.loads(files["summary.json"])["incomplete"] == []

    rows.remove_task("d", "run", "review")
    with create_session() as session:
        session.execute(delete(DagModel))
    files = server.back_up("--dag-id", "d")
    assert read_named_files(files) == {**attachments, "statement.pdf": None}
    (warning,) = json.loads(files["summary.json"])["incomplete"]
    assert "'statement.pdf' of d/run/review" in warning
