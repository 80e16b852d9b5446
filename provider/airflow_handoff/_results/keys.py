"""The mapping between the fields of a record and their keys in JSON.

A field of a model can have three names: its attribute, the key under which it is written, and the key from
which it is read. Pages, forms, patches and the export use only the second, which is called its *key*.
"""

from __future__ import annotations

import dataclasses
import functools
import itertools
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import AliasChoices, BaseModel, RootModel

from airflow_handoff._results.hints import is_model
from airflow_handoff.hitl.state import ShownResult


def get_json_key(model: type[BaseModel], name: str) -> str:
    """Return the key of the attribute *name*."""
    if field := model.model_fields.get(name):
        return field.serialization_alias or field.alias or name
    if computed := model.model_computed_fields.get(name):
        return computed.alias or name
    return name


def get_input_key(model: type[BaseModel], name: str) -> str:
    """Return the name under which *model* accepts a value for the attribute *name*."""
    field = model.model_fields.get(name)
    if field is None or model.model_config.get("validate_by_alias") is False:
        return name
    alias = field.validation_alias
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias]
    return next((choice for choice in choices if isinstance(choice, str)), name)


@functools.lru_cache(maxsize=256)
def get_attributes_by_json_key(model: type[BaseModel]) -> Mapping[str, str]:
    """Return the attribute of each field that the model writes, by key. Computed fields are omitted."""
    return {
        get_json_key(model, name): name for name, field in model.model_fields.items() if not field.exclude
    }


@functools.lru_cache(maxsize=256)
def get_computed_attributes_by_key(model: type[BaseModel]) -> Mapping[str, str]:
    """Return the attribute of each computed field, by key."""
    return {get_json_key(model, name): name for name in model.model_computed_fields}


def has_named_fields(value: object) -> bool:
    """Return whether *value* is a model, a dataclass or a mapping with string keys."""
    if isinstance(value, (dict, Mapping)):
        return all(map(isinstance, value, itertools.repeat(str)))
    if isinstance(value, BaseModel):
        return not isinstance(value, RootModel)
    return dataclasses.is_dataclass(value) and not isinstance(value, type)


def get_field_values(value: Any) -> Mapping[str, Any]:
    """Return the values of a record by key, including calculated ones. Other values have none."""
    if isinstance(value, (dict, Mapping)):
        return value
    if isinstance(value, BaseModel):
        model = type(value)
        declared = {key: getattr(value, name) for key, name in get_attributes_by_json_key(model).items()}
        computed = {key: getattr(value, name) for key, name in get_computed_attributes_by_key(model).items()}
        return {**declared, **(value.model_extra or {}), **computed}
    if has_named_fields(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return {}


def get_keys_by_name(value: object) -> Mapping[str, str]:
    """Return the key for each name by which a Dag may refer to a field of a record."""
    by_key = {key: key for key in get_field_values(value) if isinstance(key, str)}
    if not isinstance(value, BaseModel):
        return by_key
    model = type(value)
    declared = {**get_attributes_by_json_key(model), **get_computed_attributes_by_key(model)}
    by_input = {get_input_key(model, name): key for key, name in declared.items()}
    by_attribute = {name: key for key, name in declared.items()}
    return {**by_input, **by_attribute, **by_key}


def resolve_key(value: object, name: str) -> str:
    """Return the key of the field that *name* refers to, or *name* if the record has no such field."""
    return get_keys_by_name(value).get(name, name)


def rename_to_input_keys(annotation: Any, data: Any) -> Any:
    """Rename the keys in JSON *data*, at any depth, to those that the models in *annotation* accept."""
    return convert_model_data([annotation], data, _rename_keys)


def _rename_keys(models: Sequence[type[BaseModel]], data: dict[str, Any]) -> dict[str, Any]:
    model = max(
        models, key=lambda alternative: len(get_attributes_by_json_key(alternative).keys() & data.keys())
    )
    renamed = {}
    for key, item in data.items():
        if name := get_attributes_by_json_key(model).get(key):
            annotation = model.model_fields[name].annotation
            renamed[get_input_key(model, name)] = rename_to_input_keys(annotation, item)
        else:
            renamed[key] = item
    return renamed


def convert_model_data(
    annotations: Sequence[Any], data: Any, convert: Callable[[Sequence[type[BaseModel]], dict[str, Any]], Any]
) -> Any:
    """Convert the outermost objects in JSON *data* that stand for a model.

    :param convert: Receives the models that *annotations* allow at that place, and the object.
    """
    if not annotations or not isinstance(data, dict | list):
        return data
    alternatives = [
        alternative for annotation in annotations for alternative in _iter_alternatives(annotation)
    ]
    item_annotations = [argument for alternative in alternatives for argument in get_args(alternative)]
    if isinstance(data, list):
        return [convert_model_data(item_annotations, item, convert) for item in data]
    models = [alternative for alternative in alternatives if is_model(alternative)]
    if not models:
        return {key: convert_model_data(item_annotations, item, convert) for key, item in data.items()}
    return convert(models, data)


def _iter_alternatives(annotation: Any) -> Iterator[Any]:
    """Yield the types that a value with this annotation can have in JSON."""
    origin = get_origin(annotation)
    if origin in (Union, UnionType):
        for argument in get_args(annotation):
            yield from _iter_alternatives(argument)
    elif origin is Annotated:
        yield from _iter_alternatives(get_args(annotation)[0])
    elif is_model(annotation) and issubclass(annotation, RootModel):
        yield from _iter_alternatives(annotation.model_fields["root"].annotation)
    else:
        yield annotation


@functools.lru_cache(maxsize=256)
def accepts_own_output(model: type[BaseModel]) -> bool:
    """Return whether a model and those inside it have no aliases, and accept their computed fields."""
    pending: list[Any] = [model]
    seen = set()
    while pending:
        annotation = pending.pop()
        pending += get_args(annotation)
        if not is_model(annotation) or annotation in seen:
            continue
        seen.add(annotation)
        if annotation.model_computed_fields and annotation.model_config.get("extra") == "forbid":
            return False
        for field in annotation.model_fields.values():
            if field.validation_alias or field.serialization_alias:
                return False
            pending.append(field.annotation)
    return True


def restore_key_order(result: Any, shown_result: ShownResult) -> None:
    """Order the fields and columns of *result* in place, as shown. PostgreSQL sorts the keys of an XCom."""
    _reorder_keys(result, json.loads(shown_result.value or "null"))
    if table := shown_result.table:
        rows = result if table.field is None else get_field_values(result).get(table.field)
        _reorder_keys(rows, [dict.fromkeys(json.loads(table.columns))])


def _reorder_keys(value: Any, template: object) -> None:
    """The last item of a list in *template* also applies to any further items."""
    if isinstance(value, list | tuple) and isinstance(template, list) and template:
        for position, item in enumerate(value):
            _reorder_keys(item, template[min(position, len(template) - 1)])
    elif isinstance(template, dict):
        fields = get_field_values(value)
        for name in filter(fields.__contains__, {**template, **fields}):
            _reorder_keys(fields[name], template.get(name))
            if isinstance(value, dict):
                value[name] = value.pop(name)
