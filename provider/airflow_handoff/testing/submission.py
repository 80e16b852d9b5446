"""Send a scripted answer to the API server, as its user would."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow.testruns import CallRefused, WaitingTask
from airflow_handoff._airflow.testserver import get_api_server
from airflow_handoff.hitl.delivery.callback import CALLBACK_RESPONDENT
from airflow_handoff.hitl.question import COMMENT, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.review import CHANGES, EXCLUDED, Patch, format_row_key
from airflow_handoff.testing import uploads
from airflow_handoff.testing.asked import load_review
from airflow_handoff.testing.script import DEFAULT_USER, AnswerNotAccepted, AskedRequest, ScriptedAnswer

_TOO_EARLY = 425
_MAX_LISTED_KEYS = 5


class AnswerRefused(Exception):
    """The API server has refused an answer, for this reason."""


class AnswerDelayed(AnswerRefused):
    """The answer must be sent again after its task has run."""


def get_respondent(request: AskedRequest, answer: ScriptedAnswer) -> Respondent:
    """Return the user who gives an answer."""
    return Respondent.from_value(answer.by or next(iter(request.assigned_users), DEFAULT_USER))


def submit_answer(task: WaitingTask, request: AskedRequest, answer: ScriptedAnswer) -> None:
    """Send an answer.

    :raises AnswerRefused: If it was not saved.
    :raises AnswerNotAccepted: If it cannot be sent.
    """
    user = get_respondent(request, answer)
    values = _convert_form_values(answer)
    if user.id == CALLBACK_RESPONDENT.id:
        # An Op needs no signature, and so no secret key.
        _post(task, CALLBACK_RESPONDENT, f"callbacks/{quote(request.approval_key)}", role="OP", json=values)
        return
    defaults = {name: spec["default"] for name, spec in request.form.items() if "default" in spec}
    values = defaults | values
    body: dict[str, Any] = {"options": answer.options, "final": answer.final}
    state = RequestState.from_kwargs(task.next_kwargs)
    if state is not None:
        body |= {"digest": state.digest, "try_number": task.try_number}
        try:
            values = uploads.upload_paths(state, values, functools.partial(_upload_file, task, user))
        except OSError as error:
            raise AnswerNotAccepted(
                f"The answer {answer} names a file that cannot be read: {error}"
            ) from None
    if answer.comment:
        values[COMMENT] = answer.comment
    values |= _merge_patch_values(values, answer)
    try:
        _post(task, user, f"answer/{quote(task.task_id)}", json={**body, "data": values})
    except AnswerRefused as refusal:
        if state is not None and (hint := _suggest_row_keys(task, state, answer)):
            raise AnswerRefused(f"{refusal} {hint}") from None
        raise


def _post(task: WaitingTask, user: Respondent, path: str, **request: Any) -> Any:
    query = {"map_index": task.map_index, **request.pop("params", {})}
    if task.iteration is not None:
        query["iteration"] = task.iteration
    reply = get_api_server().post(user.model_dump(), f"{task.run.path}/{path}", params=query, **request)
    if reply.is_server_error:
        raise CallRefused(f"The API server failed on the answer to {task.task_id!r}: {reply.text}")
    if reply.status_code == _TOO_EARLY:
        raise AnswerDelayed(reply.json()["detail"])
    if reply.is_error:
        raise AnswerRefused(reply.json()["detail"])
    return reply.json()


def _upload_file(task: WaitingTask, user: Respondent, field: str, file: Path) -> Any:
    return _post(
        task,
        user,
        f"requests/{quote(task.task_id)}/uploads",
        params={"field": field, "name": file.name},
        headers={"content-type": "application/octet-stream"},
        content=file.read_bytes(),
    )


def _format_key(key: object) -> str:
    """Return the text that names a row. A tuple has one value for each key column."""
    values = key if isinstance(key, tuple) else (key,)
    return format_row_key(to_jsonable_python(values))


def _suggest_row_keys(task: WaitingTask, state: RequestState, answer: ScriptedAnswer) -> str:
    """Return a sentence with valid keys, if the answer names a row that the table does not have."""
    named_keys = set(map(_format_key, (*answer.changes, *answer.exclude)))
    review = load_review(task, state) if named_keys else None
    if review is None or named_keys <= set(review.keys):
        return ""
    listed_keys = ", ".join(map(repr, review.keys[:_MAX_LISTED_KEYS]))
    return f"Valid keys include {listed_keys}." if listed_keys else "The table has no rows."


def _merge_patch_values(values: Mapping[str, Any], answer: ScriptedAnswer) -> dict[str, Any]:
    """Add an answer's changes and exclusions to the patch in *values*."""
    patch = Patch.from_form_values(values)
    changes = dict(patch.changes)
    for key, cells in answer.changes.items():
        key = _format_key(key)
        changes[key] = {**changes.get(key, {}), **to_jsonable_python(cells)}
    reasons = {_format_key(key): reason for key, reason in answer.exclude.items()}
    excluded = {key: reason for key, reason in {**patch.excluded, **reasons}.items() if reason is not None}
    scripted_fields = {CHANGES: answer.changes, EXCLUDED: answer.exclude}
    return Patch(changes, excluded).to_form_values([name for name, value in scripted_fields.items() if value])


def _convert_form_values(answer: ScriptedAnswer) -> dict[str, Any]:
    """Return the form values as JSON values, which is how a page sends a date or a decimal."""
    values = {}
    for name, value in answer.form.items():
        try:
            values[name] = to_jsonable_python(value)
        except ValueError as error:
            raise AnswerNotAccepted(f"The answer {answer} has no JSON value for {name!r}: {error}") from None
    return values
