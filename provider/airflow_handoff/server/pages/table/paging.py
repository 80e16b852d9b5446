"""Divide the matches into pages.

A page starts after the rows that the user has passed, not at a number. A correction can move a row or
remove it from the matches, and Next must still show the first row that was not shown yet.
"""

from __future__ import annotations

from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.table import rowsets
from airflow_handoff.server.pages.table.selection import RowSelection


class Paging:
    """The page that a form asks for.

    :param focus: The position of a row that the page must have.
    """

    def __init__(
        self, selection: RowSelection, form_data: forms.FormData, page_size: int, focus: int | None = None
    ) -> None:
        matches = selection.matches
        action = form_data.get("go", "")
        row_count = len(selection.rows.index.keys)
        passed_positions: set[int] = set()
        starts_over = focus is not None or action.partition(":")[0] in ("filter", "apply")
        if not starts_over and form_data.get("selection") == selection.fingerprint:
            passed_positions.update(rowsets.decode_positions(form_data.get("passed", ""), row_count))
            if action == "next":
                passed_positions.update(rowsets.decode_positions(form_data.get("shown", ""), row_count))
        ordered_positions = [position for position in matches if position in passed_positions]
        first = len(ordered_positions)
        ordered_positions += [position for position in matches if position not in passed_positions]
        if focus is not None and focus in ordered_positions:
            first = ordered_positions.index(focus) // page_size * page_size
        elif action == "previous" or first == len(ordered_positions):
            first = max(first - page_size, 0)
        self.total = len(ordered_positions)
        self.first = first
        self.positions = ordered_positions[first : first + page_size]
        self.last = first + len(self.positions)
        #: The hidden fields of the page.
        self.inputs = [
            ("selection", selection.fingerprint),
            ("passed", rowsets.encode_positions(ordered_positions[:first])),
            ("shown", rowsets.encode_positions(self.positions)),
            ("counted", rowsets.encode_positions(matches)),
        ]
