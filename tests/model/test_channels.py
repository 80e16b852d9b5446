"""After each step of a history, every channel states the facts that follow from that history."""

from __future__ import annotations

import itertools
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from random import Random

import pytest
from tests.model.channels import readers
from tests.model.channels.story import AMOUNTS, DELEGATE, DELEGATOR, ESCALATED_USER, QUORUMS, Plan, Story
from tests.model.reviews import Review
from tests.model.run import Forms
from tests.tiers import list_seeds

from airflow_handoff.hitl.policy import EscalationStep, Group
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail

_CHANNEL_NUMBERS = itertools.count()
ESCALATION, TIMEOUT = timedelta(hours=2), timedelta(hours=8)


def build_arguments(plan, channel):
    notifiers = [RequestMail(), RequestSlackMessage(shared=channel, interactive=True)]
    arguments = {
        "notifiers": notifiers,
        "answered_notifiers": notifiers[0],
        "timeout_notifiers": notifiers[0],
        "cancelled_notifiers": notifiers[0],
        "response_timeout": TIMEOUT,
        "on_timeout": plan.on_timeout,
        "required_rejections": plan.required_rejections,
    }
    lines = QUORUMS[plan.quorum]
    if "" in lines:
        arguments |= {"required_approvals": lines[""][0], "assigned_users": list(lines[""][1])}
    else:
        arguments["groups"] = [
            Group(name=label.lower(), required=required, users=list(members))
            for label, (required, members) in lines.items()
        ]
    if plan.escalates:
        arguments["escalation"] = [EscalationStep(after=ESCALATION, users=[ESCALATED_USER])]
    if plan.has_table:
        arguments |= {"row_key": "number", "edit": ["amount"]}
    return arguments


class History:
    """Takes each step in the deployment and in the story, and then compares the channels with the story."""

    def __init__(self, airflow, cli, plan):
        self.airflow, self.cli = airflow, cli
        self.disagreements = []
        airflow.delete_requests()  # A delegation is announced only for the most urgent pending request.
        self._email_count = len(airflow.emails)
        rows = [{"number": key, "amount": amount, "currency": "EUR"} for key, amount in AMOUNTS.items()]
        channel = f"C{next(_CHANNEL_NUMBERS):08}"
        started_at = datetime.now(timezone.utc)
        self.run = Review(airflow, rows if plan.has_table else "Ship it", **build_arguments(plan, channel))
        self.run.channel = channel
        self.story = Story(plan, (started_at, datetime.now(timezone.utc)))
        self._is_slack_current = True
        self.compare("open")

    def take_step(self, action, *arguments):
        self.airflow.clock.shift(timedelta(minutes=5))
        getattr(self, action)(*arguments)
        self.compare(" ".join((action, *arguments)))

    def compare(self, step):
        readings = readers.read_channels(self.run, self.cli, self.story)
        if self._is_slack_current:
            readings["Slack"] = readers.read_slack(self.run)
        for email in self.airflow.emails[self._email_count :]:
            recipient = email["To"].partition("@")[0]
            text = email.get_body(("plain",)).get_content().replace("\r", "")
            readings[f"email to {recipient}"] = readers.read_message(text, recipient)
        self._email_count = len(self.airflow.emails)
        self._is_slack_current = True
        for channel, reading in readings.items():
            problems = readers.find_disagreements(reading, self.story)
            self.disagreements += [f"after {step}, {channel}: {problem}" for problem in problems]

    def approve(self, user):
        self.run.approve(user)
        self.story.vote(user, approves=True)

    def correct(self, user):
        amount = self.story.amounts["A-2"] - Decimal("250.25")
        self.run.approve(user, row_changes={"A-2": {"amount": str(amount)}})
        self.story.vote(user, approves=True, correction={"A-2": amount})

    def reject(self, user):
        assert self.run.send(user, "Reject").status_code == 200
        self.story.vote(user, approves=False)

    def pause(self, approver, objector):
        """Turn away a rejection that follows an approval, and check that its user is asked again."""
        dag_path = f"/api/v2/dags/{self.run.dag_id}"
        assert self.run.call("admin", "PATCH", dag_path, is_paused=True).is_success
        self.approve(approver)
        assert self.run.send(objector, "Reject").status_code == 409
        self.story.turned_away.add(objector)
        self._is_slack_current = False  # Only the task updates messages.
        self.compare(f"turning away {objector}")
        assert self.run.call("admin", "PATCH", dag_path, is_paused=False).is_success
        recipients = [email["To"].partition("@")[0] for email in self.airflow.emails[self._email_count :]]
        if objector not in recipients:
            self.disagreements.append(f"{objector} was not asked again")

    def delegate(self):
        until = (datetime.now(timezone.utc) + 2 * TIMEOUT).isoformat()
        assert self.run.call(
            DELEGATOR, "POST", "/handoff/v1/delegations", to=DELEGATE, until=until
        ).is_success
        self.story.is_delegated = True
        self._is_slack_current = DELEGATOR not in self.story.votes

    def escalate(self):
        self.airflow.clock.shift(ESCALATION)
        self.airflow.advance(self.run.dag_id)
        self.story.is_escalated = True

    def withdraw(self):
        page = self.airflow.call("rita", "GET", self.run.url).text
        action, values = next(form for form in Forms(page).forms if "withdraw" in form[0])
        assert (
            self.airflow.call("rita", "POST", action, data=values | {"note": "Paid twice"}).status_code == 303
        )
        self.airflow.advance(self.run.dag_id)
        self.story.outcome = "withdrawn"

    def time_out(self):
        for _ in range(2):  # A task that is woken for an overdue escalation suspends once more.
            self.airflow.clock.shift(TIMEOUT)
            self.airflow.advance(self.run.dag_id)
        self.story.time_out()


def choose_step(story, random):
    users = sorted(set().union(*story.list_awaited().values()))
    user = random.choice(users)
    steps = [("approve", user)] * 4 + [random.choice([("withdraw",), ("time_out",)])]
    if story.plan.has_table:
        steps += [("correct", user)] * 2
    if story.can_lose(user):
        steps.append(("reject", user))
    if not story.is_delegated:
        steps += [("delegate",)] * 2
    if story.plan.escalates and not story.is_escalated:
        steps += [("escalate",)] * 2
    objectors = [name for name in users if name != user and {name, user} != {DELEGATOR, DELEGATE}]
    if objectors and not story.is_one_approval_short:
        steps += [("pause", user, random.choice(objectors))] * 2
    return random.choice(steps)


def test_every_channel_follows_a_corrected_payment(airflow, cli):
    history = History(airflow, cli, Plan("groups", has_table=True))
    history.take_step("pause", "bob", "cleo")
    history.take_step("delegate")
    history.take_step("correct", DELEGATE)
    history.take_step("approve", "dan")
    history.take_step("approve", "cleo")
    assert history.story.outcome == "approved"
    assert not history.disagreements, "\n".join(history.disagreements)


@pytest.mark.parametrize("seed", list_seeds(ci=[0], full=12, matrix=60))
def test_every_channel_follows_a_generated_history(airflow, cli, seed):
    random = Random(seed)
    history = History(airflow, cli, Plan.choose(random))
    for _ in range(10):
        history.take_step(*choose_step(history.story, random))
        if history.story.outcome:
            break
    assert not history.disagreements, "\n".join([str(history.story.plan), *history.disagreements])
