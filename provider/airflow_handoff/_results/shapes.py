"""The types in a result that has no model, and the conversion of corrections to them.

Untouched values are passed on unchanged, and edited values keep their type. Types come from the function's
return annotation if there is one, and otherwise from the values. An unannotated ``int`` may become a
``float``, because an amount that happens to be whole must still be correctable to 399.50.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from enum import Enum
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, NotRequired, Required, Union, get_args, get_origin, get_type_hints

from airflow.sdk import timezone
from pydantic import BaseModel, ValidationError
from typing_extensions import is_typeddict

from airflow_handoff._results import display, keys, models
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.forms.modelform import to_form_value
from airflow_handoff._results.hints import is_model, list_members, unwrap_alias
from airflow_handoff._results.options import ResultOptions, list_names
from airflow_handoff._results.values import is_frame, is_numpy_scalar, to_builtin_class
from airflow_handoff.hitl.fields.alignment import align_items
from airflow_handoff.hitl.fields.base import Path, dump_sorted_json
from airflow_handoff.hitl.fields.files import FILE_SCHEMA
from airflow_handoff.hitl.fields.registry import find_column_type
from airflow_handoff.hitl.uploads import is_upload

_COLLECTIONS = (list, tuple, set, frozenset)


@dataclasses.dataclass(frozen=True)
class Shape:
    """The type at one position of a result, such as a key or a table column.

    :param values: The values found at this position.
    :param hint: Its annotation, or ``None``.
    """

    values: Sequence[Any]
    hint: Any = None

    def __post_init__(self) -> None:
        object.__setattr__(self, "hint", unwrap_alias(self.hint))

    @functools.cached_property
    def non_null_values(self) -> list[Any]:
        return [value for value in self.values if value is not None]

    @functools.cached_property
    def bare_hint(self) -> Any:
        """The annotation without ``Optional``, ``Annotated`` and similar wrappers."""
        hint = self.hint
        while get_origin(hint) in (Union, UnionType, Annotated):
            inner = [arg for arg in get_args(hint) if arg is not type(None)]
            if len(inner) != 1 and get_origin(hint) is not Annotated:
                return None
            hint = unwrap_alias(inner[0])
        return hint

    @functools.cached_property
    def leaf_type(self) -> Any:
        """The type that Pydantic validates, or ``None`` for containers and mixed types."""
        bare = self.bare_hint
        types = {_find_leaf_type(cls) for cls in set(map(type, self.non_null_values))}
        # Python does not enforce annotations, so one that contradicts the values is ignored.
        widened = {int} if bare in (float, Decimal) else set()
        hint_fits_values = bare and _find_leaf_type(bare) is bare and types <= {bare, *widened}
        if get_origin(bare) is Literal or hint_fits_values:
            return self.hint
        if types == {int} and all(map(is_numpy_scalar, self.non_null_values)):
            return int
        if types in ({int, Decimal}, {int, float}, {int}):
            return Decimal if Decimal in types else float
        return types.pop() if len(types) == 1 else None

    @functools.cached_property
    def members(self) -> dict[str, Shape]:
        rows = [get_members(value) for value in self.non_null_values]
        if not all(rows):
            return {}
        declared = self.bare_hint
        if rows and dataclasses.is_dataclass(self.non_null_values[0]):
            declared = type(self.non_null_values[0])
        hints = _get_member_hints(declared)
        value_hint = None
        if get_origin(declared) in (dict, Mapping) and get_args(declared):
            value_hint = get_args(declared)[-1]
        names = dict.fromkeys(name for row in rows or [hints] for name in row)
        return {
            name: Shape([row[name] for row in rows if name in row], hints.get(name, value_hint))
            for name in names
        }

    @functools.cached_property
    def item_shape(self) -> Shape | None:
        is_declared = get_origin(self.bare_hint) in (*_COLLECTIONS, Sequence)
        if not self.non_null_values and not is_declared:
            return None
        if not all(isinstance(value, _COLLECTIONS) for value in self.non_null_values):
            return None
        hints = [arg for arg in get_args(self.bare_hint) if arg is not ...]
        hint = hints[0] if hints and hints.count(hints[0]) == len(hints) else None
        return Shape([item for value in self.non_null_values for item in value], hint)

    def build_schema(self, definitions: dict[str, Any], parents: tuple[Any, ...] = ()) -> dict[str, Any]:
        """Return the JSON Schema, and add any referenced models to *definitions*."""
        if not self.non_null_values and self.hint in parents:  # A recursive type.
            return {}
        parents = (*parents, self.hint)
        schema = self._build_non_null_schema(definitions, parents)
        is_optional = len(self.non_null_values) < len(self.values) or type(None) in get_args(self.hint)
        if is_optional and "type" in schema:
            return modelform.make_nullable(schema)
        return schema

    def _build_non_null_schema(self, definitions: dict[str, Any], parents: tuple[Any, ...]) -> dict[str, Any]:
        if self.leaf_type is not None:
            return self._build_leaf_schema(definitions)
        if self.non_null_values and all(map(is_upload, self.non_null_values)):
            return dict(FILE_SCHEMA)
        if members := self.members:
            required = [
                name for name, shape in members.items() if len(shape.values) == len(self.non_null_values)
            ]
            return {
                "type": "object",
                "properties": {
                    name: shape.build_schema(definitions, parents) for name, shape in members.items()
                },
                "propertyOrder": list(members),
                "required": required,
            }
        if item := self.item_shape:
            return {"type": "array", "items": item.build_schema(definitions, parents)}
        if {type(value) for value in self.non_null_values} == {dict}:
            return {"type": "object"}
        return {}

    def _build_leaf_schema(self, definitions: dict[str, Any]) -> dict[str, Any]:
        schema = modelform.build_schema(self.leaf_type, by_key=True)
        definitions.update(schema.pop("$defs", {}))
        if isinstance(self.leaf_type, type):  # The class name and docstring do not describe this field.
            schema = {key: value for key, value in schema.items() if key not in ("title", "description")}
        if len(self.non_null_values) < len(self.values):  # An empty input has no value from which to tell.
            schema |= display.infer_zone_keyword(self.non_null_values)
        return schema

    def restore_type(self, new: Any, old: Any, path: Path) -> Any:
        """Convert the JSON value *new*, which replaces *old*, to this position's Python type."""
        old_json = to_form_value(old)
        if new is None:
            return None
        if new == old_json and isinstance(new, bool) == isinstance(old_json, bool):
            return old
        if self.leaf_type is not None:
            return self._restore_leaf(new, old, path)
        if isinstance(new, Mapping) and self.members:
            return self._restore_members(new, old, path)
        if isinstance(new, list) and (item := self.item_shape):
            return self._restore_items(item, new, old, path)
        if isinstance(new, Mapping) and isinstance(old, Mapping):  # JSON turned its keys into strings.
            original_keys = dict(zip(old_json, old, strict=False))
            shape = Shape(list(old.values()))
            restored = {}
            for json_key, new_value in new.items():
                old_value = old.get(original_keys.get(json_key))
                key = original_keys.get(json_key, json_key)
                restored[key] = shape.restore_type(new_value, old_value, (*path, json_key))
            return restored
        if len(self.values) > 1:  # The types are mixed, so follow the value that is replaced.
            with suppress(ValueError):
                return Shape([old]).restore_type(new, old, path)
        return new

    def _restore_leaf(self, new: Any, old: Any, path: Path) -> Any:
        if isinstance(old, BaseModel) and isinstance(new, Mapping):
            return models.correct_model(old, new, path)
        value = modelform.validate_as(self.leaf_type, keys.rename_to_input_keys(self.leaf_type, new), path)
        example = old if old is not None else next(iter(self.non_null_values), None)
        is_float_inferred = self.leaf_type is float and self.hint is not float
        if is_float_inferred and type(example) is int and type(new) is int:
            return new
        if isinstance(value, datetime) and value.tzinfo:
            # XCom cannot serialize the time zone class that Pydantic uses.
            value = value.astimezone(getattr(example, "tzinfo", None) or timezone.utc)
        return old if value == old else value

    def _restore_members(self, new: Mapping[str, Any], old: Any, path: Path) -> Any:
        members = self.members
        old_members = get_members(old)
        restored = {
            name: members.get(name, Shape(values=[])).restore_type(
                new[name], old_members.get(name), (*path, name)
            )
            for name in {**members, **new}
            if name in new
        }
        cls: Any = type(self.non_null_values[0]) if self.non_null_values else self.bare_hint
        if not (isinstance(cls, type) and dataclasses.is_dataclass(cls)):
            return restored
        try:
            return cls(**{name: value for name, value in restored.items() if name in members})
        except ValidationError as error:
            raise ValueError(modelform.describe_errors(error, path)) from None
        except TypeError as error:
            raise ValueError(f"invalid {cls.__name__}: {error}.") from None

    def _restore_items(self, item_shape: Shape, new: list[Any], old: Any, path: Path) -> Any:
        old_items = list(old or ())
        old_json = [to_form_value(value) for value in old_items]
        # Rows may have moved, so unchanged ones are found by value.
        unchanged = dict(zip(map(dump_sorted_json, old_json), old_items, strict=True))
        restored = []
        for old_index, new_index in align_items(old_json, new):
            if new_index is not None:
                previous = None if old_index is None else old_items[old_index]
                if old_index is None or old_json[old_index] != new[new_index]:
                    previous = unchanged.get(dump_sorted_json(new[new_index]), previous)
                restored.append(item_shape.restore_type(new[new_index], previous, (*path, new_index)))
        example: Any = next(iter(self.non_null_values), [])
        collection = next(cls for cls in _COLLECTIONS if isinstance(example, cls))
        return collection(restored)


def _find_leaf_type(cls: Any) -> Any:
    if get_origin(cls) or not isinstance(cls, type):
        return None
    if issubclass(cls, Enum | BaseModel):
        return cls
    registered_type = find_column_type(to_builtin_class(cls))
    return registered_type.python_type if registered_type else None


def get_members(value: Any) -> Mapping[str, Any]:
    """Return the fields of a dataclass or of a mapping with string keys. Other values have none."""
    if not isinstance(value, dict) and dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    if isinstance(value, (dict, Mapping)) and keys.has_named_fields(value):
        return value
    return {}


def _get_member_hints(cls: Any) -> dict[str, Any]:
    if not (is_typeddict(cls) or dataclasses.is_dataclass(cls)):
        return {}
    try:
        hints = get_type_hints(cls, include_extras=True)
    except NameError:  # A name is imported only under TYPE_CHECKING.
        return {}
    for name, hint in hints.items():
        if get_origin(hint) in (Required, NotRequired):
            hints[name] = get_args(hint)[0]
    return hints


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
