"""Read the type hints of results and forms, and register their classes. Parsing a Dag imports this."""

from __future__ import annotations

from dataclasses import is_dataclass
from types import UnionType
from typing import Any, TypeGuard, Union, get_args, get_origin

from pydantic import BaseModel

from airflow_handoff.compat.taskflow import allow_deserialization
from airflow_handoff.exceptions import InvalidQuestion


def is_model(value: object) -> TypeGuard[type[BaseModel]]:
    """Return whether *value* is a Pydantic model class."""
    return isinstance(value, type(BaseModel))


def list_members(hint: Any) -> tuple[Any, ...]:
    """Return the members of a union, or else the annotation itself."""
    return get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)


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


def register_row_classes(annotation: Any) -> None:
    """Like :func:`register_model`, for the models and dataclasses in an annotation such as ``list[Row]``."""
    is_class = isinstance(annotation, type) and get_origin(annotation) is None
    is_record = is_model(annotation) or bool(is_dataclass(annotation))
    if is_class and is_record and "." not in annotation.__qualname__:
        allow_deserialization(annotation)
    for inner in get_args(annotation):
        register_row_classes(inner)


def register_field_classes(annotation: Any) -> None:
    """Allow downstream tasks to deserialize the fields of the models in a result's annotation."""
    for member in (annotation, *get_args(annotation)):
        if is_model(member):
            for field in member.model_fields.values():
                register_row_classes(field.annotation)
