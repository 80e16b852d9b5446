"""The README's first Dag, and one like that of the guide to drafts, give the pages in their screenshots."""

from __future__ import annotations

from types import SimpleNamespace

from tests.model.reviews import Page
from tests.unit.code_blocks import blocks
from tests.unit.operators.approval_sources import DECORATED_APPROVAL


def start_run(airflow, source, dag_id, task_id):
    """Return a function that opens the request's page as a user."""

    def build_dag():
        names = {"__name__": "readme"}
        exec(source, names)
        return names[dag_id]()

    run = SimpleNamespace(airflow=airflow, dag_id=dag_id)
    airflow.deploy(build_dag)
    trigger = {"dag_run_id": "R", "logical_date": None}
    airflow.call("rita", "POST", f"/api/v2/dags/{dag_id}/dagRuns", json=trigger).raise_for_status()
    airflow.advance(dag_id)
    url = f"/handoff/answer?dag_id={dag_id}&run_id=R&task_id={task_id}"
    return lambda user: Page(run, user, airflow.call(user, "GET", url))


def test_plain_approval_says_what_follows(airflow):
    source = next(block.values[0] for block in blocks("python") if block.id.startswith("README"))
    page = start_run(airflow, source, "expense", "approve")("ada")
    assert "Pay 420 EUR for the new chairs?" in page.text
    assert "If approved, this continues with “Pay”." in page.text
    page.press("Approve")
    assert airflow.task_instance("expense", "pay").state == "success"


def test_second_approver_sees_the_marked_correction_and_the_source(airflow):
    open_page = start_run(airflow, DECORATED_APPROVAL, "support_reply", "review")
    page = open_page("ada")
    draft = page.control("field-0")
    assert draft["tag"] == "textarea"
    page.enter("field-0", draft["value"].replace("30 EUR", "90 EUR")).press("Approve").press("Approve")
    page = open_page("bob")
    assert ">90</ins>" in page.response.text
    assert "Order 4471 arrived damaged" in page.text
    assert "passes on your comment and your edits" in page.text
