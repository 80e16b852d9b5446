"""The one representation of a correction, and how to find the corrections between two sets of form values."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple

from airflow_handoff.hitl.fields import rendering
from airflow_handoff.hitl.fields.alignment import aligned
from airflow_handoff.hitl.fields.base import FieldType, Formats, Path
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import field_type, type_of
from airflow_handoff.hitl.presentation.text import cut, visible
from airflow_handoff.hitl.question import PATCH_FIELDS, FormField, Vote, without_comment

Form = Mapping[str, FormField]
#: Masks the secrets in some form values.
Redact = Callable[[Mapping[str, Any]], Mapping[str, Any]]
Action = Literal["changed", "added", "removed", "excluded", "restored", "calculated"]
MASK = "***"
_ANY_VALUE = FieldType({})
_TEXT = type_of({"type": "string"})


class Change(NamedTuple):
    """The text of a correction. It is only for display.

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


@dataclass(frozen=True)
class Correction:
    """A changed value or row, with its place and its author.

    :param action: Rows of a table are ``excluded`` and ``restored``, and those of other lists ``added`` and
        ``removed``. A ``calculated`` cell was changed by the result's model, because of another correction.
    :param field: The value, or the list that has the row. Dots separate the names of nested fields.
    :param row: The row's key, or else its number. Only an added row has its number in the corrected list.
    :param column: ``None`` for a whole row or field.
    :param before: A JSON value, like *after*. For an exclusion, both are its reason or ``None``.
    :param by: The name of the approver, if it is known.
    :param on_behalf_of: The assignee, if the approver was their delegate.
    :param label: What readers call the place, of which *row_label* is the row.
    :param kind: The type of the values.
    :param is_cell: Whether the values are shown like the cells of a table.
    :param path: See :class:`Change`.
    """

    action: Action
    field: str
    row: int | str | None = None
    column: str | None = None
    before: Any = None
    after: Any = None
    by: str | None = None
    on_behalf_of: str | None = None
    label: str = ""
    row_label: str | None = None
    kind: FieldType = _ANY_VALUE
    is_cell: bool = False
    path: Path = ()

    @property
    def key(self) -> str:
        """The row of a table, as a patch refers to it."""
        return str(self.row)

    @property
    def place(self) -> tuple[str, int | str | None, str | None]:
        """What was corrected."""
        return self.field, self.row, self.column

    @property
    def reason(self) -> str | None:
        """Why the row is excluded, or was before it was restored."""
        reason = {"excluded": self.after, "restored": self.before}.get(self.action)
        return None if reason is None else str(reason)

    def made_in(self, vote: Vote) -> Correction:
        """Return a copy with the author of *vote*."""
        by = vote.respondent.name if vote.respondent else None
        return replace(self, by=by, on_behalf_of=vote.on_behalf_of.name if vote.on_behalf_of else None)

    def shown(self, formats: Formats) -> Change:
        """Format it for display."""
        match self.action:
            case "excluded":
                text = f"excluded: {visible(self.reason or '')}"
            case "restored":
                text = f"included again, after an exclusion: {visible(self.reason or '')}"
            case "added":
                text = f"added: {self._text(self.after, formats)}"
            case "removed":
                text = f"removed: {self._text(self.before, formats)}"
            case _:
                before = self._text(self.before, formats)
                return Change(self.label, before, self._text(self.after, formats), self.path)
        return Change(self.label, "", text, self.path)

    def _text(self, value: Any, formats: Formats) -> str:
        if self.is_cell:
            return rendering.cell_text(self.kind, value, formats)
        text = self.kind.display(value, formats)
        return visible(text, block=True) if text == value else text


def record_of(form: Form) -> Record:
    """Return the type of a form's values."""
    return Record({}, members={name: field_type(field) for name, field in form.items()})


def between(
    form: Form, before: Mapping[str, Any], after: Mapping[str, Any], redact: Redact = dict
) -> list[Correction]:
    """List the differences in the fields that both sets of values have, down to single cells.

    A comment is not a correction, and is omitted. If only secrets differ, both values are the mask.
    """
    record = record_of(form)
    found: list[Correction] = []
    for name in record.names({name: None for name in without_comment(before) if name in after}):
        kind = record.member(name)
        if kind.same(before[name], after[name]):
            continue
        old = redact({name: before[name]})[name]
        new = redact({name: after[name]})[name]
        label = kind.label(name)
        masked = Correction("changed", name, before=MASK, after=MASK, label=label, kind=_TEXT)
        found += list(_differences(kind, old, new, (name,), (label,))) or [masked]
    return found


def in_patch(vote: Vote) -> Iterator[Correction]:
    """Yield the corrections of a table in a vote, as far as they are known without the table's rows.

    A cell that has its proposed value is ``None``.
    """
    old, new = vote.changed.get(PATCH_FIELDS[0], ({}, {}))
    was, now = vote.changed.get(PATCH_FIELDS[1], ({}, {}))
    for key in was:
        if key not in now:
            yield Correction("restored", "", key, before=was[key]).made_in(vote)
    for key in now:
        if now[key] != was.get(key):
            yield Correction("excluded", "", key, before=was.get(key), after=now[key]).made_in(vote)
    for key in {**old, **new}:
        before, after = (cells if isinstance(cells := one.get(key), dict) else {} for one in (old, new))
        for name in {**before, **after}:
            if before.get(name, ...) != after.get(name, ...):
                yield Correction("changed", "", key, name, before.get(name), after.get(name)).made_in(vote)


def _differences(
    kind: FieldType, old: Any, new: Any, path: Path, labels: tuple[str, ...]
) -> Iterator[Correction]:
    """Yield the smallest parts of a value that differ. An added or removed row is one part.

    :param path: Field names and row numbers, each of which has one of *labels*.
    """
    if kind.same(old, new):
        return
    if isinstance(kind, Record) and isinstance(old, Mapping) and isinstance(new, Mapping):
        for name in kind.names(old, new):
            member = kind.member(name)
            yield from _differences(
                member, old.get(name), new.get(name), (*path, name), (*labels, member.label(name))
            )
    elif (row := _row_type(kind, old)) and _row_type(kind, new):
        yield from _row_differences(row, old, new, path, labels)
    else:
        yield _at(path, labels, kind, old, new)


def _row_differences(
    row: Record, old: Sequence[Any], new: Sequence[Any], path: Path, labels: tuple[str, ...]
) -> Iterator[Correction]:
    naming = _naming_column(row, old)
    for was, now in aligned(old, new):
        before = None if was is None else old[was]
        after = None if now is None else new[now]
        name = visible(cut(str((before or after or {}).get(naming) or ""), 40))
        number = 1 + (now or 0 if was is None else was)
        if now is None:
            label = name or f"former row {number}"
        else:
            label = f"row {now + 1} ({name})" if name else f"row {now + 1}"
        for one in _differences(row, before, after, (*path, number), (*labels, label)):
            yield replace(one, path=(*path, now)) if now is not None and len(path) == 1 else one


def _at(path: Path, labels: tuple[str, ...], kind: FieldType, old: Any, new: Any) -> Correction:
    """Split a path at its first row."""
    action: Action = "changed"
    if isinstance(path[-1], int) and None in (old, new):
        action = "added" if old is None else "removed"
    index = next((index for index, part in enumerate(path) if isinstance(part, int)), len(path))
    has_row = index < len(path)
    return Correction(
        action,
        field=".".join(map(str, path[:index])),
        row=path[index] if has_row else None,
        column=".".join(map(str, path[index + 1 :])) or None,
        before=old,
        after=new,
        label=", ".join(labels),
        row_label=labels[index] if has_row else None,
        kind=kind,
    )


def _naming_column(row: Record, rows: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the first text column that tells the rows apart."""
    texts = (name for name, kind in row.members.items() if kind.control in ("text", "code"))
    return next((name for name in texts if len({str(one.get(name)) for one in rows}) == len(rows)), None)


def _row_type(kind: FieldType, value: Any) -> Record | None:
    """Return the type of a row if *value* is a non-empty table."""
    is_table = isinstance(value, list) and value and all(isinstance(row, Mapping) for row in value)
    return kind.item if is_table and isinstance(kind, ListOf) and isinstance(kind.item, Record) else None
