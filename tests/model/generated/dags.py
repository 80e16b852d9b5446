"""Build the Dag of a plan. Its tasks report what they receive to a journal."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset, BaseNotifier, Param, TaskGroup, task, task_group
from tests.model.generated import conditions, rules
from tests.model.generated.plans import APPROVALS, BRANCHES, CALLBACK, CHOOSERS, NOTIFIERS

from airflow_handoff.decorators import Question, ask, once
from airflow_handoff.findings import ignore_findings
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators import hitl
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.summary import ApprovalSummaryOperator

START = datetime(2020, 1, 1, tzinfo=UTC)
#: A task that starts then is left out of every run.
_DISTANT_FUTURE = datetime(2200, 1, 1, tzinfo=UTC)
_SUBJECT = re.compile(r"Pay (?P<item>\S+) in round (?P<round>\d)\?")


@dataclass
class Journal:
    """What the tasks of one Dag did."""

    #: How often ``source`` has run. It returns other items each time.
    version: int = 0
    #: What the last worker's task received, as ``(item, result)``, or what ``source`` returned.
    calls: list = field(default_factory=list)
    #: The names of the ``once()`` calls whose function the last worker ran, and of those that returned.
    effects: set = field(default_factory=set)
    stored_effects: set = field(default_factory=set)

    def start_worker(self):
        """Forget what the last worker did."""
        self.calls.clear()
        self.effects.clear()
        self.stored_effects.clear()

    def run_once(self, name, value):
        """Call ``once()`` with a function that returns *value*."""

        def cause_effect():
            self.effects.add(name)
            return value

        result = once(name, cause_effect)
        self.stored_effects.add(name)
        return result


class Silent(BaseNotifier):
    """A notifier that sends nothing."""

    def notify(self, context):
        """Do nothing."""


def subject(item, round_number=1):
    """Return the subject of the question about an item."""
    return f"Pay {'+'.join(item) if isinstance(item, list) else item} in round {round_number}?"


def parse_subject(text):
    """Return the item and the round that a subject shows."""
    found = _SUBJECT.fullmatch(text)
    assert found, f"unexpected subject {text!r}"
    return found["item"], int(found["round"])


def build(plan, dag_id, journal, retries):
    """Return the Dag. Only its HITL tasks have *retries*."""
    with DAG(dag_id, schedule="@daily", start_date=START, catchup=False) as dag:
        _Builder(plan, journal, retries).add_all(dag_id)
    for one in dag.tasks:  # The model knows these failures only for the join after a condition.
        ignore_findings(one, "runs-for-rejected-items", "uncorrected-input")
        if plan.shape not in conditions.SHAPES:
            ignore_findings(one, "runs-after-rejection")
    return dag


class _Builder:
    def __init__(self, plan, journal, retries):
        self.plan, self.journal, self.retries = plan, journal, retries
        self.outputs = {}

    def add_all(self, dag_id):
        plan, journal = self.plan, self.journal

        @task(outlets=[Asset(dag_id)])
        def source():
            journal.version += 1
            items = rules.items(1 if plan.is_literal else journal.version)
            journal.calls.append(items if plan.is_mapped else items[0])
            return journal.calls[-1]

        self.outputs["source"] = items = source()
        for node in plan.nodes.values():
            members = [one for one in plan.nodes.values() if one.group == node.group]
            if node.name in self.outputs:
                continue
            if node.group is None:
                self.add(node, items)
            elif node.mapping == "group":
                self.group(members).expand(item=items)
            elif members[-1].kind == "loop_gate":
                self.add_loop(members, items)
            else:
                with TaskGroup(node.group):
                    for member in members:
                        self.add(member, items)

    def group(self, members):
        @task_group(group_id=members[0].group)
        def body(item):
            for member in members:
                self.add(member, item)

        return body

    def add_loop(self, members, items):
        def accepted(*, loop):
            return loop.result["chosen_options"] == [rules.options(members[-2])[0]]

        @task_group(group_id=members[0].group)
        def body():
            for member in members[:-1]:
                self.add(member, items)

        self.outputs["accepted"] = body.loop(max_iterations=rules.ITERATIONS, until=accepted)

    def add(self, node, item):
        if node.asks:
            output = self.request(node, self.outputs.get(node.quotes, item))
        elif node.kind in CHOOSERS:
            output = conditions.add_chooser(self.plan, node, item, self.journal)
        elif node.kind == "empty":
            output = EmptyOperator(task_id=node.name)
        elif node.kind == "summary":
            output = ApprovalSummaryOperator(task_id=node.name, **node.arguments)
        else:
            output = self.work(node, item)
        for parent in node.parents:
            self.outputs[parent] >> output
        self.outputs[node.name] = output

    def work(self, node, item):
        journal = self.journal
        is_quoted = any(one.quotes == node.name for one in self.plan.nodes.values())

        def work(item=None, result=None, copy=None):
            journal.calls.append((_plain(item), result))
            return item if is_quoted else None

        function = task(task_id=node.name, trigger_rule=node.rule, **_dates(node))(work)
        if node.kind in ("setup", "teardown"):
            return getattr(task(task_id=node.name)(work)(), f"as_{node.kind}")()
        if node.mapping == "result":
            return function.expand(result=self.outputs[node.result])
        if node.mapping not in (None, "group"):
            return self.expand(function, node.mapping, item)
        return function(item if node.reads else None, self.outputs.get(node.result))

    def expand(self, function, mapping, items):
        if mapping in ("reversed", "filtered"):
            change = (lambda found: found[::-1]) if mapping == "reversed" else (lambda found: found[1:])
            return function.expand(item=task(task_id=mapping)(change)(items))
        if mapping == "product":
            return function.expand(item=items, copy=[1, 2])
        # Two tasks that expand over the same input share the expression.
        if mapping not in self.outputs:
            self.outputs[mapping] = {
                "expand": lambda: items,
                "literal": lambda: rules.items(1),
                "expand_kwargs": lambda: items.map(lambda item: {"item": item}),
                "map": lambda: items.map(lambda item: item),
                "zip": lambda: items.zip(items),
                "concat": lambda: items.concat(items),
            }[mapping]()
        if mapping == "expand_kwargs":
            return function.expand_kwargs(self.outputs[mapping])
        return function.expand(item=self.outputs[mapping])

    def request(self, node, item):
        arguments = {"task_id": node.name, "retries": self.retries, "retry_delay": timedelta(0)}
        arguments |= _arguments(node) | _dates(node)
        is_mapped = node.mapping not in (None, "group")
        if node.kind.startswith("task."):
            decorate = getattr(task, node.kind.removeprefix("task."))(**arguments)
            function = decorate(_function(node, self.journal))
            return self.expand(function, node.mapping, item) if is_mapped else function(item)
        operator = _QUOTING[node.kind]
        if is_mapped:
            return self.expand(operator.partial(**arguments), node.mapping, item).output
        return operator(item=item, **arguments).output


def _dates(node):
    return {"start_date": _DISTANT_FUTURE} if node.is_left_out else {}


def _plain(item):
    return item[0] if isinstance(item, tuple) else item


def _quoting(base):
    """Return a subclass whose subject quotes its argument ``item``, as a Dag author would write one."""

    class Quoting(base):
        template_fields = (*base.template_fields, "item")

        def __init__(self, *, item, **arguments):
            super().__init__(**{"subject": "Pay?"} | arguments)
            self.item = item

        def execute(self, context):
            self.subject = subject(_plain(self.item))
            return super().execute(context)

    Quoting.__name__ = Quoting.__qualname__ = f"Quoting{base.__name__}"
    return Quoting


_QUOTING = {
    base.__name__: _quoting(base)
    for base in (
        hitl.ApprovalOperator,
        hitl.HITLOperator,
        hitl.HITLEntryOperator,
        hitl.HITLBranchOperator,
        ExternalCallbackOperator,
    )
}


def _form(round_number=1):
    return {"quantity": Param(rules.proposed(round_number), type="integer")}


def _function(node, journal):
    def question(item):
        return Question(subject=subject(_plain(item)))

    def invoice(item):
        return Question(subject=subject(_plain(item)), result=_invoice(_plain(item), 1))

    def conversation(item):
        item, common = journal.run_once("item", _plain(item)), {"options": rules.options(node)}
        if (last := node.arguments.get("questions", 1)) > 1:
            ask(subject(item), form=_form(), assigned_users=list(rules.FIRST_QUESTION), **common)
        form = ask(subject(item, last), form=_form(last), **common).form
        journal.run_once("charge", None)
        return {"item": item, **form}

    return {"task.approval": invoice, "task.asking": conversation}.get(node.kind, question)


def _invoice(item, round_number):
    return {
        "item": "+".join(item) if isinstance(item, list) else item,
        "quantity": rules.proposed(round_number),
    }


def _revise(node):
    def revise(context, comment):
        item, round_number = parse_subject(context["task"].subject)
        title = subject(item, round_number + 1)
        if node.kind == "task.approval":
            return Question(subject=title, result=_invoice(item, round_number + 1))
        return Question(subject=title, form=_form(round_number + 1))

    return revise


def _arguments(node):
    """Return the operator's arguments."""
    given = node.arguments
    arguments = {name: value for name, value in given.items() if name not in _NOT_PASSED}
    arguments["response_timeout"] = rules.TIMEOUT
    escalation = hitl.EscalationStep(
        after=rules.ESCALATE_AFTER,
        users=list(rules.ESCALATION),
        exclusive=given.get("escalation") == "exclusive",
    )
    objects = {
        "remind_after": timedelta(hours=1),
        "remind_every": timedelta(hours=6),
        "escalation": [escalation],
        "business_hours": hitl.BusinessHours(
            timezone="UTC", weekdays=("mon", "tue", "wed", "thu", "fri", "sat", "sun")
        ),
        "groups": [hitl.Group(name=name, users=list(users)) for name, users in rules.GROUPS.items()],
        "resolver": {"group:approvers": list(rules.ASSIGNEES)},
        "revise": _revise(node),
        **{name: Silent() for name in NOTIFIERS},
    }
    arguments |= {name: value for name, value in objects.items() if name in given}
    if node.kind == CALLBACK:
        return arguments
    if given["assigned"]:
        arguments["signed_links"] = True
        if "groups" not in given:
            users = ["group:approvers"] if "resolver" in given else rules.assignees(node)
            arguments["assigned_users"] = list(users)
    notifiers = [
        RequestMail(addresses={name: f"{name}@example.org" for name in rules.USERS}),
        RequestSlackMessage(
            addresses={name: f"U{name.upper()}" for name in rules.USERS},
            shared="#approvals",
            interactive=True,
            signed=False,
        ),
    ]
    arguments["notifiers"] = notifiers if given["notifies"] else Silent()
    if rules.has_defaults(node):
        arguments["defaults"] = rules.default(node)
    if node.kind == "task.asking":
        return arguments
    arguments |= {"edit": ["quantity"]} if node.kind == "task.approval" else {"params": _form()}
    if node.kind not in APPROVALS:
        arguments["options"] = list(rules.options(node))
    if node.kind in BRANCHES:
        arguments["options_mapping"] = dict(zip(rules.options(node), ("prepare", "archive"), strict=True))
    return arguments


_NOT_PASSED = ("assigned", "questions", "notifies", "fails_for_join")
