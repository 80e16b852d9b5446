"""Answering in Slack, through the HTTP endpoint."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import Param
from dev.slack_workspace import TEAM, sign_interaction
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM, RESULT_QUORUM
from tests.tiers import mark_full

from airflow_handoff._airflow.slack import _authenticate_client
from airflow_handoff.notifications.slack import RequestSlackMessage

CHANNEL = "#approvals"


@pytest.fixture
def slack(airflow):
    """The workspace."""
    return airflow.slack


@pytest.fixture
def run(airflow):
    """A pending request for two approvals, without a form."""
    run = Run(airflow, QUORUM, params={})
    run.advance()
    return run


def test_messages_follow_the_vote(run, slack):
    """The channel and the direct messages show the progress, then the outcome without answer buttons."""
    assert slack.answer("UADA", "UADA", "Approve").startswith("Answer saved.")
    run.advance()
    assert all("1 of 2" in str(slack.message(channel)) for channel in (CHANNEL, "UADA", "UBOB"))
    run.approve("bob")
    assert run.state("pay") == "success"
    for channel in (CHANNEL, "UADA", "UCLEO"):
        assert "Approved" in slack.message(channel)["text"]
        assert list(slack.buttons(channel)) == ["View request"]
    entries = run.ok("admin", "GET", f"/handoff/v1/audit?dag_id={run.dag_id}")["entries"]
    assert [one["channel"] for one in entries if one["who"] == "ada"] == ["slack"]


@pytest.mark.parametrize("channels", [("slack", "page"), *mark_full(("page", "slack"))])
def test_a_click_and_a_login_are_one_vote(run, channels):
    """Both resolve to the same account."""
    for channel in channels:
        run.answer("ada", channel=channel)
        run.advance()
    assert (run.state(), run.voters()) == ("pending", ["ada"])


def test_unauthenticated_interactions_change_nothing(run, slack):
    """This covers wrong and expired signatures, and other workspaces."""
    click = slack.click("UADA", slack.buttons(CHANNEL)["Approve"])
    for request in (
        sign_interaction(click, "wrong"),
        sign_interaction(click, age=400),
        {"content": sign_interaction(click)["content"]},
    ):
        assert slack.post(**request).status_code == 401
    assert slack.post(**sign_interaction({**click, "actions": []})).status_code == 400
    assert "not saved" in slack.deliver({**click, "team": {"id": "T2"}})["text"]
    assert slack.post(
        **sign_interaction(slack.click("UADA", slack.buttons(CHANNEL)["Review request"]))
    ).is_success
    run.advance()
    assert run.voters() == []
    assert slack.feedback.empty()


def test_ineligible_users_see_the_reason(airflow, run, slack):
    """They are unmapped, not assigned, the requester, or deactivated."""
    airflow.edit_user("bob", active=False)
    for member, reason in {
        "UEVE": "not mapped",
        "UDAN": "assign",
        "URITA": "triggered",
        "UBOB": "account",
    }.items():
        seen = slack.deliver(slack.click(member, slack.buttons(CHANNEL)["Approve"]))
        assert seen["user"] == member
        assert reason in seen["text"]
    run.advance()
    assert run.voters() == []


def test_replays_and_outdated_messages_change_nothing(run, slack):
    """A click applies once, and only to the request that its message showed."""
    button = slack.buttons(CHANNEL)["Approve"]
    click = slack.click("UADA", button)
    slack.deliver(click)
    run.advance()
    assert "already answered" in slack.deliver(click)["text"]
    run.clear()
    run.advance()
    assert "outdated" in slack.deliver(slack.click("UBOB", button))["text"]
    run.advance()
    assert run.voters() == []


def test_a_failed_write_is_not_reported_as_saved(run, slack, monkeypatch):
    """Success is reported only after the commit."""
    monkeypatch.setattr("airflow_handoff._store.answers.store_answers", lambda *_: 1 / 0)
    assert "could not confirm" in slack.answer("UADA", CHANNEL, "Approve")


def test_a_correction_in_a_modal_keeps_the_types(airflow, slack):
    """Invalid input keeps the modal open, and the next approver sees the corrected value."""
    run = Run(airflow, RESULT_QUORUM)
    run.advance()
    assert "'field-" in slack.answer("UADA", CHANNEL, "Approve", {"Quantity": "many"})
    assert "saved." in slack.answer("UADA", CHANNEL, "Approve", {"Quantity": "5"})
    run.advance()
    assert "changed Quantity." in str(slack.message(CHANNEL))
    assert "3 → 5" in str(slack.message("UBOB"))
    assert run.answer("bob", channel="slack").status_code == 200
    run.advance()
    assert run.received == [RESULT_QUORUM.values(5)]


@pytest.mark.full
@pytest.mark.parametrize("comment", ["required", "required_on_reject", "optional"])
def test_slack_requires_the_comment_only_if_every_answer_needs_it(airflow, slack, comment):
    """Slack labels an optional block as such."""
    Run(airflow, APPROVAL, comment=comment).advance()
    view = slack.deliver(slack.click("UADA", slack.buttons(CHANNEL)["Approve"]))
    (block,) = [block for block in view["blocks"] if block.get("block_id") == "comment"]
    assert block["optional"] == (comment != "required")


@pytest.mark.full
@pytest.mark.parametrize("name", ["comment", "why"])
def test_a_modal_has_one_place_for_a_reason(airflow, slack, name):
    """The message says what happens at the deadline."""
    run = Run(
        airflow, APPROVAL, params={name: ""}, comment=None, defaults="Reject", response_timeout=timedelta(1)
    )
    run.advance()
    assert "“Reject” is chosen automatically" in str(slack.message(CHANNEL))
    view = slack.deliver(slack.click("UADA", slack.buttons(CHANNEL)["Approve"]))
    assert [block["block_id"] for block in view["blocks"] if "element" in block] == ["field-0", "option"]
    assert "saved." in slack.answer("UADA", CHANNEL, "Approve", {name.title(): "Fine"})
    [entry] = run.ok("admin", "GET", f"/handoff/v1/audit?dag_id={run.dag_id}")["entries"]
    assert entry["params_input"] == {name: "Fine"}


def test_choices_and_a_required_comment(airflow, slack):
    """Enums and booleans are menus."""
    params = {"tier": Param(1, enum=[1, 2]), "urgent": Param(False, type="boolean")}
    run = Run(airflow, APPROVAL, params=params, comment="required")
    run.advance()
    assert "{'comment':" in slack.answer("UADA", CHANNEL, "Approve")
    slack.answer("UADA", CHANNEL, "Approve", {"Tier": "2", "Urgent": "Yes", "Comment": "Checked"})
    run.advance()
    assert run.received == [{"tier": 2, "urgent": True}]


@pytest.mark.parametrize(
    "arguments",
    [
        {"body": "word " * 1000},
        pytest.param({"params": {"rows": [{"a": 1}]}}, marks=pytest.mark.full),
        pytest.param({"params": {"password": "hunter2"}}, marks=pytest.mark.full),
    ],
)
def test_unsupported_request_links_to_the_page(airflow, slack, arguments):
    """Nothing can be approved unseen."""
    Run(airflow, APPROVAL, **arguments).advance()
    assert list(slack.buttons(CHANNEL)) == ["Review request"]


@pytest.mark.full
def test_click_in_an_organization_wide_app(run, slack, monkeypatch):
    """Slack sends no workspace with it."""
    monkeypatch.setattr(slack, "organization", {"enterprise_id": "E1", "is_enterprise_install": True})
    _authenticate_client.cache_clear()
    for organization, expected in (("E2", "not saved"), ("E1", "Answer saved")):
        ids = {"team": None, "is_enterprise_install": True, "enterprise": {"id": organization}}
        assert expected in slack.deliver(slack.click("UADA", slack.buttons(CHANNEL)["Approve"]) | ids)["text"]
    _authenticate_client.cache_clear()


@pytest.mark.full
def test_modal_from_the_other_side_of_a_connect_channel(run, slack):
    """Its team is the user's, and only the view names the app's workspace."""
    view = slack.deliver(slack.click("UADA", slack.buttons(CHANNEL)["Answer with comment"]))
    submission = slack.submission("UADA", view, {"Your answer": "Reject"}) | {"team": {"id": "T2"}}
    assert slack.deliver(submission)["response_action"] == "errors"
    submission["view"]["app_installed_team_id"] = TEAM
    assert "Answer saved" in slack.deliver(submission)["text"]


@pytest.mark.full
def test_expired_trigger_is_reported(run, slack):
    """The user would otherwise see nothing happen."""
    click = slack.click("UADA", slack.buttons(CHANNEL)["Answer with comment"]) | {"trigger_id": "expired"}
    assert "could not be opened" in slack.deliver(click)["text"]


@pytest.mark.parametrize(
    ("member", "interactive"), [("U012AB3CD ", False), ("u012ab3cd", True), ("<@U012AB3CD>", False)]
)
def test_signed_link_comes_with_a_warning_and_never_with_buttons(airflow, slack, interactive, member):
    """The member ID may be typed in several ways."""
    Run(
        airflow, APPROVAL, notifiers=RequestSlackMessage(addresses={"ada": member}, interactive=interactive)
    ).advance()
    message = str(slack.message("U012AB3CD"))
    assert "Review request" in message
    assert ["token=" in message, "Do not forward" in message] == [not interactive] * 2


@pytest.mark.full
def test_message_with_a_long_subject_is_updated(airflow, slack):
    """An update allows less text than a new message."""
    run = Run(airflow, APPROVAL, subject="R&D " * 900)
    run.approve()
    assert list(slack.buttons(CHANNEL)) == ["View request"]
