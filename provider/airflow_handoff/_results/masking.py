"""Hide secrets in the JSON values that approvers see."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import CHANGED_SUFFIX, MASK
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.masking import has_password_format, mask_passwords
from airflow_handoff.hitl.tables.review import Row


def is_sensitive(name: str) -> bool:
    """Return whether Airflow hides the values of a field with this name."""
    return secrets.build_task_masker().is_sensitive(name)


def mark_as_changed(masked_cell: object) -> str:
    """Return the text of a masked cell whose real value has changed."""
    return (masked_cell if isinstance(masked_cell, str) else MASK) + CHANGED_SUFFIX


def remove_change_marks(row: Row) -> Row:
    """Reverse :func:`mark_as_changed` in each cell of a shown row."""
    return {
        name: cell.removesuffix(CHANGED_SUFFIX) if isinstance(cell, str) else cell
        for name, cell in row.items()
    }


def list_hidden_names(value: object, not_secret: Collection[str]) -> list[str]:
    """Return the names, at any depth, because of which a part of *value* was masked."""
    return [
        name
        for name in dict.fromkeys(_iter_masked_keys(value))
        if name not in not_secret and is_sensitive(name)
    ]


def _iter_masked_keys(value: object) -> Iterator[str]:
    if isinstance(value, dict):
        for key, item in value.items():
            if is_masked(item):
                yield key
                yield from _iter_masked_keys(item)
    elif isinstance(value, list):
        for item in value:
            yield from _iter_masked_keys(item)


def is_masked(value: object) -> bool:
    """Return whether a shown value may hide something."""
    return isinstance(value, str | dict | list) and MASK in to_text(value)


def mask_rows(rows: Sequence[Row], columns: Mapping[str, Any], not_secret: Collection[str]) -> list[Row]:
    """Mask a table, and put its cells in the order of *columns*. Rows that need neither are not copied."""
    order = list(columns)
    suspect_columns = [name for name in order if _may_have_secrets(name, rows, not_secret)]
    password_columns = {name: schema for name, schema in columns.items() if has_password_format(schema)}
    masker = secrets.build_task_masker(not_secret)
    shown_rows: list[Row] = []
    for row in rows:
        if list(row) != order:
            row = {name: row[name] for name in order if name in row}
        if suspect_columns:
            row = {**row, **masker.mask_value({name: row[name] for name in suspect_columns if name in row})}
        shown_rows.append(mask_password_cells(row, password_columns) if password_columns else row)
    return shown_rows


def mask_password_cells(cells: Row, columns: Mapping[str, Any]) -> Row:
    """Mask the cells whose column has the format ``password``."""
    return {name: mask_passwords(cell, columns.get(name, {})) for name, cell in cells.items()}


def _may_have_secrets(name: str, rows: Sequence[Row], not_secret: Collection[str]) -> bool:
    """Check a whole column at once, because Airflow's masker is slow for each cell."""
    if name not in not_secret and is_sensitive(name):
        return True
    cells = [row.get(name) for row in rows]
    if not {dict, list}.isdisjoint(map(type, cells)):
        return True
    text = "\n".join(cell for cell in cells if isinstance(cell, str))
    return bool(secrets.redact_in_task(text) != text)
