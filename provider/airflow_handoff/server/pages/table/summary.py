"""The summary of a user's own changes before they count."""

from __future__ import annotations

from typing import Any

from airflow_handoff.hitl.fields import display
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.tables.sums import describe_skipped
from airflow_handoff.server.pages.drafts.form_input import Entered
from airflow_handoff.server.pages.request.receipt import describe_released_rows
from airflow_handoff.server.pages.table import bulk, change_groups, selection, sums, typos
from airflow_handoff.server.pages.table.index import Rows, TableIndex


def of(user_input: Entered, user: Respondent) -> dict[str, Any]:
    """Return the content of the summary."""
    state = user_input.request.state
    form = user_input.form
    fields = display.changes(form.fields, display.defaults(form.fields), user_input.values, form.formats)
    table = _table(user_input, user_input.table) if user_input.table else {}
    is_changed = bool(fields or table.get("groups") or user_input.applied.errors or form.errors())
    cancelled_approvers = []
    if state is not None and is_changed and not user_input.rejects:
        own_vote = state.vote_of(user)
        cancelled_approvers = [
            vote.counts_for.name for vote in state.votes if vote.approved and vote is not own_vote
        ]
    return {
        **table,
        "option": user_input.options[0],
        "rejects": user_input.rejects,
        "fields": fields,
        "is_changed": is_changed,
        "cancels": cancelled_approvers,
        "hidden": [*form.inputs(), *selection.carried(user_input.sent)],
    }


def _table(user_input: Entered, table: TableIndex) -> dict[str, Any]:
    """Describe the user's changes to the rows and the sums, and add the inputs for reasons to the draft."""
    patch = user_input.applied.patch
    formats = user_input.form.formats
    requested = Rows(table, Patch())
    before = Rows(table, user_input.current)
    after = Rows(table, patch)
    groups = change_groups.group_changes(table.review.changes(user_input.current, patch), after, formats)
    for group in groups:
        if len(group.rows) > 1:
            group.undo = bulk.undo_button(table, group.step.column, [row.key for row in group.rows])
    content: dict[str, Any] = {
        "groups": groups,
        "released": len(table.review.released_keys(patch)),
        "approved_rows": describe_released_rows(table.review, patch, formats),
    }
    if user_input.rejects:
        return content
    for number, group in enumerate(groups, 1):
        if group.step.action == "excluded":
            group.input = f"why-{number}"
            user_input.draft.reasons[group.input] = [row.key for row in group.rows]
    return content | {
        "withheld_sums": sums.explain_withheld_sums(table),
        "sums": sums.compare_sums(requested, before, after, formats),
        "skipped": describe_skipped(
            sum(total.skipped for total in sums.sum_released_rows(after, range(len(table.keys))))
        ),
        "outdated_sums": sums.list_calculated_sums(table) if user_input.draft.cells else [],
        "typos": [(key, table.review.name(key), text) for key, text in typos.warnings(table, patch)],
        "reasons": user_input.draft.reasons,
    }
