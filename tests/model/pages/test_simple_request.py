"""A request without a table, on its page, in the inbox and in the CLI."""

from __future__ import annotations

import html
import re
from datetime import timedelta

import pytest
from airflow.models.dagrun import DagRun
from airflow.providers.standard.operators import hitl as standard
from airflow.utils.session import create_session
from dev.payments import Payments, add_step
from sqlalchemy import update
from tests.model.release import add_release_tasks, build_page_url, open_page
from tests.model.reviews import payments

from airflow_handoff.compat.versions import HAS_PARTITIONS
from airflow_handoff.hitl.presentation.text import humanize_id
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator

FORM = {"days": 14, "note": "none"}


def start_release(airflow):
    """Return a run in which "Release?" has just opened, an hour after the start."""
    run = Payments(airflow, add_release_tasks)
    airflow.clock.shift(timedelta(hours=1))
    run.answer("region", "EU", user="bob")
    run.answer("notes", "OK")
    return run


def test_a_page_names_its_run_its_own_age_and_the_earlier_values(airflow):
    run = start_release(airflow)
    text = open_page(run, build_page_url(run, "approve")).text
    assert f"Release? {humanize_id(run.dag_id)} · R · " in text
    assert "requested by Rita Example just now" in text
    earlier = re.search("Earlier answers (.*?) Comment", text)[1]
    assert re.sub(r", \d+:\d\d\s[AP]M", "", earlier) == (
        "Which region? EU · Bob Example What is new? Summary: Bug fixes · you"
    )


def test_progress_leads_to_the_next_request_and_then_to_the_run(airflow):
    run = start_release(airflow)
    page = open_page(run, build_page_url(run, "approve")).press("Approve")
    assert "You approved this. Nothing more is needed from you." in page.text
    assert f'/dags/{run.dag_id}/runs/R">R<' in page.response.text
    url = html.unescape(re.search('data-progress="([^"]+)"', page.response.text)[1])
    assert airflow.call("ada", "GET", url).json()["next"]["subject"] == "What next?"
    airflow.user_ids["outsider"] = airflow.add_user("outsider", "Public")
    assert "What next?" not in airflow.call("outsider", "GET", url).text
    run.answer("route", "announce")
    assert airflow.call("ada", "GET", url).json() == {"ending": ""}
    list_url = url.partition("&shown=")[0]
    assert airflow.call("ada", "GET", list_url).json() == {"ending": "This process has finished."}
    assert "finished" not in airflow.call("outsider", "GET", list_url).text


def test_the_inbox_has_only_the_columns_that_differ(airflow):
    run = Payments(airflow, add_release_tasks)
    url = f"/handoff/inbox?dag={run.dag_id}"
    page = open_page(run, url)
    assert [cell["text"] for cell in page.rows[0][1:]] == ["Request", "Asked"]
    assert all(f"{humanize_id(run.dag_id)} · R" in row["Request"] for row in page.table())
    assert "all requested by Rita Example" in page.text

    headers = {"Handoff-List-Version": re.search(r'data-version="(\w+)"', page.response.text)[1]}
    assert airflow.call("ada", "GET", url, headers=headers).status_code == 204
    run.call("bob", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    assert airflow.call("ada", "GET", url, headers=headers).status_code == 200
    requesters = [re.search("from (.*)", row["Request"])[1] for row in open_page(run, url).table()]
    assert set(requesters) == {"Rita Example", "Bob Example"}


@pytest.mark.full
@pytest.mark.skipif(not HAS_PARTITIONS, reason="requires partitions")
def test_a_partition_is_named_and_has_only_its_own_newer_runs(airflow, cli):
    run = Payments(
        airflow, lambda: ApprovalOperator(task_id="ask", subject="Publish?") >> add_step("publish")
    )

    def add_partition(run_id, key):
        if run_id != "R":
            run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id=run_id, logical_date=None)
        with create_session() as session:
            session.execute(
                update(DagRun).filter_by(dag_id=run.dag_id, run_id=run_id).values(partition_key=key)
            )

    add_partition("R", "portugal")
    add_partition("S", "norway")
    text = open_page(run, build_page_url(run, "ask")).text
    assert ("· portugal ·" in text, "A newer request" in text) == (True, False)
    for listing in (
        open_page(run, f"/handoff/inbox?dag={run.dag_id}").text,
        cli("pending", "--dag-id", run.dag_id).output,
    ):
        assert re.findall("portugal|norway", listing) == ["portugal", "norway"]
    assert "partition: norway" in cli("show", f"{run.dag_id}/S/ask").output
    add_partition("T", "portugal")
    assert "A newer request about portugal is waiting" in open_page(run, build_page_url(run, "ask")).text
    run.answer("ask", "Approve")
    assert "· portugal" in open_page(run, f"/handoff/history?dag={run.dag_id}").text


@pytest.mark.full
def test_the_cli_follows_the_release_dag(airflow, cli):
    run = Payments(airflow, add_release_tasks)
    prefix = f"{run.dag_id}/R"
    for command in (["show"], ["approve"], ["answer", "Approve"]):
        result = cli(command[0], f"{prefix}/approve", *command[1:])
        assert (result.exit_code, "has not created a request yet" in result.output) == (4, True)
    result = cli("answer", f"{prefix}/region")
    assert (result.exit_code, "EU, US" in result.output) == (2, True)
    assert cli("answer", f"{prefix}/notes").exit_code == 0
    run.answer("region", "EU")
    output = cli("show", f"{prefix}/approve").output
    assert "earlier:  What is new? Summary: Bug fixes (you, " in output
    assert "earlier:  Which region? EU (Ada Example, " in output


@pytest.mark.parametrize(
    ("operator", "has_guard"),
    [(standard.HITLEntryOperator, True), pytest.param(HITLEntryOperator, False, marks=pytest.mark.full)],
)
@pytest.mark.parametrize("comment", [[], pytest.param(["--comment", "Fine"], marks=pytest.mark.full)])
def test_the_cli_keeps_the_other_fields(airflow, cli, configure, operator, has_guard, comment):
    configure("guard_airflow_api", str(has_guard))
    run = Payments(airflow, lambda: operator(task_id="ask", subject="How long?", params=FORM))
    name = f"{run.dag_id}/R/ask"
    if has_guard:
        assert cli("answer", name, "--set", "dayz=30").exit_code == 1
    result = cli("answer", name, "OK", "--set", "days=30", *comment)
    assert result.exit_code == 0, result.output
    airflow.advance(run.dag_id)
    path = f"{run.path}/taskInstances/ask/xcomEntries/return_value"
    answer = airflow.call("admin", "GET", path, params={"stringify": False}).json()["value"]
    assert {key: answer["params_input"][key] for key in FORM} == {"days": 30, "note": "none"}


@pytest.mark.full
def test_the_cli_adds_to_its_own_correction_while_that_is_counted(airflow, cli, monkeypatch):
    run = payments(airflow, 3, required_approvals=2)
    name = f"{run.dag_id}/R/review"
    # The task counts a vote only while the CLI waits for it.
    monkeypatch.setattr("airflow_handoff.client.client.time.sleep", lambda _: airflow.advance(run.dag_id))
    assert cli("approve", name, "--change", "INV-4100", '{"amount": "7.00"}').exit_code == 0
    output = cli("show", name).output
    assert "Approvals 1 of 2: admin approved." in output
    assert re.search("INV-4100, Amount: .* → 7.00", output)
    result = cli("approve", name, "--exclude", "INV-4101", "Paid")
    assert result.exit_code == 0, result.output
    airflow.advance(run.dag_id)
    output = cli("show", name).output
    assert "Approvals 1 of 2: admin approved." in output
    assert re.search(r"- INV-4100, Amount: .* → 7.00\n +- INV-4101 excluded: Paid", output)

    body = {"options": ["Approve"], "data": {"excluded_rows": {"INV-4102": "Fraud"}}}
    assert airflow.call("bob", "POST", f"{run.api}/answer/review", json=body).status_code == 200
    assert cli("approve", name, "--change", "INV-4100", '{"amount": "8.00"}').exit_code == 5
