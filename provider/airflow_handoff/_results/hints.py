"""Read the type hints of results and forms, and register their classes. Parsing a Dag imports this."""

from __future__ import annotations

from dataclasses import is_dataclass
from types import UnionType
from typing import Annotated, Any, TypeGuard, Union, get_args, get_origin

from pydantic import BaseModel

from airflow_handoff.compat.taskflow import allow_deserialization
from airflow_handoff.exceptions import InvalidQuestion


def is_model(value: object) -> TypeGuard[type[BaseModel]]:
    """Return whether *value* is a Pydantic model class."""
    return isinstance(value, type(BaseModel))


def unwrap_alias(hint: Any) -> Any:
    """Return what the name of a ``type`` statement stands for, or else the annotation itself."""
    while type(alias := get_origin(hint) or hint).__name__ == "TypeAliasType":  # Or its backport.
        try:
            hint = alias.__value__ if alias is hint else alias.__value__[get_args(hint)]
        except (NameError, TypeError):  # It has a name for type checkers, or is only its own parameter.
            return None
    return hint


def list_members(hint: Any) -> tuple[Any, ...]:
    """Return the members of a union, or else the annotation itself, without aliases and ``Annotated``."""
    hint = unwrap_alias(hint)
    if get_origin(hint) is Annotated:
        return list_members(get_args(hint)[0])
    if get_origin(hint) in (Union, UnionType):
        return tuple(member for inner in get_args(hint) for member in list_members(inner))
    return (hint,)


def register_model(model: type) -> None:
    """Allow downstream tasks to deserialize instances of *model* from XCom.

    :raises InvalidQuestion: If the class is not defined at module level.
    """
    if "." in model.__qualname__:
        raise InvalidQuestion(
            f"{model.__qualname__} is defined inside a function or class, so downstream tasks cannot import "
            "it. Define the model at module level."
        )
    allow_deserialization(model)


def register_row_classes(annotation: Any, outer: tuple[Any, ...] = ()) -> None:
    """Like :func:`register_model`, for the models and dataclasses in an annotation such as ``list[Row]``.

    :param outer: The annotations around it. An alias may contain itself.
    """
    annotation = unwrap_alias(annotation)
    is_class = isinstance(annotation, type) and get_origin(annotation) is None
    is_record = is_model(annotation) or bool(is_dataclass(annotation))
    if is_class and is_record and "." not in annotation.__qualname__:
        allow_deserialization(annotation)
    for inner in () if annotation in outer else get_args(annotation):
        register_row_classes(inner, (*outer, annotation))


def register_field_classes(annotation: Any) -> None:
    """Allow downstream tasks to deserialize the fields of the models in a result's annotation."""
    for member in (*list_members(annotation), *map(unwrap_alias, get_args(annotation))):
        if is_model(member):
            member.model_rebuild(raise_errors=False)  # The class of a field may be defined after the model.
            for field in member.model_fields.values():
                register_row_classes(field.annotation)
