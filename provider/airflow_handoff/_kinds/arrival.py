"""Check that the work after ``@task.approval`` gets the value that was decided."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel

from airflow_handoff._checks import code
from airflow_handoff._checks.readers import ANSWER_KEYS, REMEDY, KeyPath
from airflow_handoff._kinds.old_inputs import OldInputs, explain_to_author
from airflow_handoff._results import keys, old_values
from airflow_handoff._results.pending import Release, serialize_with_rows
from airflow_handoff._results.values import to_jsonable
from airflow_handoff._schema.keys import DIFF, EXCLUDED, XCom
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.question import Answer, to_field_name
from airflow_handoff.hitl.tables import stated_totals

if TYPE_CHECKING:
    from airflow_handoff._results.held import HeldResult
    from airflow_handoff._results.proposal import Proposal
    from airflow_handoff.hitl.state import RequestState, StatedTotal

#: The XComs that have every correction, or lead to it.
_RECORD_KEYS = (XCom.OUTCOME, DIFF, f"handoff_{DIFF}")
_EXCLUSION_KEYS = (EXCLUDED, f"handoff_{EXCLUDED}")


class ArrivalCheck:
    """The checks of one task process."""

    def __init__(self, held_result: HeldResult, old_inputs: OldInputs) -> None:
        self._held_result = held_result
        self.old_inputs = old_inputs
        self._readers = old_inputs.readers
        self._task_id = self._readers.request.task_id

    # -- Before asking

    def check_proposal(self, result: Any) -> None:
        """Raise :class:`WiringError` if work takes all of an editable result from an input."""
        load_json = functools.cache(lambda: to_jsonable(result))
        taker = self.old_inputs.find_taker(
            lambda value: value is not None and old_values.are_equal(value, load_json()),
            lambda path: _is_in_result(path, result),
            only_direct=True,
        )
        if taker:
            problem = f"{taker} takes the input of {self._task_id}, which lacks any corrections."
            self.old_inputs.fail(problem, REMEDY)

    def list_fixed_totals(self, proposal: Proposal) -> tuple[StatedTotal, ...]:
        """Return the totals that work may read, as far as the API server can tell when they are outdated."""
        result = proposal.result
        table = proposal.table.table if proposal.table else None
        fields = serialize_with_rows(result, table)
        totals = self._select_read_totals(result, fields, table.key_columns if table else ())
        hidden_names = set(proposal.hidden_names)
        return tuple(
            total
            for total in totals
            if _is_fixed(result, total.path) and hidden_names.isdisjoint((*total.path, *total.columns))
        )

    def _select_read_totals(
        self, result: Any, fields: Mapping[str, Any], key_columns: tuple[str, ...]
    ) -> list[StatedTotal]:
        paths = [_resolve_path(result, path) for path in self._readers.list_work_paths()]
        totals = stated_totals.find_totals(fields, key_columns) if paths else []
        return [total for total in totals if any(_overlap(total.path, path) for path in paths)]

    # -- After a revision

    def check_revised_result(self, old_result: Any, new_result: Any) -> None:
        """Raise :class:`WiringError` if work takes the replaced draft."""
        old = to_jsonable(old_result)
        new = to_jsonable(new_result)

        def gets_draft(path: KeyPath) -> bool:
            resolved = _resolve_path(new_result, path)
            is_changed = not resolved or _get_part(old, resolved[:1]) != _get_part(new, resolved[:1])
            return is_changed and _is_in_result(path, new_result)

        if taker := self.old_inputs.find_taker(
            lambda value: old_values.is_replaced(value, old, new), gets_draft
        ):
            remedy = "Pass the approval's result, as in `send(review(draft))`."
            self.old_inputs.fail_for_replaced_draft(taker, remedy)

    # -- After an answer

    def find_unconfirmed_totals(
        self, state: RequestState, answer: Answer, release: Release
    ) -> dict[str, str]:
        """Return the reason for each total that work may read, and that the rows no longer add up to."""
        key_columns = state.table.key_columns if state.table else ()
        totals = self._select_read_totals(release.result, release.old_fields, key_columns)
        outdated = stated_totals.find_outdated_totals(totals, release.new_fields)
        return stated_totals.describe_unconfirmed(outdated, state, answer)

    def find_lost_corrections(
        self, state: RequestState, values: Mapping[str, Any], release: Release
    ) -> Iterator[tuple[str, str]]:
        """Yield what to tell the approver and the author about each correction that would not arrive."""
        if not self._readers.work:
            return
        read_paths = self._readers.list_read_paths()
        load_old = functools.cache(lambda: to_jsonable(self._held_result.read_stored_result()))
        load_new = functools.cache(lambda: to_jsonable(release.result))
        for path in release.corrected_paths:
            correction = _Correction(self._held_result, state, values, release, path)

            def is_old(value: Any, path: KeyPath = path) -> bool:
                return old_values.is_replaced(value, load_old(), _replace_part(load_old(), load_new(), path))

            name = self._task_id + "".join(f"[{key!r}]" for key in path)
            if taker := self.old_inputs.find_taker(is_old, correction.reaches):
                problem = f"{taker} takes the value that {name} had before it was corrected."
            elif any(map(correction.reaches, read_paths)) or correction.updates_total():
                continue
            else:
                names = abbreviate_names([task.task_id for task in self._readers.work], 3)
                problem = f"Nothing reads the correction of {name}, so {names} would run without it."
            yield correction.describe_loss(), explain_to_author(problem, REMEDY)


class _Correction:
    """One part of a result that an answer has corrected."""

    def __init__(
        self,
        held_result: HeldResult,
        state: RequestState,
        values: Mapping[str, Any],
        release: Release,
        path: KeyPath,
    ) -> None:
        self._held_result = held_result
        self._state = state
        self._values = values
        self._release = release
        self._path = path
        table = state.table
        self._is_table = table is not None and path == ((table.field,) if table.field else ())
        self._field_name = to_field_name(path[0]) if path else ""
        if self._field_name not in state.question.form:
            self._field_name = next(iter(held_result.fields), "")

    def reaches(self, read_path: KeyPath) -> bool:
        """Return whether a task that reads this part of the result gets the correction, or its effect."""
        result = self._release.result
        path = _resolve_path(result, read_path)
        if path and path[0] not in keys.get_field_values(result):  # It is another XCom.
            return path[0] in _RECORD_KEYS or (self._is_table and path[0] in _EXCLUSION_KEYS)
        if _overlap(path, self._path):
            return True
        # The approver corrects such a total, or confirms that it stays.
        if any(
            _overlap(path, total.path) and _overlap(self._path, total.rows_path) for total in self._totals
        ):
            return True
        return self._is_named_by_computed_field(path[0]) or self._changes_field(path[0])

    def updates_total(self) -> bool:
        """Return whether it only makes a total agree with the corrected rows."""
        release = self._release
        totals = [total for total in self._totals if total.path == self._path]
        old_total_fields = _replace_part(release.new_fields, release.old_fields, self._path)
        was_outdated = stated_totals.find_outdated_totals(totals, old_total_fields)
        return bool(was_outdated) and not stated_totals.find_outdated_totals(totals, release.new_fields)

    @functools.cached_property
    def _totals(self) -> list[StatedTotal]:
        table = self._state.table
        return stated_totals.find_totals(self._release.old_fields, table.key_columns if table else ())

    def _is_named_by_computed_field(self, key: str) -> bool:
        """A computed field can depend on a correction that leaves it as it is, as a tier on an amount."""
        result = self._release.result
        if not isinstance(result, BaseModel):
            return False
        model = type(result)
        attribute = keys.get_computed_attributes_by_key(model).get(key)
        corrected_attribute = keys.get_attributes_by_json_key(model).get(self._path[0])
        return bool(attribute) and corrected_attribute in code.summarize_methods(model, (attribute,)).names

    def _changes_field(self, key: str) -> bool:
        """Return whether the result's class derives another value for *key* with this correction."""
        release = self._release
        is_corrected = any(path[:1] == (key,) for path in release.corrected_paths)
        if is_corrected or release.old_fields.get(key) == release.new_fields.get(key):
            return False
        undone: dict[str, Any] = {name: {} for name in PATCH_FIELDS}
        if not self._is_table:
            undone = {self._field_name: release.old_fields.get(self._path[0])}
        try:
            without = self._held_result.compute_release(self._state, {**self._values, **undone})
        except ValueError:  # The other corrections are valid only with this one.
            return True
        return bool(without.new_fields.get(key) != release.new_fields.get(key))

    def describe_loss(self) -> str:
        """Return the reason for the approver."""
        if self._is_table:
            return "the next steps would not get the changes to the rows. Undo them, or reject the request."
        name = ".".join((self._field_name, *self._path[1:]))
        return (
            f"field {name!r}: the next steps would not get this correction. Undo it, or reject the request."
        )


def _is_in_result(path: KeyPath, result: Any) -> bool:
    """Return whether a key may have more than the decision."""
    return not path or path[0] not in ANSWER_KEYS or path[0] in keys.get_keys_by_name(result)


def _resolve_path(result: Any, path: KeyPath) -> KeyPath:
    """Replace the names of a model's attributes with their keys."""
    resolved = []
    for name in path:
        resolved.append(keys.resolve_key(result, name))
        result = keys.get_field_values(result).get(resolved[-1])
    return tuple(resolved)


def _overlap(path: KeyPath, other: KeyPath) -> bool:
    return path[: len(other)] == other[: len(path)]


def _get_part(value: Any, path: KeyPath) -> Any:
    for key in path:
        value = value.get(key) if isinstance(value, Mapping) else None
    return value


def _replace_part(value: Any, other: Any, path: KeyPath) -> Any:
    """Return *value* with what *other* has at *path*."""
    if not (path and isinstance(value, Mapping)):
        return other
    return {**value, path[0]: _replace_part(value.get(path[0]), _get_part(other, path[:1]), path[1:])}


def _is_fixed(record: Any, path: KeyPath) -> bool:
    """Return whether no class on the way to a field has code that could recalculate it."""
    for key in path:
        if isinstance(record, BaseModel):
            model = type(record)
            decorators = model.__pydantic_decorators__
            has_code = (
                decorators.model_validators or decorators.field_validators or model.__pydantic_post_init__
            )
            if has_code or key in keys.get_computed_attributes_by_key(model):
                return False
        elif hasattr(record, "__post_init__"):
            return False
        record = keys.get_field_values(record).get(key)
    return True
