"""Requests of release 0.11.0 continue with the current code, and are finished by 0.11.0 again."""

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
from tests.upgrade_fixtures.v0_11_0.record import build_stack

CONVERSATIONS = ("conversation", "program")


def continue_requests(stack):
    """Let the current code store its own state for each kind of request."""
    for dag_id in (*CONVERSATIONS, "sources", "resumed", "team"):
        stack.wait_dag(dag_id)
        unpause(stack, dag_id)
    for dag_id in CONVERSATIONS:
        decide_invoice(stack, dag_id, "B", "Reject")
        wait_for_question(stack, dag_id, "settle", "C")
    answer_question(stack, "sources", "revised", "Reject", user="grace", comment="Thanks.")
    answer_question(stack, "sources", "revised", "Approve")
    wait_for_question(stack, "sources", "revised")
    decide_invoice(stack, "team", "B", "Reject")
    wait_for_question(stack, "team", "settle", "C")
    stack.trigger("team", run_id="with_object")
    stack.wait_tasks("team", "with_object", {"scan": stack.suspended_state}, timeout=300)


def roll_back(stack, folder):
    """Restart all components with the provider of 0.11.0, from the Git history."""
    archive = subprocess.check_output(
        ["git", "archive", "--format=zip", "778a7844", "provider", "sdks"], cwd=ROOT
    )
    zipfile.ZipFile(io.BytesIO(archive)).extractall(folder)
    for name in stack.component_names:
        stack.stop(name)
    paths = [str(folder / "provider"), stack.env.get("PYTHONPATH")]
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
    for name in stack.component_names:
        stack.start(name)
    stack.wait_healthy()
    assert "enterSubmits" in stack.client().get("/handoff/static/handoff.js").text  # It was removed since.


@pytest.fixture(scope="module")
def rolled_back(tmp_path_factory):
    """Airflow with 0.11.0 again."""
    folder = tmp_path_factory.mktemp("rollback")
    bundles = FIXTURES / "v0_11_0/bundles"
    env = {"AIRFLOW__HANDOFF__FILES_PATH": f"file://{folder}/files"}
    with database("0.11.0", folder) as url, build_stack(folder, url, bundles, **env) as stack:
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
    assert answer_by_link(rolled_back, read_recorded_link("0.11.0", "resumed"), "Reject").is_success
    assert wait_for_result(rolled_back, "resumed", "linked")["chosen_options"] == ["Reject"]


def test_answer_inside_once_stays_there(rolled_back):
    """A was answered inside it before the upgrade, and B after the upgrade."""
    decide_invoice(rolled_back, "team", "C", "Approve")
    assert wait_for_result(rolled_back, "team", "settle") == ["Recorded: Approve", "Reject", "Approve"]


def test_attachment_in_the_database_is_still_approved(rolled_back):
    """Ada had voted before the upgrade."""
    answer_question(rolled_back, "team", "scan", "Approve", user="grace")
    assert wait_for_result(rolled_back, "team", "scan") == {"total": "12.50", "note": None}


def test_attachment_in_object_storage_needs_a_clear(rolled_back):
    """That release takes it for a deleted file."""
    request = ("team", "with_object", "scan")
    page = rolled_back.client("ada").get("/handoff/answer?dag_id=team&run_id=with_object&task_id=scan")
    assert "no longer stored" in page.text
    assert rolled_back.answer(*request, "Approve", user="ada").status_code == 409
    rolled_back.clear("team", "with_object", ["scan"])
    rolled_back.wait_tasks("team", "with_object", {"scan": rolled_back.suspended_state}, timeout=300)
    assert rolled_back.answer(*request, "Approve", user="ada").status_code == 200
