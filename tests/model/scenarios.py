"""One Dag per operator, with and without a policy: ``ask >> pay``."""

from __future__ import annotations

import inspect
from collections import defaultdict
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal

from airflow.sdk import DAG, Param, task

from airflow_handoff.decorators import ask
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators import hitl
from airflow_handoff.operators.callback import ExternalCallbackOperator

USERS = ("ada", "bob", "cleo", "dan", "rita")
ASSIGNEES = ("ada", "bob", "cleo", "rita")
QUANTITY = 3
INVOICE = {"price": Decimal("42.10"), "due": date(2027, 1, 15), "note": None}
TIMEOUT = timedelta(days=1)
#: The values that each execution of ``pay`` received, by Dag ID.
RECEIVED = defaultdict(list)


@dataclass(frozen=True)
class Scenario:
    """An operator and its rules.

    :param yes: the option after which ``pay`` runs.
    :param no: the option after which it must not run, if there is one.
    :param policy: whether self-approval is forbidden.
    """

    operator: str
    yes: str
    no: str | None = None
    policy: bool = False
    quorum: int = 1

    def __repr__(self):
        return f"{self.operator}{'-policy' * self.policy}{'-quorum' * (self.quorum > 1)}"

    def values(self, quantity):
        """Return what ``pay`` must receive if this quantity was approved."""
        return {**(INVOICE if self.operator == "task.approval" else {}), "quantity": quantity}

    def dag(self, dag_id, retries=1, downstream="pay", **overrides):
        """Build the Dag."""
        arguments = {"retries": retries, "retry_delay": timedelta(0), "response_timeout": TIMEOUT}
        if self.operator != "ExternalCallbackOperator":
            notifiers = [RequestMail(addresses={name: f"{name}@example.org" for name in USERS}), *_slack()]
            arguments |= {"assigned_users": list(ASSIGNEES), "signed_links": True, "notifiers": notifiers}
        if self.policy:
            arguments["allow_self_approval"] = False
        if self.quorum > 1:
            arguments["required_approvals"] = self.quorum
        with DAG(dag_id) as dag:
            result = self._task(task_id="ask", **arguments | overrides)
            task(task_id=downstream)(_pay)(result)
            if self.no == "archive":
                result >> task(task_id="archive")(_nothing)()
        return dag

    def _task(self, **arguments):
        if self.operator == "ExternalCallbackOperator":
            return ExternalCallbackOperator(**arguments).output
        if self.operator == "task.approval":
            return task.approval(subject="Pay?", edit=True, **arguments)(_invoice)()
        if self.operator == "task.asking":
            return task.asking(**arguments)(_asking)()
        arguments = {"subject": "Pay?", "params": {"quantity": Param(QUANTITY, type="integer")}} | arguments
        if self.operator != "ApprovalOperator":
            arguments.setdefault("options", [self.yes, *filter(None, [self.no])])
        if self.operator.startswith("task."):
            return getattr(task, self.operator.removeprefix("task."))(**arguments)(_body)()
        return getattr(hitl, self.operator)(**arguments).output


def _slack():
    """Yield the interactive notifier, unless the release under test is older."""
    if "interactive" in inspect.signature(RequestSlackMessage).parameters:
        members = {name: f"U{name.upper()}" for name in USERS}
        yield RequestSlackMessage(addresses=members, shared="#approvals", interactive=True, signed=False)


def _invoice():
    return {**INVOICE, "quantity": QUANTITY}


def _asking():
    return dict(ask("Pay?", options=["OK"], form={"quantity": Param(QUANTITY, type="integer")}).form)


def _body():
    return "Invoice 17"


def _nothing():
    pass


def _pay(result, ti=None):
    RECEIVED[ti.dag_id].append(result.get("params_input", result))


_OPTIONS = {
    "ApprovalOperator": ("Approve", "Reject"),
    "task.approval": ("Approve", "Reject"),
    "HITLBranchOperator": ("pay", "archive"),
    "task.hitl_branch": ("pay", "archive"),
    **dict.fromkeys(
        ("HITLOperator", "HITLEntryOperator", "task.hitl", "task.hitl_entry", "task.asking"), ("OK",)
    ),
}
APPROVAL = Scenario("ApprovalOperator", "Approve", "Reject")
QUORUM = Scenario("ApprovalOperator", "Approve", "Reject", policy=True, quorum=2)
RESULT_QUORUM = Scenario("task.approval", "Approve", "Reject", policy=True, quorum=2)
CALLBACK = Scenario("ExternalCallbackOperator", "success", "fatal")
SCENARIOS = [
    QUORUM,
    RESULT_QUORUM,
    CALLBACK,
    *(
        Scenario(name, *options, policy=policy)
        for name, options in _OPTIONS.items()
        for policy in (False, True)
    ),
]
