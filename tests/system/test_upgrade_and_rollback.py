"""Requests of release 0.10.0 continue with the current code, and are finished by 0.10.0 again."""

from __future__ import annotations

import io
import os
import subprocess
import zipfile

import pytest
from dev.stack import ROOT

from tests.system.restored import FIXTURES, answer_by_link, database, read_recorded_link, unpause
from tests.upgrade_fixtures.v0_7_0.record import decide_invoice, wait_for_question
from tests.upgrade_fixtures.v0_8_0.record import answer_question
from tests.upgrade_fixtures.v0_10_0.record import build_stack

CONVERSATIONS = ("conversation", "program")


def continue_requests(stack):
    """Let the current code store its own state for each kind of request."""
    for dag_id in (*CONVERSATIONS, "sources", "resumed"):
        stack.wait_dag(dag_id)
        unpause(stack, dag_id)
    for dag_id in CONVERSATIONS:
        decide_invoice(stack, dag_id, "B", "Reject")
        wait_for_question(stack, dag_id, "settle", "C")
    answer_question(stack, "sources", "revised", "Reject", user="grace", comment="Thanks.")
    answer_question(stack, "sources", "revised", "Approve")
    wait_for_question(stack, "sources", "revised")


def roll_back(stack, folder):
    """Restart all components with the provider of 0.10.0, from the Git history."""
    archive = subprocess.check_output(
        ["git", "archive", "--format=zip", "b522fa80", "provider", "sdks"], cwd=ROOT
    )
    zipfile.ZipFile(io.BytesIO(archive)).extractall(folder)
    for name in stack.component_names:
        stack.stop(name)
    paths = [str(folder / "provider"), stack.env.get("PYTHONPATH")]
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
    for name in stack.component_names:
        stack.start(name)
    stack.wait_healthy()
    assert stack.client().get("/handoff/changes").status_code == 404  # That release lacks this page.


@pytest.fixture(scope="module")
def rolled_back(tmp_path_factory):
    """Airflow with 0.10.0 again."""
    folder = tmp_path_factory.mktemp("rollback")
    with database("0.10.0", folder) as url, build_stack(folder, url, FIXTURES / "v0_10_0/bundles") as stack:
        continue_requests(stack)
        roll_back(stack, folder)
        yield stack


def wait_for_result(stack, dag_id, task_id):
    """Return the result of a task."""
    stack.wait_tasks(dag_id, "open", {task_id: "success"}, timeout=300)
    return stack.xcom(dag_id, "open", task_id)


@pytest.mark.parametrize("dag_id", CONVERSATIONS)
def test_conversation_keeps_the_answers_of_both_releases(rolled_back, dag_id):
    """A was answered before the upgrade, and B after it."""
    decide_invoice(rolled_back, dag_id, "C", "Approve")
    assert wait_for_result(rolled_back, dag_id, "settle") == {"A": "Approve", "B": "Reject", "C": "Approve"}


def test_round_of_the_current_code_keeps_its_draft_and_vote(rolled_back):
    """Ada has approved the third draft."""
    answer_question(rolled_back, "sources", "revised", "Approve", user="grace")
    assert wait_for_result(rolled_back, "sources", "revised") == "New: Thanks."


def test_link_still_answers(rolled_back):
    """It was sent before the upgrade."""
    assert answer_by_link(rolled_back, read_recorded_link("0.10.0", "resumed"), "Reject").is_success
    assert wait_for_result(rolled_back, "resumed", "linked")["chosen_options"] == ["Reject"]
