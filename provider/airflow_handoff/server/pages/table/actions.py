"""Carry out the buttons that change a user's unsent input, and describe the result. Nothing is sent."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.table import bulk
from airflow_handoff.server.pages.unsent.form_input import FormInput


class ActionResult(NamedTuple):
    """What an action has done, or why it has done nothing."""

    notice: Notice
    is_refused: bool = False


def perform_bulk_action(user_input: FormInput, *, read_only: bool) -> ActionResult | None:
    """Apply an action on all matches, if the form has one."""
    action = user_input.form_data.get("go", "").partition(":")[0]
    if action not in bulk.ACTIONS or user_input.table is None:
        return None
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
        return ActionResult(Notice("bad", "No rows were changed.", str(error), lines), is_refused=True)
    del user_input.draft_result  # Reset the cached property, because the unsent input has changed.
    button = (undo_value, "Undo") if undo_value else None
    return ActionResult(Notice("good", title, "Nothing is sent yet.", button=button))
