"""Checks of the arguments of one request."""

from __future__ import annotations

from dataclasses import fields
from typing import TYPE_CHECKING, Any

from airflow.sdk import BaseOperator

from airflow_handoff._arguments import effective, mapping, overrides, spelling
from airflow_handoff._checks.tasks import (
    Problems,
    RequestTask,
    is_request,
    is_uncalled_task,
    predict_timeout_action,
)
from airflow_handoff._request import conditions
from airflow_handoff._request.functions import can_bind, takes_review
from airflow_handoff._request.parsing.arguments import is_literal
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.hitl.policy import FIELDS
from airflow_handoff.hitl.policy_fields import APPROVAL_ONLY
from airflow_handoff.hitl.question import APPROVE

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag

#: The values with which these arguments change nothing.
_NEUTRAL_VALUES = {
    "allow_delegation": True,
    "allow_self_approval": True,
    "comment": False,
    "on_reject": "skip",
    "required_approvals": 1,
    "required_rejections": 1,
    "supersede": False,
}


def find_ignored_attributes(request: RequestTask) -> Problems:
    """Like :func:`find_replaced_attributes`, for the restrictions that nothing replaces."""
    yield from _describe_attributes(request, is_lost=True)


def find_replaced_attributes(request: RequestTask) -> Problems:
    """A subclass has an attribute such as ``required_approvals = 2``, which is not an argument.

    The task fails before it asks, unless the argument of that name restricts the request instead.
    """
    yield from _describe_attributes(request, is_lost=False)


def _describe_attributes(request: RequestTask, *, is_lost: bool) -> Problems:
    if request.is_standard:
        return
    class_name = request.operator_class.__name__
    for name in overrides.list_ignored_restrictions(request.instance):
        # The constructor of a mapped task has yet to run, and may pass the attribute on.
        if (request.instance.is_mapped or overrides.is_restricted(request.instance, name)) != is_lost:
            yield request.task, f"{request.task_id} ignores the attribute {name} of {class_name}."


def find_standard_outlets(dag: CheckedDag) -> Problems:
    """An approval of the standard provider has ``outlets``, whose asset events a rejection emits too.

    Handoff's approvals emit none after a rejection, unless you silence this finding for them.
    """
    for request in dag.requests:
        skips = request.kind == "approval" and not request.arguments.get("fail_on_reject")
        if request.is_standard and skips and request.task.outlets:
            yield request.task, f"{request.task_id} emits the events of its outlets after a rejection too."


def find_joined_names(request: RequestTask) -> Problems:
    """Several assignees are in one string, as in ``assigned_users="ada, bob"``."""
    entries = [*request.list_policy_entries("groups"), *request.list_policy_entries("escalation")]
    for users in (request.arguments.get("assigned_users"), *(entry["users"] for entry in entries)):
        names = users if isinstance(users, (list, tuple, set)) else [users]
        for name in names:
            # A role, a group or an LDAP name can contain commas.
            if isinstance(name, str) and "," in name and is_literal(name) and not {":", "="} & set(name):
                yield request.task, f"{request.task_id} is assigned to the single user {name!r}."


def find_escalations_outside_groups(request: RequestTask) -> Problems:
    """An escalation step adds a user who is in no group, although every approval must come from a group."""
    if not (request.list_policy_entries("groups") and request.list_policy_entries("escalation")):
        return
    from airflow_handoff._checks.approvers import list_escalated_outsiders

    if names := ", ".join(list_escalated_outsiders(request)):
        yield request.task, f"{request.task_id} escalates to {names}, whose approval counts for no group."


def find_silent_reminders(request: RequestTask) -> Problems:
    """``remind_after`` or ``remind_every`` is set, but no notifier sends reminders."""
    arguments = request.arguments
    timers = [name for name in ("remind_after", "remind_every") if arguments.get(name) is not None]
    timers = [name for name in timers if not isinstance(arguments[name], effective.Expanded)]
    if timers and not any(map(arguments.get, ("notifiers", "reminder_notifiers", "event_notifiers"))):
        yield request.task, f"{request.task_id} sets {timers[0]}, but has no notifier to send a reminder."


def find_notifier_classes(request: RequestTask) -> Problems:
    """A notifier is a class instead of an instance, as in ``notifiers=RequestMail``.

    The task fails before it asks.
    """
    for notifier in _list_notifier_values(request):
        if isinstance(notifier, type) and any("__call__" in vars(cls) for cls in notifier.__mro__):
            yield (
                request.task,
                f"{request.task_id} has the class {notifier.__name__} as a notifier, which sends nothing.",
            )


def find_invalid_addresses(request: RequestTask) -> Problems:
    """An address of a ``RequestMail`` cannot be read."""
    notifiers = [value for value in _list_notifier_values(request) if hasattr(value, "uses_account_emails")]
    if not notifiers:
        return
    from airflow_handoff.notifications._email_addresses import parse_addresses
    from airflow_handoff.notifications.smtp import RequestMail

    for notifier in (notifier for notifier in notifiers if isinstance(notifier, RequestMail)):
        # A user with an empty entry is notified at the address of their account.
        for text in (*filter(None, notifier.addresses.values()), *notifier.shared):
            if isinstance(text, str) and is_literal(text) and not parse_addresses(text):
                yield (
                    request.task,
                    f"{request.task_id} sends email to {text!r}, which is not an email address.",
                )


def _list_notifier_values(request: RequestTask) -> list[Any]:
    names = [name for name in request.arguments if name.endswith("notifiers") or name == "escalation"]
    return [value for name in names for value in request.list_values(name)]


def find_uncalled_arguments(request: RequestTask) -> Problems:
    """An argument of a request is a task that is never called, as in ``body=describe``."""
    for name in (name for name, argument in request.arguments.items() if argument is not None):
        for value in filter(is_uncalled_task, request.list_values(name)):
            function_name = value.function.__name__
            yield request.task, f"{name} of {request.task_id} is the task {function_name}, not its result."


def find_invalid_condition(request: RequestTask) -> Problems:
    """The function in ``approve_if`` has the wrong parameters, as in ``lambda invoice: ...``."""
    condition = request.arguments.get("approve_if")
    if not callable(condition) or is_uncalled_task(condition):
        return
    has_result = getattr(request.operator_class, "_withholds", False)
    if conditions.choose_call(condition, has_result=has_result) is None:
        signature = conditions.describe_parameters(condition)
        yield request.task, f"{request.task_id} will fail, because approve_if takes {signature}."


def find_invalid_revise(request: RequestTask) -> Problems:
    """The function in ``revise`` has the wrong parameters. The task fails before it asks."""
    function = request.arguments.get("revise")
    if callable(function) and not (can_bind(function, None, None) or takes_review(function)):
        yield request.task, f"revise of {request.task_id} takes {conditions.describe_parameters(function)}."


def find_invalid_arguments(dag: CheckedDag) -> Problems:
    """An argument of a mapped decorated task, or one from a cluster policy, will fail the task."""
    for request in dag.requests:
        if request.is_standard:
            continue
        try:
            if isinstance(request.task, MappedOperator) and request.decorator_name:
                yield from _check_mapped_arguments(request, request.task)
            _validate_policy(request)
        except ValueError as error:
            yield request.task, f"{request.task_id} will fail: {error}"


def _validate_policy(request: RequestTask) -> None:
    """Raise if the rules contradict each other. The constructor ran before the cluster policies."""
    is_subclass = not request.operator_class.__module__.startswith("airflow_handoff.")
    is_expanded = any(
        isinstance(request.arguments.get(name), effective.Expanded) for name in (*FIELDS, "fail_on_reject")
    )
    if is_expanded or (request.task.is_mapped and (is_subclass or request.kind != "approval")):
        return  # Its own code or its input can add arguments.
    operator_args = _read_given_arguments(request)
    operator_args.pop("options", None)
    mapping.check_known_arguments(request.kind, operator_args)


def _read_given_arguments(request: RequestTask) -> dict[str, Any]:
    operator_args = dict(request.arguments)
    for name in ("assigned_users", "defaults", "response_timeout"):
        operator_args[name] = request.read_question_argument(name)
    operator_args.pop("policy", None)  # Its fields are among the arguments.
    return {name: value for name, value in operator_args.items() if value is not None}


def _check_mapped_arguments(request: RequestTask, task: MappedOperator) -> Problems:
    from airflow_handoff._results.options import ResultOptions  # Workers do not run this check.

    # Airflow adds some attributes of BaseOperator that are not among its arguments.
    accepted = spelling.list_accepted_arguments(request.operator_class).union(dir(BaseOperator))
    for name in sorted(task.partial_kwargs.keys() - accepted):
        suggestion = spelling.suggest_argument(request.operator_class, name)
        yield task, f"{task.task_id} will fail, because it has no argument {name!r}{suggestion or '.'}"
    operator_args = _read_given_arguments(request)
    if "options" not in task.partial_kwargs:  # In default_args, they may be meant for other operators.
        operator_args.pop("options", None)
        if request.kind == "entry":
            operator_args.setdefault("defaults", mapping.UNKNOWN)
    request.operator_class._check_arguments(operator_args)
    if request.decorator_name == "@task.approval":
        names = operator_args.keys() & {field.name for field in fields(ResultOptions)}
        ResultOptions(**{name: operator_args[name] for name in names})


def find_misspelled_defaults(dag: CheckedDag) -> Problems:
    """A key of ``default_args`` resembles an argument of a request, and no task in the Dag accepts it.

    If that argument is a restriction, such as ``required_approvals``, the task fails before it asks.
    """
    for request in dag.requests:
        yield from _describe_misspellings(request, is_restriction=False)


def find_misspelled_restrictions(request: RequestTask) -> Problems:
    """Like :func:`find_misspelled_defaults`, for the keys that were meant to restrict a request."""
    yield from _describe_misspellings(request, is_restriction=True)


def _describe_misspellings(request: RequestTask, *, is_restriction: bool) -> Problems:
    if isinstance(request.task, MappedOperator):
        own_defaults = request.task.partial_kwargs.get("default_args") or {}
    else:
        own_defaults = getattr(request.task, "_given_default_args", {})
    defaults = {**_read_inherited_arguments(request), **own_defaults}
    for name in sorted(defaults.keys() - set(FIELDS)):
        match = spelling.find_meant_argument(request.operator_class, name, request.arguments)
        if match is None or _is_accepted_in_dag(request, name):
            continue
        applies = not request.is_standard and (request.kind == "approval" or match not in APPROVAL_ONLY)
        if (applies and overrides.is_restriction(match, defaults[name])) == is_restriction:
            yield request.task, f"{request.task_id} ignores {name!r} in default_args; did you mean {match!r}?"


def _is_accepted_in_dag(request: RequestTask, name: str) -> bool:
    operator_classes = {effective.get_operator_class(task) for task in request.dag.tasks}
    return any(name in spelling.list_accepted_arguments(cls) for cls in operator_classes)


def _read_inherited_arguments(request: RequestTask) -> dict[str, Any]:
    return effective.merge_default_args(request.dag, request.task.task_group, {})


def find_ignored_rules(dag: CheckedDag) -> Problems:
    """A task of the standard provider has a rule in ``default_args`` that only Handoff applies."""
    requests = [request for request in dag.requests if request.is_standard]
    other_classes = {
        effective.get_operator_class(task) for task in dag.tasks if requests and not is_request(task)
    }
    # Another operator may have an argument of the same name, such as comment.
    rule_names = set(FIELDS).difference(*map(spelling.list_accepted_arguments, other_classes))
    for request in requests:
        ignored_names = rule_names - spelling.list_accepted_arguments(request.operator_class)
        if request.kind != "approval":
            ignored_names -= APPROVAL_ONLY
        inherited = effective.flatten_arguments(_read_inherited_arguments(request))
        names = [
            name
            for name, value in sorted(inherited.items())
            if name in ignored_names and value not in (None, _NEUTRAL_VALUES.get(name))
        ]
        if names:
            listed = ", ".join(names)
            yield (
                request.task,
                f"{request.task_id} is the standard provider's, which ignores {listed} in default_args.",
            )


def find_inherited_timeouts(request: RequestTask) -> Problems:
    """``execution_timeout`` in ``default_args`` is the deadline at which ``defaults="Approve"`` approves."""
    inherited = _read_inherited_arguments(request).get("execution_timeout")
    if (
        request.kind != "approval"
        or inherited is None
        or request.arguments["response_timeout"] is not inherited
    ):
        return
    action = predict_timeout_action(request)
    if action and action.uses_defaults and action.options == (APPROVE,) and not _has_own_timeout(request):
        yield (
            request.task,
            f"{request.task_id} approves itself after {inherited}, the execution_timeout in default_args.",
        )


def _has_own_timeout(request: RequestTask) -> bool:
    """Return whether ``response_timeout`` was passed too, for example as the same constant."""
    task = request.task
    if isinstance(task, MappedOperator):
        given = effective.merge_default_args(request.dag, task.task_group, task.partial_kwargs)
        return given.get("response_timeout") is not None or "response_timeout" in vars(task)
    # The constructor removes an execution_timeout that it uses as the deadline.
    return getattr(task, "response_timeout", None) is not None and task.execution_timeout is not None
