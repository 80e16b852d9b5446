"""The changes of earlier approvers, and the summary of a user's own changes before they count."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff.hitl import authors
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.display import Change
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.text import cut
from airflow_handoff.server.pages.entered import Entered
from airflow_handoff.server.services import audit


def field_corrections(state: RequestState, formats: Formats) -> Iterator[tuple[str, Change]]:
    """Yield how the form's values differ from the requested ones, each with who changed it last."""
    for one in authors.in_form(state, audit.masked):
        yield one.by or "", one.shown(formats)


def row_corrections(state: RequestState, review: Review, formats: Formats) -> Iterator[tuple[str, Change]]:
    """Like :func:`field_corrections`, for the rows of a table. Changes that were reverted come first."""
    for one in (*authors.reverted_in_table(state, review), *authors.in_table(state, review)):
        yield one.by or "", one.shown(formats)


def of(entered: Entered, user: Respondent) -> dict[str, Any]:
    """Return the content of the summary."""
    state, form, review = entered.request.state, entered.form, entered.review
    patch, errors = entered.applied
    fields = display.changes(form.fields, display.defaults(form.fields), entered.values, form.formats)
    rows = _changed_rows(entered, review) if review else {}
    is_changed = bool(fields or rows or errors or entered.form.errors())
    own = state.vote_of(user) if state else None
    others = [vote for vote in (state.votes if state else ()) if vote.approved and vote is not own]
    view = [
        (name, entered.sent[name])
        for name in ("q", "searched", "sort", "filter", "page")
        if name in entered.sent
    ]
    return {
        "option": entered.options[0],
        "rejects": entered.rejects,
        "fields": fields,
        "rows": rows,
        "is_changed": is_changed,
        "released": len(review.released_keys(patch)) if review else None,
        "cancels": [vote.counts_for.name for vote in others if is_changed and not entered.rejects],
        "hidden": [*form.inputs(), *view],
    }


def _changed_rows(entered: Entered, review: Review) -> dict[str, dict[str, Any]]:
    """Describe each row that the user has changed, and add the inputs for reasons to the draft."""
    patch, formats, rows = entered.applied[0], entered.form.formats, dict[str, dict[str, Any]]()
    for change in review.changes(entered.current, patch):
        key = change.key
        row = rows.setdefault(
            key, {"name": review.name(key), "cells": [], "is_excluded": key in patch.excluded}
        )
        row["about"] = _about(review, key, formats)
        if change.column is not None:
            row["cells"].append(change.shown(formats)._replace(label=review.labels[change.column], path=()))
        elif change.after is None:
            row["is_included"] = True
        elif not entered.rejects:
            row["input"], row["reason"] = f"why-{len(rows)}", change.after
            entered.draft.reasons[row["input"]] = key
    return rows


def _about(review: Review, key: str, formats: Formats) -> str:
    """Return the first cells of a row after its key, by which users recognize it."""
    row: Mapping[str, Any] = review.row(key, Patch())
    names = [name for name in review.columns if name != review.table.key and row.get(name) not in (None, "")]
    return " · ".join(cut(review.text(name, row[name], formats), 40) for name in names[:2])
