"""Results whose annotation is a union, such as ``Reply | Refusal | None``."""

from __future__ import annotations

import dataclasses
from types import NoneType
from typing import Any, get_origin

from typing_extensions import is_typeddict

from airflow_handoff._results import display, keys
from airflow_handoff._results.hints import is_model, list_members
from airflow_handoff._results.options import ResultOptions, list_names
from airflow_handoff._results.values import is_frame


def is_result_missing(result: object, hint: Any) -> bool:
    """Return whether a function with an optional result has returned none."""
    members = list_members(hint)
    return result is None and NoneType in members and len(members) > 1


def narrow_options(options: ResultOptions, result: object) -> ResultOptions:
    """Return the options without the names that belong to other members of the union."""
    members = list_members(options.hint)
    if len(members) == 1 or isinstance(result, list | tuple) or is_frame(result):
        return options
    if result is None and NoneType not in members:
        return options
    own_names = set(keys.get_keys_by_name(result))
    if not display.has_form_field_per_key(result, names=None):
        own_names.add(display.VALUE_FIELD)

    def is_foreign(name: str) -> bool:
        field = name.partition(".")[0]
        if name in own_names or field in own_names:
            return False
        return any(_may_have_field(member, field, result) for member in members)

    if names := list_names(options.edit):
        options = dataclasses.replace(options, edit=[name for name in names if not is_foreign(name)])
    if any(map(is_foreign, list_names(options.row_key))):
        options = dataclasses.replace(
            options, row_key=None, allow_exclude=False, sum_columns=None, sum_by=None
        )
    return options


def _may_have_field(member: Any, name: str, result: object) -> bool:
    """Return whether a member of a union may have a field or a column that *result* lacks."""
    if is_model(member):
        return any(
            name in (field, keys.get_json_key(member, field), keys.get_input_key(member, field))
            for field in member.model_fields
        )
    if dataclasses.is_dataclass(member):
        return any(field.name == name for field in dataclasses.fields(member))
    if is_typeddict(member):
        return name in member.__annotations__
    cls = get_origin(member) or member
    if cls is str:  # It is corrected as a whole.
        return name == display.VALUE_FIELD
    is_container = isinstance(cls, type) and hasattr(cls, "__getitem__")
    return is_container and not isinstance(result, cls)
