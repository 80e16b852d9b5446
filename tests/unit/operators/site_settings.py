"""Every argument of the HITL operators and decorators, and every way in which a site can set one.

Run this module with the name of an operator to print a hash of each of its serialized Dags.
"""

from __future__ import annotations

import hashlib
import inspect
import json
import sys
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from airflow.sdk import DAG, BaseOperator, Param, TaskGroup, task
from airflow.serialization.serialized_objects import LazyDeserializedDAG

from airflow_handoff.operators import conversation, hitl, taskflow
from airflow_handoff.operators.callback import ExternalCallbackOperator

HOUR = timedelta(hours=1)
USERS = ["ada", "bob", "cleo"]


class Recorder:
    """A notifier whose default ``repr`` has a memory address."""

    def __call__(self, context):
        """Do nothing."""

    def __eq__(self, other):
        # A task group copies its default_args.
        return isinstance(other, Recorder)

    __hash__ = object.__hash__


NOTIFIER = Recorder()


def revise(context, comment):
    """Stand for a revision."""


def resolve(kind, name):
    """Stand for a directory."""
    return USERS


def is_small(context):
    """Stand for a rule that does not approve."""
    return False


def compute_question():
    """Leave the question to the decorator's arguments."""


def compute_rows():
    """Return a result for ``@task.approval``."""
    return [{"id": "a", "amount": 1.5, "currency": "EUR"}]


def ask_once():
    """Ask one question."""
    conversation.ask("Pay?")


@dataclass(frozen=True)
class Subject:
    """An operator, or the decorator of that class with its function.

    :param required: The arguments without which it cannot be created.
    """

    operator_class: type
    required: dict[str, Any] = field(default_factory=dict)
    function: Any = None

    def list_arguments(self):
        """Return the names in the signatures of Handoff's constructors."""
        classes = [cls for cls in self.operator_class.__mro__ if cls.__module__.startswith("airflow_handoff")]
        signatures = [inspect.signature(cls.__init__) for cls in classes if "__init__" in vars(cls)]
        names = {name for signature in signatures for name in signature.parameters}
        return sorted(names - {"self", "kwargs", "python_callable"})


OPTIONS = {"options": ["pay", "wait"]}
SUBJECTS = {
    "HITLOperator": Subject(hitl.HITLOperator, {"subject": "Pay?", **OPTIONS}),
    "ApprovalOperator": Subject(hitl.ApprovalOperator, {"subject": "Pay?"}),
    "HITLBranchOperator": Subject(hitl.HITLBranchOperator, {"subject": "Pay?", **OPTIONS}),
    "HITLEntryOperator": Subject(hitl.HITLEntryOperator, {"subject": "Pay?"}),
    "ExternalCallbackOperator": Subject(ExternalCallbackOperator),
    "ApprovalSummaryOperator": Subject(hitl.ApprovalSummaryOperator),
    "approval": Subject(taskflow.ApprovalFunctionOperator, function=compute_rows),
    "hitl": Subject(taskflow.HITLFunctionOperator, OPTIONS, compute_question),
    "hitl_branch": Subject(taskflow.HITLBranchFunctionOperator, OPTIONS, compute_question),
    "hitl_entry": Subject(taskflow.HITLEntryFunctionOperator, function=compute_question),
    "asking": Subject(conversation.AskingFunctionOperator, function=ask_once),
}
#: For each argument, a value that is not its default, and the arguments that it needs.
EXAMPLES = {
    "allow_delegation": (False, {}),
    "allow_exclude": (True, {"row_key": "id"}),
    "allow_self_approval": (False, {}),
    "answered_notifiers": (NOTIFIER, {}),
    "approval_key": ("release", {}),
    "approve_if": (is_small, {"defaults": "FIRST"}),
    "assigned_users": (USERS, {}),
    "attachments": ({"note.txt": "1.50"}, {}),
    "body": ("Invoice 17", {}),
    "business_hours": (hitl.BusinessHours(timezone="Europe/Berlin"), {}),
    "callback_key": ("job", {}),
    "cancelled_notifiers": ([NOTIFIER], {}),
    "comment": ("required", {}),
    "defaults": ("FIRST", {}),
    "distinct_from": (["earlier"], {}),
    "edit": (["amount"], {"row_key": "id"}),
    "escalate_to": (USERS, {"on_fatal": "hitl_escalate"}),
    "escalated_notifiers": (NOTIFIER, {}),
    "escalation": ([hitl.EscalationStep(after=HOUR, users=["dan"], notifiers=NOTIFIER)], {}),
    "event_notifiers": (NOTIFIER, {}),
    "fail_on_reject": (True, {}),
    "form": ({"reason": Param("", type="string")}, {}),
    "groups": ([hitl.Group(name="finance", users=USERS, required=2)], {}),
    "ignore_downstream_trigger_rules": (True, {}),
    "manual": (True, {}),
    "markdown": (True, {}),
    "max_rounds": (2, {"revise": revise}),
    "multiple": (True, {}),
    "not_secret": (["currency"], {}),
    "note_on_run": (True, {}),
    "notifiers": (NOTIFIER, {}),
    "of": ("earlier", {}),
    "on_fatal": ("skip", {}),
    "on_reject": ("fail", {}),
    "on_timeout": ("skip", {"response_timeout": HOUR}),
    "options": (["wait", "pay"], {}),
    "options_mapping": ({"pay": "wait"}, {}),
    "params": ({"reason": Param("", type="string")}, {}),
    "payload_schema": ({"type": "object"}, {}),
    "policy": (
        hitl.ApprovalPolicy(
            allow_self_approval=False, comment="required", timeout_notifiers=NOTIFIER, resolver=resolve
        ),
        {},
    ),
    "reject_policy": ("all", {}),
    "remind_after": (HOUR, {}),
    "remind_every": (HOUR, {}),
    "reminder_notifiers": (NOTIFIER, {}),
    "require": ("any", {}),
    "required_approvals": (2, {}),
    "required_rejections": (2, {}),
    "resolver": (resolve, {}),
    "response_timeout": (HOUR, {}),
    "revise": (revise, {}),
    "row_key": ("id", {}),
    "signed_links": (True, {}),
    "strict": (True, {}),
    "subject": ("Release?", {}),
    "sum_by": ("currency", {"row_key": "id"}),
    "sum_columns": (["amount"], {"row_key": "id"}),
    "supersede": (True, {}),
    "timeout_notifiers": (NOTIFIER, {}),
}
_DEFAULT_ARGS = ("Dag default_args", "group default_args", "task default_args")
_COMMON_WAYS = (*_DEFAULT_ARGS, "attribute", "set_argument")
_MAPPED_WAYS = tuple(f"mapped {way}" for way in ("argument", *_COMMON_WAYS, "partial_kwargs"))


def list_ways(subject):
    """Return the ways to set an argument, other than the constructor."""
    if subject.function:
        return (*_COMMON_WAYS, "override", *_MAPPED_WAYS, "mapped override")
    return (*_COMMON_WAYS, *_MAPPED_WAYS, "mapped expand", "mapped expand_kwargs")


def get_example(subject, name):
    """Return a value for an argument, and the other arguments that it needs."""
    value, others = EXAMPLES[name]
    kind = getattr(subject.operator_class, "kind", None)
    first_option = {"approval": "Reject", "entry": "OK"}.get(kind, "pay")
    if name == "defaults":
        # The default of an entry is OK.
        value = [] if kind == "entry" else first_option
    if "defaults" in others:
        others = {"defaults": first_option}
    if kind == "callback" and name == "assigned_users":
        others = {"manual": True}
    return value, others


def build_task(subject, way, setting, others, **dag_arguments):
    """Return the task of a new Dag, after Airflow's last check and a cluster policy.

    :param setting: The arguments to set in this way, or a function that returns them for the result of the
        task ``source``. *others* go to the constructor.
    """
    is_dag_default = way.endswith("Dag default_args")
    default_args = dict(setting) if is_dag_default and not callable(setting) else {}
    dag = DAG("site", default_args=default_args, **dag_arguments)
    if callable(setting):
        setting = setting(BaseOperator(task_id="source", dag=dag).output)
        if is_dag_default:
            dag.default_args.update(setting)
    is_mapped = way.startswith("mapped ")
    way = way.removeprefix("mapped ")
    arguments = {**subject.required, **others}
    if way not in ("attribute", "partial_kwargs", "set_argument"):
        arguments = {name: value for name, value in arguments.items() if name not in setting}
    by_way = {name: dict(setting) if way == name else {} for name in (*_DEFAULT_ARGS, "argument", "override")}
    arguments |= by_way["argument"]
    if way == "task default_args":
        arguments["default_args"] = dict(setting)
    with dag:
        earlier, other, pay, wait = (
            task(task_id=name)(compute_question)() for name in ("earlier", "other", "pay", "wait")
        )
        with TaskGroup("group", prefix_group_id=False, default_args=by_way["group default_args"]):
            if subject.function:
                _call_decorator(subject, arguments, by_way["override"], is_mapped)
            elif not is_mapped:
                subject.operator_class(task_id="ask", **arguments)
            elif way == "expand":
                lists = {name: [value] for name, value in setting.items()}
                subject.operator_class.partial(task_id="ask", **arguments).expand(**lists)
            else:
                instance = dict(setting) if way == "expand_kwargs" else {}
                subject.operator_class.partial(task_id="ask", **arguments).expand_kwargs([instance])
        ask = dag.get_task("ask")
        [earlier, other] >> ask >> [pay, wait]
    dag.resolve_template_files()
    _apply_cluster_policy(ask, way, setting)
    return ask


def _apply_cluster_policy(ask, way, setting):
    if way == "attribute":
        for name, value in setting.items():
            setattr(ask, name, value)
    if way == "set_argument":
        for name, value in setting.items():
            hitl.set_argument(ask, name, value)
    if way == "partial_kwargs":
        ask.partial_kwargs.update(setting)


def _call_decorator(subject, arguments, overrides, is_mapped):
    name = subject.operator_class.custom_operator_name.removeprefix("@task.")
    decorated = getattr(task, name)(task_id="ask", **arguments)(subject.function)
    if overrides:
        decorated = decorated.override(**overrides)
    if is_mapped:
        decorated.expand_kwargs([{}])
    else:
        decorated()


def hash_serialized_dags(subject):
    """Return the hash of the Dag for each argument and way, unless it cannot be created."""
    hashes = {}
    for name in subject.list_arguments():
        value, others = get_example(subject, name)
        for way in ("argument", *list_ways(subject)):
            try:
                dag = build_task(subject, way, {name: value}, others).dag
            except (TypeError, ValueError):
                continue
            serialized = LazyDeserializedDAG.from_dag(dag).data
            hashes[f"{name} as {way}"] = hashlib.sha256(
                json.dumps(serialized, sort_keys=True).encode()
            ).hexdigest()
    return hashes


if __name__ == "__main__":
    print(json.dumps(hash_serialized_dags(SUBJECTS[sys.argv[1]])))  # noqa: T201
