"""Carry out the buttons that change a user's unsent input, and describe the result. Nothing is sent."""

from __future__ import annotations

from typing import Any

from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.table import bulk
from airflow_handoff.server.pages.unsent.form_input import FormInput


def perform_bulk_action(user_input: FormInput, *, read_only: bool) -> dict[str, Any]:
    """Apply an action on all matches, if the form has one. Return the content for the page."""
    action = user_input.form_data.get("go", "").partition(":")[0]
    if action not in bulk.ACTIONS or user_input.table is None:
        return {}
    try:
        if read_only:
            raise bulk.BulkActionError("You cannot answer this request.")
        if not user_input.is_current:
            raise bulk.BulkActionError(
                "The request changed after you opened it. Check the matches, and try again."
            )
        editor = bulk.BulkEditor(
            user_input.table,
            user_input.form.formats,
            user_input.draft,
            user_input.current_patch,
            user_input.draft_result.patch,
            user_input.values,
        )
        title, undo_value = editor.perform_action(user_input.form_data)
    except bulk.BulkActionError as error:
        lines = [(line, "") for line in user_input.conflicts]
        notice = Notice("bad", "No rows were changed.", str(error), lines)
        return {
            "notice": notice,
            "http_status": 400 if user_input.is_current else 409,
            "is_action_refused": True,
        }
    del user_input.draft_result  # Reset the cached property, because the unsent input has changed.
    button = (undo_value, "Undo") if undo_value else None
    return {"notice": Notice("good", title, "Nothing is sent yet.", button=button)}
