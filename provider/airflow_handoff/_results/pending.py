"""The stored result of ``@task.approval``, and what an answer makes of it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff._results import corrections, display, keys, transport
from airflow_handoff._results.forms import validated
from airflow_handoff._results.forms.modelform import describe_exception, to_form_value
from airflow_handoff._results.tables.table import ResultTable
from airflow_handoff._results.tables.table_release import PatchedTable
from airflow_handoff._results.values import build_diff, is_frame
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.hitl.question import FormField, to_field_name
from airflow_handoff.hitl.tables.review import Patch, Row, TableReview
from airflow_handoff.hitl.validation import MAX_REASONS


@dataclass(frozen=True, eq=False)
class Release:
    """What an approval with certain form values releases.

    :param diff: The value of the ``diff`` XCom.
    :param rows: The rows of *table* as a downstream task reads them, by key.
    :param corrected_paths: The keys that lead to each part that approvers have changed themselves.
    :param old_fields: The JSON values of the proposed result, with its rows. Empty if nothing is corrected.
    :param new_fields: Those of *result*.
    """

    result: Any
    diff: Mapping[str, Any]
    table: PatchedTable | None
    rows: Mapping[str, Row]
    corrected_paths: Sequence[tuple[str, ...]] = ()
    old_fields: Mapping[str, Any] = field(default_factory=dict)
    new_fields: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, eq=False)
class PendingResult:
    """A result that is known to be the one that approvers were shown.

    Validators may change it in place, so :meth:`compute_release` must be called only once.

    :param fields: The form fields that correct it, apart from the patch of its table.
    :param hint: The return annotation of the function.
    :param review: The rows of *table* as approvers see them.
    """

    result: Any
    fields: Sequence[str]
    hint: Any
    table: ResultTable | None = None
    review: TableReview | None = None

    def compute_release(self, form: Mapping[str, FormField], values: Mapping[str, Any]) -> Release:
        """Apply form values, and check that a downstream task would read the outcome.

        :raises ValueError: If they are invalid, or one would be lost or changed on the way.
        """
        if not self.fields and self.table is None:
            return Release(self.result, diff={}, table=None, rows={})
        patched_table = self._patch_table(values)
        old_fields = serialize_fields(self.result, self.table)
        old_values = self._get_form_values(self.result)
        corrected_result, rows = self._apply_corrections(values, patched_table)
        received_result = corrected_result
        if corrected_result is not self.result:
            received_result = _read_back(corrected_result, rows, patched_table)

        new_values = self._get_form_values(received_result)
        entered_values = corrections.select_entered_values(self.result, values, self.fields)
        _verify_entered_values(form, entered_values, old_values, new_values)
        new_fields = serialize_fields(received_result, self.table)
        changed_keys = [key for key in old_fields | new_fields if old_fields.get(key) != new_fields.get(key)]
        diff = build_diff(old_fields, new_fields, changed_keys)
        paths: list[tuple[str, ...]] = [()] if changed_keys else []
        if display.has_form_field_per_key(self.result, self.fields):
            entered_keys = [key for key, value in entered_values.items() if value != old_values.get(key)]
            changes = {key: new_fields.get(key) for key in entered_keys}
            paths = list(_iter_changed_paths(self.result, old_fields, changes))
        if patched_table is None:
            return Release(corrected_result, diff, None, {}, paths, old_fields, new_fields)
        table = patched_table.table
        released_rows = patched_table.verify_released_rows(rows, corrected_result, received_result)
        diff = _merge_row_diffs(diff, patched_table.build_row_diffs(released_rows), table)
        if patched_table.patch != Patch():
            paths.append(() if table.field is None else (table.field,))
        if table.field is not None:
            old_fields[table.field] = list(table.rows.json)
            new_fields[table.field] = list(released_rows.values())
        return Release(corrected_result, diff, patched_table, released_rows, paths, old_fields, new_fields)

    def _patch_table(self, values: Mapping[str, Any]) -> PatchedTable | None:
        if self.table is None or self.review is None:
            return None
        patch, errors = self.review.validate_patch(values)
        if errors:
            raise ValueError(" ".join(errors[:MAX_REASONS]))
        self.table.rows.json  # noqa: B018  # Read the old values before a validator can change them.
        return PatchedTable(self.table, self.review, patch)

    def _apply_corrections(
        self, values: Mapping[str, Any], patched_table: PatchedTable | None
    ) -> tuple[Any, Any]:
        """Return the corrected result and the rows of its table."""
        try:
            if patched_table is None:
                return corrections.apply_corrections(self.result, values, self.fields, self.hint), None
            is_patched = patched_table.patch != Patch()
            rows = patched_table.build_rows() if is_patched else patched_table.table.rows.value
            if patched_table.table.field is None:
                return rows, rows
            rows_by_field = {patched_table.table.field: rows} if is_patched else None
            return corrections.apply_corrections(
                self.result, values, self.fields, self.hint, rows_by_field
            ), rows
        except ValueError:
            raise
        except Exception as error:  # Pydantic does not convert other exceptions of a validator.
            raise ValueError(f"the corrections cannot be applied: {describe_exception(error)}.") from error

    def _get_form_values(self, result: Any) -> dict[str, Any]:
        if not self.fields:
            return {}
        if self.result is None:  # One field replaces it as a whole, even with a model or a dictionary.
            return {display.VALUE_FIELD: to_form_value(result)}
        return corrections.get_form_values(result, self.fields, self.table.field if self.table else None)


def _verify_entered_values(
    form: Mapping[str, FormField],
    entered_values: Mapping[str, Any],
    old_values: Mapping[str, Any],
    new_values: Mapping[str, Any],
) -> None:
    """Raise ``ValueError`` if the result's class has lost or changed a correction."""
    for key, value in entered_values.items():
        value_type = resolve_field_type(form[to_field_name(key)])
        if corrections.is_rounded(value, new_values.get(key)):
            raise ValueError(f"field {key!r} cannot hold {value!r} exactly.")
        if corrections.is_lost(value_type, old_values.get(key), value, new_values.get(key)):
            raise ValueError(
                f"field {key!r}: the correction would be lost, because the old value is put back."
            )
        if change := validated.find_change(old_values.get(key), value, new_values.get(key), (key,)):
            shown_value = mask_passwords(new_values.get(key), form[to_field_name(key)].schema)
            reason = validated.describe_change(change, secrets.redact_in_task({key: shown_value}))
            raise ValueError(f"field {change.name!r}: {reason}")


def serialize_fields(result: Any, table: ResultTable | None) -> dict[str, Any]:
    """Return the JSON value of each field, apart from the table."""
    if table is not None and table.field is None:
        return {}
    json_result = display.to_jsonable_without(result, table.field if table else None)
    return json_result if isinstance(json_result, dict) else {display.VALUE_FIELD: json_result}


def serialize_with_rows(result: Any, table: ResultTable | None) -> dict[str, Any]:
    """Return the JSON value of each field."""
    fields = serialize_fields(result, table)
    return fields if table is None or table.field is None else {**fields, table.field: list(table.rows.json)}


def _iter_changed_paths(
    record: Any, old: Mapping[str, Any], new: Mapping[str, Any]
) -> Iterator[tuple[str, ...]]:
    """Yield the keys in *new* that differ, also inside dictionaries, which derive no key from another."""
    for key, value in new.items():
        part = keys.get_field_values(record).get(key)
        old_value = old.get(key)
        are_records = isinstance(part, Mapping) and isinstance(value, dict) and isinstance(old_value, dict)
        if are_records and value.keys() == old[key].keys():
            yield from ((key, *path) for path in _iter_changed_paths(part, old[key], value))
        elif value != old_value:
            yield (key,)


def _read_back(corrected_result: Any, rows: Any, patched_table: PatchedTable | None) -> Any:
    """Return a corrected result as a task reads it. Airflow's serializer is too slow to pass every row."""
    label = "the corrected result"
    if patched_table is None or is_frame(rows):
        return transport.read_back_and_verify(corrected_result, label)
    name = patched_table.table.field
    if name is None:
        return patched_table.read_back(rows)
    if isinstance(corrected_result, Mapping):
        return {
            **transport.read_back_and_verify({**corrected_result, name: []}, label),
            name: patched_table.read_back(rows),
        }
    # A model or a dataclass can change any of its rows.
    return transport.read_back_and_verify(corrected_result, label)


def _merge_row_diffs(
    fields: Mapping[str, Any], rows: Mapping[str, Any], table: ResultTable
) -> dict[str, Any]:
    """Add the corrected rows to the corrected fields. A row with the name of such a field gets a prefix."""
    diff = dict(fields)
    for key, cells in rows.items():
        name = key
        while name in diff or (name != key and name in rows):
            name = f"{table.field}.{name}"
        diff[name] = cells
    return diff
