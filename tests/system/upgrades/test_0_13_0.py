"""The current code finishes the requests that the fixture of release 0.13.0 adds to the earlier ones."""

from __future__ import annotations

import pytest
from tests.system.restored import FIXTURES, database, unpause
from tests.upgrade_fixtures.v0_8_0.record import answer_question
from tests.upgrade_fixtures.v0_13_0.record import SIGNED, build_stack

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database. All Dags are paused."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database("0.13.0", folder) as url, build_stack(folder, url, FIXTURES / "v0_13_0/bundles") as stack:
        yield stack


def answer(stack, dag_id, task_id, option, user="grace", **values):
    """Unpause a Dag, and answer one of its tasks."""
    unpause(stack, dag_id)
    answer_question(stack, dag_id, task_id, option, user=user, **values)


def wait_for_result(stack, dag_id, task_id):
    """Return the result of a task, which must succeed."""
    stack.wait_tasks(dag_id, "open", {task_id: "success"}, timeout=300)
    return stack.xcom(dag_id, "open", task_id)


def test_file_of_the_first_vote_reaches_the_next_task(upgraded):
    """Ada had also uploaded a file that she did not send."""
    answer(upgraded, "uploaded", "sign", "Approve")
    assert wait_for_result(upgraded, "uploaded", "read") == SIGNED.decode()


def test_editable_result_that_no_task_reads_can_be_approved(upgraded):
    """A new request of this Dag fails before it asks."""
    answer(upgraded, "unread_approved", "review", "Approve")
    assert wait_for_result(upgraded, "unread_approved", "pay") == 420


def test_correction_that_no_task_reads_stops_the_payment(upgraded):
    """The next task would pay 420."""
    answer(upgraded, "unread_corrected", "review", "Approve", value=399)
    (refusal,) = upgraded.until(
        "the refusal", lambda: upgraded.xcom("unread_corrected", "open", "review", "handoff_refused")
    )
    assert "would not get this correction" in refusal["reasons"][0]
    assert upgraded.xcom("unread_corrected", "open", "pay") is None


def test_rejection_stops_a_join_with_an_inherited_rule(upgraded):
    """0.13.0 would have run it."""
    answer(upgraded, "inherited_rejected", "approve", "Reject")
    upgraded.wait_tasks("inherited_rejected", "open", {"approve": "failed", "pay": "upstream_failed"})


def test_join_with_an_inherited_rule_runs_after_an_approval(upgraded):
    """Its other parent is not upstream of the approval."""
    answer(upgraded, "inherited_approved", "approve", "Approve")
    assert wait_for_result(upgraded, "inherited_approved", "pay") == 420


def test_question_that_was_asked_again_takes_the_new_answer(upgraded):
    """Ada had approved 420, which became 421."""
    answer(upgraded, "void", "settle", "Reject")
    assert wait_for_result(upgraded, "void", "settle") == ["Reject", "421"]


def test_user_approves_what_was_rejected_before_a_clear(upgraded):
    """Ada had rejected the same amount."""
    answer(upgraded, "rejected_and_cleared", "review", "Approve")
    assert wait_for_result(upgraded, "rejected_and_cleared", "pay") == 420


def test_delegate_answers(upgraded):
    """Nina had delegated to Mira."""
    answer(upgraded, "absent", "approve", "Approve", user="mira")
    assert wait_for_result(upgraded, "absent", "approve")["responded_by_user"]["name"] == "mira"
