"""The README's first Dag gives the page that its screenshot shows."""

from __future__ import annotations

from types import SimpleNamespace

from tests.model.reviews import Page
from tests.unit.code_blocks import blocks


def build_dag():
    source = next(block.values[0] for block in blocks("python") if block.id.startswith("README"))
    names = {"__name__": "readme"}
    exec(source, names)
    return names["support_reply"]()


def test_second_approver_sees_the_marked_correction_and_the_source(airflow):
    run = SimpleNamespace(airflow=airflow, dag_id="support_reply")
    airflow.deploy(build_dag)
    trigger = {"dag_run_id": "R", "logical_date": None}
    airflow.call("rita", "POST", f"/api/v2/dags/{run.dag_id}/dagRuns", json=trigger).raise_for_status()
    airflow.advance(run.dag_id)

    def open_page(user):
        url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=review"
        return Page(run, user, airflow.call(user, "GET", url))

    page = open_page("ada")
    draft = page.control("field-0")
    assert draft["tag"] == "textarea"
    page.enter("field-0", draft["value"].replace("30 EUR", "90 EUR")).press("Approve").press("Approve")
    page = open_page("bob")
    assert ">90</ins>" in page.response.text
    assert "Order 4471 arrived damaged" in page.text
    assert "passes on your comment and your edits" in page.text
