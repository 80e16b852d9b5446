"""Word the reasons for refusing an answer with the labels of its form."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.hitl.fields import FieldType, resolve_field_type
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.question import FormField

#: A reason has one sentence for each error of a model.
_NEXT_ERROR = re.compile(r"(?<=\.) (?=field '[^']+': )")
_FIELD_ERROR = re.compile(r"field '([^']+)'((?:\[[^\]]+\])*)(:?) (.+)", re.DOTALL)
_SUBSCRIPT = re.compile(r"\['?([^\]']+)'?\]")


class Reason(NamedTuple):
    """One error.

    :param path: The field and the place in its value, or nothing if the error concerns the whole answer.
    """

    path: tuple[str, ...]
    message: str

    def describe(self, form: Mapping[str, FormField]) -> str:
        """Return a sentence such as ``Amount: The budget is 5,000 EUR.``"""
        if not self.path:
            return self.message
        name, *steps = self.path
        kind = resolve_field_type(form[name]) if name in form else FieldType(schema={})
        labels = [kind.format_label(name)]
        for step in steps:
            if isinstance(kind, ListType) and step.isdecimal():
                kind = kind.item_type
                labels.append(f"row {int(step) + 1}")
            else:
                kind = kind.get_member_type(step) if isinstance(kind, Record) else FieldType(schema={})
                labels.append(kind.format_label(step))
        return f"{', '.join(labels)}: {self.message}"


def parse_reasons(reasons: Iterable[str]) -> Iterator[Reason]:
    """Yield each error in the texts that a task or the API server has written for programs."""
    for error in (error for reason in reasons for error in _NEXT_ERROR.split(reason)):
        if match := _FIELD_ERROR.fullmatch(error):
            name, subscripts, colon, message = match.groups()
            path = (*name.split("."), *_SUBSCRIPT.findall(subscripts))
            yield Reason(path, capitalize_first(message) if colon else f"This field {message}")
        else:
            yield Reason((), capitalize_first(error))


def describe_reasons(form: Mapping[str, FormField], reasons: Iterable[str]) -> str:
    """Return all errors as one text."""
    return " ".join(reason.describe(form) for reason in parse_reasons(reasons))
