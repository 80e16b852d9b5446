"""Divide the matches into pages.

A page starts after the rows that the user has passed, not at a number. A correction can move a row or
remove it from the matches, and Next must still show the first row that was not shown yet.
"""

from __future__ import annotations

from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.table import rowsets
from airflow_handoff.server.pages.table.selection import Selection


class Paging:
    """The page that a form asks for.

    :param focus: The position of a row that the page must have.
    """

    def __init__(self, selection: Selection, sent: forms.Sent, size: int, focus: int | None = None) -> None:
        matches = selection.matches
        action = sent.get("go", "")
        table_rows = len(selection.rows.index.keys)
        passed: set[int] = set()
        starts_over = focus is not None or action.partition(":")[0] in ("filter", "apply")
        if not starts_over and sent.get("selection") == selection.fingerprint:
            passed.update(rowsets.decode(sent.get("passed", ""), table_rows))
            if action == "next":
                passed.update(rowsets.decode(sent.get("shown", ""), table_rows))
        ordered = [position for position in matches if position in passed]
        first = len(ordered)
        ordered += [position for position in matches if position not in passed]
        if focus is not None and focus in ordered:
            first = ordered.index(focus) // size * size
        elif action == "previous" or first == len(ordered):
            first = max(first - size, 0)
        self.total = len(ordered)
        self.first = first
        self.positions = ordered[first : first + size]
        self.last = first + len(self.positions)
        #: The hidden fields of the page.
        self.inputs = [
            ("selection", selection.fingerprint),
            ("passed", rowsets.encode(ordered[:first])),
            ("shown", rowsets.encode(self.positions)),
            ("counted", rowsets.encode(matches)),
        ]
