"""The current code finishes the requests that the fixture of release 0.14.0 adds to the earlier ones."""

from __future__ import annotations

import pytest
from tests.system.restored import FIXTURES, database, list_paid, unpause
from tests.upgrade_fixtures.v0_8_0.record import answer_question
from tests.upgrade_fixtures.v0_14_0.record import BATCHES, build_stack, decide_item

pytestmark = pytest.mark.journey


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database. All Dags are paused."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database("0.14.0", folder) as url, build_stack(folder, url, FIXTURES / "v0_14_0/bundles") as stack:
        yield stack


def approve(stack, dag_id, task_id, result_id):
    """Unpause a Dag, approve one of its tasks, and return the result of a later one."""
    unpause(stack, dag_id)
    answer_question(stack, dag_id, task_id, "Approve", user="grace")
    stack.wait_tasks(dag_id, "open", {result_id: "success"}, timeout=300)
    return stack.xcom(dag_id, "open", result_id)


@pytest.mark.parametrize("dag_id", BATCHES)
def test_batch_pays_its_approved_items(upgraded, dag_id):
    """Ada had rejected A and approved B."""
    unpause(upgraded, dag_id)
    decide_item(upgraded, dag_id, 2, "Approve")
    assert list_paid(upgraded, dag_id) == ["B", "C"]


def test_summary_counts_an_earlier_rejection(upgraded):
    """One of two approvals suffices, and Ada had rejected the other."""
    assert approve(upgraded, "summarized", "legal", "pay") == 420
    assert upgraded.xcom("summarized", "open", "summary")["rejected"] == 1
    assert upgraded.client().get("/handoff/v1/dags/summarized/runs/open").json()["outcome"] == "approved"


def test_unchanged_table_keeps_its_total(upgraded):
    """The total is the sum of two rows."""
    assert approve(upgraded, "total", "table", "pay_total") == 300.75


def test_second_draft_is_released(upgraded):
    """Ada had requested changes."""
    assert approve(upgraded, "draft", "draft", "pay") == "Revised: Be brief."


def test_stored_result_of_once_keeps_its_text_keys(upgraded):
    """The function had returned an integer key."""
    assert approve(upgraded, "integer_keys", "settle", "settle") == ["4711"]


def test_record_of_a_deleted_dag_opens(upgraded):
    """Ada had approved its table."""
    page = upgraded.client().get("/handoff/history", params={"dag_id": "payouts", "run_id": "open"})
    assert "Pay these salaries?" in page.text
