"""Apply a patch to a stored table, and check that the outcome is what approvers asked for."""

from __future__ import annotations

import functools
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from airflow_handoff._results import corrections, masking, transport
from airflow_handoff._results.forms import validated
from airflow_handoff._results.tables import table_files
from airflow_handoff._results.tables.rows import SelectedRow
from airflow_handoff._results.tables.table import ResultTable
from airflow_handoff._results.values import build_diff
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.shown_masks import ShownMasks
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import Patch, Row, TableReview, index_rows


@dataclass(frozen=True, eq=False)
class PatchedTable:
    """A stored table with a valid patch.

    :param review: Its rows as approvers see them. They are in the same order as the stored ones.
    """

    table: ResultTable
    review: TableReview
    patch: Patch

    @functools.cached_property
    def _positions(self) -> dict[str, int]:
        return {key: position for position, key in enumerate(self.review.proposed)}

    @functools.cached_property
    def _old_positions(self) -> dict[str, int]:
        return {key: position for position, key in enumerate(self.review.before or ())}

    @functools.cached_property
    def _selection(self) -> list[SelectedRow]:
        selection = []
        for key in self.review.list_released_keys(self.patch):
            position = self._positions.get(key)
            if key in self.patch.excluded:
                selection.append(SelectedRow(key, position, self._old_positions[key], cells={}))
            else:
                selection.append(
                    SelectedRow(key, position, old_position=None, cells=self.patch.changes.get(key, {}))
                )
        return selection

    def build_rows(self) -> Any:
        """Return the rows that the patch releases, as a list, a tuple or a DataFrame.

        :raises ValueError: If a row does not accept a correction.
        """
        return self.table.rows.select_rows(self._selection, self.table.old_rows)

    def read_back(self, rows: Sequence[Any]) -> list[Any]:
        """Return the patched rows as a task reads them. Unchanged rows were checked before asking."""
        received_rows = list(rows)
        for position, selected in enumerate(self._selection):
            if selected.cells or selected.old_position is not None:
                received_rows[position] = transport.read_back_and_verify(
                    rows[position], f"row {selected.key!r}"
                )
        return received_rows

    def verify_released_rows(self, rows: Any, result: Any, received: Any) -> dict[str, Row]:
        """Return the released rows as JSON values, under the keys of the patch.

        :param rows: The value of :meth:`build_rows`.
        :param result: The whole result with these rows. A downstream task receives it as *received*.
        :raises ValueError: If it has other rows or columns, or has lost a correction.
        """
        released = self.table.find_released_rows(received).json
        if len(released) != len(self._selection):
            raise ValueError(
                f"the result's model would change the number of rows from {len(self._selection):,} to "
                f"{len(released):,}."
            )
        # Only the validators of a model or a dataclass around the rows can have changed them again.
        if self.table.field is None or isinstance(result, Mapping):
            by_key = self._match_by_key(released, released)
        elif self.table.key_columns:
            by_key = self._match_by_key(self.table.rows.wrap_released(rows).json, released)
        else:
            by_key = self._match_by_number(rows, self.table.find_released_rows(result).value, released)
        for selected in self._selection:
            if selected.cells:
                self._check_correction(selected, by_key[selected.key])
        return by_key

    def _match_by_key(self, expected: Sequence[Row], released: Sequence[Row]) -> dict[str, Row]:
        """Match rows by their current key. A model may sort its rows, or compute their key."""
        keys = [selected.key for selected in self._selection]
        by_new_key = dict(zip(index_rows(expected, self.table.key_columns), keys, strict=False))
        if len(by_new_key) < len(keys):
            raise ValueError("the corrections would give two rows the same key.")
        released_by_key = index_rows(released, self.table.key_columns)
        if missing := [key for new_key, key in by_new_key.items() if new_key not in released_by_key]:
            raise ValueError(f"row {missing[0]!r}: the result's model would remove it or change its key.")
        return {by_new_key[new_key]: row for new_key, row in released_by_key.items()}

    def _match_by_number(self, rows: Any, final_rows: Any, released: Sequence[Row]) -> dict[str, Row]:
        """Keep rows at their number, by which later corrections refer to them, even if a model sorts them."""
        if isinstance(rows, list | tuple):
            by_identity = dict(zip(map(id, final_rows), released, strict=True))
            by_content = {dump_sorted_json(row): row for row in released}
            matches = [
                by_identity.get(id(row)) or by_content.get(dump_sorted_json(json_row))
                for row, json_row in zip(rows, self.table.rows.wrap_released(rows).json, strict=True)
            ]
            if None not in matches:
                released = [row for row in matches if row is not None]
        return index_rows(released, columns=())

    def _check_correction(self, selected: SelectedRow, released: Row) -> None:
        stored_row = self._get_stored_row(selected)
        for name, value in selected.cells.items():
            if corrections.is_rounded(value, released.get(name)):
                raise ValueError(f"row {selected.key!r}: column {name!r} cannot hold {value!r} exactly.")
            column_type = self.review.columns[name]
            if corrections.is_lost(column_type, stored_row.get(name), value, released.get(name)):
                raise ValueError(
                    f"row {selected.key!r}: column {name!r}: the correction would be lost, because the old "
                    "value is put back."
                )
            if change := validated.find_change(stored_row.get(name), value, released.get(name), (name,)):
                shown_cells = self._mask_cells(selected, {name: released.get(name)}, not_secret=())
                reason = validated.describe_change(change, shown_cells)
                raise ValueError(f"row {selected.key!r}: column {change.name!r}: {reason}")
        new_columns = [
            name for name in released if name not in self.review.columns and name not in stored_row
        ]
        if new_columns:
            raise ValueError(f"row {selected.key!r}: the correction would add the column {new_columns[0]!r}.")

    def _get_stored_row(self, selected: SelectedRow) -> Row:
        if selected.old_position is not None and self.table.old_rows is not None:
            return self.table.old_rows.json[selected.old_position]
        return self.table.rows.json[self._positions[selected.key]]

    def describe_release(
        self, released: Mapping[str, Row], not_secret: Collection[str]
    ) -> tuple[ShownTable, dict[str, bytes]]:
        """Return the table's description with the *released* rows, and the content of its new files."""
        selection = {selected.key: selected for selected in self._selection}
        rows = {key: self._build_shown_row(selection[key], row, not_secret) for key, row in released.items()}
        contents = {}
        files: dict[str, File | None] = {
            "released": self.review.table.proposed.model_copy(update={"name": table_files.RELEASED}),
            "patch": None,
        }
        if list(rows.values()) != list(self.review.proposed.values()):
            contents[table_files.RELEASED] = table_files.encode_file(list(rows.values()))
            files["released"] = File.from_content(table_files.RELEASED, contents[table_files.RELEASED])
        patch = self._mask_patch(not_secret)
        if patch != Patch():
            contents[table_files.PATCH] = table_files.encode_file(patch.to_form_values())
            files["patch"] = File.from_content(table_files.PATCH, contents[table_files.PATCH])
        table = self.review.table.model_copy(update=files)
        review = replace(self.review, table=table, released=rows, patch=patch)
        return table_files.summarize_table(review), contents

    def _mask_patch(self, not_secret: Collection[str]) -> Patch:
        """Mask what approvers have entered, because messages list it and the audit log keeps its file."""
        changes = dict(self.patch.changes)
        for selected in self._selection:
            if selected.cells:
                changes[selected.key] = self._mask_cells(selected, selected.cells, not_secret)
        for key in changes.keys() & self.patch.excluded.keys():
            changes[key] = self._mask_values(changes[key], not_secret)
        for key, cells in self.patch.changes.items():
            changes[key] = {
                name: cell if cell == cells[name] else masking.mark_as_changed(cell)
                for name, cell in changes[key].items()
            }
        return Patch(changes, self.patch.excluded)

    def _mask_cells(self, selected: SelectedRow, cells: Row, not_secret: Collection[str]) -> Row:
        """Mask the new cells of a row, which may repeat a secret that was masked in it."""
        masked = self._mask_values(cells, not_secret)
        if not self.review.table.hidden:
            return masked
        shown_row = masking.remove_change_marks(self._get_shown_row(selected))
        stored_row = secrets.redact_in_task(self._get_stored_row(selected), not_secret)
        return dict(ShownMasks(stored_row, shown_row).mask_value(masked))

    def _mask_values(self, cells: Row, not_secret: Collection[str]) -> Row:
        return masking.mask_password_cells(secrets.redact_in_task(cells, not_secret), self._column_schemas)

    @cached_property
    def _column_schemas(self) -> Any:
        return json.loads(self.review.table.columns)

    def _get_shown_row(self, selected: SelectedRow) -> Row:
        if selected.old_position is not None and self.review.before is not None:
            return self.review.before[selected.key]
        return self.review.proposed[selected.key]

    def _build_shown_row(self, selected: SelectedRow, released: Row, not_secret: Collection[str]) -> Row:
        """Show unchanged cells as before. This process does not know the secrets that the function read."""
        shown_row = self._get_shown_row(selected)
        if released == shown_row:
            return shown_row
        stored_row = self._get_stored_row(selected)
        row = {}
        for name, column_type in self.review.columns.items():
            if name not in released:
                continue
            value = released[name]
            is_still_masked = masking.is_masked(shown_row.get(name)) and column_type.are_equal(
                value, stored_row.get(name)
            )
            if name in shown_row and (is_still_masked or column_type.are_equal(value, shown_row[name])):
                row[name] = shown_row[name]
            else:
                row |= self._mask_cells(selected, {name: value}, not_secret)
        return row

    def build_row_diffs(self, released: Mapping[str, Row]) -> dict[str, Any]:
        """Return the JSON value of each corrected cell before and after, by row key."""
        return {
            selected.key: build_diff(self._get_stored_row(selected), released[selected.key], selected.cells)
            for selected in self._selection
            if selected.cells
        }

    def describe_excluded_rows(self, authors: Mapping[str, str | None]) -> dict[str, dict[str, Any]]:
        """Return the items of ``excluded`` by key. Only dictionaries keep their Python values."""
        exclusions = {}
        for key in self.review.keys:
            if key not in self.patch.excluded:
                continue
            row = self._get_excluded_row(key)
            key_values = [row[name] for name in self.table.key_columns]
            exclusions[key] = {
                "key": key_values[0] if len(key_values) == 1 else key_values,
                "row": row,
                "reason": self.patch.excluded[key],
                "by": authors.get(key),
            }
        return exclusions

    def _get_excluded_row(self, key: str) -> Row:
        rows = self.table.rows
        position = self._positions.get(key)
        if position is None:
            rows = self.table.old_rows or rows
            position = self._old_positions[key]
        if isinstance(rows.value, list | tuple) and isinstance(row := rows.value[position], Mapping):
            return row
        return rows.json[position]
