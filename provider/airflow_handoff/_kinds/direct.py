"""Support calling ``execute_complete`` outside a running task, as users' unit tests do."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._arguments import forms
from airflow_handoff._request.approvers.assignees import parse_users
from airflow_handoff._request.content import Effect
from airflow_handoff._request.parsing import arguments
from airflow_handoff.hitl.events import extract_answer
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused, validate_answer

if TYPE_CHECKING:
    from airflow_handoff._kinds.operators import RequestTask


def complete_outside_task(task: RequestTask, effect: Effect, event: Mapping[str, Any]) -> Any:
    """Handle *event* like the standard operator, without pushing XComs or suspending.

    :raises ValueError: If the answer is invalid, because there is no request to reopen.
    :raises HumanTimeout: If the event is a timeout.
    """
    if "error" in event:
        task.hitl_summary_extra["error_type"] = event["error_type"]
        task.process_trigger_event_error(dict(event))
    answer = extract_answer(event)
    task.validate_chosen_options(list(answer.chosen_options))
    task.validate_params_input(answer.params_input)
    # Templates may not have been rendered.
    question = Question(
        subject=str(task.subject),
        options=tuple(arguments.to_string_list(task.options)),
        multiple=task.multiple,
        form=task.form,
        assigned_users=parse_users(task.assigned_users),
    )
    key = arguments.validate_approval_key(task.approval_key or task.task_id)
    state = RequestState(approval_key=key, kind=task.kind, question=question)
    if answer.params_input:
        verdict = validate_answer(state, answer)
        if isinstance(verdict, Refused):
            raise ValueError(" ".join(verdict.reasons))
    result = {
        "chosen_options": list(answer.chosen_options),
        "params_input": answer.params_input,
        "responded_at": event.get("responded_at"),
        "responded_by_user": event.get("responded_by_user"),
    }
    if "timedout" in event:
        result["timedout"] = event["timedout"]
    responded_at = answer.responded_at.isoformat() if answer.responded_at else None
    task.hitl_summary_extra.update(result, responded_at=responded_at)
    task.params = forms.merge_values(task.params, answer.params_input)
    effect.apply(state, answer, result)
    return result
