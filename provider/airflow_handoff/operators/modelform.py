"""A pydantic model as the form of a request, and a value as a form to correct it."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

from airflow.sdk import Param
from pydantic import BaseModel, ValidationError
from pydantic_core import to_jsonable_python

from airflow_handoff.compat.taskflow import allow_deserialization
from airflow_handoff.exceptions import InvalidQuestion

#: The one field of a form that corrects a value which is no mapping.
VALUE_FIELD = "value"
_REFERENCE = "#/$defs/"


def is_model(form: Any) -> bool:
    """Say whether *form* is a pydantic model class."""
    return isinstance(form, type) and issubclass(form, BaseModel)


def params_of(form: Any) -> dict[str, Any]:
    """Return the ``params`` of a form.

    :param form: a mapping of ``Param`` objects or default values, a pydantic model class, a value of one to
        start from, or ``None``.
    :raises InvalidQuestion: if it is something else, or if a default of the model is no JSON.
    """
    if form is None:
        return {}
    if is_model(form):
        return dict(model_params(form))
    if isinstance(form, BaseModel):
        return dict(model_params(type(form), _plain(form, "the form")))
    if isinstance(form, Mapping):
        return dict(form)
    raise InvalidQuestion(f'"form" must be a mapping of params or a pydantic model, got {form!r}.')


def model_params(model: type[BaseModel], values: Mapping[str, Any] | None = None) -> dict[str, Param]:
    """Return one ``Param`` for each field of *model*: type, default, description and constraints.

    :param values: defaults in place of the model's own.
    """
    described = model.model_json_schema()
    definitions = described.get("$defs", {})
    required = set(described.get("required", ()))
    params = {}
    for name, schema in described.get("properties", {}).items():
        field = _inlined(schema, definitions)
        description = field.pop("description", None)
        declared = field.pop("default", None)
        if values is not None and name in values:
            params[name] = Param(values[name], description=description, **field)
        elif name in required:
            params[name] = Param(description=description, **field)
        else:
            default = _default(model, name) if declared is None else declared
            params[name] = Param(default, description=description, **field)
    return params


def _default(model: type[BaseModel], name: str) -> Any:
    """Compute a default that the schema does not show, of a factory say."""
    for field_name, field in model.model_fields.items():
        if name in (field_name, field.alias):
            return _plain(field.get_default(call_default_factory=True), f"the default of {name!r}")
    return None


def _inlined(schema: Mapping[str, Any], definitions: Mapping[str, Any]) -> dict[str, Any]:
    """Return a field's schema that stands alone, in the shapes that Airflow's page has widgets for."""
    field = dict(schema)
    reference = field.pop("$ref", None)
    if reference is not None:
        field = {**definitions.get(str(reference).removeprefix(_REFERENCE), {}), **field}
    choices = field.get("anyOf")
    if isinstance(choices, list):
        field = _without_union(field, [_inlined(choice, definitions) for choice in choices])
    if _REFERENCE in json.dumps(field):
        field["$defs"] = dict(definitions)
    return field


def _without_union(field: dict[str, Any], choices: list[dict[str, Any]]) -> dict[str, Any]:
    """Write "something or null" as one schema with two types; other unions stay as they are."""
    some = [choice for choice in choices if choice.get("type") != "null"]
    if len(some) != 1 or len(choices) != 2 or not isinstance(some[0].get("type"), str):
        return {**field, "anyOf": choices}
    (only,) = some
    rest = {key: value for key, value in field.items() if key != "anyOf"}
    merged = {**only, **rest, "type": [only["type"], "null"]}
    if "enum" in only:
        merged["enum"] = [*only["enum"], None]
    return merged


def titles(model: type[BaseModel] | None) -> dict[str, str]:
    """Return the titles that *model* gives its fields, by the names that its values have as JSON."""
    fields = model.model_fields if model else {}
    return {field.alias or name: field.title for name, field in fields.items() if field.title}


def correction_params(value: Any, edit: Any) -> dict[str, Any]:
    """Return the form by which a reviewer corrects *value*.

    :param value: a mapping with text keys gives a field for each key, a pydantic model its fields, anything
        else one field, ``value``.
    :param edit: ``True`` for every field, or the names of those that may be corrected.
    :raises InvalidQuestion: if the value is no JSON or a named field is not there.
    """
    if isinstance(value, BaseModel):
        plain = _plain(value, "the result")
        params: dict[str, Any] = dict(model_params(type(value), plain))
    elif isinstance(value, Mapping) and value and all(isinstance(key, str) for key in value):
        params = {key: Param(item, **_type_of(item)) for key, item in _plain(value, "the result").items()}
    else:
        plain = _plain(value, "the result")
        params = {VALUE_FIELD: Param(plain, **_type_of(plain))}
    if edit is True:
        return params
    names = [edit] if isinstance(edit, str) else list(edit)
    if unknown := [name for name in names if name not in params]:
        raise InvalidQuestion(f'"edit" names {unknown!r}, but the result has only {list(params)!r}.')
    return {name: params[name] for name in names}


def corrected(value: Any, form: Mapping[str, Any], fields: Iterable[str]) -> Any:
    """Return *value* with what the reviewer has filled in; of the same class.

    :param fields: the names of the fields that corrected it; others of the form are beside the value.
    :raises ValueError: if the corrections make no value of its class, one sentence for each.
    """
    changes = {name: form[name] for name in fields if name in form}
    if isinstance(value, BaseModel):
        return validated(type(value), {**value.model_dump(mode="json", by_alias=True), **changes})
    if isinstance(value, Mapping) and value and all(isinstance(key, str) for key in value):
        return {**value, **changes}
    return changes.get(VALUE_FIELD, value)


def difference(before: Any, after: Any) -> dict[str, dict[str, Any]]:
    """Return what a reviewer changed: for each field its value before and after."""
    was, now = _by_field(before), _by_field(after)
    return {
        name: {"before": was.get(name), "after": now.get(name)}
        for name in {**was, **now}
        if was.get(name) != now.get(name)
    }


def _by_field(value: Any) -> dict[str, Any]:
    plain = _plain(value, "the result")
    return plain if isinstance(plain, dict) else {VALUE_FIELD: plain}


def validated(model: type[BaseModel], form: Mapping[str, Any]) -> BaseModel:
    """Read the values of a form into *model*.

    :raises ValueError: with one sentence for each rule of the model that they break.
    """
    try:
        return model.model_validate(dict(form))
    except ValidationError as error:
        reasons = [
            f"field {'.'.join(map(str, item['loc'])) or 'form'!r}: {item['msg']}."
            for item in error.errors(include_url=False, include_context=False)
        ]
        raise ValueError(" ".join(reasons)) from None


def register_model(model: type[BaseModel]) -> None:
    """Let values of *model* be the value of a task.

    :raises InvalidQuestion: if the class is not at module level, where the next task could find it.
    """
    if "." in model.__qualname__:
        raise InvalidQuestion(
            f"{model.__qualname__} is defined inside a function or class, so the next task cannot read it: "
            "define the form's model at module level."
        )
    allow_deserialization(model)


def _type_of(value: Any) -> dict[str, Any]:
    """Return the schema that keeps a corrected value of the kind of what was proposed.

    A whole number may become another: only a model's schema says that it has to stay whole.
    """
    kinds = ((bool, "boolean"), ((int, float), "number"), (str, "string"))
    for kind, name in kinds:
        if isinstance(value, kind):
            return {"type": name}
    if isinstance(value, (list, tuple)):
        return {"type": "array"}
    return {"type": "object"} if isinstance(value, Mapping) else {}


def _plain(value: Any, what: str) -> Any:
    try:
        return to_jsonable_python(value, by_alias=True)
    except ValueError as error:
        raise InvalidQuestion(f"{what} is no JSON and cannot be shown for correction: {error}") from None
