"""The README's ``release`` Dag."""

from __future__ import annotations

from urllib.parse import urlencode

from airflow.providers.standard.operators.empty import EmptyOperator
from tests.model.reviews import Page

from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)


def add_release_tasks():
    """Add the tasks to the current Dag."""
    region = HITLOperator(task_id="region", subject="Which region?", options=["EU", "US"])
    notes = HITLEntryOperator(task_id="notes", subject="What is new?", params={"summary": "Bug fixes"})
    approve = ApprovalOperator(task_id="approve", subject="Release?")
    route = HITLBranchOperator(task_id="route", subject="What next?", options=["announce", "wait"])
    [region, notes] >> approve >> route >> [EmptyOperator(task_id="announce"), EmptyOperator(task_id="wait")]


def build_page_url(run, task_id, map_index=-1, run_id="R"):
    """Return the path of a request's page."""
    query = {"dag_id": run.dag_id, "run_id": run_id, "task_id": task_id, "map_index": map_index}
    return f"/handoff/answer?{urlencode(query)}"


def open_page(run, url, user="ada"):
    """Open a page in a browser without JavaScript."""
    return Page(run, user, run.airflow.call(user, "GET", url))
