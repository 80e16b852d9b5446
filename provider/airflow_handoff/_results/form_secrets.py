"""Keep the secrets of a model instance that prefills the form of ``ask()``, without showing them.

Only ``ask()`` can do so, because its function builds the instance again after the answer.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from airflow.sdk import Param
from pydantic import BaseModel

from airflow_handoff._results import keys, modelform
from airflow_handoff.compat import secrets
from airflow_handoff.compat.params import has_default
from airflow_handoff.hitl.digest import hash_value
from airflow_handoff.hitl.masking import mask_passwords

#: What Pydantic writes instead of a secret.
_ASTERISKS = "**********"
_KEEP_HINT = "Leave empty to keep the current value."


def build_params_with_optional_secrets(form: object) -> dict[str, Any]:
    """Convert a form to params, in which the secrets of an instance may be left empty."""
    params = modelform.convert_form_to_params(form)
    if not isinstance(form, BaseModel):
        return params
    for key, value in _get_values_by_input_key(form).items():
        if _is_secret(value) and key in params and not has_default(params[key]):
            params[key] = _make_optional(params[key])
    return params


def _make_optional(param: Param) -> Param:
    schema = param.schema
    if "type" in schema and "null" not in schema["type"]:
        schema = modelform.make_nullable(schema)
    description = f"{param.description or ''} {_KEEP_HINT}".strip()
    return Param(None, description=description, **schema)


def restore_secrets(initial: Any, entered: Any) -> Any:
    """Return form values with the secrets of *initial* that the user has not replaced.

    :raises ValueError: If it is unknown which secret some asterisks stand for.
    """
    if _is_secret(initial):
        return initial.get_secret_value() if entered in (None, "", _ASTERISKS) else entered
    if not has_secret(initial):
        return entered
    if isinstance(entered, Mapping):
        fields = _get_values_by_input_key(initial)
        return {key: restore_secrets(fields.get(key), value) for key, value in entered.items()}
    if isinstance(entered, list):
        return _restore_items(list(initial), entered)
    return entered


def _restore_items(initial: list[Any], entered: list[Any]) -> list[Any]:
    """Restore the secrets of the unchanged items in a list, which may have moved."""
    shown = [keys.rename_to_input_keys(type(item), modelform.to_form_value(item)) for item in initial]
    if entered == shown:
        return list(map(restore_secrets, initial, entered))
    items = []
    for number, item in enumerate(entered, start=1):
        if shown.count(item) == 1:
            items.append(restore_secrets(initial[shown.index(item)], item))
        elif json.dumps(_ASTERISKS) in json.dumps(item):
            raise ValueError(f"enter the secret of item {number} again, because its list has changed.")
        else:
            items.append(item)
    return items


def check_secrets_are_entered(value: Any, path: tuple[str | int, ...] = ()) -> None:
    """Check a filled form, whose nested secrets were prefilled with asterisks.

    :raises ValueError: If a secret still has them.
    """
    if _is_secret(value):
        if value.get_secret_value() in (_ASTERISKS, _ASTERISKS.encode()):
            field = ".".join(map(str, path))
            raise ValueError(f"field {field!r}: enter the secret, because the form has only asterisks.")
        return
    parts = enumerate(value) if isinstance(value, list | tuple) else _get_values_by_input_key(value).items()
    for key, item in parts:
        check_secrets_are_entered(item, (*path, key))


def has_secret(value: object) -> bool:
    """Return whether *value* is or contains a secret type of Pydantic, such as ``SecretStr``."""
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(has_secret, value))
    return _is_secret(value) or any(map(has_secret, _get_values_by_input_key(value).values()))


def _is_secret(value: object) -> bool:
    return hasattr(value, "get_secret_value")


def _get_values_by_input_key(value: object) -> Mapping[str, Any]:
    if isinstance(value, BaseModel):
        return {keys.get_input_key(type(value), name): item for name, item in value}
    return keys.get_field_values(value)


def hash_public_values(params: Mapping[str, Any]) -> str:
    """Return the digest of a form's initial values. Secrets are left out, because it could reveal them."""
    values = {}
    for name, param in params.items():
        if not isinstance(param, Param):
            values[name] = param
        elif has_default(param):
            values[name] = mask_passwords(param.value, param.schema)
    return hash_value(secrets.redact_in_task(values), str)
