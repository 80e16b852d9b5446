"""Carry out the buttons that change a user's draft, and describe the result. Nothing is sent."""

from __future__ import annotations

from typing import Any

from airflow_handoff.server.pages.drafts.form_input import Entered
from airflow_handoff.server.pages.table import bulk


def perform(entered: Entered, *, read_only: bool) -> dict[str, Any]:
    """Apply an action on all matches, if the form has one. Return the content for the page."""
    action = entered.sent.get("go", "").partition(":")[0]
    if action not in bulk.ACTIONS or entered.table is None:
        return {}
    try:
        if read_only:
            raise bulk.NotApplied("You cannot answer this request.")
        if not entered.is_current:
            raise bulk.NotApplied(
                "The request changed after you opened it. Check the matches, and try again."
            )
        actions = bulk.Bulk(
            entered.table,
            entered.form.formats,
            entered.draft,
            entered.current,
            entered.applied[0],
            entered.values,
        )
        title, undo = actions.perform(entered.sent)
    except bulk.NotApplied as error:
        lines = [(line, "") for line in entered.conflicts]
        notice = {"kind": "bad", "title": "No rows were changed.", "text": str(error), "lines": lines}
        return {
            "notice": notice,
            "http_status": 400 if entered.is_current else 409,
            "is_action_refused": True,
        }
    del entered.applied
    button = (undo, "Undo") if undo else None
    return {"notice": {"kind": "good", "title": title, "text": "Nothing is sent yet.", "button": button}}


def restored(entered: Entered) -> dict[str, Any]:
    """Announce the changes that the browser has kept."""
    lines = [(line, "") for line in entered.conflicts]
    if not entered.draft and not entered.form.edits():
        notice = {"kind": "bad", "title": "Your unsent changes were not restored.", "lines": lines}
        return {"notice": notice | {"text": "The request has changed since you made them."}} if lines else {}
    text = "They count only after you approve."
    if not entered.is_current:
        text = f"The request has changed since you made them, so review it again. {text}"
    title = (
        "Your unsent changes were restored, except for these."
        if lines
        else "Your unsent changes were restored."
    )
    button = ("discard", "Discard them")
    return {"notice": {"kind": "warning", "title": title, "text": text, "lines": lines, "button": button}}
