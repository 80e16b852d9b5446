"""Work out from its arguments what a request does at its deadline."""

from __future__ import annotations

from datetime import timedelta

from airflow_handoff._checks.tasks import RequestTask
from airflow_handoff._request.parsing.arguments import is_literal, parse_relative_timeout, to_string_list
from airflow_handoff.compat.structure import MappedOperator
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.hitl.timeouts import TimeoutAction, decide_timeout_action

#: Without a state and without options, only the run can tell.
_UNKNOWN_ACTION = TimeoutAction()


def has_deadline(request: RequestTask) -> bool:
    """Return whether a request can time out. With a timeout of zero, it waits indefinitely."""
    timeout = request.read_question_argument("response_timeout")
    return timeout is not None and not (isinstance(timeout, timedelta) and not timeout)


def read_duration(request: RequestTask) -> timedelta | None:
    """Return ``response_timeout`` if it is a literal duration."""
    timeout = request.read_question_argument("response_timeout")
    try:
        return parse_relative_timeout(timeout) if is_literal(timeout) else None
    except InvalidQuestion:  # Another check reports it.
        return None


def is_cut_short_by_run(request: RequestTask) -> bool:
    """Return whether ``dagrun_timeout`` always ends the run before the request's own deadline."""
    duration = read_duration(request)
    run_timeout = request.dag.dagrun_timeout
    return bool(duration and run_timeout and run_timeout <= duration)


def predict_timeout_action(request: RequestTask) -> TimeoutAction | None:
    """Return what a timeout does, or ``None`` if the request cannot reach a deadline."""
    if not has_deadline(request) or is_cut_short_by_run(request):
        return None
    on_timeout = request.arguments.get("on_timeout")
    defaults = request.read_question_argument("defaults")
    # A function that asks can catch the timeout.
    if not is_literal([on_timeout, defaults]) or request.decorator_name == "@task.asking":
        return _UNKNOWN_ACTION
    if request.kind == "entry" and request.arguments.get("options") is None:  # It is mapped.
        defaults = defaults or ["OK"]
    action = decide_timeout_action(on_timeout, to_string_list(defaults or ()))
    is_rejection = request.kind == "approval" and action.options == (REJECT,) and not request.is_standard
    if action.options and action.uses_defaults and not is_rejection:
        return _check_form_defaults(request, action)
    return action


def _check_form_defaults(request: RequestTask, action: TimeoutAction) -> TimeoutAction:
    """Return *action* if every form field has a default. Otherwise the timeout fails the task."""
    task = request.task
    if request.is_standard:  # What it does without a value depends on the version of Airflow.
        has_values = all(task.params.get_param(name).has_value for name in task.params)  # type: ignore[union-attr]
        return action if has_values else _UNKNOWN_ACTION
    has_mapped_form = isinstance(task, MappedOperator) and (task.params or request.arguments.get("form"))
    if has_mapped_form or request.is_computed("form"):
        return _UNKNOWN_ACTION
    fields = getattr(task, "form", {}).values()
    return action if all(field.has_default for field in fields) else TimeoutAction("failed")
