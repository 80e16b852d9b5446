"""Turn the result of ``@task.approval(edit=...)`` into a form, and apply the reviewer's corrections.

Untouched values are passed on unchanged, and edited values keep their type. Types come from the function's
return annotation if there is one, and otherwise from the values. An unannotated ``int`` may become a
``float``, because an amount that happens to be whole must still be correctable to 399.50.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from airflow.sdk import Param, timezone
from pydantic import BaseModel
from pydantic_core import to_jsonable_python
from typing_extensions import NotRequired, Required, is_typeddict

from airflow_handoff._results import modelform
from airflow_handoff._results.modelform import to_json_value
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.alignment import aligned
from airflow_handoff.hitl.fields.base import Path, to_json
from airflow_handoff.hitl.question import field_name
from airflow_handoff.hitl.text import titled

#: The name of the single field that edits a result as a whole.
VALUE_FIELD = "value"
#: Subclasses come before their base classes.
_SCALARS = (bool, int, float, str, Decimal, datetime, date, time, timedelta, UUID)
_COLLECTIONS = (list, tuple, set, frozenset)


@dataclasses.dataclass(frozen=True)
class _Shape:
    """The type at one position of a result, such as a key or a table column.

    :param values: The values found at this position.
    :param hint: Its annotation, or ``None``.
    """

    values: Sequence[Any]
    hint: Any = None

    @functools.cached_property
    def present(self) -> list[Any]:
        return [value for value in self.values if value is not None]

    @functools.cached_property
    def bare_hint(self) -> Any:
        """The annotation without ``Optional``, ``Annotated`` and similar wrappers."""
        hint = self.hint
        while get_origin(hint) in (Union, UnionType, Annotated):
            inner = [arg for arg in get_args(hint) if arg is not type(None)]
            hint = inner[0] if len(inner) == 1 or get_origin(hint) is Annotated else None
        return hint

    @functools.cached_property
    def leaf(self) -> Any:
        """The type that Pydantic validates, or ``None`` for containers and mixed types."""
        bare, types = self.bare_hint, {_leaf_type(type(value)) for value in self.present}
        # Python does not enforce annotations, so one that contradicts the values is ignored.
        widened = {int} if bare in (float, Decimal) else set()
        if get_origin(bare) is Literal or (bare and _leaf_type(bare) is bare and types <= {bare, *widened}):
            return self.hint
        if types in ({int, Decimal}, {int, float}, {int}):
            return Decimal if Decimal in types else float
        return types.pop() if len(types) == 1 else None

    @functools.cached_property
    def members(self) -> dict[str, _Shape]:
        rows = [_members(value) for value in self.present]
        if not all(rows):
            return {}
        declared = (
            type(self.present[0]) if rows and dataclasses.is_dataclass(self.present[0]) else self.bare_hint
        )
        hints = _member_hints(declared)
        shared = (
            get_args(declared)[-1] if get_origin(declared) in (dict, Mapping) and get_args(declared) else None
        )
        names = dict.fromkeys(name for row in rows or [hints] for name in row)
        return {
            name: _Shape([row[name] for row in rows if name in row], hints.get(name, shared))
            for name in names
        }

    @functools.cached_property
    def item(self) -> _Shape | None:
        is_declared = get_origin(self.bare_hint) in (*_COLLECTIONS, Sequence)
        if not all(isinstance(value, _COLLECTIONS) for value in self.present) or not (
            self.present or is_declared
        ):
            return None
        hints = [arg for arg in get_args(self.bare_hint) if arg is not ...]
        hint = hints[0] if hints and hints.count(hints[0]) == len(hints) else None
        return _Shape([item for value in self.present for item in value], hint)

    def schema(self, definitions: dict[str, Any], parents: tuple[Any, ...] = ()) -> dict[str, Any]:
        """Return the JSON Schema, and add any referenced models to *definitions*."""
        if not self.present and self.hint in parents:  # A recursive type.
            return {}
        parents = (*parents, self.hint)
        schema: dict[str, Any]
        if self.leaf is not None:
            schema = modelform.schema_of(self.leaf)
            definitions.update(schema.pop("$defs", {}))
            if isinstance(self.leaf, type):  # The class name and docstring do not describe this field.
                schema = {key: value for key, value in schema.items() if key not in ("title", "description")}
        elif members := self.members:
            schema = {
                "type": "object",
                "properties": {name: shape.schema(definitions, parents) for name, shape in members.items()},
                "propertyOrder": list(members),
                "required": [
                    name for name, shape in members.items() if len(shape.values) == len(self.present)
                ],
            }
        elif item := self.item:
            schema = {"type": "array", "items": item.schema(definitions, parents)}
        else:
            schema = {"type": "object"} if {type(value) for value in self.present} == {dict} else {}
        is_optional = len(self.present) < len(self.values) or type(None) in get_args(self.hint)
        return modelform.nullable(schema) if is_optional and "type" in schema else schema

    def restore(self, new: Any, old: Any, path: Path) -> Any:
        """Convert the JSON value *new*, which replaces *old*, to this position's Python type."""
        before = to_json_value(old)
        if new is None or (new == before and isinstance(new, bool) == isinstance(before, bool)):
            return None if new is None else old
        if self.leaf is not None:
            return self._restore_leaf(new, old, path)
        if isinstance(new, Mapping) and self.members:
            return self._restore_members(new, old, path)
        if isinstance(new, list) and (item := self.item):
            return self._restore_items(item, new, old, path)
        if isinstance(new, Mapping) and isinstance(old, Mapping):  # JSON turned its keys into strings.
            keys = dict(zip(before, old, strict=False))
            shape = _Shape(list(old.values()))
            return {
                keys.get(k, k): shape.restore(v, old.get(keys.get(k)), (*path, k)) for k, v in new.items()
            }
        if len(self.values) > 1:  # The types are mixed, so follow the value that is replaced.
            with suppress(ValueError):
                return _Shape([old]).restore(new, old, path)
        return new

    def _restore_leaf(self, new: Any, old: Any, path: Path) -> Any:
        if isinstance(old, BaseModel) and isinstance(new, Mapping):
            return _corrected_model(old, new, path)
        value = modelform.validated(self.leaf, new, path)
        like = old if old is not None else next(iter(self.present), None)
        if type(like) is int and type(new) is int and self.leaf is float and self.hint is not float:
            return new
        if isinstance(value, datetime) and value.tzinfo:
            # XCom cannot serialize the time zone class that Pydantic uses.
            value = value.astimezone(getattr(like, "tzinfo", None) or timezone.utc)
        return old if value == old else value

    def _restore_members(self, new: Mapping[str, Any], old: Any, path: Path) -> Any:
        members, before = self.members, _members(old)
        restored = {
            name: members.get(name, _Shape([])).restore(new[name], before.get(name), (*path, name))
            for name in {**members, **new}
            if name in new
        }
        cls: Any = type(self.present[0]) if self.present else self.bare_hint
        if not (isinstance(cls, type) and dataclasses.is_dataclass(cls)):
            return restored
        try:
            return cls(**{name: value for name, value in restored.items() if name in members})
        except TypeError as error:
            raise ValueError(f"invalid {cls.__name__}: {error}.") from None

    def _restore_items(self, item: _Shape, new: list[Any], old: Any, path: Path) -> Any:
        before = list(old or ())
        plain = [to_json_value(value) for value in before]
        # Rows may have moved, so unchanged ones are found by value.
        unchanged, restored = dict(zip(map(to_json, plain), before, strict=True)), []
        for was, now in aligned(plain, new):
            if now is not None:
                previous = None if was is None else before[was]
                if was is None or plain[was] != new[now]:
                    previous = unchanged.get(to_json(new[now]), previous)
                restored.append(item.restore(new[now], previous, (*path, now)))
        return next((cls for cls in _COLLECTIONS if self.present and isinstance(self.present[0], cls)), list)(
            restored
        )


def _leaf_type(cls: Any) -> Any:
    if get_origin(cls) or not isinstance(cls, type):
        return None
    return (
        cls if issubclass(cls, Enum | BaseModel) else next((s for s in _SCALARS if issubclass(cls, s)), None)
    )


def _members(value: Any) -> Mapping[str, Any]:
    """Return the fields of a dataclass or of a mapping with string keys. Other values have none."""
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    return value if isinstance(value, Mapping) and all(isinstance(key, str) for key in value) else {}


def _member_hints(cls: Any) -> dict[str, Any]:
    if not (is_typeddict(cls) or dataclasses.is_dataclass(cls)):
        return {}
    try:
        hints = get_type_hints(cls, include_extras=True)
    except NameError:  # A name is imported only under TYPE_CHECKING.
        return {}
    return {n: get_args(h)[0] if get_origin(h) in (Required, NotRequired) else h for n, h in hints.items()}


def _corrected_model(model: BaseModel, changes: Mapping[str, Any], path: Path = ()) -> Any:
    # The forms of 0.2 included nested computed fields.
    shown, complete = to_json_value(model), to_jsonable_python(model, by_alias=True)
    edited = {
        name: value
        for name, value in changes.items()
        if name not in shown or value not in (shown[name], complete[name])
    }
    if not edited:
        return model
    # Untouched fields bypass JSON, which would lose secrets and the types of untyped values.
    fields = type(model).model_fields
    retained = {(fields[name].alias if name in fields else None) or name: value for name, value in model}
    return modelform.validated(type(model), retained | edited, path)


def is_edited_by_field(value: Any, names: Iterable[str] | None) -> bool:
    """Return whether each key is a field. A dataclass is one field, unless ``edit`` names its attributes."""
    members = _members(value)
    if dataclasses.is_dataclass(value) and VALUE_FIELD not in members:
        return names is not None and VALUE_FIELD not in names
    return bool(members)


def correction_params(value: Any, edit: Any, hint: Any = None) -> dict[str, Any]:
    """Return the form in which a reviewer corrects *value*.

    :param value: A Pydantic model or a mapping with string keys gets one field per key. Anything else gets a
        single field named ``value``.
    :param edit: ``True`` for all fields, or the names of the editable fields.
    :param hint: The return annotation of the function.
    :raises InvalidQuestion: If the value is not JSON serializable or a named field does not exist.
    """
    names = None if edit is True else [edit] if isinstance(edit, str) else list(edit)
    if isinstance(value, BaseModel):
        params = modelform.model_params(type(value), to_json_value(value))
    else:
        single_field = _Shape([value], hint)
        shapes = single_field.members if is_edited_by_field(value, names) else {VALUE_FIELD: single_field}
        params = {name: _param(shape) for name, shape in shapes.items()}
    if unknown := [name for name in names or () if name not in params]:
        raise InvalidQuestion(f'"edit" names {unknown!r}, but the result has only {list(params)!r}.')
    for name in params:
        if field_name(name) != name:
            params[name].schema = {"title": titled(name), **params[name].schema}
    return {field_name(name): params[name] for name in names or params}


def _param(shape: _Shape) -> Param:
    definitions: dict[str, Any] = {}
    schema = modelform.inlined(shape.schema(definitions), definitions)
    schema.pop("default", None)
    return Param(to_json_value(shape.values[0]), **schema)


def corrected(
    value: Any,
    form: Mapping[str, Any],
    fields: Sequence[str],
    hint: Any = None,
    rows: Mapping[str, Any] | None = None,
) -> Any:
    """Apply the reviewer's corrections to *value*.

    :param fields: The form fields that edit the value. Other fields are ignored.
    :param rows: The corrected rows of a table, under the name of its field.
    :raises ValueError: If a correction is not valid for its type.
    """
    keys = {field_name(key): key for key in _by_field(value)}
    changes = {keys.get(name, name): form[name] for name in fields if name in form}
    if isinstance(value, BaseModel):
        return _corrected_model(value, {**changes, **(rows or {})})
    shape, shown = _Shape([value], hint), to_json_value(value)
    if not is_edited_by_field(value, fields):
        return shape.restore(changes.get(VALUE_FIELD, shown), value, (VALUE_FIELD,))
    value = shape.restore(shown | changes, value, ())
    if not rows:
        return value
    return {**value, **rows} if isinstance(value, Mapping) else dataclasses.replace(value, **rows)


def fields_of(value: Any) -> Mapping[str, Any]:
    """Return the fields of a model, dataclass or mapping. A model's aliases are included too."""
    if isinstance(value, BaseModel):
        return {key: item for name, item in value for key in (name, json_key(value, name))}
    return _members(value)


def json_key(value: Any, name: str) -> str:
    """Return the key that a field of *value* has in JSON."""
    field = type(value).model_fields.get(name) if isinstance(value, BaseModel) else None
    return (field and (field.serialization_alias or field.alias)) or name


def editable_names(value: Any) -> list[str]:
    """Return the fields of a model, dataclass or mapping that are not calculated."""
    return list(modelform.model_params(type(value)) if isinstance(value, BaseModel) else _members(value))


def row_hint(result: Any, field: str | None, hint: Any) -> Any:
    """Return the annotation of the rows of a result, or of its *field*."""
    shape = _Shape([result], hint)
    rows = shape.members.get(field) if field else shape
    return rows.item.hint if rows and rows.item else None


def column_schemas(rows: Sequence[Any], hint: Any) -> dict[str, dict[str, Any]]:
    """Return the JSON Schema for the input of each column that is not calculated."""
    shape = _Shape(rows, hint)
    if rows and isinstance(rows[0], BaseModel):
        params = modelform.model_params(type(rows[0]))
    else:
        params = {name: _param(column) for name, column in shape.members.items() if column.values}
    # Nothing tells the type of a column that is empty and has no annotation.
    empty = {name for name, column in shape.members.items() if not column.present}
    text = {"type": ["string", "null"]}
    return {name: dict(one.schema or (text if name in empty else {})) for name, one in params.items()}


def row_corrector(rows: Sequence[Any], hint: Any) -> Callable[[Any, Mapping[str, Any]], Any]:
    """Return a function that applies JSON values to one of *rows*, with the types of their columns."""
    shape = _Shape(rows, hint)
    return lambda row, cells: (
        _corrected_model(row, cells)
        if isinstance(row, BaseModel)
        else shape.restore({**to_json_value(row), **cells}, row, ())
    )


def difference(before: Any, after: Any) -> dict[str, dict[str, Any]]:
    """Return the JSON value of each corrected field, before and after."""
    was, now = _by_field(before), _by_field(after)
    return {
        name: {"before": was.get(name), "after": now.get(name)}
        for name in {**was, **now}
        if was.get(name) != now.get(name)
    }


def _by_field(value: Any) -> dict[str, Any]:
    plain = to_jsonable_python(value, by_alias=True)
    return plain if isinstance(plain, dict) else {VALUE_FIELD: plain}
