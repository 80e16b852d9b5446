"""Approvals in native Dags that Handoff's ``ApprovalOperator`` runs."""

from __future__ import annotations

from datetime import timedelta

from airflow_handoff_sdk.dags import _TASK_OPTIONS, Node, Param, task
from airflow_handoff_sdk.jsonsafe import check
from airflow_handoff_sdk.outcomes import Fail

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def approval(task_id: str, *, subject: str, value: Node | None = None, **arguments: Any) -> Node:
    """Add an approval task to the Dag that is being defined. It requires Handoff's ``ExecutableCoordinator``.

    :param subject: a Jinja template.
    :param value: a task whose result is shown to the approvers. The approval returns exactly that value once
        it is approved, so pass the approval to the tasks that use it.
    :param arguments: task options and arguments of ``ApprovalOperator``. Groups, escalation steps and
        notifiers are dicts, such as ``{"type": "email"}``. An invalid policy is an import error in Airflow.
    """
    settings = {name: arguments.pop(name) for name in _TASK_OPTIONS if name in arguments}
    if arguments.get("params"):
        fields = arguments["params"].items()
        arguments["params"] = {
            name: each if isinstance(each, Param) else Param(each) for name, each in fields
        }
    node: Node = task(task_id=task_id, **settings)(_fail_without_coordinator)()
    if value is not None:
        if not isinstance(value, Node):
            raise TypeError(
                f"the value of the approval {task_id!r} must be a task, got {type(value).__name__}"
            )
        arguments["value_of"] = value.task_id
        value >> node
    node.plan.approvals[node.task_id] = check(_to_json_value({"subject": subject, **arguments}), task_id)
    return node


def _fail_without_coordinator() -> None:
    raise Fail(
        "An approval policy requires Handoff's ExecutableCoordinator and an up-to-date bundle manifest."
    )


def _to_json_value(value: Any) -> Any:
    if isinstance(value, Param):
        field = {"default": value.default, "description": value.description}
        return {**value.schema, **{key: item for key, item in field.items() if item is not None}}
    if isinstance(value, dict):
        return {key: _to_json_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_to_json_value(item) for item in value]
    return value.total_seconds() if isinstance(value, timedelta) else value
