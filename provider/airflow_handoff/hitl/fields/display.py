"""Describe form values and corrections for pages and notifications."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import tables
from airflow_handoff.hitl.fields.alignment import aligned
from airflow_handoff.hitl.fields.base import FieldType, Formats, Path
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import field_type
from airflow_handoff.hitl.question import FormField, Vote, without_comment
from airflow_handoff.hitl.text import cut, visible

Form = Mapping[str, FormField]
#: Masks the secrets in some form values.
Redact = Callable[[Mapping[str, Any]], Mapping[str, Any]]


class Change(NamedTuple):
    """A corrected value, formatted for display.

    :param before: Empty if *after* describes what happened to a whole row.
    :param path: The key of a table's row, or the location of the value in the form.
    """

    label: str
    before: str
    after: str
    path: Path = ()

    def __str__(self) -> str:
        if not self.before:
            return f"{self.label} {self.after}"
        return f"{self.label}: {self.before} \N{RIGHTWARDS ARROW} {self.after}"


class Difference(NamedTuple):
    """A corrected value.

    :param path: Field names and row numbers. Only a new row has its number in the corrected list.
    :param row: The field and the index of its row in the corrected list, if it is still there.
    """

    path: tuple[str | int, ...]
    labels: tuple[str, ...]
    kind: FieldType
    before: Any
    after: Any
    row: Path = ()

    def shown(self, formats: Formats) -> Change:
        """Format it for display."""
        label = ", ".join(self.labels)
        before, after = (_shown(self.kind, value, formats) for value in (self.before, self.after))
        if isinstance(self.path[-1], int) and None in (self.before, self.after):
            return Change(label, "", f"removed: {before}" if self.before else f"added: {after}", self.row)
        return Change(label, before, after, self.row)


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
        naming = _naming_column(row, old)
        for was, now in aligned(old, new):
            before, after = None if was is None else old[was], None if now is None else new[now]
            name = visible(cut(str((before or after or {}).get(naming) or ""), 40))
            if now is None:
                label = name or f"former row {(was or 0) + 1}"
            else:
                label = f"row {now + 1} ({name})" if name else f"row {now + 1}"
            number = 1 + (now or 0 if was is None else was)
            for one in differences(row, before, after, (*path, number), (*labels, label)):
                yield one._replace(row=(*path, now)) if now is not None and len(path) == 1 else one
    else:
        yield Difference(path, labels, kind, old, new)


def _naming_column(row: Record, rows: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the first text column that tells the rows apart."""
    texts = (name for name, kind in row.members.items() if kind.control in ("text", "code"))
    return next((name for name in texts if len({str(one.get(name)) for one in rows}) == len(rows)), None)


def _shown(kind: FieldType, value: Any, formats: Formats) -> str:
    text = kind.display(value, formats)
    return visible(text, block=True) if text == value else text


def _row_type(kind: FieldType, value: Any) -> Record | None:
    """Return the type of a row if *value* is a non-empty table."""
    is_table = isinstance(value, list) and value and all(isinstance(row, Mapping) for row in value)
    return kind.item if is_table and isinstance(kind, ListOf) and isinstance(kind.item, Record) else None


def as_markdown(form: Form, values: Mapping[str, Any], formats: Formats, *, numbered: bool = False) -> str:
    """Format form values as Markdown tables."""
    return tables.of_type(_record(form), values, formats, numbered=numbered) if values else ""
