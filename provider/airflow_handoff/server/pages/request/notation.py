"""Write the content of a control as its page shows it. A browser submits ISO dates, and choices as JSON."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from airflow_handoff.hitl.fields import FieldType, Formats
from airflow_handoff.hitl.fields.base import Choice, format_file
from airflow_handoff.hitl.fields.containers import ListType
from airflow_handoff.hitl.fields.files import parse_control_text
from airflow_handoff.hitl.fields.temporal import Date, DateTime, Time

_PICKER_TYPES = {kind.control: kind({}) for kind in (Date, Time, DateTime)}


class Notation(NamedTuple):
    """How to read a control. A form can carry this, for a page that no longer knows the question.

    :param labels: The choices that have a label other than their value.
    """

    control: str = "text"
    labels: Mapping[str, str] = {}

    @classmethod
    def from_type(cls, kind: FieldType) -> Notation:
        """Return the notation of the control for a type."""
        item_type = kind.item_type if isinstance(kind, ListType) else kind
        if kind.control == "boolean" or not isinstance(item_type, Choice):
            return cls(kind.control)
        labels = {text: label for text, label in item_type.list_choices() if label != _format_choice(text)}
        return cls("choice", labels)

    def format_texts(self, texts: Sequence[str], formats: Formats) -> list[str]:
        """Format what a browser has submitted. Text that is invalid stays as it is."""
        if self.control == "boolean":
            return ["checked" if texts else "not checked"]
        if self.control == "file":
            return [
                format_file(file.model_dump(), formats) or ""
                for file in map(parse_control_text, texts)
                if file
            ]
        if self.control == "choice":
            return [self.labels.get(text) or _format_choice(text) for text in texts]
        if kind := _PICKER_TYPES.get(self.control):
            # A message would spell out the narrow spaces that Babel writes.
            return [" ".join(kind.format_for_display(text, formats).split()) for text in texts if text]
        return list(texts)


def _format_choice(text: str) -> str:
    try:
        return Choice({}).format_for_display(json.loads(text), Formats())
    except (ValueError, RecursionError):
        return text
