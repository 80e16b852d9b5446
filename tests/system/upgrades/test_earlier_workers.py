"""The API server is upgraded first, so the workers of release 0.14.0 continue their requests with it."""

from __future__ import annotations

import io
import subprocess
import zipfile

import pytest
from dev.stack import ROOT
from tests.system.restored import FIXTURES, database, list_paid, unpause
from tests.upgrade_fixtures.v0_7_0.record import decide_invoice
from tests.upgrade_fixtures.v0_8_0.record import answer_question
from tests.upgrade_fixtures.v0_14_0.record import BATCHES, build_stack, decide_item

DECISIONS = {"A": "Approve", "B": "Reject", "C": "Approve"}
WORKER_DAG = """
from airflow.sdk import DAG, task

@task
def locate():
    import airflow_handoff

    return airflow_handoff.__file__

with DAG("worker", schedule=None):
    locate()
"""


def restart_with_release(stack, folder):
    """Give all components but the API server the provider of 0.14.0, from the Git history."""
    command = ["git", "archive", "--format=zip", "c0388a69", "provider", "sdks"]
    zipfile.ZipFile(io.BytesIO(subprocess.check_output(command, cwd=ROOT))).extractall(folder)
    stack.env["PYTHONPATH"] = str(folder / "provider")
    for name in set(stack.component_names) - {"api-server"}:
        stack.stop(name)
        stack.start(name)


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    """Airflow on the recorded database. The scheduler's LocalExecutor runs the tasks with 0.14.0."""
    folder = tmp_path_factory.mktemp("mixed")
    with database("0.14.0", folder) as url, build_stack(folder, url, FIXTURES / "v0_14_0/bundles") as stack:
        restart_with_release(stack, folder)
        (folder / "dags" / "worker.py").write_text(WORKER_DAG)
        stack.trigger("worker", run_id="open")
        assert wait_for_result(stack, "worker", "locate").startswith(str(folder))
        yield stack


def wait_for_result(stack, dag_id, task_id, try_number=1):
    """Return the result of a task, which must succeed in that attempt."""
    instances = stack.wait_tasks(dag_id, "open", {task_id: "success"}, timeout=300)
    assert instances[task_id]["try_number"] == try_number
    return stack.xcom(dag_id, "open", task_id)


@pytest.mark.parametrize("dag_id", ["conversation", "program"])
def test_conversation_continues(mixed, dag_id):
    """A was answered before the upgrade."""
    unpause(mixed, dag_id)
    decide_invoice(mixed, dag_id, "B", "Reject")
    decide_invoice(mixed, dag_id, "C", "Approve")
    assert wait_for_result(mixed, dag_id, "settle") == DECISIONS


def test_new_conversation_stores_the_result_of_once(mixed):
    """Its first question is inside once(). The clear discards what was recorded."""
    mixed.clear("team", "open", ["settle"])
    unpause(mixed, "team")
    for invoice, option in DECISIONS.items():
        decide_invoice(mixed, "team", invoice, option)
    assert wait_for_result(mixed, "team", "settle", try_number=2) == ["New: Approve", "Reject", "Approve"]


def test_retry_of_a_conversation_recovers_its_answers_and_list(mixed):
    """Ada had approved A and rejected B. The list would be empty if once() ran again."""
    unpause(mixed, "retries")
    decide_invoice(mixed, "retries", "C", "Approve")
    assert wait_for_result(mixed, "retries", "settle", try_number=2) == DECISIONS


def test_retry_recovers_a_rejection(mixed):
    """Its ``approve_if`` has become true."""
    unpause(mixed, "retries")
    assert wait_for_result(mixed, "retries", "rejected", try_number=2)["chosen_options"] == ["Reject"]
    mixed.wait_tasks("retries", "open", {"deploy": "skipped"})


def test_retry_of_a_program_asks_again(mixed):
    """A program recovers no answers."""
    unpause(mixed, "retries")
    answer_question(mixed, "retries", "program", "blue")
    assert wait_for_result(mixed, "retries", "program", try_number=2) == "blue"


def test_retry_recovers_a_draft_and_its_vote(mixed):
    """Ada had approved the second draft."""
    unpause(mixed, "sources")
    answer_question(mixed, "sources", "retried", "Approve", user="grace")
    assert wait_for_result(mixed, "sources", "retried", try_number=2) == "Recorded: We refund 20 EUR."


@pytest.mark.parametrize("dag_id", BATCHES)
def test_batch_pays_its_approved_items(mixed, dag_id):
    """Ada had rejected A and approved B."""
    unpause(mixed, dag_id)
    decide_item(mixed, dag_id, 2, "Approve")
    assert list_paid(mixed, dag_id) == ["B", "C"]


@pytest.mark.parametrize(
    ("dag_id", "task_id", "reader_id", "result"),
    [
        ("summarized", "legal", "pay", 420),
        ("total", "table", "pay_total", 300.75),
        ("draft", "draft", "pay", "Revised: Be brief."),
    ],
)
def test_approved_result_reaches_the_next_task(mixed, dag_id, task_id, reader_id, result):
    unpause(mixed, dag_id)
    answer_question(mixed, dag_id, task_id, "Approve", user="grace")
    assert wait_for_result(mixed, dag_id, reader_id) == result
