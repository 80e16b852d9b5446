"""Build an ``ApprovalOperator`` from the JSON description that an SDK provides."""

from __future__ import annotations

import pkgutil
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from airflow.sdk import Param, get_current_context

from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group

_DURATION_ARGUMENTS = ("response_timeout", "remind_after", "remind_every", "after")
_NOTIFIERS = {
    "email": "smtp:RequestMail",
    "slack": "slack:RequestSlackMessage",
    "webhook": "webhook:RequestWebhook",
    "apprise": "apprise:RequestAppriseMessage",
}


def build_approval_operator(description: Mapping[str, Any], **options: Any) -> ApprovalOperator:
    """
    Create the operator in the current Dag.

    :param description: The operator's arguments as JSON. Durations are in seconds. ``value_of`` names an
        upstream task whose result is shown, and returned after approval.
    :param options: Standard task options, including ``task_id``.
    """
    arguments = _decode_arguments(description)
    source_task_id = arguments.pop("value_of", None)
    if source_task_id is None:
        return ApprovalOperator(**options, **arguments)
    from airflow_handoff.operators.taskflow import ApprovalFunctionOperator

    def value() -> Any:
        context: Any = get_current_context()
        task = context["task"].dag.get_task(source_task_id)
        result = task.output.resolve(context)
        return list(result) if task.is_mapped else result

    return ApprovalFunctionOperator(python_callable=value, **options, **arguments)


def _decode_arguments(description: Mapping[str, Any]) -> dict[str, Any]:
    return {name: _decode_argument(name, value) for name, value in description.items() if value is not None}


def _decode_argument(name: str, value: Any) -> Any:
    if name in _DURATION_ARGUMENTS and not isinstance(value, str):  # A string is a template.
        return timedelta(seconds=value)
    if name.endswith("notifiers"):
        return [_build_notifier(notifier) for notifier in value]
    if name == "params":
        return {field: Param(**schema) for field, schema in value.items()}
    if name == "groups":
        return [Group(**_decode_arguments(group)) for group in value]
    if name == "escalation":
        return [EscalationStep(**_decode_arguments(step)) for step in value]
    return value


def _build_notifier(description: Mapping[str, Any]) -> Any:
    arguments = dict(description)
    kind = arguments.pop("type", None)
    if kind not in _NOTIFIERS:
        raise ValueError(
            f"Unknown notifier type {kind!r}{format_suggestion(kind, _NOTIFIERS, list_choices=True)}"
        )
    notifier_class = pkgutil.resolve_name(f"airflow_handoff.notifications.{_NOTIFIERS[kind]}")
    return notifier_class(**arguments)
