"""Ask for an approver's word on an outdated total before the answer is saved. This blocks on the database."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.hitl.question import APPROVE, Answer, to_field_name
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import stated_totals
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.tables.stated_totals import OutdatedTotal
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.tasks import graphs


def require_confirmation(record: RequestRecord, state: RequestState, answer: Answer) -> None:
    """Raise if a valid approval leaves a total outdated without confirming that."""
    if APPROVE not in answer.chosen_options:
        return
    outdated = find_outdated_totals(record, state, answer.params_input)
    if reasons := stated_totals.describe_unconfirmed(outdated, state, answer):
        names = list(reasons)
        remedy = (
            f"To confirm, use the request's page or `--keep-total`, or send {names!r} as the field "
            f"{KEEP_TOTALS_KEY!r}."
        )
        text = " ".join((*reasons.values(), remedy))
        raise ApiError(400, text, code="outdated_total", reasons=list(reasons.values()), totals=names)


def find_outdated_totals(
    record: RequestRecord, state: RequestState, values: Mapping[str, Any]
) -> list[OutdatedTotal]:
    """Return the totals that these form values leave outdated, among those that the task has recorded."""
    if state.result is None or not state.result.totals:
        return []
    values = {**get_default_values(state.question.form), **values}
    fields = {key: values[to_field_name(key)] for key in state.result.edited if to_field_name(key) in values}
    table = state.table
    patch = Patch.from_form_values(values)
    if (
        table
        and table.field
        and patch != Patch()
        and (review := request_files.load_table_review(record, table))
    ):
        fields[table.field] = [
            review.before[key]
            if review.before and key in patch.excluded
            else review.get_patched_row(key, patch)
            for key in review.list_released_keys(patch)
        ]
    outdated = stated_totals.find_outdated_totals(state.result.totals, fields)
    return [] if outdated and _is_silenced(record) else outdated


def list_totals_from_task(state: RequestState) -> list[str]:
    """Return the totals that the task has found outdated. Only it knows the values of a calculated column."""
    return list(dict.fromkeys(name for refusal in state.refused for name in refusal.totals))


def may_need_confirmation(state: RequestState) -> bool:
    """Return whether an approval without changes may have to confirm a total, as an earlier one had to."""
    is_kept = any(vote.kept_totals for vote in (*state.votes, *state.earlier))
    return is_kept or bool(list_totals_from_task(state))


def _is_silenced(record: RequestRecord) -> bool:
    """The Dag may have got ``ignore_findings`` since the request opened."""
    graph = graphs.read_graph(record.dag_id, None)
    node = graph.nodes.get(record.task_id) if graph else None
    return node is not None and node.rules.keeps_totals
