"""Values that MySQL stores differently or cannot store. ``make mysql`` runs these tests on it."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG, Param, task
from tests.model import scenarios
from tests.model.history_pages import open_request_page, read_list_rows
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, RESULT_QUORUM

from airflow_handoff._results.comparison import find_first_mismatch
from airflow_handoff.decorators import ask, once

pytestmark = pytest.mark.full

ORDERS = ("oldest", "newest", "deadline", "dag", "subject")


@pytest.mark.parametrize("value", [9 * 1.19, 1e22, [0.1 + 0.2, 1 - 1e-16, 9 * 1.19]], ids=str)
def test_result_with_floats_is_approved_once(airflow, monkeypatch, value):
    monkeypatch.setitem(scenarios.INVOICE, "total", value)
    run = Run(airflow, RESULT_QUORUM)
    run.approve()
    assert run.state("pay") == "success"
    assert run.received[0]["total"] == pytest.approx(value, rel=1e-15)


@pytest.mark.parametrize("stored", [{"x": 10.7100001}, {"x": "10.71"}, {"x": 10.71, "y": 1}, None])
def test_only_rounding_is_tolerated(stored):
    value = {"x": 9 * 1.19}
    assert find_first_mismatch(value, stored) is not None
    assert find_first_mismatch(value, {"x": 10.71}) is None


def test_float_in_form(airflow):
    run = Run(airflow, QUORUM, params={"quantity": Param(9 * 1.19, type="number")})
    run.approve()
    assert run.received == [{"quantity": pytest.approx(10.71)}]


def test_large_request_can_be_listed_and_answered(airflow):
    choices = [f"supplier {number:040}" for number in range(8000)]
    run = Run(airflow, QUORUM, params={"supplier": Param(choices[0], enum=choices)})
    searches = ("", "supplier")
    run.approve("ada")
    assert open_request_page(run).status_code == 200
    run.ok("admin", "GET", run.handoff_path)
    assert all(
        read_list_rows(run, "inbox", "bob", order=order, text=text) for order in ORDERS for text in searches
    )
    run.approve("bob")
    assert run.state("pay") == "success"
    assert all(read_list_rows(run, order=order, text=text) for order in ORDERS for text in searches)
    assert read_list_rows(run, approver="bob", text="supplier")
    assert open_request_page(run).status_code == 200


@pytest.mark.parametrize(
    "body", ["x" * 66_000, "я" * 33_000, "🎉" * 16_000], ids=["ascii", "cyrillic", "emoji"]
)
def test_long_body(airflow, body):
    run = Run(airflow, QUORUM, body=body)
    run.approve()
    assert run.state("pay") == "success"
    assert "Approved by Ada Example and Bob Example" in read_list_rows(run)[0]


@pytest.mark.parametrize("channel", ["rest", "page", "airflow"])
def test_long_answer(airflow, channel):
    run = Run(airflow, APPROVAL, params={"quantity": Param("", type="string")})
    run.advance()
    response = run.answer("ada", quantity="я" * 12_000, channel=channel)
    assert response.status_code < 400, response.text
    run.advance()
    assert run.received == [{"quantity": "я" * 12_000}]


def test_emoji_in_filters(airflow):
    run = Run(airflow, APPROVAL, subject="Release 🎉")
    run.advance()
    assert read_list_rows(run, "inbox", "ada", text="🎉")
    run.approve()
    assert read_list_rows(run, text="🎉")
    assert read_list_rows(run, dag="🎉") == read_list_rows(run, run_id="🎉") == []


def test_large_result_of_once(airflow):
    run, results = Run(airflow, APPROVAL), []

    def report():
        results.append("x" * 70_000)
        return results[-1]

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=1, retry_delay=0)
        def publish():
            ask(f"Publish {len(once('report', report))} characters?", options=["Approve"])

        publish()
    airflow.deploy(dag)
    run.advance()
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert len(results) == 1
    assert run.state() == "success"
