"""Fields whose schema leaves the type open. They accept JSON, and plain text as the Airflow UI does."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from airflow_handoff.hitl.fields.base import FieldType, Formats


@dataclass(frozen=True, kw_only=True)
class TextOrJson(FieldType):
    """A string or another JSON value.

    :param accepts_lists: Whether text that starts with a bracket is meant as a list.
    """

    accepts_lists: bool = True

    def format_hint(self, formats: Formats) -> str:
        """Return instructions to show next to the control."""
        return "Text or JSON."

    def _parse(self, text: str, formats: Formats) -> Any:
        try:
            return super()._parse(text, formats)
        except ValueError:
            if _looks_like_json(text, accepts_lists=self.accepts_lists):
                raise
        return text.strip()


class LinesOrJson(FieldType):
    """A list whose items have no declared type."""

    def format_hint(self, formats: Formats) -> str:
        """Return instructions to show next to the control."""
        return "One per line, or a list in JSON format."

    def format_example(self, formats: Formats) -> str:
        """Return a list in JSON format, because only that format can be invalid."""
        return '["one", "two"]'

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return "\n".join(value) if _fits_lines(value) else super()._format_for_input(value, formats)

    def _parse(self, text: str, formats: Formats) -> Any:
        try:
            value = super()._parse(text, formats)
        except ValueError:
            if _looks_like_json(text, accepts_lists=True):
                raise
            return self._parse_lines(text, formats)
        expects_list = "type" in self.schema or _fits_lines(self.sample)
        if expects_list and isinstance(value, str | int | float):  # It is the only line.
            return self._parse_lines(text, formats)
        return value

    def _parse_lines(self, text: str, formats: Formats) -> list[Any]:
        """Read each line as text, unless the list has other values such as numbers."""
        lines = [line.strip() for line in text.split("\n") if line.strip()]
        if all(isinstance(item, str) for item in self.sample or ()):
            return lines
        return [TextOrJson({}).parse(line, formats) for line in lines]


def _fits_lines(value: Any) -> bool:
    """Return whether each item of a list is a line of text that cannot be taken for JSON."""
    if not isinstance(value, list | tuple) or not all(isinstance(item, str) for item in value):
        return False
    return all(
        item.splitlines() == [item.strip()] == [item] and item[0] not in '"[{' and item != "null"
        for item in value
    )


def _looks_like_json(text: str, *, accepts_lists: bool) -> bool:
    """Return whether text that cannot be parsed is a broken object, list or quoted string."""
    text = text.strip()
    if text.startswith('"'):
        return text.count('"') % 2 == 1 or text.endswith(("]", "}"))
    return text.startswith("{") or (accepts_lists and text.startswith("["))
