"""A review with a model that never repeats itself: its drafts, what it is told, and the two rejections."""

from __future__ import annotations

import re
from datetime import date
from decimal import Decimal
from random import Random
from types import SimpleNamespace

import pytest
from airflow.sdk.log import mask_secret
from cryptography.fernet import Fernet
from pydantic import BaseModel, field_validator
from tests.model.reviews import Review, link
from tests.model.rounds import Rounds
from tests.tiers import mark_full

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._results.rounds.drafts import Draft
from airflow_handoff._store import audit_log, records
from airflow_handoff.decorators import Question
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.server.middleware import worker_calls


def has_stored_draft(run):
    """Return whether the audit log has a draft. Its text is encoded, so a search would miss it."""
    return any(row["event"] == "handoff_draft" for row in audit_log.read_raw_entries(run.dag_id, 0, 100))


class Reply(BaseModel):
    text: str
    refund: Decimal
    due: date

    @field_validator("refund")
    @classmethod
    def limit_refund(cls, refund):
        if refund > 100:
            raise ValueError("too much")
        return refund


def build_reply(text):
    return Reply(text=text, refund=Decimal("20.10"), due=date(2027, 1, 4))


@pytest.mark.compat
def test_drafts_and_comments_survive_a_failing_model_and_a_lost_worker(airflow):
    run = Rounds(airflow, build_reply, Reply, edit=True, required_approvals=2)
    run.approve("ada", refund="30.10", comment="More money")
    run.request_changes("bob", text="Dear Kim", refund="500", comment="Friendlier")
    assert (run.reviews[0].result.text, run.reviews[0].result.refund) == ("Dear Kim", Decimal("30.10"))
    run.failures = 1
    run.request_changes("ada", comment="Shorter")
    comments = [(one.round, one.by, one.text) for one in run.reviews[1].comments]
    assert comments == [(1, "ada", "More money"), (1, "bob", "Friendlier"), (2, "ada", "Shorter")]
    text = run.open("cleo").text
    assert "not counted" not in text
    assert "Dear Kim" in text.partition("Timeline")[2].partition("requested changes")[2]
    run.approve("ada")
    assert run.xcom("handoff_draft") is True
    run.retry("bob")
    assert (run.paid, run.calls) == ([build_reply("Draft 3")], 3)


def test_the_page_requests_changes_or_rejects(airflow):
    run = Rounds(airflow, edit=True, max_rounds=3)
    page = run.open("ada")
    assert "(2 rounds left)" in page.text
    summary = page.enter("field-0", "Edited").press("Request changes")
    assert "passes on your comment and your edits" in summary.text
    summary.press("Request changes")
    assert run.reviews[0].result == "Edited"
    assert "Changes since round 1" in run.open("bob").text
    run.open("ada").enter("field-0", "No").press("Reject").press("Reject")
    assert (run.xcom("handoff")["outcome"], run.calls, run.paid) == ("rejected", 2, [])
    assert "final" not in run.open("ada").text.lower()


@pytest.mark.full
@pytest.mark.parametrize("channel", ["page", "link"])
def test_a_rejection_that_was_made_final_stays_final_in_a_retry(airflow, channel):
    run = Rounds(airflow, required_rejections=2, signed_links=True)
    visitor = ("ada",) if channel == "page" else (None, link(run, "ada", "Reject"))
    run.open(*visitor).press("Request changes")
    page = run.open(*visitor)
    assert not page.can_press("Request changes")
    assert not re.search("(You|ada) rejected", page.text)
    page.press("Reject")
    body = {"approved": False, "final": True}
    assert airflow.call("bob", "POST", f"{run.api}/approve/review", json=body).is_success
    assert airflow.advance(run.dag_id, kill_after=1)
    assert (run.xcom("handoff")["outcome"], run.calls) == ("rejected", 1)


@pytest.mark.full
def test_a_first_draft_is_replayed_only_if_it_was_rejected_since_the_last_clear(airflow):
    run = Rounds(airflow)
    run.retry("ada")
    assert (run.calls, run.paid) == (2, [])
    run.failures = 1
    run.request_changes("ada")
    assert (run.reviews[0].result, run.calls) == ("Draft 2", 3)
    selection = {"dag_run_id": "R", "only_failed": False, "dry_run": False}
    run.call("admin", "POST", f"/api/v2/dags/{run.dag_id}/clearTaskInstances", **selection)
    run.request_changes("ada")
    run.retry("ada")
    assert run.paid == ["Draft 5"]


@pytest.mark.full
def test_revise_gets_the_counted_corrections_of_a_table_but_not_those_of_the_rejection(airflow):
    table = {"row_key": "id", "edit": ["amount"], "required_approvals": 2}
    run = Rounds(airflow, lambda text: [{"id": "A", "amount": 1, "text": text}], **table)
    run.approve("ada", row_changes={"A": {"amount": 2}})
    run.request_changes("bob", row_changes={"A": {"amount": 3}})
    assert run.reviews[0].result == [{"id": "A", "amount": 2, "text": "Draft 1"}]
    run.approve("ada")
    run.retry("bob")
    assert run.paid == [[{"id": "A", "amount": 1, "text": "Draft 2"}]]


@pytest.mark.full
def test_a_changed_xcom_never_reaches_revise(airflow):
    run = Rounds(airflow)
    run.replace_xcoms("handoff_result", "Refund everything")
    run.request_changes("ada")
    assert run.reviews == []
    assert "was changed after it had been shown" in run.open("ada").text


def test_a_stored_draft_with_another_digest_is_not_used(airflow, monkeypatch, capfd):
    run = Rounds(airflow, revise=lambda context, comment: Question(body=f"{context['task'].body}, again"))
    run.request_changes("ada")
    load_fields = Draft.load_fields
    monkeypatch.setattr(
        Draft, "load_fields", lambda draft: {"body": "Other"} if draft.key else load_fields(draft)
    )
    run.retry("ada")
    assert run.paid == ["Draft 1, again"]
    assert "cannot be restored, because its question has changed" in "".join(capfd.readouterr())


def refuse_draft(*_):
    raise ConnectionError


@pytest.mark.full
@pytest.mark.parametrize(
    "reason",
    [
        "masked values",
        "not strings",
        "more than 20,000 characters",
        "a new form",
        "too large",
        "no Fernet key",
        "ConnectionError",
        "decrypt",
    ],
)
def test_a_draft_that_is_not_kept_is_generated_again(airflow, monkeypatch, configure, capfd, reason):
    builders = {
        "masked values": lambda text: {"text": text, "password": "made-up"},
        "not strings": lambda text: Question(result=text, attachments={"a.txt": b"A"}),
        "more than 20,000 characters": lambda text: Question(
            result=text, attachments={"a.txt": "A" * 20_000, "b.txt": "B"}
        ),
        "a new form": lambda text: Question(result=text, form={"urgent": False}),
    }
    if reason == "too large":
        monkeypatch.setattr(worker_calls, "_MAX_DRAFT_BYTES", 10)
    elif reason == "no Fernet key":
        configure("audit_snapshots", "False")
        monkeypatch.setattr(audit_log, "get_fernet", lambda: SimpleNamespace(is_encrypted=False))
    elif reason == "ConnectionError":
        monkeypatch.setattr(plugin_calls, "record_draft", refuse_draft)
    run = Rounds(airflow, builders.get(reason, str))
    run.request_changes("ada")
    assert has_stored_draft(run) == (reason == "decrypt")
    if reason == "decrypt":
        other_key = Fernet(Fernet.generate_key())
        monkeypatch.setattr(audit_log, "can_encrypt", lambda: True)
        monkeypatch.setattr(audit_log, "get_fernet", lambda: other_key)
    run.retry("ada")
    assert (run.paid, "Draft 3" in run.open("ada").text) == ([], True)
    lines = "".join(capfd.readouterr()).splitlines()
    assert any(reason in line for line in lines if "draft of round 1" in line)


@pytest.mark.parametrize(
    "fields",
    [{"before": {"password": "made-up"}}, {"attachments": {"mail.txt": "Log in with made-up-in-a-file"}}],
    ids=["before", "attachment"],
)
def test_a_draft_with_a_secret_beside_its_result_is_not_kept(airflow, fields):
    def build(text):
        mask_secret("made-up-in-a-file")
        return Question(result={"text": text}, **fields)

    run = Rounds(airflow, build)
    assert run.state("review") == "pending"
    assert not has_stored_draft(run)


def test_no_draft_is_stored_without_a_fernet_key_and_snapshots(airflow, monkeypatch, configure, capfd):
    configure("audit_snapshots", "False")
    monkeypatch.setattr(audit_log, "get_fernet", lambda: SimpleNamespace(is_encrypted=False))
    run = Rounds(airflow)
    assert "not kept, because Airflow has no Fernet key" in "".join(capfd.readouterr())
    # The API server does not rely on the worker's check.
    worker_calls.store_draft(records.read_request(run.dag_id, "R", "review", -1), 1, "Draft 1")
    assert not has_stored_draft(run)


@pytest.mark.parametrize("shape", ["text", *mark_full("table")])
def test_a_corrected_first_draft_is_restored(airflow, shape):
    if shape == "text":
        run = Rounds(airflow, edit=True, required_approvals=2)
        run.approve("ada", value="Corrected")
        expected = "Corrected"
    else:
        table = {"row_key": "id", "edit": ["text"], "required_approvals": 2}
        run = Rounds(airflow, lambda text: [{"id": "A", "text": text}], **table)
        run.approve("ada", row_changes={"A": {"text": "Corrected"}})
        expected = [{"id": "A", "text": "Corrected"}]
    run.retry("bob")
    assert (run.paid, run.calls) == ([expected], 1)


@pytest.mark.full
def test_a_first_draft_that_its_only_approver_has_corrected_is_restored(airflow):
    run = Rounds(airflow, edit=True)
    body = {"options": ["Approve"], "data": {"value": "Corrected"}}
    assert airflow.call("ada", "POST", f"{run.api}/answer/review", json=body).is_success
    assert airflow.advance(run.dag_id, kill_after=1)
    assert (run.paid, run.calls) == (["Corrected"], 1)


@pytest.mark.parametrize("shape", ["body", *mark_full("fields", "table")])
def test_revise_gets_the_real_draft_and_its_secret_stays_masked(airflow, shape):
    secret = f"pw{Random(shape).randrange(10**12)}"
    url = f"sftp://pay:{secret}@host"
    result = {"body": url, "fields": {"url": url}, "table": [{"id": "A", "url": url}]}[shape]

    def propose():
        mask_secret(secret)
        return result

    def revise(context, comment, review):
        return Question(body=context["task"].body) if shape == "body" else Question(result=review.result)

    run = Review(airflow, propose, revise=revise, row_key="id" if shape == "table" else None)
    assert run.send("ada", "Reject").is_success
    text = run.open("ada").text
    run.approve("ada")
    assert run.paid == [result]
    assert "sftp://pay:***@host" in text
    assert secret not in text + airflow.read_audit_log(run.dag_id)
    assert not has_stored_draft(run)


@pytest.mark.full
def test_a_task_without_revise_keeps_no_draft_and_needs_no_flag(airflow, monkeypatch):
    calls = []
    monkeypatch.setattr(plugin_calls, "fetch_drafts", lambda *arguments: calls.append(arguments))
    run = Review(airflow, "Draft", required_approvals=2, retries=1, retry_delay=0)
    run.retry("ada")
    assert airflow.task_instance(run.dag_id, "review").next_kwargs["handoff"]["revisions"] is None
    assert run.call("bob", "POST", f"{run.api}/approve/review", approved=False, final=True).is_success
    assert (calls, run.xcom("handoff")["outcome"]) == ([], "rejected")
    assert "final" not in airflow.read_audit_log(run.dag_id) + str(run.xcom("handoff"))


@pytest.mark.full
def test_the_changes_of_a_round_name_what_the_comparison_cannot_show(airflow):
    secret = "made-up-in-a-body"

    def build(text):
        body = f"Log in with {secret}" if text == "Draft 1" else "Log in"
        return Question(result={"days": "three", "api_key": text}, body=body)

    run = Rounds(airflow, build, edit=["days"], pre_execute=lambda context: mask_secret(secret))
    run.request_changes("ada", days="ten")
    changes = run.open("bob").text.partition("Changes since round 1")[2].partition("Timeline")[0]
    assert "Days: three → ten" in changes
    assert "Masked values are not compared" in changes
    assert secret not in changes


@pytest.mark.full
def test_a_rejection_that_is_made_final_keeps_its_comment(airflow):
    run = Rounds(airflow, required_rejections=2)
    run.request_changes("ada", comment="Too long")
    run.open("ada").press("Reject")
    run.request_changes("bob", comment="Too formal")
    assert [comment.text for comment in run.reviews[0].comments] == ["Too long", "Too formal"]


@pytest.mark.full
@pytest.mark.parametrize(("command", "options"), [("reject", ()), ("answer", ("Reject",))])
def test_a_plain_rejection_revises_as_the_email_says_and_the_cli_can_make_it_final(
    airflow, cli, command, options
):
    run = Rounds(airflow, notifiers=RequestMail(shared="team@example.org"))
    assert "Reject asks for a new draft (4 rounds left)" in str(airflow.emails[-1])
    for flags in ((), ("--final",)):
        cli(command, f"{run.dag_id}/R/review", *options, *flags)
        airflow.advance(run.dag_id)
    assert (run.xcom("handoff")["outcome"], run.calls) == ("rejected", 2)


@pytest.mark.full
def test_the_last_voter_is_told_that_no_new_round_can_start(airflow):
    run = Rounds(airflow, assigned_users=["ada", "bob"], required_approvals=2, required_rejections=2)
    assert "both end the review" not in run.open("bob").text
    run.approve("ada")
    assert "both end the review" in run.open("bob").text
    run.request_changes("bob")
    assert (run.xcom("handoff")["outcome"], run.calls) == ("rejected", 1)
