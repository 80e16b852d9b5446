"""Work out from its arguments what a request does at its deadline."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff._lint.tasks import RequestTask
from airflow_handoff._request.arguments import is_literal, to_string_list
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.hitl.question import APPROVE, REJECT


class TimeoutAction(NamedTuple):
    """The state that the task gets, or the options that are chosen. Without either, only the run can tell."""

    state: str | None = None
    options: tuple[str, ...] = ()


_ACTIONS = {
    "fail": TimeoutAction("failed"),
    "skip": TimeoutAction("skipped"),
    "reject": TimeoutAction(options=(REJECT,)),
    "auto_approve": TimeoutAction(options=(APPROVE,)),
}


def find_timeout_action(request: RequestTask) -> TimeoutAction | None:
    """Return what a timeout does, or ``None`` if the request has no deadline."""
    if request.read_question_argument("response_timeout") is None:
        return None
    on_timeout = request.arguments.get("on_timeout")
    defaults = request.read_question_argument("defaults")
    # A function that asks can catch the timeout.
    if not is_literal([on_timeout, defaults]) or request.decorator_name == "@task.asking":
        return TimeoutAction()
    if on_timeout in _ACTIONS:
        return _ACTIONS[on_timeout]
    if request.kind == "entry" and request.arguments.get("options") is None:  # It is mapped.
        defaults = defaults or ["OK"]
    if not defaults:
        return _ACTIONS["fail"]
    action = TimeoutAction(options=tuple(to_string_list(defaults)))
    if request.is_standard or (request.kind == "approval" and action.options == (REJECT,)):
        return action
    return _check_form_defaults(request, action)


def _check_form_defaults(request: RequestTask, action: TimeoutAction) -> TimeoutAction:
    """Return *action* if every form field has a default. Otherwise the timeout fails the task."""
    task = request.task
    has_mapped_form = isinstance(task, MappedOperator) and (task.params or request.arguments.get("form"))
    if has_mapped_form or request.is_computed("form"):
        return TimeoutAction()
    fields = getattr(task, "form", {}).values()
    return action if all(field.has_default for field in fields) else _ACTIONS["fail"]
