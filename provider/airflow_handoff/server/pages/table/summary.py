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


def of(entered: Entered, user: Respondent) -> dict[str, Any]:
    """Return the content of the summary."""
    state = entered.request.state
    form = entered.form
    fields = display.changes(form.fields, display.defaults(form.fields), entered.values, form.formats)
    table = _table(entered, entered.table) if entered.table else {}
    is_changed = bool(fields or table.get("groups") or entered.applied[1] or form.errors())
    own = state.vote_of(user) if state else None
    others = [vote for vote in (state.votes if state else ()) if vote.approved and vote is not own]
    return {
        **table,
        "option": entered.options[0],
        "rejects": entered.rejects,
        "fields": fields,
        "is_changed": is_changed,
        "cancels": [vote.counts_for.name for vote in others if is_changed and not entered.rejects],
        "hidden": [*form.inputs(), *selection.carried(entered.sent)],
    }


def _table(entered: Entered, table: TableIndex) -> dict[str, Any]:
    """Describe the user's changes to the rows and the sums, and add the inputs for reasons to the draft."""
    patch = entered.applied[0]
    formats = entered.form.formats
    requested, before, after = (Rows(table, one) for one in (Patch(), entered.current, patch))
    groups = change_groups.group_changes(table.review.changes(entered.current, patch), after, formats)
    for group in groups:
        if len(group.rows) > 1:
            group.undo = bulk.undo_button(table, group.step.column, [row.key for row in group.rows])
    content: dict[str, Any] = {
        "groups": groups,
        "released": len(table.review.released_keys(patch)),
        "approved_rows": describe_released_rows(table.review, patch, formats),
    }
    if entered.rejects:
        return content
    for number, group in enumerate(groups, 1):
        if group.step.action == "excluded":
            group.input = f"why-{number}"
            entered.draft.reasons[group.input] = [row.key for row in group.rows]
    return content | {
        "withheld_sums": sums.explain_withheld_sums(table),
        "sums": sums.compare_sums(requested, before, after, formats),
        "skipped": describe_skipped(
            sum(total.skipped for total in sums.sum_released_rows(after, range(len(table.keys))))
        ),
        "outdated_sums": sums.list_calculated_sums(table) if entered.draft.cells else [],
        "typos": [(key, table.review.name(key), text) for key, text in typos.warnings(table, patch)],
        "reasons": entered.draft.reasons,
    }
