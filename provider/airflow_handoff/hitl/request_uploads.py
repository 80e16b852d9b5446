"""Find the uploaded files in the form and the result of a request."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.uploads import RUN_KEY, Upload, find_uploads


def list_result_uploads(result: ShownResult | None) -> list[Upload]:
    """Return the files in the parts of a result that its form does not correct."""
    if result is None or result.value is None or RUN_KEY not in result.value:
        return []
    value = json.loads(result.value)
    if result.edited and isinstance(value, dict):
        value = {key: item for key, item in value.items() if key not in result.edited}
    return find_uploads(value)


def list_request_uploads(state: RequestState, values: Mapping[str, Any] | None = None) -> list[Upload]:
    """Return the files that a request passes on if it is answered with these form values, or its defaults."""
    all_values = {name: field.value for name, field in state.question.form.items()} | dict(values or {})
    return list(dict.fromkeys([*find_uploads(all_values), *list_result_uploads(state.result)]))
