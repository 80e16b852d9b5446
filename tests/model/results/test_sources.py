"""The source of a draft stays in every round, and survives a retry with the drafts."""

from __future__ import annotations

import hashlib
from collections import Counter

import pytest
from airflow.sdk import ObjectStoragePath, task
from dev.payments import Payments, invoices, pay
from tests.model.rounds import Rounds

from airflow_handoff._results.rounds.revisions import ResultReviser
from airflow_handoff.decorators import Question
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

COMPLAINT = "Order 4471 arrived damaged"


def add_to_first_draft(**fields):
    """Return a builder with which ``revise`` returns only a result."""
    return lambda text: Question(result=text, **fields) if text == "Draft 1" else text


def test_the_body_and_an_attached_text_stay_through_three_rounds_and_a_failing_model(airflow):
    build = add_to_first_draft(body=COMPLAINT, attachments={"password-reset.txt": "é" * 20_000})
    run = Rounds(airflow, build, notifiers=RequestMail(shared="team@example.org"))
    run.request_changes("ada")
    email = airflow.emails[-1].get_body("plain").get_content()
    assert COMPLAINT in email
    assert "Draft 2" not in email
    run.failures = 1
    run.request_changes("ada")
    text = run.open("ada").text
    assert COMPLAINT in text
    assert "é" * 20_000 in text
    run.retry("ada")
    assert (run.paid, run.calls) == (["Draft 3"], 3)


@pytest.mark.full
@pytest.mark.parametrize("body", ["Another source", "", None])
def test_a_body_from_revise_replaces_the_kept_one(airflow, body):
    changes = {"Draft 1": {"body": COMPLAINT}, "Draft 2": {"body": body}}
    run = Rounds(airflow, lambda text: Question(result=text, **changes.get(text, {})))
    for _ in range(3):
        run.request_changes("ada")
    assert run.reviews[2].question.body == ("Draft 3" if body is None else body)


@pytest.mark.full
def test_a_notice_is_not_kept_with_the_body(airflow):
    run = Rounds(airflow, lambda text: text if text == "Draft 3" else Question(result=text, body=COMPLAINT))
    run.replace_xcoms("handoff_result", "Changed")
    for _ in range(3):
        run.request_changes("ada")
    assert "Asked again" in run.reviews[0].question.body
    assert run.reviews[1].question.body == COMPLAINT


@pytest.mark.full
def test_a_draft_that_was_shown_without_the_body_is_restored_with_its_votes(airflow, monkeypatch):
    run = Rounds(airflow, add_to_first_draft(body=COMPLAINT), required_approvals=2)
    with monkeypatch.context() as earlier_release:
        earlier_release.delattr(ResultReviser, "_call_revise")
        run.request_changes("ada")
    run.approve("ada")
    run.retry("bob")
    assert (run.paid, run.calls) == (["Draft 2"], 2)


@pytest.mark.full
def test_each_mapped_item_keeps_its_scan_its_arguments_and_its_drafts(airflow, tmp_path):
    calls = Counter()
    for name in "ABC":
        (tmp_path / name).write_bytes(b"%PDF-" + name.encode() * 30_000)

    def generate(name):
        calls[name] += 1
        if calls[name] == 3:
            raise ConnectionError("429 Too Many Requests")
        return f"{name}{calls[name]}"

    def build():
        @task.approval(
            attachments={"scan.pdf": ObjectStoragePath(f"file://{tmp_path}") / "{{ task.op_kwargs.name }}"},
            revise=lambda context, comment, review: Question(result=generate(review.arguments["name"])),
            retries=1,
            retry_delay=0,
        )
        def review(name):
            return generate(name)

        pay.expand(value=review.expand(name=invoices()))

    run = Payments(airflow, build)
    for index, name in enumerate("ABC"):
        for _ in range(2):
            run.answer("review", "Reject", index=index)
        sha256 = hashlib.sha256((tmp_path / name).read_bytes()).hexdigest()
        query = f"dag_id={run.dag_id}&run_id=R&task_id=review&map_index={index}&sha256={sha256}"
        assert airflow.call("ada", "GET", f"/handoff/file?{query}").text.endswith(name)
        assert "since round 2" in airflow.call("ada", "GET", f"/handoff/answer?{query}").text
        run.answer("review", "Approve", index=index)
    assert sorted(run.paid) == ["A4", "B4", "C4"]


def test_revise_gets_the_arguments_by_name(airflow):
    received = []

    def revise(context, comment, review):
        received.append(review.arguments)
        return Question(result="Second")

    def build():
        @task.approval(revise=revise)
        def review(items, tone="polite", *rest, run_id=None, **others):
            return "First"

        review(invoices(), signature="{{ 6 * 7 }}")

    Payments(airflow, build).answer("review", "Reject")
    assert received == [
        {"items": list("ABC"), "tone": "polite", "rest": (), "run_id": "R", "signature": "42"}
    ]


@pytest.mark.full
def test_an_operator_has_no_arguments_and_keeps_the_text_that_revise_attaches(airflow):
    received = []

    def revise(context, comment, review):
        received.append(review.arguments)
        if len(received) == 2:
            raise ConnectionError("429 Too Many Requests")
        return Question(attachments={"draft.txt": f"Call {len(received)}"})

    arguments = {"subject": "Send?", "revise": revise, "retries": 1, "retry_delay": 0}
    run = Payments(airflow, lambda: ApprovalOperator(task_id="review", **arguments))
    for _ in range(2):
        run.answer("review", "Reject")
    page = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=review")
    assert "since round 2" in page.text
    assert received == [{}] * 3


@pytest.mark.full
def test_the_log_names_the_files_that_a_draft_replaces(airflow, capfd):
    def build(text):
        return Question(result=text, attachments={"reasoning.txt": text})

    run = Rounds(airflow, build, attachments={"scan.pdf": b"%PDF-", "reasoning.txt": ""})
    assert "Reviewers do not see 'scan.pdf', because" in "".join(capfd.readouterr())
    run.request_changes("ada")
    assert "Reviewers do not see 'scan.pdf', because" in "".join(capfd.readouterr())
