"""The changes of earlier approvers, and the summary of a user's own changes before they count."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.display import Change
from airflow_handoff.hitl.question import PATCH_FIELDS, Respondent
from airflow_handoff.hitl.review import Patch, Review, RowChange, authors
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.text import cut
from airflow_handoff.hitl.votes import current_votes
from airflow_handoff.server.pages.entered import Entered
from airflow_handoff.server.services import audit


def field_corrections(state: RequestState, formats: Formats) -> Iterator[tuple[str, Change]]:
    """Yield how the form's values differ from the requested ones, each with who changed it last."""
    votes = [vote for vote in current_votes(state) if vote.changed]
    form = {
        name: one for name, one in state.question.form.items() if not (state.table and name in PATCH_FIELDS)
    }
    by: dict[tuple[str, str], str] = {}
    for vote in votes:
        before, after = (
            {name: one[side] for name, one in vote.changed.items() if name in form} for side in (0, 1)
        )
        who = (vote.respondent or vote.counts_for).name
        by |= {
            (one.label.rpartition(", ")[2], one.after): who
            for one in display.changes(form, before, after, formats, audit.masked)
        }
    original = display.original_values(form, votes)
    for change in (
        display.changes(form, original, display.defaults(form), formats, audit.masked) if votes else ()
    ):
        yield by.get((change.label.rpartition(", ")[2], change.after), votes[-1].counts_for.name), change


def row_corrections(state: RequestState, review: Review, formats: Formats) -> Iterator[tuple[str, Change]]:
    """Like :func:`field_corrections`, for the rows of a table. Changes that were reverted come first."""
    by, reverted = authors((*state.earlier, *state.votes)), dict[tuple[Any, ...], tuple[str, RowChange]]()
    for vote in current_votes(state):
        old, new = (Patch.of({name: pair[side] for name, pair in vote.changed.items()}) for side in (0, 1))
        reverted |= {
            one[:2]: ((vote.respondent or vote.counts_for).name, one) for one in review.changes(old, new)
        }
    net = {
        one[:2]: (by.get(one[:2], ""), one)
        for one in review.changes(Patch(), Patch.of(display.defaults(state.question.form)))
    }
    for who, change in (*(one for place, one in reverted.items() if place not in net), *net.values()):
        yield who, review.described(change, formats)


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
            row["cells"].append(
                review.described(change, formats)._replace(label=review.labels[change.column], path=())
            )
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
