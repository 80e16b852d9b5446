"""An outdated total needs the approver's word, in every channel."""

from __future__ import annotations

import json
from decimal import Decimal

import pytest
from airflow.sdk import task
from dev.payments import Payments, pay
from dev.samples import invoices
from pydantic import BaseModel, computed_field
from tests.model.event_logs import list_event_logs
from tests.model.reviews import INVOICES, Review

from airflow_handoff.findings import ignore_findings
from airflow_handoff.hitl import KEEP_TOTALS_KEY

ROWS = invoices.build_rows(3)
TOTAL = sum(row["amount"] for row in ROWS)
EXCLUSION = {"excluded_rows": {"INV-4100": "Disputed"}}


def list_kept_totals(run):
    entries = list_event_logs(run.airflow, "admin", dag_id=run.dag_id, event="handoff_answer")
    extras = {entry["event_log_id"]: entry["extra"] for entry in entries}
    return [json.loads(extra).get("kept_totals") for extra in extras.values()]


def test_the_confirmation_page_asks_whether_the_total_stays(airflow):
    run = Review(airflow, {"total": TOTAL, "invoices": ROWS}, **INVOICES)
    summary = run.open("ada").enter("Exclude INV-4100", True).press("Approve").give_reasons("Disputed")
    assert f"Total is {TOTAL:,}, but the rows now add up to {TOTAL - ROWS[0]['amount']:,}." in summary.text
    asked_again = summary.press("Approve")
    assert (asked_again.status, run.paid) == (400, [])
    asked_again.enter(KEEP_TOTALS_KEY, True).press("Approve")
    (paid,) = run.paid
    assert (paid["total"], len(paid["invoices"]), list_kept_totals(run)) == (TOTAL, 2, [["total"]])
    assert "approved with Total unchanged" in run.open("ada").text


def test_the_api_takes_a_confirmation_that_survives_a_retry(airflow):
    arguments = {"required_approvals": 2, "retries": 1, "retry_delay": 0}
    run = Review(airflow, {"total": TOTAL, "invoices": ROWS}, **INVOICES, **arguments)
    refused = run.send("ada", **EXCLUSION)
    assert (refused.status_code, refused.json()["totals"]) == (400, ["total"])
    body = {"options": ["Approve"], "data": EXCLUSION, "keep_totals": ["total"]}
    assert run.call("ada", "POST", f"{run.api}/answer/review", **body).status_code == 200
    assert airflow.call("bob", "POST", f"{run.api}/answer/review", json=body).status_code == 200
    assert airflow.advance(run.dag_id, kill_after=1)
    assert [vote["kept_totals"] for vote in run.xcom("votes")] == [["total"], ["total"]]
    assert run.xcom("handoff")["try_number"] == 2


class Line(BaseModel):
    number: str
    quantity: int

    @computed_field
    def amount(self) -> Decimal:
        return self.quantity * Decimal("2.50")


class Order(BaseModel):
    lines: list[Line]
    total: Decimal


@pytest.mark.full
def test_the_task_asks_if_only_it_can_calculate_the_sum(airflow):
    order = Order(lines=[Line(number="A", quantity=1), Line(number="B", quantity=3)], total=10)
    run = Review(airflow, order, Order, row_key="lines.number", edit=["lines.quantity"])
    run.open("ada").enter("A, Quantity", "2").press("Approve").press("Approve")
    page = run.open("ada")
    assert "Total is 10.00, but the rows now add up to 12.50." in page.text
    page.press("Approve").enter(KEEP_TOTALS_KEY, True).press("Approve")
    assert [(one.total, one.lines[0].quantity) for one in run.paid] == [(10, 2)]


@pytest.mark.full
def test_silencing_the_finding_frees_a_pending_request(airflow):
    def build(*findings):
        review = task.approval(task_id="review", **INVOICES)(lambda: {"total": TOTAL, "invoices": ROWS})
        return lambda: pay(ignore_findings(review(), *findings))

    run = Payments(airflow, build())
    run.deploy(build("uncorrected-input"))
    url = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/review"
    assert run.call("ada", "POST", url, options=["Approve"], data=EXCLUSION).status_code == 200
    assert len(run.paid) == 1
