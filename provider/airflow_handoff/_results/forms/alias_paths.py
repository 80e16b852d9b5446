"""Move form values to the places from which fields with an ``AliasPath`` read them.

A form has such a field under its attribute name, which the model would ignore in favor of the default.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pydantic import AliasChoices, AliasPath, BaseModel

from airflow_handoff._results import keys


def nest_alias_paths(annotation: Any, values: Any) -> Any:
    """Return form values, at any depth, as the models in *annotation* accept them.

    :raises ValueError: If two fields read different values from the same place.
    """
    return keys.convert_model_data([annotation], values, _nest_fields)


def _nest_fields(models: Sequence[type[BaseModel]], values: dict[str, Any]) -> dict[str, Any]:
    model = max(models, key=lambda alternative: len(_map_input_keys(alternative).keys() & values.keys()))
    nested = dict(values)
    placements = []
    for key, name in _map_input_keys(model).items():
        if key in values:
            value = nest_alias_paths(model.model_fields[name].annotation, nested.pop(key))
            placements.append((key, _find_input_path(model, name), value))
    for _, alias, value in placements:
        nested = _put_value(nested, alias.path, value)
    for key, alias, value in placements:
        stored_value = alias.search_dict_for_path(nested)
        if stored_value is not value and stored_value != value:
            raise ValueError(
                f"field {key!r} cannot be passed on, because its alias overlaps that of another field. "
                f"Give each field of {model.__name__} its own alias."
            )
    return nested


def _map_input_keys(model: type[BaseModel]) -> dict[str, str]:
    return {keys.get_input_key(model, name): name for name in model.model_fields}


def _find_input_path(model: type[BaseModel], name: str) -> AliasPath:
    config = model.model_config
    accepts_name = config.get("populate_by_name") or config.get("validate_by_name")
    alias = model.model_fields[name].validation_alias
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias]
    paths = [choice for choice in choices if isinstance(choice, AliasPath)]
    if accepts_name or len(paths) < len(choices):
        return AliasPath(keys.get_input_key(model, name))
    return paths[0]


def _put_value(container: Any, path: Sequence[str | int], value: Any) -> Any:
    """Return a copy of *container* that has *value* at *path*."""
    if not path:
        return value
    step, *rest = path
    if isinstance(step, str):
        fields = container if isinstance(container, dict) else {}
        return {**fields, step: _put_value(fields.get(step), rest, value)}
    items = list(container) if isinstance(container, list) else []
    length = step + 1 if step >= 0 else len(items) - step
    items += [None] * (length - len(items))
    items[step] = _put_value(items[step], rest, value)
    return items
