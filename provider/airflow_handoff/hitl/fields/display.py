"""Describe form values and corrections for pages and notifications."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import zip_longest
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import tables
from airflow_handoff.hitl.fields.base import FieldType, Formats, to_json
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import field_type
from airflow_handoff.hitl.question import FormField, Vote, without_comment
from airflow_handoff.hitl.text import visible

Form = Mapping[str, FormField]
#: Masks the secrets in some form values.
Redact = Callable[[Mapping[str, Any]], Mapping[str, Any]]


class Change(NamedTuple):
    """A corrected value, formatted for display."""

    label: str
    before: str
    after: str

    def __str__(self) -> str:
        return f"{self.label}: {self.before} \N{RIGHTWARDS ARROW} {self.after}"


class Difference(NamedTuple):
    """A corrected value.

    :param path: Field names and row numbers. Only a new row has its number in the corrected list.
    """

    path: tuple[str | int, ...]
    labels: tuple[str, ...]
    kind: FieldType
    before: Any
    after: Any

    def shown(self, formats: Formats) -> Change:
        """Format it for display."""
        sides = (_shown(self.kind, value, formats) for value in (self.before, self.after))
        return Change(", ".join(self.labels), *sides)


def _record(form: Form) -> Record:
    return Record({}, members={name: field_type(field) for name, field in form.items()})


def defaults(form: Form) -> dict[str, Any]:
    """Return the values that a form is prefilled with."""
    return {name: field.value for name, field in form.items() if field.has_default}


def original_values(form: Form, votes: Sequence[Vote]) -> dict[str, Any]:
    """Return the form's values as they were before the corrections in *votes*."""
    return defaults(form) | {name: old for vote in reversed(votes) for name, (old, _) in vote.changed.items()}


def changes(
    form: Form, before: Mapping[str, Any], after: Mapping[str, Any], formats: Formats, redact: Redact = dict
) -> list[Change]:
    """List the differences in the fields that both sets of values have, down to single table cells.

    A comment is not a correction, and is omitted.
    """
    record, found = _record(form), []
    for name in record.names({name: None for name in without_comment(before) if name in after}):
        kind = record.member(name)
        if not kind.same(before[name], after[name]):
            old, new = (redact({name: side[name]})[name] for side in (before, after))
            shown = [one.shown(formats) for one in differences(kind, old, new, (name,), (kind.label(name),))]
            found += shown or [Change(kind.label(name), "***", "***")]
    return found


def differences(
    kind: FieldType, old: Any, new: Any, path: tuple[str | int, ...], labels: tuple[str, ...] = ()
) -> Iterator[Difference]:
    """Yield the smallest parts of a value that differ. An added or removed row is one part."""
    if kind.same(old, new):
        return
    if isinstance(kind, Record) and isinstance(old, Mapping) and isinstance(new, Mapping):
        for name in kind.names(old, new):
            member = kind.member(name)
            yield from differences(
                member, old.get(name), new.get(name), (*path, name), (*labels, member.label(name))
            )
    elif (row := _row_type(kind, old)) and _row_type(kind, new):
        # Align the rows, so that removing one does not show all later rows as changed.
        matcher = SequenceMatcher(None, [*map(to_json, old)], [*map(to_json, new)])
        for _, start, end, new_start, new_end in matcher.get_opcodes():
            for index, (was, now) in enumerate(zip_longest(old[start:end], new[new_start:new_end]), 1):
                number = index + (start if was else new_start)
                label = f"row {number}" if was else "new row"
                yield from differences(row, was, now, (*path, number), (*labels, label))
    else:
        yield Difference(path, labels, kind, old, new)


def _shown(kind: FieldType, value: Any, formats: Formats) -> str:
    text = kind.display(value, formats)
    return visible(text, block=True) if text == value else text


def _row_type(kind: FieldType, value: Any) -> Record | None:
    """Return the type of a row if *value* is a non-empty table."""
    is_table = isinstance(value, list) and value and all(isinstance(row, Mapping) for row in value)
    return kind.item if is_table and isinstance(kind, ListOf) and isinstance(kind.item, Record) else None


def as_markdown(form: Form, values: Mapping[str, Any], formats: Formats) -> str:
    """Format form values as Markdown tables."""
    return tables.of_type(_record(form), values, formats) if values else ""
