"""The changes that a user means to make. This model shares no code with the pages."""

from __future__ import annotations

import copy


class Intentions:
    """Invoices by number. The extra cell ``reason`` is ``None`` unless the row is excluded."""

    def __init__(self, rows):
        self.proposed = {row["number"]: {**row, "reason": None} for row in rows}
        self.discard()

    def discard(self):
        """Give up all changes."""
        self.rows = copy.deepcopy(self.proposed)
        self._undoable = {}

    def change(self, key, column, value):
        """Change one cell. Undoing an earlier action must not affect it."""
        self.rows[key][column] = value
        self._undoable.pop((key, column), None)

    def change_all(self, keys, column, value):
        """Change a column in several rows, as one action."""
        self._undoable = {(key, column): self.rows[key][column] for key in keys}
        for key in keys:
            self.rows[key][column] = value

    def undo(self):
        """Take back the last action."""
        for (key, column), value in self._undoable.items():
            self.rows[key][column] = value
        self._undoable = {}

    @property
    def reasons(self):
        """The reason for each excluded row. It is empty if she has not given one yet."""
        return {key: row["reason"] for key, row in self.rows.items() if row["reason"] is not None}

    @property
    def corrections(self):
        """The key, the column and the new value of each corrected cell that is released."""
        return {
            (key, column, str(value))
            for key, row in self.rows.items()
            for column, value in row.items()
            if row["reason"] is None and value != self.proposed[key][column]
        }

    @property
    def released(self):
        """The rows that an approval must release."""
        included = [row for row in self.rows.values() if row["reason"] is None]
        return [{column: row[column] for column in row if column != "reason"} for row in included]
