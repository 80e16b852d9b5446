"""The stored result of ``@task.approval``, and what an answer makes of it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from airflow_handoff._results import corrections, display, transport
from airflow_handoff._results.table import Table
from airflow_handoff._results.table_release import PatchedTable
from airflow_handoff._results.values import is_frame
from airflow_handoff.hitl.fields import field_type
from airflow_handoff.hitl.question import FormField, field_name
from airflow_handoff.hitl.tables.review import Patch, Review, Row
from airflow_handoff.hitl.verdict import MAX_REASONS


@dataclass(frozen=True, eq=False)
class Release:
    """What an approval with certain form values releases.

    :param diff: The value of the ``diff`` XCom.
    :param rows: The rows of *table* as a downstream task reads them, by key.
    """

    result: Any
    diff: Mapping[str, Any]
    table: PatchedTable | None
    rows: Mapping[str, Row]


@dataclass(frozen=True, eq=False)
class PendingResult:
    """A result that is known to be the one that approvers were shown.

    Validators may change it in place, so :meth:`release` must be called only once.

    :param fields: The form fields that correct it, apart from the patch of its table.
    :param hint: The return annotation of the function.
    :param review: The rows of *table* as approvers see them.
    """

    result: Any
    fields: Sequence[str]
    hint: Any
    table: Table | None = None
    review: Review | None = None

    def release(self, form: Mapping[str, FormField], values: Mapping[str, Any]) -> Release:
        """Apply form values, and check that a downstream task would read the outcome.

        :raises ValueError: If they are invalid, or one would be lost or changed on the way.
        """
        if not self.fields and self.table is None:
            return Release(self.result, {}, None, {})
        patched = self._patched(values)
        old_fields = self._by_field(self.result)
        old_values = self._form_values(self.result)
        final, rows = self._corrected(values, patched)
        read = final if final is self.result else _read_back(final, rows, patched)

        new_values = self._form_values(read)
        for key, value in corrections.entered(self.result, values, self.fields).items():
            kind = field_type(form[field_name(key)])
            if corrections.is_rounded(value, new_values.get(key)):
                raise ValueError(f"field {key!r} cannot hold {value!r} exactly.")
            if corrections.is_lost(kind, old_values.get(key), value, new_values.get(key)):
                raise ValueError(
                    f"field {key!r}: the correction would be lost, because the old value is put back."
                )
        diff = _differences(old_fields, self._by_field(read))
        if patched is None:
            return Release(final, diff, None, {})
        released = patched.verified(rows, final, read)
        return Release(
            final, _with_rows(diff, patched.cell_changes(released), patched.table), patched, released
        )

    def _patched(self, values: Mapping[str, Any]) -> PatchedTable | None:
        if self.table is None or self.review is None:
            return None
        patch, errors = self.review.checked(values)
        if errors:
            raise ValueError(" ".join(errors[:MAX_REASONS]))
        self.table.rows.json  # noqa: B018  # Read the old values before a validator can change them.
        return PatchedTable(self.table, self.review, patch)

    def _corrected(self, values: Mapping[str, Any], patched: PatchedTable | None) -> tuple[Any, Any]:
        """Return the corrected result and the rows of its table."""
        try:
            if patched is None:
                return corrections.corrected(self.result, values, self.fields, self.hint), None
            is_patched = patched.patch != Patch()
            rows = patched.rows() if is_patched else patched.table.rows.value
            if patched.table.field is None:
                return rows, rows
            replaced = {patched.table.field: rows} if is_patched else None
            return corrections.corrected(self.result, values, self.fields, self.hint, replaced), rows
        except ValueError:
            raise
        except Exception as error:  # Pydantic does not convert other exceptions of a validator.
            raise ValueError(
                f"the corrections cannot be applied: {type(error).__name__}: {error}."
            ) from error

    def _by_field(self, result: Any) -> dict[str, Any]:
        """Return the JSON value of each field, apart from the table."""
        if self.table is not None and self.table.field is None:
            return {}
        plain = display.json_without(result, self.table.field if self.table else None)
        return plain if isinstance(plain, dict) else {display.VALUE_FIELD: plain}

    def _form_values(self, result: Any) -> dict[str, Any]:
        if not self.fields:
            return {}
        return corrections.form_values(result, self.fields, self.table.field if self.table else None)


def _read_back(final: Any, rows: Any, patched: PatchedTable | None) -> Any:
    """Return a corrected result as a task reads it. Airflow's serializer is too slow to pass every row."""
    what = "the corrected result"
    if patched is None or is_frame(rows):
        return transport.check_round_trip(final, what)
    field = patched.table.field
    if field is None:
        return patched.read_back(rows)
    if isinstance(final, Mapping):
        return {**transport.check_round_trip({**final, field: []}, what), field: patched.read_back(rows)}
    return transport.check_round_trip(final, what)  # A model or a dataclass can change any of its rows.


def _differences(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    changed = (key for key in {**old, **new} if old.get(key) != new.get(key))
    return {key: {"before": old.get(key), "after": new.get(key)} for key in changed}


def _with_rows(fields: Mapping[str, Any], rows: Mapping[str, Any], table: Table) -> dict[str, Any]:
    """Add the corrected rows to the corrected fields. A row with the name of such a field gets a prefix."""
    diff = dict(fields)
    for key, cells in rows.items():
        name = key
        while name in diff or (name != key and name in rows):
            name = f"{table.field}.{name}"
        diff[name] = cells
    return diff
