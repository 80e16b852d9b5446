"""Notifiers, their templates, and the delivery of signed links."""

from __future__ import annotations

import email
import email.policy
import json
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

pytest.importorskip("airflow.sdk", reason="needs Airflow")

import pendulum
from airflow.sdk import DAG, Asset
from airflow.timetables.assets import AssetOrTimeSchedule
from airflow.timetables.trigger import CronTriggerTimetable, MultipleCronTriggerTimetable
from dev.harness import TIMEOUT, build_event, mock_supervisor
from dev.receivers import build_smtp_environment, run_mail_server, run_web_server
from dev.slack_workspace import serve_workspace
from tests.rules.play import aged, suspended_with

from airflow_handoff.hitl.delivery.revocations import decode_users_key
from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.policy import EscalationStep
from airflow_handoff.hitl.question import FormField, Question, Respondent
from airflow_handoff.hitl.signature import is_genuine
from airflow_handoff.hitl.state import THREADS, WITHDRAWN_ERROR_TYPE, RequestState, ShownResult
from airflow_handoff.notifications import builder as builder_module
from airflow_handoff.notifications.base import NotSent, RequestNotifier, truncate_at_word
from airflow_handoff.notifications.builder import NothingAsked, Notification, build_notifications
from airflow_handoff.notifications.content import INCOMPLETE_NOTICE
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.teams import RequestTeamsMessage
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator

KEY = "notifier-key-notifier-key"
NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
ADA, BOB = Respondent(id="ada@example.org", name="Ada"), Respondent(id="bob", name="Bob")


@pytest.fixture(autouse=True)
def masked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Configure a key and base URL, and return the masked secrets."""
    hidden: list[str] = []
    monkeypatch.setattr(builder_module.secrets, "read_link_keys", lambda: KEY)
    monkeypatch.setattr(builder_module.secrets, "mask_in_logs", hidden.append)
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "https://airflow.example/prod")
    return hidden


def context(*people: Respondent, **asked: Any) -> Any:
    """The context of a task that asks."""
    question = Question(
        subject=asked.pop("subject", "Pay <b>7</b>?"),
        body=asked.pop("body", "To *Example*"),
        options=("Approve", "Reject"),
        assigned_users=people,
        form=asked.pop("form", {}),
    )
    state = RequestState(
        approval_key="pay",
        kind="approval",
        question=question,
        digest=question.digest,
        **{"signed_links": True, **asked},
    )
    ti = SimpleNamespace(
        id="01994f6e-0000-7000-8000-000000000001", dag_id="d", run_id="a+b", task_id="pay", map_index=-1
    )
    task = SimpleNamespace(task_id="pay", current_request=state)
    return {"task": task, "ti": ti, "params": {"number": 7}}


def claim_of(link: str) -> LinkClaim:
    """Return the claim of a signed link."""
    address = urlsplit(link)
    assert f"{address.scheme}://{address.netloc}{address.path}" == "https://airflow.example/prod/handoff/link"
    return LinkKeys.parse(KEY).verify_token(parse_qs(address.query)["token"][0], datetime.now(UTC))


def test_only_personal_recipients_get_signed_links(masked: list[str]) -> None:
    """There is one for the page and one per option, all masked in logs."""
    asked = context(ADA, BOB)
    shared, ada, bob = build_notifications(asked, {"ada@example.org": "A", "Bob": "B"}, shared=["#all"])
    assert (shared.address, shared.signed, shared.link) == ("#all", False, shared.page)
    assert shared.page.endswith("/handoff/answer?dag_id=d&run_id=a%2Bb&task_id=pay")
    for notification, person in ((ada, ADA), (bob, BOB)):
        claim = claim_of(notification.link)
        assert (claim.user, claim.option) == (person, None)
        assert claim.digest == asked["task"].current_request.digest
        assert {claim_of(link).option for link in notification.option_links.values()} == {"Approve", "Reject"}
        assert {claim_of(link).user for link in notification.option_links.values()} == {person}
        assert parse_qs(urlsplit(notification.link).query)["token"][0] in masked
    assert KEY in masked
    assert "token=" not in repr(ada)


def test_notification_links_to_its_loop_iteration() -> None:
    """The payload includes the iteration only inside a loop."""
    asked = context(ADA)
    (plain,) = build_notifications(asked, shared=["#all"])
    asked["ti"].loop, asked["ti"].region_id, asked["ti"].region_index = SimpleNamespace(index=2), "r", 2
    (looped,) = build_notifications(asked, shared=["#all"])
    assert (plain.page + "&iteration=2", "iteration" in plain.facts) == (looped.page, False)
    assert looped.facts["iteration"] == 2


def test_signed_links_are_opt_in() -> None:
    """A notifier can disable them. A missing key is reported with its setting."""
    from airflow_handoff.hitl.delivery.token import NoKey

    (notification,) = build_notifications(context(BOB, signed_links=False), {"bob": "B"})
    assert (notification.signed, notification.link, notification.option_links) == (
        False,
        notification.page,
        {},
    )
    (notification,) = build_notifications(context(BOB), {"bob": "B"}, signed=False)
    assert not notification.signed
    builder_module.secrets.read_link_keys = lambda: ""  # type: ignore[assignment]
    with pytest.raises(NoKey, match="secret_key"):
        build_notifications(context(BOB), {"bob": "B"})


def test_link_expiry(monkeypatch: pytest.MonkeyPatch) -> None:
    """Links expire at the deadline, after a week, or as configured."""
    soon = datetime.now(UTC).replace(microsecond=0) + timedelta(hours=2)
    (notification,) = build_notifications(context(BOB, deadline=soon), {"bob": "B"})
    assert claim_of(notification.link).expires_at == soon
    (notification,) = build_notifications(context(BOB), {"bob": "B"})
    assert timedelta(days=6) < claim_of(notification.link).expires_at - datetime.now(UTC) <= timedelta(days=7)
    monkeypatch.setenv("AIRFLOW__HANDOFF__LINK_LIFETIME", "3600")
    (notification,) = build_notifications(context(BOB), {"bob": "B"})
    assert claim_of(notification.link).expires_at - datetime.now(UTC) <= timedelta(hours=1)


def test_deactivated_users_are_not_notified(monkeypatch: pytest.MonkeyPatch) -> None:
    """Explicit recipients of unsigned messages are exempt."""
    places = {"ada@example.org": "A", "bob": "B"}
    monkeypatch.setattr(
        builder_module.comms,
        "pull_from_database",
        lambda ti, key: [one.id for one in decode_users_key(key)][1:],
    )
    assert [notification.person for notification in build_notifications(context(ADA, BOB), places)] == [ADA]
    assert [
        notification.person for notification in build_notifications(context(), places, people=[ADA, BOB])
    ] == [ADA]
    assert len(build_notifications(context(), places, people=[ADA, BOB], signed=False)) == 2


@pytest.mark.parametrize("signed", [True, False])
def test_people_replace_the_assignees(signed: bool) -> None:
    """The manual recommends a second notifier with ``signed=False`` for a user who cannot answer."""
    places = {"ada@example.org": "A", "bob": "B"}
    (notification,) = build_notifications(context(ADA), places, people=[BOB], signed=signed)
    assert (notification.person, notification.link != notification.page) == (BOB, signed)


def test_task_without_a_request_raises() -> None:
    """There is nothing to send."""
    with pytest.raises(NothingAsked, match="'other' has no request"):
        build_notifications({"task": SimpleNamespace(task_id="other"), "ti": None})  # type: ignore[typeddict-item]


class Failing(RequestNotifier):
    """Records its messages, and fails for one user."""

    sent: list[tuple[Notification, str]]

    def send(self, notification: Notification, subject: str, context: Any) -> None:
        """Fail for Ada."""
        if notification.address == "A":
            raise ConnectionError("https://airflow.example/prod/handoff/link?token=secret")
        self.sent.append((notification, subject))


def test_failed_recipient_does_not_block_the_others() -> None:
    """The error comes last and omits the address. Custom templates are used."""
    notifier_result = Failing(
        addresses={"Ada": "A", "Bob": "B"}, subject="No {{ params.number }}: {{ handoff.subject }}"
    )
    notifier_result.sent = []
    with pytest.raises(NotSent, match=r"1 of 2 .* Ada \(ConnectionError\)") as failed:
        notifier_result(context(ADA, BOB))
    assert "token" not in str(failed.value)
    ((notification, subject),) = notifier_result.sent
    assert (notification.person, subject) == (BOB, "No 7: Pay <b>7</b>?")


def test_email_has_text_and_html_with_working_links(monkeypatch: pytest.MonkeyPatch) -> None:
    """An ID that is an email address needs no mapping, and HTML is escaped."""
    pytest.importorskip("airflow.providers.smtp")

    with run_mail_server() as (port, caught):
        extra = json.dumps({"disable_ssl": True, "disable_tls": True})
        conn = {"conn_type": "smtp", "host": "127.0.0.1", "port": port, "extra": extra}
        monkeypatch.setenv("AIRFLOW_CONN_MAIL", json.dumps(conn))
        RequestMail(smtp_conn_id="mail", from_email="airflow@example.org")(context(ADA, BOB))
    (message,) = caught
    assert (message["To"], message["Subject"]) == ("ada@example.org", "Pay <b>7</b>?")
    text = message.get_body(("plain",)).get_content()  # type: ignore[union-attr]
    html = message.get_body(("html",)).get_content()  # type: ignore[union-attr]
    assert "Pay &lt;b&gt;7&lt;/b&gt;?" in html
    for part in (text, html):
        found = re.findall(r"https://airflow\.example/prod/handoff/link\?token=[\w.-]+", part)
        assert {claim_of(link).option for link in found} == {None, "Approve", "Reject"}
        assert {claim_of(link).user for link in found} == {ADA}


def test_webhook_is_signed_and_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """The receiver can verify its origin and age."""
    from airflow_handoff.notifications import webhook

    monkeypatch.setattr(webhook.time, "sleep", lambda seconds: None)
    with run_web_server(503, 429) as (url, caught):
        conn = {"conn_type": "http", "host": f"{url}/hook", "password": "webhook-secret"}
        monkeypatch.setenv("AIRFLOW_CONN_HOOK", json.dumps(conn))
        webhook.RequestWebhook(webhook_conn_id="hook")(context(BOB))
    assert len(caught) == 3
    last = caught[-1]
    headers = {name.lower(): value for name, value in last["headers"].items()}
    stamp, signature = headers["handoff-timestamp"], headers["handoff-signature"]
    now = datetime.now(UTC)
    assert is_genuine("webhook-secret", stamp, signature, last["body"], now)
    assert not is_genuine("other-secret", stamp, signature, last["body"], now)
    assert not is_genuine("webhook-secret", stamp, signature, last["body"] + b" ", now)
    assert not is_genuine("webhook-secret", stamp, signature, last["body"], now + timedelta(minutes=6))
    assert not is_genuine("webhook-secret", "x", signature, last["body"], now)
    content = json.loads(last["body"])
    assert (last["path"], content["subject"], content["person"]["id"]) == ("/hook", "Pay <b>7</b>?", "bob")
    assert claim_of(content["link"]).user == BOB
    with run_web_server(302) as (url, caught):
        monkeypatch.setenv("AIRFLOW_CONN_HOOK", json.dumps({**conn, "host": url}))
        with pytest.raises(NotSent):
            webhook.RequestWebhook(webhook_conn_id="hook")(context(BOB))
    assert len(caught) == 1, "a redirect is not followed"


def test_a_slack_message_has_a_button_for_each_link(monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow's hook posts to a mock, and no text is parsed as Slack markup."""
    pytest.importorskip("airflow.providers.slack")
    from airflow_handoff.notifications.slack import RequestSlackMessage

    with run_web_server() as (url, caught):
        extra = json.dumps({"base_url": f"{url}/api/"})
        conn = {"conn_type": "slack", "password": "xoxb-1", "extra": extra}
        monkeypatch.setenv("AIRFLOW_CONN_CHAT", json.dumps(conn))
        notifier = RequestSlackMessage(slack_conn_id="chat", addresses={"bob": "U1"}, shared="#all")
        notifier(context(BOB, subject="<!channel> & more"))
    channel, bob = (json.loads(message["body"]) for message in caught)
    assert caught[0]["path"] == "/api/chat.postMessage"
    assert (channel["channel"], bob["channel"]) == ("#all", "U1")
    assert bob["text"] == "&lt;!channel&gt; &amp; more"
    buttons = bob["blocks"][-1]["elements"]
    assert [button["text"]["text"] for button in buttons] == ["Approve", "Reject", "Review request"]
    assert [claim_of(button["url"]).option for button in buttons] == ["Approve", "Reject", None]
    (button,) = channel["blocks"][-1]["elements"]
    assert "token" not in button["url"]
    assert not bob["unfurl_links"]


@pytest.mark.compat
def test_apprise_message_uses_the_recipient_tag(monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow's hook sends it to a local JSON service."""
    pytest.importorskip("airflow.providers.apprise")
    from airflow_handoff.notifications.apprise import RequestAppriseMessage

    with run_web_server() as (url, caught):
        config = {"path": url.replace("http://", "json://"), "tag": "bobs-phone"}
        extra = json.dumps({"config": json.dumps([config])})
        monkeypatch.setenv("AIRFLOW_CONN_APP", json.dumps({"conn_type": "apprise", "extra": extra}))
        RequestAppriseMessage(apprise_conn_id="app", addresses={"bob": "bobs-phone"})(context(BOB))
    (message,) = caught
    content = json.loads(message["body"])
    assert content["title"] == "Pay <b>7</b>?"
    (link,) = set(re.findall(r"without a login: (\S+)", content["message"]))
    assert claim_of(link).user == BOB


@pytest.mark.parametrize(
    ("tag", "said"), [("bobs-phne", "it has bobs-phone"), ("bobs-phone", "Delivery failed")]
)
def test_undelivered_apprise_message_raises(monkeypatch: pytest.MonkeyPatch, tag: str, said: str) -> None:
    """Airflow's hook ignores unknown tags and service errors."""
    pytest.importorskip("airflow.providers.apprise")
    from airflow_handoff.notifications.apprise import RequestAppriseMessage

    with run_web_server(500) as (url, _):
        config = {"path": url.replace("http://", "json://"), "tag": "bobs-phone"}
        extra = json.dumps({"config": json.dumps([config])})
        monkeypatch.setenv("AIRFLOW_CONN_APP", json.dumps({"conn_type": "apprise", "extra": extra}))
        with pytest.raises(NotSent, match=said):
            RequestAppriseMessage(apprise_conn_id="app", addresses={"bob": tag})(context(BOB))


@pytest.fixture
def apprised(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., list[str]]]:
    """Send Bob's signed link over services with tags; return the paths of those that got it."""
    pytest.importorskip("airflow.providers.apprise")
    from airflow_handoff.notifications.apprise import RequestAppriseMessage

    with run_web_server() as (url, caught):

        def send(address: str, *tags: str, **rest: Any) -> list[str]:
            caught.clear()
            base = url.replace("http://", "json://")
            services = [{"path": f"{base}/{tag.replace(',', '+')}", "tag": tag} for tag in tags]
            extra = json.dumps({"config": services})
            monkeypatch.setenv("AIRFLOW_CONN_APP", json.dumps({"conn_type": "apprise", "extra": extra}))
            places = {"bob": address, **rest.pop("addresses", {})}
            RequestAppriseMessage(apprise_conn_id="app", addresses=places, **rest)(context(BOB))
            return sorted(unquote(message["path"]).strip("/") for message in caught)

        yield send


def test_apprise_sends_signed_links_only_to_personal_tags(apprised: Callable[..., list[str]]) -> None:
    """Services that receive every message are excluded."""
    tags = ("bob", "bob,team", "always", "ada")
    assert apprised("bob", *tags) == ["bob", "bob+team"]
    assert apprised("bob", *tags, signed=False) == ["always", "bob", "bob+team"], "the page's address may"
    for crowd in ("all", "always", "bob,ada", "bob ada", "bob;ada", "bob/ada", "bob|ada"):
        with pytest.raises(NotSent, match="is not a personal address"):
            apprised(crowd, *tags)
    with pytest.raises(NotSent, match="'bob' also reaches ada"):
        apprised("bob", "bob,ada", addresses={"ada": "ada"})


@pytest.mark.parametrize(
    ("place", "more", "said"),
    [
        ("b@example.org, a@example.org", {}, "not a personal address"),
        ("team: a@example.org, b@example.org;", {}, "not a personal address"),
        ("Team <Team@example.org>", {"addresses": {"ada": "team@example.org"}}, "also reaches ada"),
        ("team@example.org", {"shared": ["team@example.org"]}, "not a personal address"),
    ],
)
def test_signed_links_are_not_emailed_to_shared_addresses(
    monkeypatch: pytest.MonkeyPatch, place: str, more: dict[str, Any], said: str
) -> None:
    """Address lists and shared inboxes can receive unsigned links."""
    pytest.importorskip("airflow.providers.smtp")
    from airflow_handoff.notifications import smtp

    sent: list[Any] = []
    monkeypatch.setattr(smtp.mail, "send_email", lambda conn_id, message, *_: sent.append(message))
    places = {"bob": place, **more.pop("addresses", {})}
    with pytest.raises(NotSent, match=said):
        smtp.RequestMail(addresses=places, **more)(context(BOB))
    assert not any("token=" in message.as_string() for message in sent)
    smtp.RequestMail(addresses=places, signed=False)(context(BOB))
    assert sent


def test_signed_links_are_not_posted_to_slack_channels(monkeypatch: pytest.MonkeyPatch) -> None:
    """They require a member ID."""
    from airflow_handoff.notifications.slack import RequestSlackMessage

    sent: list[str] = []
    monkeypatch.setattr(
        RequestSlackMessage, "send", lambda self, notification, *_: sent.append(notification.address)
    )
    for place in ("U024BE7LH", "W012A3CDE", "D024BE91L", "@bob"):
        RequestSlackMessage(addresses={"bob": place})(context(BOB))
    assert len(sent) == 4
    for place in ("C024BE91L", "G012AC86C", "#all", "bob"):
        with pytest.raises(NotSent, match="not a personal address"):
            RequestSlackMessage(addresses={"bob": place})(context(BOB))
        RequestSlackMessage(addresses={"bob": place}, signed=False)(context(BOB))
    assert len(sent) == 8


LONG = " ".join(["words"] * 2_000)


def test_long_chat_messages_are_truncated(monkeypatch: pytest.MonkeyPatch) -> None:
    """Content that exceeds a service's limits is replaced by a link to the page."""
    pytest.importorskip("airflow.providers.slack")
    from airflow_handoff.notifications import slack

    (notification,) = build_notifications(context(BOB, body=LONG, subject="Pay? " * 100), {"bob": "U1"})
    header, body, notice, _, buttons = slack.blocks(notification, notification.subject)
    assert ("Open the request" in notice["text"]["text"], len(buttons["elements"])) == (True, 1)
    assert len(header["text"]["text"]) <= 150
    assert 2_800 < len(body["text"]["text"]) <= 3_000
    assert body["text"]["text"].endswith(" words…")
    assert buttons["elements"][-1]["url"] == notification.link
    with run_web_server() as (url, caught):
        extra = json.dumps({"base_url": f"{url}/api/"})
        conn = {"conn_type": "slack", "password": "xoxb-1", "extra": extra}
        monkeypatch.setenv("AIRFLOW_CONN_CHAT", json.dumps(conn))
        far = f"https://airflow.example/{'p' * 3_000}"
        slack.RequestSlackMessage(slack_conn_id="chat", addresses={"bob": "U1"}, base_url=far)(
            context(BOB, body=LONG)
        )
    (message,) = (json.loads(one["body"]) for one in caught)
    assert "blocks" not in message
    assert f"{far}/handoff/link?token=" in message["text"]
    assert len(message["text"]) < 40_000


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("two words", "two words"),
        ("two longer words", "two longer…"),
        ("x" * 20, "x" * 11 + "…"),
        (" " * 20, None),
    ],
)
def test_truncation_uses_word_boundaries(text: str, kept: str | None) -> None:
    """Text without spaces is cut at the limit."""
    assert len(truncate_at_word(text, 12)) <= 12
    assert kept in (None, truncate_at_word(text, 12))


@pytest.mark.parametrize(("most", "signed"), [(3_000, True), (300, False)])
def test_long_apprise_messages_are_truncated(
    monkeypatch: pytest.MonkeyPatch, most: int, signed: bool
) -> None:
    """They fit the service's limit and keep the link."""
    pytest.importorskip("airflow.providers.apprise")
    from airflow_handoff.notifications.apprise import RequestAppriseMessage

    monkeypatch.setattr("apprise.plugins.custom_json.NotifyJSON.body_maxlen", most, raising=False)
    with run_web_server() as (url, caught):
        config = {"path": url.replace("http://", "json://"), "tag": "bob"}
        extra = json.dumps({"config": [config]})
        monkeypatch.setenv("AIRFLOW_CONN_APP", json.dumps({"conn_type": "apprise", "extra": extra}))
        RequestAppriseMessage(apprise_conn_id="app", addresses={"bob": "bob"})(context(BOB, body=LONG))
    (message,) = caught
    text = json.loads(message["body"])["message"]
    assert len(text) <= most
    assert "words…" in text
    assert INCOMPLETE_NOTICE in text
    assert ("/handoff/link?token=" if signed else "/handoff/answer?") in text


@pytest.mark.parametrize("is_private", [False, True])
def test_apprise_message_says_if_it_omits_the_result(
    monkeypatch: pytest.MonkeyPatch, is_private: bool
) -> None:
    """It then has no link that approves with one click."""
    pytest.importorskip("airflow.providers.apprise")
    from airflow_handoff.notifications.apprise import RequestAppriseMessage

    result = ShownResult(value=json.dumps({"payee": "Holm"}), is_private=is_private)
    with run_web_server() as (url, caught):
        extra = json.dumps({"config": [{"path": url.replace("http://", "json://"), "tag": "bob"}]})
        monkeypatch.setenv("AIRFLOW_CONN_APP", json.dumps({"conn_type": "apprise", "extra": extra}))
        RequestAppriseMessage(apprise_conn_id="app", addresses={"bob": "bob"})(context(BOB, result=result))
    (message,) = caught
    text = json.loads(message["body"])["message"]
    assert ("does not show the result" in text) == is_private
    assert ("Holm" in text) == ("Approve: " in text) == (not is_private)


def test_slack_rate_limit_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """The delay comes from Retry-After."""
    pytest.importorskip("airflow.providers.slack")
    from slack_sdk.http_retry import builtin_handlers

    from airflow_handoff.notifications.slack import RequestSlackMessage

    slept: list[float] = []
    monkeypatch.setattr(builtin_handlers, "time", SimpleNamespace(sleep=slept.append))
    with run_web_server(429, retry_after="2") as (url, caught):
        extra = json.dumps({"base_url": f"{url}/api/"})
        conn = {"conn_type": "slack", "password": "xoxb-1", "extra": extra}
        monkeypatch.setenv("AIRFLOW_CONN_CHAT", json.dumps(conn))
        RequestSlackMessage(slack_conn_id="chat", addresses={"bob": "U1"})(context(BOB))
    assert len(caught) == 2
    assert [int(seconds) for seconds in slept] == [2]


def compared(subject: str) -> str:
    """Return the base subject that email clients compare (RFC 5256, section 2.1)."""
    text, mark = subject, r"\[[^\[\]]*\]\s*"
    for _ in subject:
        text = re.sub(r"(?i)(\(fwd\)|\s)+$", "", text)
        text = re.sub(rf"(?i)^({mark})*(re|fwd?)\s*({mark})?:\s*", "", text)
        text = re.sub(f"^{mark}", "", text) or text
    return text


def test_emails_describe_each_event(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each user has one thread, with buttons while eligible. The requester gets the outcome."""
    pytest.importorskip("airflow.providers.smtp")
    pytest.importorskip("airflow.providers.slack")
    from airflow_handoff.notifications import slack, smtp

    sent: list[Any] = []
    arrived = partial(email.message_from_bytes, policy=email.policy.default)
    monkeypatch.setattr(
        smtp.mail, "send_email", lambda _conn_id, mail, *_: sent.append(arrived(mail.as_bytes()))
    )
    people = ("ada", "mira", "zoe")
    tell = [
        smtp.RequestMail(addresses={name: f"{name}@example.org" for name in people}),
        slack.RequestSlackMessage(addresses={name: f"@{name}" for name in people}),
    ]
    # Python's header folding would drop a space after some prefixes.
    subject = "Re: Größe für Müller & Söhne prüfen,\n日本 🚀 “Übermaß” [EU] für Käthe Groß und Jörg?"
    with DAG("d"):
        task = ApprovalOperator(
            task_id="pay",
            subject=subject,
            body="| Item | EUR |\n|---|---|\n| Chairs | 420 |",
            assigned_users=["ada"],
            escalation=[EscalationStep(after=timedelta(hours=2), users=["mira"])],
            remind_after=timedelta(hours=1),
            notifiers=tell,
            answered_notifiers=tell,
            cancelled_notifiers=tell,
            signed_links=True,
        )
    with mock_supervisor() as driver, run_web_server() as (url, chats):
        conn = {"conn_type": "slack", "password": "xoxb-1", "extra": {"base_url": f"{url}/api/"}}
        monkeypatch.setenv("AIRFLOW_CONN_SLACK_API_DEFAULT", json.dumps(conn))
        driver.triggered_by, driver.try_number = "zoe", 2
        suspended = driver.start(task, conf={"cost_center": 4711, "password": "a-secret"})
        for _ in range(2):
            later = aged(suspended_with(suspended), timedelta(hours=1))
            suspended = driver.resume_with(task, {**suspended.kwargs, **later.to_kwargs(), "event": TIMEOUT})
        withdrawn = {
            "error": "",
            "error_type": WITHDRAWN_ERROR_TYPE,
            "by": "zoe [EU]",
            "note": "Ordered twice",
        }
        assert driver.resume(task, suspended, withdrawn).state == "failed"
        driver.resume(
            task, suspended, build_event("Approve", user={"id": "mira", "name": "mira"}, comment="<b>Fine.")
        )
    marks = {
        name: [
            one["Subject"].removesuffix(" ".join(subject.split())).strip()
            for one in sent
            if one["To"].startswith(name)
        ]
        for name in people
    }
    ended = ["[Withdrawn by zoe (EU)]", "[Approved by mira]"]
    assert marks == {
        "ada": ["[Cancelled]", "", "[Reminder]", *ended],
        "mira": ["[Your turn]", *ended],
        "zoe": ["[Cancelled]", *ended],
    }
    assert len({compared(one["Subject"]) for one in sent}) == 1
    posted = [json.loads(chat["body"]) for chat in chats]
    threads = {name: [one.get("thread_ts") for one in posted if name in one["channel"]] for name in people}
    # Replies refer to the second message to ada and the first to mira.
    (_, _, ada, *more), (_, mira, *rest) = threads["ada"], threads["mira"]
    assert (more, rest, len({ada, mira, None})) == ([ada] * 2, [mira], 3)
    assert [one["channel"] for one in posted if one.get("thread_ts") == ada] == ["D@ada"] * 3
    ids = [one["Message-ID"] for one in sent]
    assert len(set(ids)) == len(ids)
    assert all(re.fullmatch(r"<[^<>@\s]+@airflow\.example>", one) for one in ids)
    assert len({one["References"].split()[0] for one in sent}) == 1
    asked, *later = [one for one in sent if one["To"] == "ada@example.org"][1:]
    assert [one["In-Reply-To"] for one in later] == [asked["Message-ID"]] * 3
    assert abs(asked["Date"].datetime - datetime.now(UTC)) < timedelta(minutes=5)
    assert asked["Auto-Submitted"] == "auto-generated"
    for one in sent:
        text, html = (one.get_body((kind,)).get_content() for kind in ("plain", "html"))
        is_open = not re.search("Cancelled|Withdrawn|Approved", one["Subject"])
        assert ("token=" in text, "token=" in html) == (is_open, is_open)
        assert "requested by zoe" in text
        assert "Chairs  420" in text
        assert "<td>Chairs</td>" in html
        assert "/prod/dags/d/runs/" not in html
        assert "a-secret" not in text + html
    assert "4711" in asked.get_body(("plain",)).get_content()
    assert "mira commented: &lt;b&gt;Fine." in html
    assert "zoe [EU] commented: Ordered twice" in sent[-6].get_body(("plain",)).get_content()


def test_failed_delivery_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """The request shows the failure until delivery succeeds."""
    pytest.importorskip("airflow.providers.smtp")

    def connect(port: int) -> None:
        extra = {"disable_ssl": True, "disable_tls": True, "from_email": "airflow@example.org"}
        conn = {"conn_type": "smtp", "host": "127.0.0.1", "port": port, "extra": json.dumps(extra)}
        monkeypatch.setenv("AIRFLOW_CONN_SMTP_DEFAULT", json.dumps(conn))

    with DAG("d"):
        people = {"assigned_users": [ADA.model_dump()]}
        task = HITLOperator(task_id="pay", subject="Pay?", options=["a"], notifiers=RequestMail(), **people)
    with run_mail_server() as (closed, _):
        connect(closed)
    with mock_supervisor() as driver:
        suspended = driver.start(task)
        notifier_result = str(suspended_with(suspended).undelivered)
        assert "connection smtp_default" in notifier_result
        assert suspended.timeout is not None
        assert suspended.timeout <= 60
        with run_mail_server() as (port, caught):
            connect(port)
            suspended = driver.resume(task, suspended, TIMEOUT)
        assert [one["Subject"] for one in caught] == ["Pay?"]
        assert (suspended_with(suspended).undelivered, suspended.timeout) == (None, None)


@pytest.mark.parametrize(("asked", "waited"), [("3", 3), ("3600", 15), (None, 1)])
def test_webhook_retries(monkeypatch: pytest.MonkeyPatch, asked: str | None, waited: float) -> None:
    """Retry-After is honored up to a limit, and the ID stays the same."""
    from airflow_handoff.notifications import http, webhook

    slept: list[float] = []
    monkeypatch.setattr(http, "time", SimpleNamespace(sleep=slept.append))
    with run_web_server(503, retry_after=asked) as (url, caught):
        monkeypatch.setenv(
            "AIRFLOW_CONN_HOOK", json.dumps({"conn_type": "http", "host": url, "password": "s"})
        )
        notifier = webhook.RequestWebhook(webhook_conn_id="hook")
        notifier(context(BOB))
        notifier(context(BOB))
    assert slept == [waited]
    first, retried, second = (json.loads(one["body"])["id"] for one in caught)
    assert first == retried != second
    keys = [{name.lower(): value for name, value in one["headers"].items()} for one in caught]
    assert [one["idempotency-key"] for one in keys] == [first, retried, second]


@pytest.mark.parametrize(
    ("written", "address"),
    [
        ("https://hooks.example.org:8443/a%2Fb?x=1", "https://hooks.example.org:8443/a/b"),
        ("http://:s@127.0.0.1:8080/hook", "http://127.0.0.1:8080/hook"),
        ("http://https://hooks.example.org:8443/", "https://hooks.example.org:8443"),
        ("http://hooks.example.org:80/https?x=1", "https://hooks.example.org:80"),
        ("https://hooks.example.org/a%3Fsig=b%252F", "https://hooks.example.org/a?sig=b%2F"),
        ({"conn_type": "http", "host": "hooks.example.org", "port": 8443}, "https://hooks.example.org:8443"),
        (
            {"conn_type": "http", "host": "https://a.example/x?y=z", "port": 8443},
            "https://a.example:8443/x?y=z",
        ),
    ],
)
def test_webhook_connection_uri(monkeypatch: pytest.MonkeyPatch, written: Any, address: str) -> None:
    """Host, port and path as Airflow parses them, and headers in the extra, as for its HTTP hook."""
    from airflow.sdk import BaseHook

    from airflow_handoff.notifications import http

    monkeypatch.setenv("AIRFLOW_CONN_HOOK", written if isinstance(written, str) else json.dumps(written))
    assert http._build_url(BaseHook.get_connection("hook")) == address


def test_webhook_extras_become_headers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Options of the HTTP hook are excluded."""
    from airflow_handoff.notifications import webhook

    with run_web_server() as (url, caught):
        address = url.replace("http://", "http://:made-up-token@")
        monkeypatch.setenv("AIRFLOW_CONN_HOOK", f"{address}/a%2Fb?x=1&timeout=5")
        webhook.RequestWebhook(webhook_conn_id="hook")(context(BOB))
    (message,) = caught
    assert (message["path"], message["headers"].get("x")) == ("/a/b", "1")
    assert "timeout" not in message["headers"]


def test_email_names_the_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs of different partitions have no logical date that tells them apart."""
    from airflow_handoff.notifications import smtp

    sent: list[Any] = []
    monkeypatch.setattr(smtp.mail, "send_email", lambda conn_id, message, *_: sent.append(message))
    asked = context(ADA)
    asked["dag_run"] = SimpleNamespace(partition_key="portugal\n<b>", start_date=NOW)
    smtp.RequestMail()(asked)
    assert sent[0]["Subject"].endswith("(portugal <b>)")
    assert "· portugal" in sent[0].get_body(("plain",)).get_content()
    assert "&lt;b&gt;" in sent[0].get_body(("html",)).get_content()


def test_email_names_logical_date_run_deadline_and_values(monkeypatch: pytest.MonkeyPatch) -> None:
    """Secrets are masked, and a shared address gets no form values."""
    from airflow_handoff.notifications import smtp

    sent: list[Any] = []
    monkeypatch.setattr(smtp.mail, "send_email", lambda conn_id, message, *_: sent.append(message))
    form = {
        n: FormField(n, {}, None, True, v) for n, v in {"amount": 1234567.8, "api_key": "hunter2"}.items()
    }
    asked = context(ADA, form=form, deadline=NOW + timedelta(days=3))
    asked["dag"] = DAG("d", dagrun_timeout=timedelta(hours=1))
    day = datetime(2025, 3, 4, tzinfo=UTC)
    asked["dag_run"] = SimpleNamespace(run_type="backfill", logical_date=day, start_date=NOW)
    smtp.RequestMail(shared="team@example.org")(asked)
    assert all("(Mar 4, 2025)" in message["Subject"] for message in sent)
    for part in ("plain", "html"):
        shared, personal = (message.get_body((part,)).get_content() for message in sent)
        assert "Jan 1, 2026, 1:00\u202fPM UTC" in personal
        assert "If there is no decision by then, the whole process fails." in personal
        assert ("1,234,567.8" in personal, "1,234,567.8" in shared, "hunter2" in personal) == (
            True,
            False,
            False,
        )


@pytest.mark.parametrize(
    "body", ["See [this](https://example.org)", "Zeile ä\n\n" * 5000], ids=["short", "long"]
)
def test_teams_gets_a_card_with_link_buttons(monkeypatch: pytest.MonkeyPatch, body: str) -> None:
    """Only a personal webhook gets signed links, and the card stays within 28 KB."""
    with run_web_server() as (url, caught):
        for name in ("CHANNEL", "BOB"):
            monkeypatch.setenv(f"AIRFLOW_CONN_{name}", json.dumps({"conn_type": "http", "host": url}))
        RequestTeamsMessage(shared="channel", addresses={"bob": "bob"})(context(BOB, body=body))
    channel, personal = (json.loads(one["body"])["attachments"][0]["content"] for one in caught)
    assert all(len(one["body"].decode().encode("utf-16")) < 28_000 for one in caught)
    assert "token=" not in str(channel)
    assert ["Do not forward" in str(card) for card in (channel, personal)] == [False, True]
    assert "requested by" in str(personal)
    assert {(one["type"], claim_of(one["url"]).user) for one in personal["actions"]} == {
        ("Action.OpenUrl", BOB)
    }


def test_teams_url_as_a_connection_uri_keeps_its_query(monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow parses the query into extras."""
    with run_web_server() as (url, caught):
        monkeypatch.setenv(
            "AIRFLOW_CONN_TEAMS_DEFAULT", f"{url}/workflows/1?api-version=1&sp=%2Frun&sig=abcdef123"
        )
        RequestTeamsMessage()(context(BOB))
    assert caught[0]["path"].endswith("/workflows/1?api-version=1&sp=%2Frun&sig=abcdef123")


@pytest.mark.parametrize("is_uri", [True, False])
def test_teams_signature_is_masked(monkeypatch: pytest.MonkeyPatch, is_uri: bool) -> None:
    """Airflow masks neither a connection's host nor an extra named ``sig``."""
    masked: list[str] = []
    monkeypatch.setattr("airflow_handoff.compat.secrets.mask_in_logs", masked.append)
    with run_web_server() as (url, _):
        url += "/workflows/1?api-version=1&sig=abcdef123"
        connection = url if is_uri else json.dumps({"conn_type": "http", "host": url})
        monkeypatch.setenv("AIRFLOW_CONN_TEAMS_DEFAULT", connection)
        RequestTeamsMessage()(context(BOB))
    assert {"abcdef123", url} <= set(masked)


def test_slack_uses_custom_text_and_stays_within_the_size_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Too many signed options fall back to one button."""
    pytest.importorskip("airflow.providers.slack")
    from airflow_handoff.notifications.slack import RequestSlackMessage

    asked = context(BOB, body="word " * 1000)
    state = asked["task"].current_request
    question = state.question.model_copy(update={"options": tuple(f"{n:060}" for n in range(24))})
    asked["task"].current_request = state.model_copy(update={"question": question})
    with serve_workspace() as slack:
        monkeypatch.setenv("AIRFLOW_CONN_SLACK_API_DEFAULT", json.dumps(slack.connection))
        RequestSlackMessage(shared="#pay", text="See {{ handoff.link }}")(asked)
        RequestSlackMessage(addresses={"bob": "UBOB"})(asked)
    assert slack.message("#pay")["text"].startswith("See https://")
    assert "word" not in str(slack.message("#pay"))
    assert list(slack.buttons("UBOB")) == ["Review request"]


def test_message_ids_of_a_long_host_are_not_encoded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Email clients thread by the raw headers."""

    sent: list[str] = []
    monkeypatch.setattr(
        "airflow_handoff._airflow.mail.send_email", lambda *call: sent.append(call[1].as_string())
    )
    asked = {**context(ADA), THREADS: {}}
    for _ in range(2):
        RequestMail(base_url=f"https://{'a' * 60}.example.org")(asked)
    first, reply = map(email.message_from_string, sent)
    assert first["Message-ID"] == reply["In-Reply-To"] == reply["References"].split()[1]
    assert first["Message-ID"].startswith("<")


def test_requests_of_common_ai_are_notified() -> None:
    """Its operators set these attributes before they call their ``approval_notifiers``."""
    asked = context()
    asked["ti"].try_number = 1
    asked["task"] = SimpleNamespace(
        task_id="llm", subject="Review", body="Draft", approval_assigned_users=[{"id": "bob", "name": "Bob"}]
    )
    [notification] = build_notifications(asked, {"bob": "B"})
    assert (notification.person, notification.subject, notification.body, notification.signed) == (
        BOB,
        "Review",
        "Draft",
        False,
    )


def test_webhook_applies_connection_options_and_masks_its_url(masked: list[str]) -> None:
    """The URL of a webhook often contains its secret."""
    from airflow.sdk import Connection

    from airflow_handoff.notifications import http

    with run_web_server(401) as (proxy, proxied), run_web_server() as (url, direct):
        conn = Connection(
            conn_id="hook", conn_type="http", host=f"{url}?sig=abc", extra=json.dumps({"proxy": proxy})
        )
        with pytest.raises(NotSent, match=r"^The webhook of connection hook returned 401\.$"):
            http.post_json(conn, b"{}")
    assert (len(proxied), direct) == (1, [])
    assert masked[-1].endswith("?sig=abc")
    options = http._build_client_options({"verify": "False", "timeout": "2"}, "https")
    assert (options["verify"].check_hostname, options["timeout"], options["headers"]) == (False, 2, {})
    for name in ("verify", "cert"):
        with pytest.raises(FileNotFoundError):
            http._build_client_options({name: "missing.pem"}, "https")


def test_address_is_not_looked_up_for_a_missing_email():
    """A directory could match anyone to an empty name."""
    from airflow_handoff.notifications.slack import RequestSlackMessage

    user_ids = []

    class DirectoryMessage(RequestSlackMessage):
        def address_of(self, person):
            user_ids.append(person.id)

    DirectoryMessage()(context(BOB))
    assert user_ids == ["bob"]


@pytest.fixture
def mailbox(monkeypatch):
    """Yield the emails that a mail server gets, and the inboxes that they are for."""
    inboxes = []
    with run_mail_server(inboxes=inboxes) as (port, emails):
        for name, value in build_smtp_environment(port).items():
            monkeypatch.setenv(name, value)
        yield SimpleNamespace(emails=emails, inboxes=inboxes)


def test_semicolons_separate_addresses(mailbox):
    """The header has commas."""
    RequestMail(shared="books@example.org; Tax <tax@corp.local>")(context())
    assert mailbox.inboxes == ["books@example.org", "tax@corp.local"]
    assert mailbox.emails[0]["To"] == "books@example.org, Tax <tax@corp.local>"


@pytest.mark.parametrize("address", ["a@example.org b@example.org", "{{ params.number }}", "{{ '' }}"])
def test_an_unreadable_address_is_a_failed_delivery(mailbox, address):
    """The other recipients get their email."""
    with pytest.raises(NotSent, match=r"1 of 2 .* is not an email address"):
        RequestMail(shared=address)(context(ADA))
    assert mailbox.inboxes == [ADA.id]


MONTHLY = "0 0 1 * *"
BERLIN = "Europe/Berlin"


@pytest.mark.parametrize(
    "build_schedule",
    [
        lambda: MONTHLY,
        lambda: timedelta(days=1),
        lambda: CronTriggerTimetable(MONTHLY, timezone=BERLIN),
        lambda: MultipleCronTriggerTimetable(MONTHLY, timezone=BERLIN),
        lambda: AssetOrTimeSchedule(
            timetable=CronTriggerTimetable(MONTHLY, timezone=BERLIN), assets=Asset("a")
        ),
    ],
    ids=["cron", "interval", "timetable", "several", "assets"],
)
def test_times_are_in_the_zone_of_the_schedule(mailbox, build_schedule):
    """A timetable's zone takes precedence over the Dag's. A webhook's fields stay in UTC."""
    schedule = build_schedule()
    dag_zone = BERLIN if isinstance(schedule, str | timedelta) else "America/Chicago"
    asked = context(ADA, deadline=datetime(2027, 1, 4, 16, 0, 30, tzinfo=UTC))
    asked["dag"] = DAG("d", schedule=schedule, start_date=pendulum.datetime(2026, 1, 1, tz=dag_zone))
    asked["dag_run"] = SimpleNamespace(
        run_type="scheduled", logical_date=datetime(2026, 12, 31, 23, tzinfo=UTC)
    )
    RequestMail()(asked)
    (message,) = mailbox.emails
    assert message["Subject"].endswith("(Jan 1, 2027)")
    for part in ("plain", "html"):
        text = " ".join(message.get_body((part,)).get_content().split())
        assert "· Jan 1, 2027 ·" in text
        assert "Jan 4, 2027, 5:00 PM CET" in text
    asked["dag_run"].logical_date += timedelta(hours=1)
    (notification,) = build_notifications(asked, shared=["all"])
    assert notification.logical_date == "Jan 1, 2027, 1:00\u202fAM CET"
    assert notification.facts["deadline"] == "2027-01-04T16:00:30+00:00"


def test_relative_links_get_the_host_of_the_page(mailbox):
    """The Markdown of a webhook stays as it is."""
    body = "![Sales](/charts/sales.png) [Runs](../dags) [Other](//other.example/a) <mailto:a@example.org>"
    RequestMail()(context(ADA, body=body))
    text, html = (mailbox.emails[0].get_body((part,)).get_content() for part in ("plain", "html"))
    (notification,) = build_notifications(context(body=body), shared=["all"])
    for url in ("airflow.example/charts/sales.png", "airflow.example/prod/dags", "other.example/a"):
        assert f'href="https://{url}"' in html
        assert f"(https://{url})" in text
        assert f"(https://{url})" in notification.for_chat(1000).body_text
    assert 'href="mailto:a@example.org"' in html
    assert notification.facts["body"] == body


@pytest.mark.parametrize(
    ("body", "is_whole"),
    [
        ("я" * 2_600, True),
        ("я" * 11_000, True),
        ("я" * 15_000, False),
        ("字" * 11_000, False),
        ("🙂" * 8_000, False),
    ],
    ids=["short", "long", "too long", "three bytes", "four bytes"],
)
def test_a_teams_card_is_measured_in_bytes_and_keeps_its_buttons(monkeypatch, body, is_whole):
    """JSON's escapes would take six bytes for each letter."""
    with run_web_server() as (url, caught):
        monkeypatch.setenv("AIRFLOW_CONN_BOB", json.dumps({"conn_type": "http", "host": url}))
        RequestTeamsMessage(addresses={"bob": "bob"})(context(BOB, body=body))
    payload = caught[0]["body"]
    card = json.loads(payload)["attachments"][0]["content"]
    assert (body in str(card), "truncated" in str(card)) == (is_whole, not is_whole)
    assert [action["title"] for action in card["actions"]] == ["Approve", "Reject", "Review request"]
    assert max(len(payload), len(payload.decode().encode("utf-16"))) < 28_000
