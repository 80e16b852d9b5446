"""The fields in which two dictionaries differ, such as a result and its ``before``."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel, ConfigDict

from airflow_handoff._schema.formats import FIELD_COMPARISON
from airflow_handoff.compat.masking import CHANGED_SUFFIX
from airflow_handoff.hitl import digest
from airflow_handoff.hitl.fields import Formats, rendering, resolve_schema_type
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.presentation.text import escape_markdown, reveal_invisible, truncate_at_word
from airflow_handoff.hitl.presentation.text_changes import select_long_texts, summarize_changes
from airflow_handoff.hitl.tables.correction import find_replacement
from airflow_handoff.hitl.uploads import Upload, parse_upload

#: The attachment that has all of ``before``.
BEFORE_FILE_NAME = "before-fields.json"
_MAX_MESSAGE_CELL_CHARS = 200
Action = Literal["changed", "added", "removed"]


class FieldDifference(BaseModel):
    """A field with its masked JSON values.

    :param format: Their JSON Schema format, such as ``decimal``.
    :param is_too_large: Whether the values are left out.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

    label: str
    action: Action
    before: Any = None
    after: Any = None
    format: str | None = None
    is_too_large: bool = False


class FieldComparison(BaseModel):
    """What a request stores about a result's differences from ``before``.

    :param before_digest: The digest of the XCom that has ``before`` with its secrets.
    :param omitted_count: The number of further differences.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

    version: int
    before_digest: str
    differences: tuple[FieldDifference, ...]
    omitted_count: int = 0

    @classmethod
    def from_json(cls, text: str) -> FieldComparison:
        """Read a stored comparison."""
        record = json.loads(text)
        FIELD_COMPARISON.check_version(record)
        return cls.model_validate(record)

    def describe_omission(self) -> str:
        """Return a sentence if there are no differences, or if some are not listed."""
        if self.omitted_count:
            return f"And {self.omitted_count:,} more. {BEFORE_FILE_NAME} has all earlier values."
        return "" if self.differences else "No field has changed."


class Fields(NamedTuple):
    """The JSON values of a dictionary, as they are and as they are shown. *shown* may lack large ones.

    :param has_whole_files: Whether a file is one value. A stored comparison has its parts, in a digest.
    """

    real: Mapping[str, Any]
    shown: Mapping[str, Any]
    has_whole_files: bool = False

    def select_nested(self, key: str) -> Fields | None:
        """Return a field's own fields, if it has any and they are shown."""
        real = self.real.get(key)
        shown = self.shown.get(key)
        if not (isinstance(real, dict) and isinstance(shown, dict)):
            return None
        if self.has_whole_files and parse_upload(real):
            return None
        return Fields(real, shown, self.has_whole_files)


class FieldChange(NamedTuple):
    """The text of a difference.

    :param texts: The old and the new text of a long value, of which only the changed passages are shown.
    :param files: The old and the new file, if one has replaced the other.
    """

    label: str
    action: Action
    before: str
    after: str
    texts: tuple[str, str] | None = None
    files: Sequence[Upload] = ()


def find_field_differences(
    old: Fields, new: Fields, schemas: Sequence[Mapping[str, Any]], parent_label: str = ""
) -> Iterator[FieldDifference]:
    """Yield the fields whose real values differ, also in nested dictionaries. Lists are compared as a whole.

    :param schemas: The first of these that knows a field gives its label and its format.
    """
    keys = [key for key in {**new.shown, **new.real, **old.real} if key in new.real or key in old.real]
    schemas_by_key = {key: _list_member_schemas(schemas, key) for key in keys}
    kinds = {key: resolve_schema_type(schemas_by_key[key][0]) for key in keys}
    for key, own_label in rendering.build_labels(kinds).items():
        label = rendering.join_labels(parent_label, own_label)
        old_fields = old.select_nested(key)
        new_fields = new.select_nested(key)
        if old_fields and new_fields:
            yield from find_field_differences(old_fields, new_fields, schemas_by_key[key], label)
        elif action := _classify_difference(old.real, new.real, key, schemas_by_key[key][0]):
            yield FieldDifference(
                label=label,
                action=action,
                before=old.shown.get(key),
                after=new.shown.get(key),
                format=kinds[key].schema.get("format"),
                is_too_large=key in new.real and key not in new.shown,
            )


def _list_member_schemas(schemas: Sequence[Mapping[str, Any]], key: str) -> list[Mapping[str, Any]]:
    members = (schema.get("properties", {}).get(key) for schema in schemas)
    return [member for member in members if member] or [{}]


def _classify_difference(
    old: Mapping[str, Any], new: Mapping[str, Any], key: str, schema: Mapping[str, Any]
) -> Action | None:
    if key not in old:
        return "added"
    if key not in new:
        return "removed"
    if old[key] == new[key]:  # In Python, [True] also equals [1].
        is_equal = digest.hash_value(old[key]) == digest.hash_value(new[key])
    else:
        is_equal = resolve_schema_type(schema).are_equal(old[key], new[key])
    return None if is_equal else "changed"


def list_field_changes(
    old: Mapping[str, Any], new: Mapping[str, Any], schema: Mapping[str, Any], formats: Formats
) -> list[FieldChange]:
    """Describe how two masked dictionaries differ."""
    old_fields, new_fields = (Fields(values, values, has_whole_files=True) for values in (old, new))
    differences = find_field_differences(old_fields, new_fields, [schema])
    return [format_difference(difference, formats) for difference in differences]


def format_difference(difference: FieldDifference, formats: Formats) -> FieldChange:
    """Format a difference for display. Values that look the same are marked as changed."""
    label = difference.label
    action = difference.action
    if difference.is_too_large:
        before = f"(see {BEFORE_FILE_NAME})"
        after = "(too large to compare here)"
    else:
        before = _format_value(difference.before, difference.format, formats)
        after = _format_value(difference.after, difference.format, formats)
    if action == "added":
        return FieldChange(label, action, before="", after=after)
    if action == "removed":
        return FieldChange(label, action, before=before, after="")
    if before == after:
        after += CHANGED_SUFFIX
    if files := find_replacement(difference.before, difference.after):
        return FieldChange(label, action, before, after, files=files)
    return FieldChange(label, action, before, after, select_long_texts(difference.before, difference.after))


def _format_value(value: object, value_format: str | None, formats: Formats) -> str:
    is_labeled_file = not formats.is_stored and parse_upload(value) is not None
    if value and isinstance(value, list | dict) and not is_labeled_file:
        return reveal_invisible(dump_sorted_json(value))
    schema = {"type": "string", "format": value_format} if value_format else {}
    return rendering.format_cell(resolve_schema_type(schema), value, formats)


def render_comparison(comparison: FieldComparison, formats: Formats) -> str:
    """Return a comparison as Markdown, for messages and Airflow's tab."""
    rows = []
    summaries = []
    for difference in comparison.differences:
        change = format_difference(difference, formats)
        label = change.label if change.action == "changed" else f"{change.label} ({change.action})"
        if change.texts:
            summaries.append(
                f"**{escape_markdown(label)}:** {escape_markdown(summarize_changes(*change.texts))}"
            )
        else:
            cells = (label, change.before, change.after)
            rows.append([escape_markdown(truncate_at_word(cell, _MAX_MESSAGE_CELL_CHARS)) for cell in cells])
    table = rendering.join_table_rows([["Field", "Before", "After"], ["---"] * 3, *rows]) if rows else ""
    return "\n\n".join(filter(None, ("**Changes**", table, *summaries, comparison.describe_omission())))
