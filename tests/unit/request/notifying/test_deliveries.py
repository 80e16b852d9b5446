"""Retries of failed deliveries, and the timeout of a request of which no user has heard."""

from __future__ import annotations

import pytest

pytest.importorskip("airflow.sdk", reason="needs Airflow")

from airflow.sdk import Param
from dev.harness import TIMEOUT, WHEN
from dev.receivers import build_smtp_environment, run_mail_server
from tests.unit.notifications.outages import MINUTE, Courier, Service, simulate_request

from airflow_handoff._schema.keys import Call
from airflow_handoff.compat.suspension import TimeLimitExceeded
from airflow_handoff.hitl.policy import EscalationStep, Group
from airflow_handoff.hitl.presentation.deadlines import describe_timeout
from airflow_handoff.notifications.smtp import RequestMail

FOREVER = 10_000
AUTO_APPROVE = {"on_timeout": "auto_approve"}


@pytest.fixture
def approval():
    with simulate_request() as request:
        yield request


def down_until(end, start=0):
    return Service(lambda minute, address: start <= minute < end)


def test_another_notifier_does_not_hide_a_failure(approval):
    mail, log = down_until(1), Service()
    approval.start(notifiers=[Courier(mail), log.post])
    assert approval.state.undelivered.reasons == ("ada (ConnectionError)",)
    approval.wait_until(FOREVER)
    assert (mail.messages, log.messages) == ([(1, "ada", "asked")], [(0, "hook", "asked")])
    assert approval.state.undelivered is None


def test_a_failed_reminder_arrives_and_is_recorded_once(approval):
    mail = down_until(61, start=60)
    approval.start(notifiers=[Courier(mail), Courier(down_until(65, start=60))], remind_after=60 * MINUTE)
    approval.wait_until(FOREVER)
    assert mail.messages == [(0, "ada", "asked"), (61, "ada", "reminded")]
    assert approval.state.reminded_at == (WHEN + 61 * MINUTE,)


def test_a_bounce_repeats_no_other_message(approval):
    mail, chat = Service(lambda minute, address: address == "gone"), Service()
    approval.start(notifiers=[Courier(mail, shared=["gone", "list"]), chat.post])
    approval.wait_until(FOREVER)
    assert [message.address for message in mail.messages + chat.messages] == ["list", "ada", "hook"]
    assert (approval.state.undelivered.tries, approval.state.undelivered.again_at) == (6, None)


def test_a_notifier_that_fails_before_sending_is_retried_for_everyone(approval):
    mail = Service()
    approval.start(notifiers=[Courier(mail, shared="{{ typo }}"), Service().post])
    approval.deploy(notifiers=[Courier(mail, shared="list"), Service().post])
    approval.wait_until(FOREVER)
    assert mail.messages == [(1, "list", "asked"), (1, "ada", "asked")]


def test_a_slow_notifier_continues_with_the_remaining_recipients(approval):
    def stop_after_ten(minute, address):
        if sum(message.minute == minute for message in mail.messages) == 10:
            raise TimeLimitExceeded

    mail = Service(stop_after_ten)
    users = [f"user{number}" for number in range(78)]
    approval.start(notifiers=Courier(mail), assigned_users=users)
    assert approval.state.undelivered.reasons == ("68 recipients (TimeLimitExceeded)",)
    approval.wait_until(FOREVER)
    assert [message.address for message in mail.messages] == users


def test_a_function_around_a_notifier_is_retried_by_recipient(approval):
    mail = Service(lambda minute, address: address == "bob" and minute < 3)

    def notify(context):
        Courier(mail)(context)

    approval.start(notifiers=notify, assigned_users=["ada", "bob"])
    approval.wait_until(FOREVER)
    assert mail.messages == [(0, "ada", "asked"), (6, "bob", "asked")]


@pytest.mark.parametrize(
    ("remaining", "expected"), [(["b"], []), (["b", "a"], ["a", "ada"]), (["b", "c"], ["c", "ada"])]
)
def test_a_deployment_can_remove_move_or_correct_a_notifier(approval, remaining, expected):
    approval.start(notifiers=[Courier(down_until(FOREVER), shared="a"), Courier(Service(), shared="b")])
    mail = Service()
    approval.deploy(notifiers=[Courier(mail, shared=address) for address in remaining])
    approval.wait_until(FOREVER)
    assert [message.address for message in mail.messages] == expected
    assert approval.state.undelivered is None


def test_a_correction_replaces_the_failed_question(approval):
    mail = down_until(2)
    approval.start(
        notifiers=Courier(mail), assigned_users=["ada", "bob"], required_approvals=2, params={"n": 1}
    )
    approval.wait_until(3)
    approval.approve("ada", n=2)
    approval.wait_until(FOREVER)
    assert mail.messages == [(3, "bob", "asked")]


def test_a_replaced_assignee_is_not_retried(approval):
    mail = down_until(2)
    approval.start(
        notifiers=Courier(mail), escalation=[EscalationStep(after=3 * MINUTE, users=["dan"], exclusive=True)]
    )
    approval.wait_until(FOREVER)
    assert mail.messages == [(3, "dan", "escalated")]


def test_a_bounce_does_not_keep_an_escalation_from_the_others(approval):
    mail = Service(lambda minute, address: address == "ada")
    approval.start(
        notifiers=Courier(mail), assigned_users=["ada", "bob"], escalation=[EscalationStep(after=3 * MINUTE)]
    )
    approval.wait_until(4)
    assert mail.messages == [(0, "bob", "asked"), (3, "bob", "escalated")]


def test_a_complete_group_is_not_reminded(approval):
    mail = Service()
    groups = [Group(name="finance", users=["ada", "bob"]), Group(name="treasury", users=["dan"])]
    approval.start(reminder_notifiers=Courier(mail), assigned_users=None, groups=groups, remind_after=MINUTE)
    approval.approve("ada")
    approval.wait_until(2)
    assert mail.messages == [(1, "dan", "reminded")]


@pytest.mark.parametrize(
    ("reminders", "told", "event"), [(0, ["bob", "list"], "asked"), (1, ["ada", "bob", "list"], "reminded")]
)
def test_a_request_of_0_8_0_keeps_its_retries(approval, reminders, told, event):
    mail = down_until(3)
    approval.start(notifiers=Courier(mail, shared="list"), assigned_users=["ada", "bob"])
    untold = {
        "reasons": ["ada (ConnectionError)"],
        "nobody": False,
        "tries": 2,
        "again_at": "2026-03-01T12:01:00Z",
    }
    approval.clock.shift(MINUTE)
    approval.resume(
        TIMEOUT, untold=untold, told=dict.fromkeys(told, approval.state.digest), reminders=reminders
    )
    approval.wait_until(FOREVER)
    assert mail.messages == [(31, "ada", event)]


def test_the_timer_of_a_later_retry_does_not_apply_the_defaults(approval):
    approval.start(notifiers=down_until(FOREVER, start=1).post, defaults="Approve")
    supervisor = approval.driver.supervisor
    supervisor.xcoms["pay", -1, Call.DELAYED_ANSWERS] = {"is_in_row": False}
    approval.wait_until(1)
    approval.resume(TIMEOUT | {"tell": True})
    assert [row.defaults for row in supervisor.list_messages("CreateHITLDetailPayload")] == [
        ["Approve"],
        None,
    ]


@pytest.mark.parametrize(("timeout", "outage", "arrival"), [(120, 40, 78), (120, 80, 99), (2.5, 1.5, 2)])
def test_a_retry_comes_before_the_deadline(approval, timeout, outage, arrival):
    mail = down_until(outage)
    approval.start(notifiers=Courier(mail), response_timeout=timeout * MINUTE, **AUTO_APPROVE)
    approval.wait_until(FOREVER)
    assert (mail.messages, approval.outcome.state) == ([(arrival, "ada", "asked")], "success")
    assert "approved automatically" in mail.letters[0].at_deadline


@pytest.mark.parametrize("action", [AUTO_APPROVE, {"defaults": "Approve"}])
@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.compat
def test_an_unannounced_request_does_not_approve_itself(approval, action, is_removed):
    approval.start(notifiers=Courier(down_until(FOREVER)), response_timeout=3 * MINUTE, **action)
    if is_removed:
        approval.deploy(response_timeout=3 * MINUTE, **action)
    assert "the request expires" in describe_timeout(approval.state, approval.state.deadline)
    approval.wait_until(FOREVER)
    assert approval.outcome.state == "failed"
    assert "Courier failed: ada (ConnectionError)" in str(approval.outcome.error)


@pytest.mark.parametrize(
    ("copy", "has_failure", "state"),
    [
        ({"people": ["cleo"]}, True, "failed"),
        ({"people": ["cleo"]}, False, "success"),
        ({"people": ["cleo", "ada"]}, True, "success"),
        ({"people": ["cleo"], "shared": "team"}, True, "success"),
    ],
)
@pytest.mark.parametrize("order", [1, -1])
def test_a_copy_for_a_bystander_does_not_replace_a_failed_delivery(approval, copy, has_failure, state, order):
    notifiers = [Courier(Service(), signed=False, **copy), *[Courier(down_until(FOREVER))] * has_failure]
    approval.start(notifiers=notifiers[::order], response_timeout=3 * MINUTE, **AUTO_APPROVE)
    approval.wait_until(FOREVER)
    assert approval.outcome.state == state


@pytest.mark.parametrize("copies", [[], [Courier(Service(), people=["cleo"], signed=False)]])
def test_a_timeout_does_not_approve_if_the_approver_has_no_address(approval, copies):
    mail = Courier(Service())
    mail.address_of = lambda person: None
    approval.start(notifiers=[mail, *copies], response_timeout=3 * MINUTE, **AUTO_APPROVE)
    approval.wait_until(FOREVER)
    assert "no assignee has an address" in str(approval.outcome.error)


def test_an_address_that_the_mail_server_refuses_is_not_notified(approval, monkeypatch):
    """The message is not repeated, because the other address has it."""
    with run_mail_server({"gone@example.org": 550}) as (port, emails):
        monkeypatch.setenv(*build_smtp_environment(port).popitem())
        mail = RequestMail(shared="gone@example.org, team@example.org", base_url="https://airflow.example")
        approval.start(notifiers=mail, response_timeout=600 * MINUTE, **AUTO_APPROVE)
        assert "gone@example.org with status 550" in str(approval.state.undelivered)
        approval.wait_until(FOREVER)
    assert (len(emails), approval.outcome.state) == (1, "success")


@pytest.mark.parametrize(
    ("statuses", "tried"),
    [
        ({"a": 550}, "a"),
        ({"a": 450}, "aa"),
        ({"a": 450, "b": 250}, "aba"),
        ({"a": 550, "b": 450, "c": 250}, "abcb"),
        ({"a": 250, "b": 421, "c": 250}, "ababc"),  # The server hangs up before it has the message.
    ],
)
def test_only_an_address_with_a_temporary_refusal_is_tried_again(approval, monkeypatch, statuses, tried):
    statuses, inboxes = {f"{name}@example.org": status for name, status in statuses.items()}, []
    with run_mail_server(statuses, inboxes) as (port, _):
        monkeypatch.setenv(*build_smtp_environment(port).popitem())
        mail = RequestMail(shared=", ".join(statuses), base_url="https://airflow.example")
        approval.start(notifiers=mail, response_timeout=600 * MINUTE)
        assert f"@example.org with status {max(statuses.values())}" in str(approval.state.undelivered)
        statuses.clear()
        approval.wait_until(FOREVER)
    assert "".join(inbox[0] for inbox in inboxes) == tried


@pytest.mark.parametrize(
    ("reason", "again_at", "try_number", "state"),
    [
        ("ada (ConnectionError)", "2026-03-01T12:06:00Z", 1, "failed"),
        ("ada (channel_not_found)", None, 1, "failed"),
        ("ada (ConnectionError)", None, 2, "success"),
        ("no assignee has an address", None, 1, "failed"),
        ("no person who may answer has an address", None, 1, "failed"),
    ],
)
def test_an_unannounced_request_of_0_8_0_does_not_approve_itself(
    approval, reason, again_at, try_number, state
):
    """Its task first resumes at the deadline. Whom an earlier try has notified is unknown."""
    approval.driver.try_number = try_number
    approval.start(notifiers=Courier(down_until(FOREVER)), response_timeout=MINUTE, **AUTO_APPROVE)
    approval.clock.shift(MINUTE)
    approval.resume(TIMEOUT, untold={"reasons": [reason], "nobody": True, "again_at": again_at}, told={})
    assert approval.outcome.state == state
    assert (f"A notifier failed: {reason}" in str(approval.outcome.error)) == (state == "failed")


@pytest.mark.parametrize("cause", ["custom notifier", "reminder", "vote", "retry", "rejects"])
def test_other_timeouts_apply_although_the_question_was_not_delivered(approval, cause):
    broken = Courier(down_until(FOREVER))
    arguments = {"notifiers": broken, "response_timeout": 3 * MINUTE, "retries": 1, **AUTO_APPROVE}
    arguments |= {
        "custom notifier": {"notifiers": [broken, Service().post]},
        "reminder": {"reminder_notifiers": Courier(Service()), "remind_after": MINUTE},
        "vote": {"assigned_users": ["ada", "bob"], "required_approvals": 2},
        "rejects": {"on_timeout": "reject"},
    }.get(cause, {})
    approval.driver.try_number = 2 if cause == "retry" else 1
    approval.start(**arguments)
    if cause == "vote":
        approval.approve("ada")
    approval.wait_until(FOREVER)
    assert approval.outcome.state == "success"


def test_an_assignee_without_an_address_is_logged(approval, monkeypatch):
    warnings = []
    monkeypatch.setattr(
        "airflow_handoff.notifications.builder.log.warning",
        lambda text, *values: warnings.append(text % values),
    )
    monkeypatch.setattr(Courier, "address_of", lambda self, person: None)
    notifiers = [Courier(Service(), addresses={"ada": "ada"}), Courier(Service(), shared="list")]
    approval.start(notifiers=notifiers, assigned_users=["ada", "bob"], required_approvals=2)
    assert warnings == ["Not notifying bob because this notifier has no address for that user."]


def test_the_progress_for_a_custom_notifier_has_no_numeric_secret(approval):
    sentences = []
    approval.start(
        notifiers=lambda context: sentences.append(context.get("handoff", {}).get("progress")),
        params={"secret_pin": Param(1234, type="integer")},
        assigned_users=["ada", "bob"],
        required_approvals=2,
        remind_after=60 * MINUTE,
    )
    approval.approve("ada", secret_pin=5678)
    approval.wait_until(FOREVER)
    assert "ada approved with secret_pin corrected." in sentences[-1]
