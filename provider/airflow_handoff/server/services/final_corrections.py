"""What the deciding answer has corrected. It does not write the HITL row again, which is then outdated."""

from __future__ import annotations

from pydantic import TypeAdapter, ValidationError

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.presentation.corrections import CorrectedFields, list_corrected_fields
from airflow_handoff.hitl.presentation.result import (
    extract_description,
    get_description,
    render_corrected_body,
)
from airflow_handoff.hitl.question import APPROVE, Vote, drop_comment, to_field_name
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import ShownResult
from airflow_handoff.hitl.tables.correction import build_form_type
from airflow_handoff.hitl.vote_rounds import list_current_votes, list_last_corrections
from airflow_handoff.server.services.audit.outcomes import Outcome
from airflow_handoff.server.services.request import StoredRequest

_COUNT = TypeAdapter(int)
_VOTES = TypeAdapter(list[Vote])


def parse_recorded_result(outcome: Outcome | None) -> ShownResult | None:
    """Return the result that a task has recorded with its outcome. It includes the last correction."""
    try:
        return ShownResult.model_validate((outcome or {}).get("result"))
    except ValidationError:
        return None


def render_final_body(request: StoredRequest, outcome: Outcome | None) -> str | None:
    """Return a body for a closed request, if its own is outdated."""
    result = _find_corrected_result(request, outcome)
    if result is None:
        return None
    if request.state:
        return render_corrected_body(get_description(request.state), result)
    question = request.question
    description = extract_description(question.body or "", result, get_default_values(question.form))
    return render_corrected_body(description, result)


def list_final_corrections(request: StoredRequest, outcome: Outcome | None) -> tuple[CorrectedFields, ...]:
    """Return who has corrected which fields of a closed request."""
    row = request.record.row
    if row is None or not row.fields:
        return ()
    votes = list_current_votes(request.state) if request.state else _parse_last_corrections(outcome or {})
    changes = [
        (vote.respondent.name, list(vote.changed)) for vote in votes if vote.respondent and vote.approved
    ]
    if row.responded_by and _find_corrected_result(request, outcome):
        changes.append((row.responded_by["name"], _list_last_changes(request)))
    return list_corrected_fields(request.question.form, changes)


def _parse_last_corrections(outcome: Outcome) -> list[Vote]:
    try:
        earlier = _VOTES.validate_python(outcome.get("earlier") or ())
        votes = _VOTES.validate_python(outcome.get("votes") or ())
        round_count = _COUNT.validate_python(outcome.get("rounds", 1))
    except ValidationError:
        return []
    return list_last_corrections(earlier, votes, round_count)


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
