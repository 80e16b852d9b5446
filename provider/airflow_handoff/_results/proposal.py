"""Decide how a result is shown and corrected. Nothing is stored here."""

from __future__ import annotations

import difflib
import functools
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from airflow.sdk import Param

from airflow_handoff._results import corrections, display, keys, masking, overflow, queries, table, transport
from airflow_handoff._results.options import Names, ResultOptions, listed
from airflow_handoff._results.table import BEFORE, RESULT, Table
from airflow_handoff._results.table_proposal import TableProposal
from airflow_handoff._results.values import is_frame
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import MAX_INPUT_BYTES
from airflow_handoff.hitl.state import AttachedFields, ShownResult


@dataclass(frozen=True, eq=False)
class Proposal:
    """A result that is ready to be stored and shown.

    :param result: The function's result, with the rows of a query as dictionaries.
    :param fields: The form fields that correct it, apart from the patch of its table.
    :param read_only: The fields that ``edit`` names, but that an answer cannot hold.
    :param shown_result: What approvers see, or ``None`` if the result is ``None``.
    :param attached_content: The file of the fields that are too large to be shown.
    """

    result: Any
    before: Any
    table: TableProposal | None
    fields: Mapping[str, Param]
    read_only: tuple[str, ...]
    shown: ShownResult | None
    attached_content: bytes | None = None

    @classmethod
    def of(cls, result: Any, before: Any, body: str | None, options: ResultOptions) -> Proposal:
        """Describe a result.

        :param body: The request's own body, if it has one.
        :raises InvalidQuestion: If the result cannot be shown faithfully.
        """
        result = queries.with_plain_rows(result, RESULT)
        before = queries.with_plain_rows(before, BEFORE)
        try:
            return _Builder(body, options).proposal(result, before)
        except InvalidQuestion:
            raise
        except Exception:  # Pydantic does not say which value it cannot convert.
            transport.check_storable(result, RESULT)
            transport.check_storable(before, BEFORE)
            raise

    @property
    def hidden(self) -> list[str]:
        """The fields and columns whose values approvers cannot see."""
        if self.shown is None:
            return []
        names = masking.hidden_names(json.loads(self.shown.value or "null"), self.shown.not_secret)
        if self.shown.table:
            names += self.shown.table.hidden
        return names

    def text_difference(self) -> str | None:
        """Return a unified diff with secrets masked, if the result and ``before`` are texts."""
        if not isinstance(self.before, str):
            return None
        old = masking.masked(self.before).splitlines(keepends=True)
        new = masking.masked(self.result).splitlines(keepends=True)
        lines = []
        for line in difflib.unified_diff(old, new, "before", "after"):
            lines.append(line)
            if not line.endswith("\n"):
                lines.append("\n\\ No newline at end of file\n")
        return "".join(lines) or "No differences.\n"


@dataclass(frozen=True)
class _Builder:
    body: str | None
    options: ResultOptions

    def proposal(self, result: Any, before: Any) -> Proposal:
        named_table = table.named_table(result, before, self.options)
        is_compared = self.options.row_key is not None or (
            isinstance(result, str) and isinstance(before, str)
        )
        if before is not None and not is_compared:
            raise InvalidQuestion('"before" requires "row_key", unless it and the result are both strings.')
        if named_table is not None:
            return self._with_table(named_table)
        largest_table = table.largest_table(result, self.options.hint)
        if largest_table is None:
            return self._without_table(result, before)
        if not self._is_better_as_table(largest_table):
            plain_proposal = self._without_table(result, before)
            if _is_shown(plain_proposal):
                return plain_proposal
        try:
            return self._with_table(largest_table)
        except InvalidQuestion:
            # The Dag has not asked for a table, so its limits must not stop a result that can do without.
            if is_frame(largest_table.rows.value) and self.options.edit:
                raise
            plain_proposal = self._without_table(result, before)
            if self.body is None and not _is_shown(plain_proposal):
                raise
            return plain_proposal

    def _is_better_as_table(self, result_table: Table) -> bool:
        options = self.options
        if is_frame(result_table.rows.value) or options.sum_columns or options.sum_by:
            return True
        return bool(options.edit) and _size(result_table.rows.json) > MAX_INPUT_BYTES

    def _with_table(self, result_table: Table) -> Proposal:
        names = listed(self.options.not_secret)
        not_secret = {*self._not_secret(result_table.result), *map(result_table.column, names)}
        table_proposal = TableProposal.of(result_table, self.options, not_secret)
        fields, read_only = self._form(result_table.result, table_proposal.other_fields)
        build_display = functools.partial(
            display.shown,
            result_table.result,
            list(fields),
            is_private=self.body is not None,
            markdown=self.options.markdown,
            table=table_proposal.shown,
            not_secret=sorted(not_secret),
        )
        shown_result = build_display()
        content = None
        if shown_result.value is None and (
            large_fields := overflow.extract_large_fields(
                result_table.result, result_table.field, fields, not_secret
            )
        ):
            content = large_fields.content
            file = File.of(overflow.FILE_NAME, content)
            shown_result = build_display(
                attached=AttachedFields(file=file, placeholders=large_fields.placeholders)
            )
        return Proposal(
            result_table.result, result_table.before, table_proposal, fields, read_only, shown_result, content
        )

    def _without_table(self, result: Any, before: Any) -> Proposal:
        fields, read_only = self._form(result, self.options.edit)
        if result is None:
            return Proposal(None, None, None, fields, read_only, None)
        is_the_body = isinstance(result, str) and self.body == result
        shown_result = display.shown(
            result,
            list(fields),
            is_private=self.body is not None and not is_the_body,
            markdown=self.options.markdown,
            not_secret=sorted(self._not_secret(result)),
        )
        return Proposal(result, before, None, fields, read_only, shown_result)

    def _not_secret(self, result: Any) -> set[str]:
        name_parts = [table.split(name, result) for name in listed(self.options.not_secret)]
        return {keys.key_of(result, column) for _, column in name_parts}

    def _form(self, result: Any, edit: bool | Names) -> tuple[dict[str, Param], tuple[str, ...]]:
        """Return the editable fields, and those that an answer could not hold."""
        read_only = []
        if edit and (opaque := corrections.list_opaque_keys(result)):
            names = corrections.editable_keys(result) if edit is True else listed(edit)
            read_only = [name for name in names if name in opaque]
            edit = [name for name in names if name not in opaque]
        if not edit:
            return {}, tuple(read_only)
        fields = corrections.correction_params(result, edit, self.options.hint)
        values = {name: param.value for name, param in fields.items()}
        while _size(values) > MAX_INPUT_BYTES:
            largest = max(values, key=lambda name: _size(values[name]))
            read_only.append(largest)
            del values[largest]
        return {name: fields[name] for name in values}, tuple(read_only)


def _is_shown(proposal: Proposal) -> bool:
    return proposal.shown is None or proposal.shown.value is not None


def _size(value: object) -> int:
    return len(json.dumps(value, ensure_ascii=False).encode(errors="replace"))
