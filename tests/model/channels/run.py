"""The Dag of a plan, in which ``pay`` follows the request ``review``."""

from __future__ import annotations

import itertools
from datetime import timedelta
from urllib.parse import urlencode

from airflow.sdk import task
from dev.payments import Payments, pay
from tests.model.channels.story import AMOUNTS, ESCALATED_USER, QUORUMS

from airflow_handoff.decorators import Question, ask
from airflow_handoff.hitl.policy import EscalationStep, Group
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail

_CHANNEL_NUMBERS = itertools.count()
ESCALATION, TIMEOUT = timedelta(hours=2), timedelta(hours=8)


def build_arguments(plan, channel):
    """Return the arguments of the task."""
    notifiers = [RequestMail(), RequestSlackMessage(shared=channel, interactive=True)]
    arguments = {"notifiers": notifiers, "retries": 20, "retry_delay": timedelta(0)}
    if plan.shape == "ask":
        return arguments
    arguments |= {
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


class PaymentRun(Payments):
    """The run ``R`` of that Dag."""

    def __init__(self, airflow, plan):
        self.plan = plan
        self.channel = f"C{next(_CHANNEL_NUMBERS):08}"
        #: The next attempt has this in its subject.
        self.day = 4
        self.map_index = 0 if plan.shape == "mapped" else -1
        super().__init__(airflow, self._add_tasks)
        self.api = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        query = {"dag_id": self.dag_id, "run_id": "R", "task_id": "review", "map_index": self.map_index}
        self.url = f"/handoff/answer?{urlencode(query)}"
        self.name = f"{self.dag_id}/R/review/{self.map_index}".removesuffix("/-1")

    def _add_tasks(self):
        subject = f"Approve the payment run of {self.day} January"
        arguments = {"task_id": "review", **build_arguments(self.plan, self.channel)}
        rows = [{"number": key, "amount": amount, "currency": "EUR"} for key, amount in AMOUNTS.items()]

        def propose(item=None):
            return Question(subject=subject, result=rows if self.plan.has_table else "Ship it")

        def converse():
            _, users = QUORUMS[self.plan.quorum][""]
            return ask(subject, options=["Approve", "Reject"], assigned_users=list(users)).choice

        if self.plan.shape == "ask":
            pay(task.asking(**arguments)(converse)())
        elif self.plan.shape == "mapped":
            pay.expand(value=task.approval(**arguments)(propose).expand(item=["January"]))
        else:
            pay(task.approval(**arguments)(propose)())

    def send(self, user, option, **data):
        """Answer through the REST API, without running the task."""
        path = f"{self.api}/answer/review?map_index={self.map_index}"
        return self.airflow.call(user, "POST", path, json={"options": [option], "data": data})
