"""What the deciding answer has corrected. It does not write the HITL row again, which is then outdated."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import TypeAdapter, ValidationError

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields.display import get_default_values
from airflow_handoff.hitl.presentation.corrections import CorrectedFields, list_corrected_fields
from airflow_handoff.hitl.presentation.result import get_description, render_corrected_body
from airflow_handoff.hitl.question import APPROVE, Vote, drop_comment, to_field_name
from airflow_handoff.hitl.state import ShownResult
from airflow_handoff.hitl.tables.correction import build_form_type
from airflow_handoff.hitl.votes import list_current_votes
from airflow_handoff.server.services.audit import snapshots
from airflow_handoff.server.services.lists.runs import Outcome
from airflow_handoff.server.services.request import StoredRequest

_VOTES = TypeAdapter(list[Vote])


def parse_recorded_result(outcome: Outcome | None) -> ShownResult | None:
    """Return the result that a task has recorded with its outcome. It includes the last correction."""
    try:
        return ShownResult.model_validate((outcome or {}).get("result"))
    except ValidationError:
        return None


def read_final_bodies(requests: Sequence[StoredRequest], outcomes: Mapping[str, Outcome]) -> dict[str, str]:
    """Return a body for each closed request whose own is outdated, by attempt ID. Blocks on the database."""
    bodies = {}
    without_description = []
    for request in requests:
        ti_id = request.record.ti_id
        result = _find_corrected_result(request, outcomes.get(ti_id))
        if result is None:
            continue
        if request.state:
            bodies[ti_id] = render_corrected_body(get_description(request.state), result)
        elif result.is_private:
            without_description.append((request, result))
        else:
            bodies[ti_id] = render_corrected_body(result.notice, result)
    if without_description:
        descriptions = _read_recorded_descriptions([request for request, _ in without_description])
        for request, result in without_description:
            ti_id = request.record.ti_id
            bodies[ti_id] = render_corrected_body(descriptions.get(ti_id, ""), result)
    return bodies


def list_final_corrections(request: StoredRequest, outcome: Outcome | None) -> tuple[CorrectedFields, ...]:
    """Return who has corrected which fields of a closed request."""
    row = request.record.row
    if row is None or not row.fields:
        return ()
    votes = list_current_votes(request.state) if request.state else _parse_last_round(outcome or {})
    changes = [
        (vote.respondent.name, list(vote.changed)) for vote in votes if vote.respondent and vote.approved
    ]
    if row.responded_by and _find_corrected_result(request, outcome):
        changes.append((row.responded_by["name"], _list_last_changes(request)))
    return list_corrected_fields(request.question.form, changes)


def _parse_last_round(outcome: Outcome) -> list[Vote]:
    """Votes do not record their round, but each earlier round has ended with a rejection."""
    try:
        earlier = _VOTES.validate_python(outcome.get("earlier") or ())
        votes = _VOTES.validate_python(outcome.get("votes") or ())
    except ValidationError:
        return []
    if outcome.get("rounds", 1) != 1:
        round_start = max((number for number, vote in enumerate(earlier, 1) if not vote.approved), default=0)
        earlier = earlier[round_start:]
    return [*earlier, *votes]


def _find_corrected_result(request: StoredRequest, outcome: Outcome | None) -> ShownResult | None:
    """Return the result if the approval in the HITL row has changed it."""
    result = parse_recorded_result(outcome)
    if result is None and request.state and request.state.result:
        result = request.state.result.model_copy(update={"is_outdated": True})
    if result is None:
        return None
    correction_fields = {*map(to_field_name, result.edited), *PATCH_FIELDS}
    return None if correction_fields.isdisjoint(_list_last_changes(request)) else result


def _list_last_changes(request: StoredRequest) -> list[str]:
    row = request.record.row
    if row is None or row.chosen_options != (APPROVE,):
        return []
    form = request.question.form
    form_type = build_form_type(form)
    return [
        name
        for name, value in drop_comment(get_default_values(form)).items()
        if not form_type.get_member_type(name).are_equal(value, row.params_input.get(name, value))
    ]


def _read_recorded_descriptions(requests: Sequence[StoredRequest]) -> dict[str | None, str]:
    tasks = [request.task_key[:4] for request in requests]
    log_entries = audit_log.read_task_entries(tasks, (Event.OUTCOME,))
    return {
        entry.details.ti_id: snapshots.get_description(entry.details.question)
        for entry in audit_log.filter_by_kind(log_entries, entries.Outcome)
        if entry.details.question
    }
