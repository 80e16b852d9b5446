"""Nested models and lists."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from airflow_handoff.hitl.fields.base import FieldType, Formats, Path


@dataclass(frozen=True, kw_only=True)
class Record(FieldType):
    """An object with known properties, such as a nested Pydantic model."""

    members: Mapping[str, FieldType]

    control = "group"

    def get_member_type(self, name: str) -> FieldType:
        """Return the type of a property, which is any JSON value if the schema does not list it."""
        return self.members.get(name) or FieldType(schema={})

    def list_keys(self, *values: Mapping[str, Any]) -> list[str]:
        """Return the keys that occur in *values*, in the order of the schema."""
        present_keys = dict.fromkeys(name for value in values for name in value)
        return [name for name in {**self.members, **present_keys} if name in present_keys]

    def are_equal(self, left: Any, right: Any) -> bool:
        """Compare property by property."""
        if not (isinstance(left, Mapping) and isinstance(right, Mapping) and left.keys() == right.keys()):
            return super().are_equal(left, right)
        return all(self.get_member_type(name).are_equal(left[name], right[name]) for name in left)

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Yield the errors of each property."""
        if not isinstance(value, Mapping):
            return
        for name, member_value in value.items():
            for path, message in self.get_member_type(name).find_errors(member_value):
                yield (name, *path), message

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        if not isinstance(value, Mapping):
            raise ValueError("not an object")
        members = ((name, self.get_member_type(name)) for name in self.list_keys(value))
        return ", ".join(
            f"{member_type.format_label(name)}: {member_type.format_for_display(value[name], formats)}"
            for name, member_type in members
        )


@dataclass(frozen=True, kw_only=True)
class ListType(FieldType):
    """A list whose items have one type."""

    item_type: FieldType

    control = "table"

    def are_equal(self, left: Any, right: Any) -> bool:
        """Compare item by item."""
        if not (isinstance(left, list | tuple) and isinstance(right, list | tuple)):
            return super().are_equal(left, right)
        return len(left) == len(right) and all(map(self.item_type.are_equal, left, right))

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Yield the errors of each item."""
        if not isinstance(value, list | tuple):
            return
        for index, item in enumerate(value):
            for path, message in self.item_type.find_errors(item):
                yield (index, *path), message

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        if not isinstance(value, list | tuple):
            raise ValueError("not a list")
        texts = [self.item_type.format_for_display(item, formats) for item in value]
        if any("," in text for text in texts):
            return "; ".join(texts)
        return ", ".join(texts)
