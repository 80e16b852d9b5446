"""The fields of a model or a dataclass as separate values, as in ``review()["path"]``."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from airflow_handoff._results import keys
from airflow_handoff._results.encoding import prepare_for_xcom
from airflow_handoff._results.forms.form_secrets import has_secret
from airflow_handoff._results.values import is_frame, to_jsonable
from airflow_handoff.compat import comms, envelopes


def read_model_fields(result: Any) -> dict[str, Any]:
    """Return the fields of a record by attribute and by alias, except for those that a model excludes."""
    record = envelopes.get_original(result)
    values = keys.get_field_values(record)
    return {name: values[key] for name, key in keys.get_keys_by_name(record).items()}


def encode_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return what to push for each field. One with a secret is passed on only inside its model."""
    return {name: _encode_field(value) for name, value in fields.items() if not has_secret(value)}


def convert_field(value: Any) -> Any:
    """Return a field as a task would pull it from its own XCom."""
    return value if _survives_xcom(value) else to_jsonable(value)


def _encode_field(value: Any) -> Any:
    return prepare_for_xcom(value) if _survives_xcom(value) else to_jsonable(value)


def _survives_xcom(value: Any) -> bool:
    if is_frame(value):  # Comparing it gives no Boolean.
        return True
    with contextlib.suppress(Exception):  # Serializers and validators can raise anything.
        return bool(comms.round_trip_xcom(prepare_for_xcom(value)) == value)
    return False
