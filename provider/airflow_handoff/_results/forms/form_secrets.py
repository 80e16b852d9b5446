"""Keep Pydantic's secrets out of forms, because Airflow would show what is typed to every reader.

A model keeps its default. Only ``ask()`` can keep the secrets of an instance, because its function builds
that again after the answer. A form that was opened before 0.13 still has inputs for its secrets.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Mapping
from dataclasses import is_dataclass
from typing import Any, get_args, get_origin, get_type_hints

from airflow.sdk import Param
from pydantic import BaseModel

from airflow_handoff._results import hints, keys
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.values import ASTERISKS
from airflow_handoff.compat import secrets
from airflow_handoff.compat.params import has_default
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.digest import hash_value
from airflow_handoff.hitl.masking import mask_passwords

#: Before 0.13, this stood for a secret of an instance that would otherwise pass for that of the default.
_OTHER_ASTERISKS = "***********"
_KEEP_HINT = "Leave empty to keep the current value."


def build_params_without_secrets(form: object, *, keeps_instance: bool = False) -> dict[str, Any]:
    """Convert a form to params, without the fields that contain a secret.

    :param keeps_instance: Whether the task has the form's instance again after the answer.
    :raises InvalidQuestion: If such a field would have no value, or another one than in the instance.
    """
    params = modelform.convert_form_to_params(form)
    model_class: Any = type(form) if isinstance(form, BaseModel) else form
    if not hints.is_model(model_class):
        return params
    for name in _list_secret_fields(form):
        field = model_class.model_fields[name]
        if not isinstance(form, BaseModel):
            is_lost = field.is_required()
        else:
            is_lost = not keeps_instance and (
                field.is_required()
                or (
                    name in form.model_fields_set
                    and getattr(form, name) != field.get_default(call_default_factory=True)
                )
            )
        if is_lost:
            raise InvalidQuestion(
                f"The field {name!r} of {model_class.__name__} contains a secret, so the form has no input "
                "for it: every reader of the request could see it. Ask for the ID of a connection instead, "
                "or use the field's default."
            )
        params.pop(keys.get_input_key(model_class, name), None)
    return params


def add_secret_fields(form: BaseModel, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return form values, completed with the fields of *form* that have no input, and with their secrets."""
    omitted = {}
    for name in _list_secret_fields(form):
        value = getattr(form, name)
        shown = keys.rename_to_input_keys(type(value), modelform.to_form_value(value))
        omitted[keys.get_input_key(type(form), name)] = shown
    completed: dict[str, Any] = restore_secrets(form, {**omitted, **values})
    return completed


def _list_secret_fields(form: Any) -> list[str]:
    is_instance = isinstance(form, BaseModel)
    return [
        name
        for name, field in (type(form) if is_instance else form).model_fields.items()
        if _has_secret_type(field.annotation, set())
        or has_secret(getattr(form, name, None) if is_instance else field.default)
    ]


def _has_secret_type(annotation: Any, seen: set[type]) -> bool:
    origin = get_origin(annotation) or annotation
    if _is_secret(origin):
        return True
    parts = list(get_args(annotation))
    if hints.is_model(origin) and origin not in seen:
        seen.add(origin)
        parts += [field.annotation for field in origin.model_fields.values()]
    elif isinstance(origin, type) and origin not in seen:
        seen.add(origin)
        if is_dataclass(origin) or issubclass(origin, dict | tuple):
            with contextlib.suppress(NameError):  # Only Pydantic can resolve a local name.
                parts += get_type_hints(origin).values()
    elif hasattr(origin, "__value__") and origin not in seen:  # A type alias.
        seen.add(origin)
        parts.append(origin.__value__)
    return any(_has_secret_type(part, seen) for part in parts)


def build_params_with_optional_secrets(form: object) -> dict[str, Any]:
    """Convert a form to params as ``ask()`` did before 0.13, so that a pending question stays the same."""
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


def drop_untouched_defaults(model_class: type[BaseModel], values: Mapping[str, Any]) -> dict[str, Any]:
    """Omit the values that equal a default with secrets, because the form has only their asterisks."""
    remaining = dict(values)
    for key, default in _find_defaults_with_secrets(model_class).items():
        if key in values and _looks_like(values[key], default):
            del remaining[key]
    return remaining


def restore_default_secrets(model_class: type[BaseModel], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return form values with the secrets of each default in which the user has changed something else."""
    restored = drop_untouched_defaults(model_class, values)
    for key, default in _find_defaults_with_secrets(model_class).items():
        if key in restored:
            with contextlib.suppress(ValueError):  # The asterisks of a changed list item stay.
                restored[key] = restore_secrets(default, restored[key], unchanged=(ASTERISKS,))
    return restored


def _find_defaults_with_secrets(model_class: type[BaseModel]) -> dict[str, Any]:
    defaults = {}
    for name, field in model_class.model_fields.items():
        if getattr(field, "default_factory_takes_validated_data", False):
            continue
        default = field.get_default(call_default_factory=True)
        if has_secret(default):
            defaults[keys.get_input_key(model_class, name)] = default
    return defaults


def _looks_like(value: Any, default: Any) -> bool:
    """Return whether a form value is what the form shows for *default*, by either kind of alias."""
    shown = modelform.to_form_value(default)
    return value in (shown, keys.rename_to_input_keys(type(default), shown))


def restore_secrets(initial: Any, entered: Any, unchanged: Collection[Any] = (None, "", ASTERISKS)) -> Any:
    """Return form values with the secrets of *initial* that the user has not replaced.

    :param unchanged: The entries that keep a secret.
    :raises ValueError: If it is unknown which secret some asterisks stand for.
    """
    if _is_secret(initial):
        return initial.get_secret_value() if entered in unchanged else entered
    if not has_secret(initial):
        return entered
    if isinstance(entered, Mapping):
        fields = _get_values_by_input_key(initial)
        return {key: restore_secrets(fields.get(key), value, unchanged) for key, value in entered.items()}
    if isinstance(entered, list):
        return _restore_items(list(initial), entered, unchanged)
    return entered


def _restore_items(initial: list[Any], entered: list[Any], unchanged: Collection[Any]) -> list[Any]:
    """Restore the secrets of the unchanged items in a list, which may have moved."""
    shown = [keys.rename_to_input_keys(type(item), modelform.to_form_value(item)) for item in initial]
    if entered == shown:
        return [restore_secrets(old, new, unchanged) for old, new in zip(initial, entered, strict=True)]
    items = []
    for number, item in enumerate(entered, start=1):
        if shown.count(item) == 1:
            items.append(restore_secrets(initial[shown.index(item)], item, unchanged))
        elif json.dumps(ASTERISKS) in json.dumps(item):
            raise ValueError(f"enter the secret of item {number} again, because its list has changed.")
        else:
            items.append(item)
    return items


def check_secrets_are_entered(value: Any, path: tuple[str | int, ...] = ()) -> None:
    """Check a filled form, whose nested secrets were prefilled with asterisks.

    :raises ValueError: If a secret still has them.
    """
    if _is_secret(value):
        masks = (ASTERISKS, _OTHER_ASTERISKS)
        if value.get_secret_value() in (*masks, *map(str.encode, masks)):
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
    return hash_value(secrets.redact_in_task(_get_shown_values(params)), str)


def hash_passed_values(form: object, params: Mapping[str, Any]) -> str:
    """Return the digest of the values that a form shows, without the defaults of the models in *form*."""
    return hash_value(_drop_model_defaults(form, _get_shown_values(params)), str)


def hash_field_definitions(params: Mapping[str, Any]) -> str:
    """Return the digest of the descriptions and the schemas of a form's fields."""
    definitions = {
        name: [param.description, _drop_volatile_parts(param.schema)]
        for name, param in params.items()
        if isinstance(param, Param)
    }
    return hash_value(definitions, str)


def _drop_volatile_parts(schema: Any) -> Any:
    """Leave out the defaults of nested models, and the order of choices, which may come from a set."""
    if isinstance(schema, Mapping):
        return {key: _drop_volatile_parts(item) for key, item in schema.items() if key != "default"}
    if isinstance(schema, list | tuple):
        return sorted(map(_drop_volatile_parts, schema), key=str)
    return schema


def _get_shown_values(params: Mapping[str, Any]) -> Any:
    values = {}
    for name, param in params.items():
        if not isinstance(param, Param):
            values[name] = param
        elif has_default(param):
            values[name] = mask_passwords(param.value, param.schema)
    return values


def _drop_model_defaults(value: Any, json_value: Any) -> Any:
    if isinstance(value, list | tuple) and isinstance(json_value, list) and len(value) == len(json_value):
        return list(map(_drop_model_defaults, value, json_value))
    if not isinstance(json_value, dict):
        return json_value
    unset_keys = set()
    if isinstance(value, BaseModel):
        unset_names = type(value).model_fields.keys() - value.model_fields_set
        unset_keys = {keys.get_input_key(type(value), name) for name in unset_names}
    parts = _get_values_by_input_key(value)
    return {
        key: _drop_model_defaults(parts.get(key), item)
        for key, item in json_value.items()
        if key not in unset_keys
    }
