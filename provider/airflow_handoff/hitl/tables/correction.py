"""The one representation of a correction, and how to find the corrections between two sets of form values."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple

from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import rendering
from airflow_handoff.hitl.fields.alignment import align_items
from airflow_handoff.hitl.fields.base import FieldType, Formats, Path
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.schema import resolve_field_type, resolve_schema_type
from airflow_handoff.hitl.presentation.text import reveal_invisible, truncate_at_word
from airflow_handoff.hitl.presentation.text_changes import select_long_texts, summarize_changes
from airflow_handoff.hitl.question import FormField, Vote, drop_comment
from airflow_handoff.hitl.uploads import Upload, parse_upload

Form = Mapping[str, FormField]
#: Masks the secrets in some form values.
Redact = Callable[[Mapping[str, Any]], Mapping[str, Any]]
Action = Literal["changed", "added", "removed", "excluded", "restored", "calculated"]
_ANY_VALUE = FieldType(schema={})
_TEXT = resolve_schema_type({"type": "string"})


class CorrectionText(NamedTuple):
    """The text of a correction. It is only for display.

    :param before: Empty if *after* describes what happened to a whole row.
    :param path: The key of a table's row, or the location of the value in the form.
    :param texts: The old and the new text of a long value, of which only the changed passages are shown.
    :param row_key: The key with which *label* starts, if the row has one.
    :param files: The old and the new file, if one has replaced the other.
    """

    label: str
    before: str
    after: str
    path: Path = ()
    texts: tuple[str, str] | None = None
    row_key: str | None = None
    files: Sequence[Upload] = ()

    def format_summary(self) -> str:
        """Like ``str()``, but quote only the changed passages of a long value."""
        if self.texts is None:
            return str(self)
        return f"{self.label}: {summarize_changes(*self.texts)}"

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
    :param undoes: The name of another approver, if this takes their correction back.
    :param label: What readers call the place, of which *row_label* is the row.
    :param kind: The type of the values.
    :param is_cell: Whether the values are shown like the cells of a table.
    :param path: See :class:`CorrectionText`.
    """

    action: Action
    field: str
    row: int | str | None = None
    column: str | None = None
    before: Any = None
    after: Any = None
    by: str | None = None
    on_behalf_of: str | None = None
    undoes: str | None = None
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

    def attribute_to(self, vote: Vote) -> Correction:
        """Return a copy with the author of *vote*."""
        author = vote.respondent.name if vote.respondent else None
        delegator = vote.on_behalf_of.name if vote.on_behalf_of else None
        return replace(self, by=author, on_behalf_of=delegator)

    def format_change(self, formats: Formats) -> CorrectionText:
        """Format it for display."""
        row_key = self.row if isinstance(self.row, str) else None
        match self.action:
            case "excluded":
                text = f"excluded: {reveal_invisible(self.reason or '')}"
            case "restored":
                text = f"included again, after an exclusion: {reveal_invisible(self.reason or '')}"
            case "added":
                text = f"added: {self._format_value(self.after, formats)}"
            case "removed":
                text = f"removed: {self._format_value(self.before, formats)}"
            case _:
                before = self._format_value(self.before, formats)
                after = self._format_value(self.after, formats)
                texts = select_compared_texts(self.kind, self.before, self.after)
                files = find_replacement(self.before, self.after)
                return CorrectionText(
                    self.label, before, after, self.path, None if files else texts, row_key, files
                )
        return CorrectionText(self.label, before="", after=text, path=self.path, row_key=row_key)

    def _format_value(self, value: Any, formats: Formats) -> str:
        if self.is_cell:
            return rendering.format_cell(self.kind, value, formats)
        text = self.kind.format_for_display(value, formats)
        return reveal_invisible(text, block=True) if text == value else text


def find_replacement(old: object, new: object) -> list[Upload]:
    """Return both files if two values are different files, and otherwise nothing."""
    files = [file for file in map(parse_upload, (old, new)) if file]
    return files if len(set(files)) == 2 else []


def select_compared_texts(kind: FieldType, old: object, new: object) -> tuple[str, str] | None:
    """Return the texts of a long value, unless users know it by the labels of its choices."""
    item_type = kind.item_type if isinstance(kind, ListType) else kind
    return None if item_type.control == "choice" else select_long_texts(old, new)


def build_form_type(form: Form) -> Record:
    """Return the type of a form's values."""
    return Record({}, members={name: resolve_field_type(field) for name, field in form.items()})


def find_corrections(
    form: Form, before: Mapping[str, Any], after: Mapping[str, Any], redact: Redact = dict
) -> list[Correction]:
    """List the differences in the fields that both sets of values have, down to single cells.

    A comment is not a correction, and is omitted. If only secrets differ, both values are the mask.
    """
    record = build_form_type(form)
    corrections: list[Correction] = []
    common_fields = dict.fromkeys(name for name in drop_comment(before) if name in after)
    for name in record.list_keys(common_fields):
        value_type = record.get_member_type(name)
        if value_type.are_equal(before[name], after[name]):
            continue
        old = redact({name: before[name]})[name]
        new = redact({name: after[name]})[name]
        label = value_type.format_label(name)
        if differences := list(_find_differences(value_type, old, new, (name,), (label,))):
            corrections += differences
        else:
            corrections.append(Correction("changed", name, before=MASK, after=MASK, label=label, kind=_TEXT))
    return corrections


def list_patch_corrections(vote: Vote) -> Iterator[Correction]:
    """Yield the corrections of a table in a vote, as far as they are known without the table's rows.

    A cell that has its proposed value is ``None``.
    """
    changes_field, exclusions_field = PATCH_FIELDS
    old_changes, new_changes = vote.changed.get(changes_field, ({}, {}))
    old_reasons, new_reasons = vote.changed.get(exclusions_field, ({}, {}))
    for key in old_reasons:
        if key not in new_reasons:
            yield Correction("restored", field="", row=key, before=old_reasons[key]).attribute_to(vote)
    for key in new_reasons:
        old_reason = old_reasons.get(key)
        if new_reasons[key] != old_reason:
            yield Correction(
                "excluded", field="", row=key, before=old_reason, after=new_reasons[key]
            ).attribute_to(vote)
    for key in {**old_changes, **new_changes}:
        before = _get_changed_cells(old_changes, key)
        after = _get_changed_cells(new_changes, key)
        for name in {**before, **after}:
            if name not in before or name not in after or before[name] != after[name]:
                yield Correction(
                    "changed", field="", row=key, column=name, before=before.get(name), after=after.get(name)
                ).attribute_to(vote)


def _get_changed_cells(changes: Mapping[str, object], key: str) -> dict[str, Any]:
    cells = changes.get(key)
    return cells if isinstance(cells, dict) else {}


def _find_differences(
    value_type: FieldType, old: Any, new: Any, path: Path, labels: tuple[str, ...]
) -> Iterator[Correction]:
    """Yield the smallest parts of a value that differ. An added or removed row is one part.

    :param path: Field names and row numbers, each of which has one of *labels*.
    """
    if value_type.are_equal(old, new):
        return
    if isinstance(value_type, Record) and isinstance(old, Mapping) and isinstance(new, Mapping):
        for name in value_type.list_keys(old, new):
            member = value_type.get_member_type(name)
            yield from _find_differences(
                member, old.get(name), new.get(name), (*path, name), (*labels, member.format_label(name))
            )
    elif (row_type := _get_row_type(value_type, old)) and _get_row_type(value_type, new):
        yield from _find_row_differences(row_type, old, new, path, labels)
    else:
        yield _build_correction(path, labels, value_type, old, new)


def _find_row_differences(
    row_type: Record, old: Sequence[Any], new: Sequence[Any], path: Path, labels: tuple[str, ...]
) -> Iterator[Correction]:
    naming_column = _find_naming_column(row_type, old)
    for old_index, new_index in align_items(old, new):
        before = None if old_index is None else old[old_index]
        after = None if new_index is None else new[new_index]
        row = before or after or {}
        name = reveal_invisible(truncate_at_word(str(row.get(naming_column) or ""), max_chars=40))
        index = new_index if old_index is None else old_index
        number = (index or 0) + 1
        if new_index is None:
            label = name or f"former row {number}"
        elif name:
            label = f"row {new_index + 1} ({name})"
        else:
            label = f"row {new_index + 1}"
        for correction in _find_differences(row_type, before, after, (*path, number), (*labels, label)):
            if new_index is not None and len(path) == 1:
                yield replace(correction, path=(*path, new_index))
            else:
                yield correction


def _build_correction(
    path: Path, labels: tuple[str, ...], value_type: FieldType, old: Any, new: Any
) -> Correction:
    """Describe a changed value. The first row number in *path* separates the field from the column."""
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
        kind=value_type,
    )


def _find_naming_column(row_type: Record, rows: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the first text column that tells the rows apart."""
    text_columns = (
        name for name, value_type in row_type.members.items() if value_type.control in ("text", "code")
    )
    return next(
        (name for name in text_columns if len({str(row.get(name)) for row in rows}) == len(rows)), None
    )


def _get_row_type(value_type: FieldType, value: Any) -> Record | None:
    """Return the type of a row if *value* is a non-empty table."""
    is_table = isinstance(value, list) and value and all(isinstance(row, Mapping) for row in value)
    if is_table and isinstance(value_type, ListType) and isinstance(value_type.item_type, Record):
        return value_type.item_type
    return None
