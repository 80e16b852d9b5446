"""The field type interface, and the types that do not depend on a locale."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, tzinfo
from typing import Any, ClassVar
from uuid import UUID

from airflow_handoff.hitl.presentation.text import humanize_name

#: The keys and indexes that lead to a nested value.
Path = tuple[str | int, ...]
EMPTY = "\N{EN DASH}"


@dataclass(frozen=True)
class Formats:
    """A user's conventions for numbers and dates.

    :param locale: A Babel locale identifier, or ``None`` for the notation of JSON and ISO 8601.
    :param is_stored: Whether the text may be part of a digest. A file then has its hash, and a year no zeros.
    """

    locale: str | None = None
    zone: tzinfo = UTC
    is_stored: bool = False


CANONICAL = Formats(is_stored=True)
#: A recipient's locale is unknown, so values follow the language of the message.
MESSAGE_FORMATS = Formats("en")


class InvalidInput(ValueError):
    """Raised when text cannot be parsed. The message tells the user what to enter."""


def dump_sorted_json(value: object) -> str:
    """Serialize a value with sorted keys, because databases may reorder them."""
    return json.dumps(value, ensure_ascii=False, sort_keys=True)


def to_text(value: object) -> str:
    """Return a string unchanged, and any other value as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def format_file(value: object, formats: Formats) -> str | None:
    """Return the name and the size of an uploaded file, or ``None`` for any other value."""
    if not isinstance(value, dict):
        return None
    from airflow_handoff.hitl import uploads  # The CLI starts without Pydantic.

    if not formats.is_stored and (upload := uploads.parse_upload(value)):
        return f"{uploads.clean_name(upload.name)} ({upload.readable_size})"
    return uploads.format_upload(value)


@dataclass(frozen=True)
class FieldType:
    """Any JSON value. Subclasses override the underscore methods, which may raise ``ValueError``.

    :param sample: The field's current value. It settles what the schema leaves open, such as the scale of a
        decimal or whether a date-time has a time zone.
    """

    schema: Mapping[str, Any]
    nullable: bool = False
    sample: Any = None

    #: The kind of control that edits the value on a page.
    control: ClassVar[str] = "json"
    noun: ClassVar[str] = "JSON"
    example_value: ClassVar[Any] = {"key": "value"}
    #: Whether :meth:`find_errors` checks the type, because JSON Schema validation may not.
    checks_type: ClassVar[bool] = False

    def format_label(self, name: str) -> str:
        """Return the field's label. Pydantic's automatic "Cost Center" becomes "Cost center"."""
        title = self.schema.get("title")
        if title == name.title().replace("_", " "):  # A model's alias may be in camel case.
            words = re.sub(r"(?<=[a-z0-9])[A-Z](?=[a-z])", lambda capital: f" {capital[0].lower()}", name)
            return humanize_name(words)
        return str(title or humanize_name(name))

    def format_example(self, formats: Formats) -> str:
        """Return an example of valid input."""
        return " ".join(self.format_for_input(self.example_value, formats).split())

    def format_hint(self, formats: Formats) -> str:
        """Return instructions to show next to the control."""
        return "In JSON format." if self.control == "json" else ""

    def format_for_input(self, value: Any, formats: Formats) -> str:
        """Return the text that represents *value* in a control."""
        if value is None:
            return ""
        try:
            return self._format_for_input(value, formats)
        except (ValueError, OverflowError):
            return to_text(value)

    def format_for_display(self, value: Any, formats: Formats) -> str:
        """Format *value* for reading."""
        if label := format_file(value, formats):  # Results and the audit log have files without a schema.
            return label
        try:
            if value in (None, "", []):
                return EMPTY
            return self._format_for_display(value, formats)
        except (ValueError, OverflowError):
            return to_text(value)

    def format_exactly(self, value: Any, formats: Formats) -> str:
        """Format *value* for reading, without losing any of it.

        :raises ValueError: If it does not have this type.
        """
        return self._format_for_display(value, formats)

    def parse(self, text: str, formats: Formats) -> Any:
        """Convert user input to a value.

        :raises InvalidInput: If the input is invalid or ambiguous.
        """
        try:
            return self._parse(text, formats)
        except InvalidInput:
            raise
        except (ValueError, OverflowError, RecursionError):
            raise InvalidInput(f"Enter {self.describe_input(formats)}") from None

    def describe_input(self, formats: Formats) -> str:
        """State what to enter."""
        return f"{self.noun}, for example {self.format_example(formats)}"

    def are_equal(self, left: Any, right: Any) -> bool:
        """Return whether two values are equal in meaning, such as one instant in two time zones."""
        if left == right:
            return isinstance(left, bool) == isinstance(right, bool)  # In Python, True == 1.
        try:
            return bool(self._load(left) == self._load(right))
        except (ValueError, OverflowError):
            return False

    def to_python(self, value: Any) -> Any:
        """Convert a JSON value to the Python class of this type, such as ``Decimal``. ``None`` stays.

        :raises ValueError: If it does not have this type.
        """
        if value is None:
            return None
        try:
            return self._to_python(value)
        except OverflowError as error:
            raise ValueError(f"{value!r} is out of range") from error

    def normalize(self, value: Any) -> Any:
        """Return the representation of a valid value that the task receives."""
        return value

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Yield the location and message of each type error."""
        if self.checks_type and value is not None and value != self.sample:
            try:
                self._load(value)
            except (ValueError, OverflowError):
                yield (), f"{value!r} must be {self.noun}, for example {self.example_value}"

    def _load(self, value: Any) -> Any:
        """Convert a JSON value to a comparable Python value."""
        return value

    def _to_python(self, value: Any) -> Any:
        return self._load(value)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return json.dumps(value, ensure_ascii=False, indent=2)

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        return to_text(value)

    def _parse(self, text: str, formats: Formats) -> Any:
        value = json.loads(text)
        json.dumps(value, allow_nan=False)  # Raises for NaN and Infinity, which `loads` accepts.
        return value


class Constant(FieldType):
    """A value that cannot be changed."""

    control = "fixed"


class Text(FieldType):
    """A string."""

    control = "text"
    noun = "text"

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return to_text(value)

    def _parse(self, text: str, formats: Formats) -> Any:
        return text


class Uuid(Text):
    """A UUID."""

    control = "code"
    noun = "a UUID"
    checks_type = True
    example_value = "123e4567-e89b-12d3-a456-426614174000"

    def _load(self, value: Any) -> UUID:
        return UUID(str(value))

    def _parse(self, text: str, formats: Formats) -> str:
        return str(UUID(text.strip()))


class Choice(FieldType):
    """One of a fixed set of values."""

    control = "choice"
    noun = "one of the choices"

    def list_choices(self) -> list[tuple[str, str]]:
        """Return the control value and label of each choice, except null."""
        values = self.schema.get("enum", (True, False))
        return [
            (dump_sorted_json(value), self.format_for_display(value, CANONICAL))
            for value in values
            if value is not None
        ]

    def find_label(self, value: Any) -> str | None:
        """Return the label that ``values_display`` has for a choice."""
        labels = self.schema.get("values_display") or {}
        for key in (str(value), to_text(value)):
            if key in labels:
                return str(labels[key])
        if isinstance(value, str):
            return None
        for key, label in labels.items():  # The database may have reordered the keys of an object.
            with suppress(ValueError):
                if self.are_equal(json.loads(str(key)), value):
                    return str(label)
        return None

    def format_example(self, formats: Formats) -> str:
        """Return the first choice."""
        return next((label for _, label in self.list_choices()), "")

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return dump_sorted_json(value)

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        label = self.find_label(value)
        if label is not None:
            return label
        if isinstance(value, bool):
            return "Yes" if value else "No"
        return to_text(value)


class Boolean(Choice):
    """True or false. An optional boolean has three states, and is a :class:`Choice` instead."""

    control = "boolean"
