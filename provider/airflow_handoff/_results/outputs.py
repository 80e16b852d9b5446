"""Push the keys of a task's result that downstream tasks read, as in ``review()["path"]``.

Airflow pushes keys only with ``multiple_outputs``, which it infers only from a dictionary annotation.
"""

from __future__ import annotations

import contextlib
import dataclasses
import logging
from collections.abc import Collection, Mapping
from typing import Any

from pydantic import BaseModel

from airflow_handoff._results import keys
from airflow_handoff._results.encoding import prepare_for_xcom
from airflow_handoff._results.form_secrets import has_secret
from airflow_handoff._results.values import to_jsonable
from airflow_handoff._schema.keys import XCom
from airflow_handoff.compat import comms, envelopes

log = logging.getLogger(__name__)


def select_result_values(result: Any, names: Collection[str]) -> dict[str, Any]:
    """Return what to push for each of these keys that *result* has."""
    result = envelopes.get_original(result)
    names = [name for name in names if not _is_reserved(name)]
    if isinstance(result, BaseModel):
        return _select_model_values(result, names)
    if dataclasses.is_dataclass(result) and not isinstance(result, type):
        result = prepare_for_xcom(dataclasses.asdict(result))
    if not isinstance(result, Mapping):
        return {}
    return {name: result[name] for name in names if name in result}


def _is_reserved(name: str) -> bool:
    """Return whether Airflow or Handoff acts on the XCom of this name."""
    return name in (XCom.OUTCOME, XCom.SKIPPED) or name.startswith(f"{XCom.OUTCOME}_")


def _select_model_values(model: BaseModel, names: Collection[str]) -> dict[str, Any]:
    """Select fields by attribute or alias. Excluded fields and secrets are withheld."""
    fields = keys.get_field_values(model)
    values = {}
    for name in names:
        key = keys.resolve_key(model, name)
        if key in fields and not has_secret(fields[key]):
            values[name] = _encode_field(fields[key])
    return values


def _encode_field(value: Any) -> Any:
    """Return what to push for a field. That is its JSON value if an XCom cannot keep its type."""
    with contextlib.suppress(Exception):  # Serializers and validators can raise anything.
        encoded = prepare_for_xcom(value)
        if comms.round_trip_xcom(encoded) == value:
            return encoded
    return to_jsonable(value)


def push_missing_values(
    ti: Any, records: Mapping[str, Any], result_values: Mapping[str, Any], argument_keys: Collection[str]
) -> None:
    """Push each value, unless the task already has an XCom with its key.

    :param argument_keys: The keys that tasks take as arguments, for which ``None`` would mean "missing".
    """
    null_keys = []
    for key, value in sorted({**records, **result_values}.items()):
        stored_value = comms.pull_from_database(ti, key)
        if stored_value is None:
            ti.xcom_push(key=key, value=value)
            if value is None and key in argument_keys:
                null_keys.append(key)
        elif key in result_values and not _is_stored_as(value, stored_value):
            log.warning(
                "Downstream tasks get the existing XCom %r instead of the result's key of that name, and so "
                "without its corrections. Rename the key, or pass the whole result.",
                key,
            )
    if null_keys:
        ti.xcom_push(key=XCom.NULL_KEYS, value=null_keys)


def _is_stored_as(value: Any, stored_value: Any) -> bool:
    try:
        return bool(comms.serialize_xcom(value) == stored_value)
    except Exception:  # A custom XCom backend can store what Airflow's serializer cannot.
        return False
