"""Describe the request of a waiting task for a test."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

from airflow_handoff._airflow import testruns
from airflow_handoff._airflow.testruns import WaitingTask
from airflow_handoff.hitl.approvers import map_voters_to_delegators
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.presentation.result import (
    ENGLISH,
    get_description,
    has_lone_text,
    render_full_body,
    render_result,
)
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.testing import uploads
from airflow_handoff.testing.script import AskedRequest


def build_request(task: WaitingTask, rounds: int) -> AskedRequest:
    """Return the current request of a task that has asked *rounds* times before."""
    state = RequestState.from_kwargs(task.next_kwargs)
    if state is None:  # Another provider's operator stores no state.
        return _build_request_from_row(task, rounds)
    return _build_request_from_state(task, state, rounds)


def _build_request_from_state(task: WaitingTask, state: RequestState, rounds: int) -> AskedRequest:
    question = state.question
    form: dict[str, dict[str, Any]] = {}
    for name, form_field in question.form.items():
        form[name] = {"schema": form_field.schema, "description": form_field.description}
        if form_field.has_default:
            form[name]["default"] = form_field.value
    review = load_review(task, state)
    attachments = {file.name: testruns.read_request_file(task, file) or b"" for file in state.attachments}
    return AskedRequest(
        task_id=task.task_id,
        map_index=task.map_index,
        iteration=task.iteration,
        approval_key=state.approval_key,
        subject=question.subject,
        body=_read_body(state),
        content=render_full_body(state),
        attachments=uploads.read_uploads(state) | attachments,
        rows=list(review.released.values()) if review else (),
        options=question.options,
        form=form,
        assigned_users=tuple(user.id for user in question.assigned_users),
        try_number=task.try_number,
        round=rounds,
        answers_next=_find_next_voter(state) if question.assigned_users else None,
        refusal=" ".join(state.refused[-1].reasons) if state.refused else None,
    )


def _read_body(state: RequestState) -> str | None:
    """Return the body. If that is the result, a vote may have corrected it since the request opened."""
    result = state.result
    body = state.question.body
    if result is None or not (state.votes and result.edited) or (body or "") == get_description(state):
        return body
    if has_lone_text(result):
        value = json.loads(result.value or "null")
        return str(value if result.markdown else value["value"])
    return render_result(result, ENGLISH, layout=Layout.EXACT)


def _build_request_from_row(task: WaitingTask, rounds: int) -> AskedRequest:
    row = task.row
    fields = {}
    for name, param in (row["params"] or {}).items():
        if not (isinstance(param, dict) and "value" in param):
            param = {"value": param}  # Before Airflow 3.1.3, the standard operators store plain values.
        fields[name] = {
            "schema": param.get("schema") or {},
            "description": param.get("description"),
            "default": param.get("value"),
        }
    return AskedRequest(
        task_id=task.task_id,
        map_index=task.map_index,
        iteration=task.iteration,
        approval_key=task.task_id,
        subject=row["subject"],
        body=row["body"],
        options=tuple(row["options"]),
        form=fields,
        assigned_users=tuple(str(user["id"]) for user in row["assignees"] or ()),
        try_number=task.try_number,
        round=rounds,
    )


def load_review(task: WaitingTask, state: RequestState) -> TableReview | None:
    """Return the table of a request, if it has one."""
    if not state.table:
        return None
    return TableReview.load(state.table, lambda file: testruns.read_request_file(task, file))


def _find_next_voter(state: RequestState) -> str | None:
    """Return an eligible user who has not voted yet."""
    for user, delegator in map_voters_to_delegators(state, datetime.now(UTC)).items():
        if state.find_vote(delegator or user) is None:
            return user.id
    return None
