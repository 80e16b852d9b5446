"""What the pages, the messages and the export say about a round."""

from __future__ import annotations

import itertools
import re

import pytest
from airflow.sdk.log import mask_secret
from dev.payments import Payments, pay
from tests.model.audit_downloads import read_entries
from tests.model.reviews import Page, Review
from tests.model.text_reviews import TWO_APPROVERS, read_airflow_tab
from tests.tiers import mark_full

from airflow_handoff.decorators import Question
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator


def open_operator_page(run):
    url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=review"
    return Page(run, "ada", run.airflow.call("ada", "GET", url))


def read_changes(page):
    return page.text.partition("Changes since round")[2].partition("Timeline")[0]


def open_record(run):
    return run.open("admin", run.url.replace("answer", "record"))


@pytest.mark.parametrize("snapshots", ["True", *mark_full("False")])
def test_a_changed_form_or_subject_is_never_called_the_same(airflow, configure, snapshots):
    def revise(context, comment):
        return Question(subject="Pay now?", form={"refund": "200 EUR"})

    configure("audit_snapshots", snapshots)
    arguments = {"subject": "Pay?", "params": {"refund": "20 EUR"}, "revise": revise}
    run = Payments(airflow, lambda: ApprovalOperator(task_id="review", **arguments))
    open_operator_page(run).press("Request changes")
    changes = read_changes(open_operator_page(run))
    assert "the same" not in changes
    if snapshots == "True":
        assert "Request subject Pay? Pay now? Refund 20 EUR 200 EUR" in changes
    else:
        assert "Not compared: the subject and the form." in changes


def test_a_round_with_the_same_draft_is_announced(airflow):
    mail = RequestMail(addresses={"ada": "ada@example.org", "bob": "bob@example.org"})
    run = Review(
        airflow,
        "Sorry",
        revise=lambda context, comment: Question(result="Sorry"),
        notifiers=mail,
        **TWO_APPROVERS,
    )
    sent_count = len(airflow.emails)
    run.send("ada", "Reject", comment="Longer")
    emails = airflow.emails[sent_count:]
    assert sorted(email["to"] for email in emails) == ["ada@example.org", "bob@example.org"]
    assert "Ada Example asked for changes: Longer" in emails[0].get_body(("plain",)).get_content()
    assert "This draft is the same as before." in read_changes(run.open("bob"))


def test_an_email_has_no_label_for_a_text_that_is_the_whole_result(airflow):
    mail = RequestMail(addresses={"ada": "ada@example.org"}, from_email="airflow@example.org")
    sent_count = len(airflow.emails)
    Review(airflow, "Dear Eva,\n\nwe are sorry.", edit=True, assigned_users=["ada"], notifiers=mail)
    text = airflow.emails[sent_count].get_body(("plain",)).get_content()
    assert ("we are sorry." in text, "Value" in text) == (True, False)


@pytest.mark.parametrize(
    ("edit", "draft", "keeps_edit"),
    [
        ("Dear Eva,\r\nwe are sorry.", "{}", True),
        pytest.param("Dear Eva,\r\nwe are sorry.", "{}\nKind regards", True, marks=pytest.mark.full),
        pytest.param("Dear Eva,\r\nwe are sorry.", "Dear Eva,\nno.", False, marks=pytest.mark.full),
        pytest.param("Dear Eva,", "Dear Eva,\nsorry.", False, marks=pytest.mark.full),
    ],
)
def test_only_a_draft_without_the_edited_text_gets_a_warning(airflow, edit, draft, keeps_edit):
    def revise(context, comment, review):
        return Question(result=draft.format(review.result))

    run = Review(airflow, "Dear Eva,\nsorry.", edit=True, revise=revise)
    page = run.open("ada").enter("field-0", edit).enter("comment", "Go on")
    page.press("Request changes").press("Request changes")
    assert ("may lack those edits" in run.open("bob").text) != keeps_edit


def test_the_previous_body_is_masked_and_a_new_attachment_is_named(airflow):
    secret = "made-up-in-a-previous-body"
    run = Review(
        airflow,
        Question(result="Sorry", body=f"Log in with {secret}"),
        revise=lambda context, comment: Question(result="Sorry", body="Log in", attachments={"a.txt": "A"}),
        pre_execute=lambda context: mask_secret(secret),
    )
    run.send("ada", "Reject")
    page = run.open("bob")
    assert secret not in page.response.text
    assert "with ***" in read_changes(page)
    assert "added, changed or removed: a.txt." in read_changes(page)


def test_a_final_rejection_survives_a_retry(airflow):
    run = Review(
        airflow, "Sorry", revise=lambda context, comment: Question(result="New"), retries=1, retry_delay=0
    )
    airflow.call("ada", "POST", f"{run.api}/approve/review", json={"approved": False, "final": True})
    assert airflow.advance(run.dag_id, kill_after=1)
    assert airflow.task_instance(run.dag_id, "review").state == "success"
    assert (run.xcom("handoff")["outcome"], run.paid) == ("rejected", [])


def test_an_approval_that_a_retry_has_dropped_is_not_shown_as_counted(airflow, monkeypatch):
    numbers = itertools.count(1)

    def fail(self, context, result=None):
        raise ConnectionError

    monkeypatch.setattr(HITLOperator, "post_execute", fail)
    run = Review(airflow, lambda: f"Draft {next(numbers)}", retries=1, retry_delay=0, **TWO_APPROVERS)
    run.approve("ada")
    run.approve("bob")
    text = run.open("ada").text
    assert "Draft 2" in text
    assert [entry["counted"] for entry in read_entries(run)] == [False, False]
    assert (text.count("not counted"), "counted in attempt" in text) == (2, False)


@pytest.mark.parametrize(
    ("arguments", "keys"),
    [
        ({}, ["result"]),
        pytest.param({"edit": True}, ["value"], marks=pytest.mark.full),
        pytest.param({"markdown": True}, ["result"], marks=pytest.mark.full),
        pytest.param({"edit": True, "markdown": True}, ["result", "value"], marks=pytest.mark.full),
    ],
)
def test_the_export_has_each_draft_of_a_text_under_the_documented_key(airflow, arguments, keys):
    run = Review(airflow, "First", revise=lambda context, comment: Question(result="Second"), **arguments)
    run.send("ada", "Reject")
    run.send("ada", "Approve")
    assert [entry["values"] for entry in read_entries(run)] == [
        dict.fromkeys(keys, "First"),
        dict.fromkeys(keys, "Second"),
    ]


def test_a_rejection_is_recorded_with_the_result_that_was_rejected(airflow):
    question = Question(result={"amount": 500}, form={"reason": ""})
    run = Review(
        airflow,
        question,
        edit=True,
        max_rounds=2,
        revise=lambda context, comment, review: Question(result={"amount": 450}),
    )
    run.send("ada", "Reject", amount=300, reason="High")
    run.send("bob", "Reject", amount=200, reason="Late")
    first, last = read_entries(run)
    assert (first["values"], last["values"]) == (
        {"amount": 500, "reason": "High"},
        {"amount": 450, "reason": "Late"},
    )
    assert (500, 300) in [(change["before"], change["after"]) for change in first["changes"]]
    assert last["changes"] == []
    for page in (run.open("ada"), open_record(run)):
        assert "Amount 450" in page.text
        assert "500 → 300" in page.text
        assert "not counted" not in page.text


def test_airflows_tab_keeps_the_body_without_snapshots(airflow, configure):
    configure("audit_snapshots", "False")
    run = Review(airflow, {"amount": 512.5}, edit=True, body="Check the receipt.")
    run.approve("ada", amount=312.5)
    tab = read_airflow_tab(run)
    assert ("Check the receipt." in tab, "312.5" in tab, "512.5" in tab) == (True, True, False)


def test_a_long_lone_text_takes_line_breaks(airflow):
    text = "We are sorry about the parcel that arrived damaged and will refund all of it within three days"
    control = Review(airflow, text, edit=True).open("ada").control("field-0")
    assert control["tag"] == "textarea"
    assert control.keys().isdisjoint(("data-single-line", "spellcheck"))


def test_a_readers_download_has_no_secret_that_was_typed_into_a_cell(airflow):
    run = Review(airflow, [{"id": "A", "token": "proposed-1"}], row_key="id", edit=["token"], **TWO_APPROVERS)
    run.approve("ada", row_changes={"A": {"token": "typed-2"}})
    download = run.open("rita").press("Download all rows").response
    assert download.text.splitlines()[1].startswith("A,***")
    assert "typed-2" not in download.text


def test_whole_drafts_are_selected_from_a_list(airflow):
    drafts = [f"Draft {number}\n\n{'We are sorry. ' * 8}" for number in range(3)]
    run = Payments(
        airflow, lambda: pay(HITLOperator(task_id="review", subject="Which?", options=drafts).output)
    )
    page = open_operator_page(run)
    assert [one["value"] for one in page.controls if one.get("type") == "radio"] == drafts
    page.enter("option", drafts[0].replace("\n", "\r\n")).enter("option", True).press("Submit")
    airflow.advance(run.dag_id)
    assert [answer["chosen_options"] for answer in run.paid] == [drafts[:1]]


@pytest.mark.full
@pytest.mark.parametrize("channel", ["link", "inbox"])
def test_an_option_with_a_line_break_can_be_chosen_elsewhere(airflow, channel):
    options = ["Hello\nKim", "Dear\nKim"]
    mail = RequestMail(addresses={"ada": "ada@example.org"})
    arguments = {"options": options, "assigned_users": ["ada"], "signed_links": True, "notifiers": mail}
    run = Payments(airflow, lambda: pay(HITLOperator(task_id="review", subject="Which?", **arguments).output))
    if channel == "link":
        text = airflow.emails[-1].get_body(("plain",)).get_content()
        url = re.search(r"Hello\s+Kim.*?(/handoff/link\S+)", text, re.DOTALL)[1]
        page = Page(run, None, airflow.call(None, "GET", url))
        page.can_press("Hello")["value"] = "Hello\r\nKim"
        page.press("Hello")
    else:
        page = Page(run, "ada", airflow.call("ada", "GET", f"/handoff/inbox?dag={run.dag_id}"))
        for control in page.controls:
            control["checked"] = None
        page.enter("option", "Hello\r\nKim").press("Apply to")
        airflow.advance(run.dag_id)
    assert [answer["chosen_options"] for answer in run.paid] == [options[:1]]


@pytest.mark.full
def test_a_correction_whose_author_ends_the_round_is_listed_once(airflow):
    comments = []

    def revise(context, comment, review):
        comments.append([one.text for one in review.comments])
        return Question(result={"amount": 450})

    run = Review(airflow, {"amount": 500}, edit=True, revise=revise, **TWO_APPROVERS)
    run.approve("ada", amount=300, comment="Lower")
    run.send("ada", "Reject", comment="Start over")
    pending = run.open("bob")
    run.send("bob", "Reject", comment="Again")
    run.approve("ada")
    run.approve("bob")
    assert comments == [["Start over"], ["Start over", "Again"]]
    assert [entry["comment"] for entry in read_entries(run)] == ["Lower", "Start over", "Again", None, None]
    for page in (pending, run.open("bob"), open_record(run)):
        assert (page.text.count("500 → 300"), page.text.count("Lower")) == (1, 1)
    assert "corrected" not in read_airflow_tab(run)


@pytest.mark.parametrize(
    ("retries", "status"),
    [(0, "Changes were requested, but"), pytest.param(1, "its step has failed", marks=pytest.mark.full)],
)
def test_a_request_for_changes_is_no_rejection_if_revise_fails(airflow, retries, status):
    def revise(context, comment):
        raise ConnectionError

    run = Review(airflow, "Sorry", revise=revise, retries=retries, retry_delay=0)
    run.send("ada", "Reject")
    assert status in run.open("bob").text
    assert "without a recorded outcome" in open_record(run).text


@pytest.mark.full
def test_the_comparison_with_before_is_not_called_an_attachment(airflow):
    def revise(context, comment):
        return Question(result="Pay 30", before="Pay 10")

    run = Review(airflow, Question(result="Pay 20", before="Pay 10"), revise=revise)
    run.send("ada", "Reject")
    changes = read_changes(run.open("bob"))
    assert "Not compared: the text that the result replaces." in changes
    assert "Attachments that" not in changes
