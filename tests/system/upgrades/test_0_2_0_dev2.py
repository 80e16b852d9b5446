"""Requests that commit d1a843a left pending on Airflow 3.4 can be finished by the current code."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import httpx
import pytest
from dev.stack import Stack
from tests.system.languages import available
from tests.system.restored import answer_by_link, database
from tests.upgrade_fixtures.commit_d1a843a.deployment import build_dags, deployment

pytestmark = pytest.mark.full

RUN = ("upgrade", "may")


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """Airflow with the current code on the recorded database."""
    folder = tmp_path_factory.mktemp("upgrade")
    available(lambda: build_dags(folder))
    with database("d1a843a-3.4", folder) as url, deployment(folder, url) as stack:
        yield stack


def answer(stack: Stack, task_id: str, option: str, user: str = "ada") -> int:
    """Answer through Handoff's REST API and return the HTTP status."""
    path = f"/handoff/v1/dags/upgrade/runs/may/answer/{task_id}"
    return stack.client(user).post(path, json={"options": [option]}).status_code


def result(stack: Stack, task_id: str, key: str = "return_value"):
    """Wait for a task to succeed and return one of its XComs."""
    stack.wait_tasks(*RUN, {task_id: "success"})
    return stack.xcom(*RUN, task_id, key)


def test_partial_quorum_keeps_the_correction_and_its_vote(upgraded):
    """Ada approved 420 before Grace corrected it to 400, so only Grace's vote still counts."""
    approve = partial(answer, upgraded, "corrected", "Approve")
    assert approve("mira") == 200
    # Until the task has counted the first vote, a second one gets 425 and must be sent again.
    assert upgraded.until("the second vote", lambda: {approve("ada")} - {425}) == {200}
    assert result(upgraded, "corrected") == {"amount": 400, "computed": "before"}
    voters = [vote["respondent"]["id"] for vote in result(upgraded, "corrected", "votes")]
    assert voters == ["grace", "mira", "ada"]


def test_pending_result_and_early_callback(upgraded):
    """The result is not recomputed, and the downstream callback task receives the stored payload."""
    assert answer(upgraded, "result", "Approve") == 200
    assert result(upgraded, "result") == {"rows": [1, None, 2.5], "computed": "before"}
    assert result(upgraded, "early") == {"id": 8}


def test_reassignment(upgraded):
    """Ada reassigned the request to Mira."""
    assert answer(upgraded, "reassigned", "Approve", "grace") == 403
    assert answer(upgraded, "reassigned", "Approve", "mira") == 200
    assert result(upgraded, "reassigned", "handoff")["outcome"] == "approved"


def test_requester_is_still_excluded(upgraded):
    """The admin triggered the run."""
    assert answer(upgraded, "four_eyes", "Approve", "admin") == 403
    assert answer(upgraded, "four_eyes", "Approve") == 200
    assert result(upgraded, "four_eyes")["responded_by_user"]["id"] == "ada"


def test_revoked_link_stays_revoked(upgraded):
    """Olaf's link was revoked; Ada's was not."""
    revoked, valid = (upgraded.xcom(*RUN, "revoked", f"link_{user}") for user in ("olaf", "ada"))
    page = httpx.get(f"{upgraded.url}/handoff/link?{revoked.partition('?')[2]}", trust_env=False, timeout=60)
    assert page.status_code in (403, 410)
    assert answer_by_link(upgraded, valid, "Approve").status_code == 200
    assert result(upgraded, "revoked")["responded_by_user"]["id"] == "ada"


@pytest.mark.parametrize(("task_id", "attempts"), [("charged", 1), ("retried", 2)])
def test_once_is_not_repeated(upgraded, task_id, attempts):
    """The stored result and the first answer survive both a resume and a retry."""
    assert answer(upgraded, task_id, "yes") == 200
    assert result(upgraded, task_id) == ["receipt before", "post", "yes"]
    assert upgraded.task_instance(*RUN, task_id)["try_number"] == attempts


def test_second_loop_iteration(upgraded):
    """The first iteration was answered with Revise; an Accept ends the loop."""
    assert answer(upgraded, "revise.review", "Accept") == 200

    def finished() -> bool:
        tasks = upgraded.task_instances(*RUN)
        return {task["state"] for task in tasks if task["task_id"].startswith("revise.")} == {"success"}

    upgraded.until("the loop to finish", finished)
    rows = sorted(upgraded.hitl(*RUN, task_id="revise.review"), key=lambda row: row["body"])
    assert [row["chosen_options"] for row in rows] == [["Revise"], ["Accept"]]


@pytest.mark.parametrize("task_id", ["hosted", "stub"])
def test_pending_question_of_a_program(upgraded, task_id):
    """The program replays its first answer and receives the second."""
    assert upgraded.answer(*RUN, task_id, "yes", user="ada").status_code == 200
    assert result(upgraded, task_id) == ["blue", "yes"]


@pytest.mark.parametrize(
    ("run_id", "option", "state"), [("approved", "Approve", "success"), ("rejected", "Reject", "skipped")]
)
def test_approval_in_a_native_dag(upgraded, run_id, option, state):
    """The program was rebuilt with the current Go SDK while its approval was pending."""
    assert upgraded.answer("release", run_id, "approve", option, user="ada").status_code == 200
    assert upgraded.wait_run("release", run_id) == "success"
    assert upgraded.states("release", run_id) == {"approve": "success", "publish": state}
