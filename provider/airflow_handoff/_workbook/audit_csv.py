"""The cells of a decision in CSV, for the CLI and the History page."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._workbook.cells import escape_formulas


def format_csv_row(entry: Mapping[str, Any], columns: Sequence[str]) -> dict[str, str]:
    """Return the JSON values of an entry as text cells.

    Comments and form values are user input, so cells that look like formulas get a leading apostrophe.
    """
    return {name: _format_csv_cell(entry.get(name)) for name in columns}


def _format_csv_cell(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, int):
        return str(value)
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        text = " | ".join(value)
    elif isinstance(value, (dict, list)):
        text = json.dumps(value, sort_keys=True, ensure_ascii=False)
    else:
        text = str(value)
    return escape_formulas(text)
