"""Put the dictionaries of a stored result back in order. PostgreSQL sorts the keys of an XCom."""

from __future__ import annotations

import json
from typing import Any

from airflow_handoff._results import keys
from airflow_handoff.hitl.state import ShownResult


def restore_key_order(result: Any, shown_result: ShownResult) -> None:
    """Order the fields and columns of *result* in place, as approvers have seen them."""
    _reorder_keys(result, json.loads(shown_result.value or "null"))
    if table := shown_result.table:
        rows = result if table.field is None else keys.get_field_values(result).get(table.field)
        _reorder_keys(rows, [dict.fromkeys(json.loads(table.columns))])


def _reorder_keys(value: Any, template: object) -> None:
    """The last item of a list in *template* also applies to any further items."""
    if isinstance(value, list | tuple) and isinstance(template, list) and template:
        for position, item in enumerate(value):
            _reorder_keys(item, template[min(position, len(template) - 1)])
    elif isinstance(template, dict):
        fields = keys.get_field_values(value)
        for name in filter(fields.__contains__, {**template, **fields}):
            _reorder_keys(fields[name], template.get(name))
            if isinstance(value, dict):
                value[name] = value.pop(name)
