"""Decide how a result is shown and corrected. Nothing is stored here."""

from __future__ import annotations

import functools
import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from airflow.sdk import Param

from airflow_handoff._results import corrections, display, keys, masking, shapes, transport
from airflow_handoff._results.before_fields import BeforeFields, has_fields
from airflow_handoff._results.options import Names, ResultOptions, list_names
from airflow_handoff._results.tables import overflow, queries, table
from airflow_handoff._results.tables.table import BEFORE_LABEL, RESULT_LABEL, ResultTable
from airflow_handoff._results.tables.table_proposal import TableProposal
from airflow_handoff._results.values import is_frame
from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.hitl.presentation.field_changes import BEFORE_FILE_NAME
from airflow_handoff.hitl.presentation.unified_diff import DIFF_FILE_NAME, build_unified_diff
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
    :param before_fields: ``before``, if it is compared by field. *before* is then the value of its XCom.
    """

    result: Any
    before: Any
    table: TableProposal | None
    fields: Mapping[str, Param]
    read_only: tuple[str, ...]
    shown_result: ShownResult | None
    attached_content: bytes | None = None
    before_fields: BeforeFields | None = None

    @classmethod
    def from_result(cls, result: Any, before: Any, body: str | None, options: ResultOptions) -> Proposal:
        """Describe a result.

        :param body: The request's own body, if it has one.
        :raises InvalidQuestion: If the result cannot be shown faithfully.
        """
        result = queries.convert_driver_rows(result, RESULT_LABEL)
        before = queries.convert_driver_rows(before, BEFORE_LABEL)
        options = shapes.narrow_options(options, result)
        if shapes.is_result_missing(result, options.hint):
            before = None
        try:
            return _ProposalBuilder(body, options).build_proposal(result, before)
        except InvalidQuestion:
            raise
        except Exception:  # Pydantic does not say which value it cannot convert.
            transport.check_storable(result, RESULT_LABEL)
            transport.check_storable(before, BEFORE_LABEL)
            raise

    @property
    def hidden_names(self) -> list[str]:
        """The fields and columns whose values approvers cannot see."""
        if self.shown_result is None:
            return []
        names = masking.list_hidden_names(
            json.loads(self.shown_result.value or "null"), self.shown_result.not_secret
        )
        if self.shown_result.table:
            names += self.shown_result.table.hidden
        return names

    def build_before_attachments(self) -> dict[str, str]:
        """Return the file that shows ``before`` with secrets masked, by name, unless a table does that."""
        if self.before_fields is not None:
            return {BEFORE_FILE_NAME: self.before_fields.build_attachment()}
        if not isinstance(self.before, str):
            return {}
        old = secrets.redact_in_task(self.before)
        new = secrets.redact_in_task(self.result)
        return {DIFF_FILE_NAME: build_unified_diff(old, new)}


@dataclass(frozen=True)
class _ProposalBuilder:
    body: str | None
    options: ResultOptions

    def build_proposal(self, result: Any, before: Any) -> Proposal:
        are_texts = isinstance(result, str) and isinstance(before, str)
        if before is None or are_texts or self.options.row_key is not None:
            return self._choose_presentation(result, before)
        if not (has_fields(result) and has_fields(before)):
            raise InvalidQuestion(
                '"before" requires "row_key", unless it and the result are both strings, or both are '
                "dictionaries, dataclasses or models."
            )
        proposal = self._choose_presentation(result, before=None)
        shown_result = proposal.shown_result or ShownResult()
        before_fields = BeforeFields.from_value(before, proposal.result, shown_result.not_secret)
        shown_result = before_fields.add_comparison(shown_result, proposal.result)
        return replace(
            proposal, before=before_fields.to_xcom(), before_fields=before_fields, shown_result=shown_result
        )

    def _choose_presentation(self, result: Any, before: Any) -> Proposal:
        named_table = table.find_named_table(result, before, self.options)
        if named_table is not None:
            return self._build_with_table(named_table)
        largest_table = table.find_largest_table(result, self.options.hint)
        if largest_table is None:
            return self._build_without_table(result, before)
        if not self._is_better_as_table(largest_table):
            plain_proposal = self._build_without_table(result, before)
            if _fits_on_page(plain_proposal):
                return plain_proposal
        try:
            return self._build_with_table(largest_table)
        except InvalidQuestion:
            # The Dag has not asked for a table, so its limits must not stop a result that can do without.
            if is_frame(largest_table.rows.value) and self.options.edit:
                raise
            plain_proposal = self._build_without_table(result, before)
            if self.body is None and not _fits_on_page(plain_proposal):
                raise
            return plain_proposal

    def _is_better_as_table(self, result_table: ResultTable) -> bool:
        options = self.options
        if is_frame(result_table.rows.value) or options.sum_columns or options.sum_by:
            return True
        return bool(options.edit) and _count_json_bytes(result_table.rows.json) > MAX_INPUT_BYTES

    def _build_with_table(self, result_table: ResultTable) -> Proposal:
        names = list_names(self.options.not_secret)
        not_secret = {
            *self._resolve_not_secret_keys(result_table.result),
            *map(result_table.resolve_column, names),
        }
        table_proposal = TableProposal.from_table(result_table, self.options, not_secret)
        fields, read_only = self._build_form(result_table.result, table_proposal.other_fields)
        build_display = functools.partial(
            display.build_shown_result,
            result_table.result,
            {name: param.schema for name, param in fields.items()},
            is_private=self.body is not None,
            markdown=self.options.markdown,
            table=table_proposal.shown_table,
            not_secret=sorted(not_secret),
        )
        shown_result = build_display()
        content = None
        large_fields = None
        if shown_result.value is None:  # The fields beside the table are too large for a page.
            large_fields = overflow.extract_large_fields(
                result_table.result, result_table.field, fields, not_secret
            )
        if large_fields is not None:
            content = large_fields.content
            file = File.from_content(overflow.FILE_NAME, content)
            shown_result = build_display(
                attached=AttachedFields(file=file, placeholders=large_fields.placeholders)
            )
        return Proposal(
            result_table.result, result_table.before, table_proposal, fields, read_only, shown_result, content
        )

    def _build_without_table(self, result: Any, before: Any) -> Proposal:
        fields, read_only = self._build_form(result, self.options.edit)
        if result is None:
            return Proposal(
                result=None, before=None, table=None, fields=fields, read_only=read_only, shown_result=None
            )
        is_the_body = isinstance(result, str) and self.body == result
        shown_result = display.build_shown_result(
            result,
            {name: param.schema for name, param in fields.items()},
            is_private=self.body is not None and not is_the_body,
            markdown=self.options.markdown,
            not_secret=sorted(self._resolve_not_secret_keys(result)),
        )
        return Proposal(
            result, before, table=None, fields=fields, read_only=read_only, shown_result=shown_result
        )

    def _resolve_not_secret_keys(self, result: Any) -> set[str]:
        name_parts = [table.split_column_name(name, result) for name in list_names(self.options.not_secret)]
        return {keys.resolve_key(result, column) for _, column in name_parts}

    def _build_form(self, result: Any, edit: bool | Names) -> tuple[dict[str, Param], tuple[str, ...]]:
        """Return the editable fields, and those that an answer could not hold."""
        read_only = []
        if edit and (opaque := corrections.list_opaque_keys(result)):
            names = corrections.list_editable_keys(result) if edit is True else list_names(edit)
            read_only = [name for name in names if name in opaque]
            edit = [name for name in names if name not in opaque]
        if not edit:
            return {}, tuple(read_only)
        fields = corrections.build_correction_params(result, edit, self.options.hint)
        values = {name: param.value for name, param in fields.items()}
        if self.options.edit is True:  # An input would show a secret to every reader of the request.
            masker = secrets.build_task_masker(self._resolve_not_secret_keys(result))
            shown = masker.mask_value(
                {name: mask_passwords(param.value, param.schema) for name, param in fields.items()}
            )
            values = {name: value for name, value in values.items() if value in ("", shown[name])}
        while _count_json_bytes(values) > MAX_INPUT_BYTES:
            largest = max(values, key=lambda name: _count_json_bytes(values[name]))
            read_only.append(largest)
            del values[largest]
        return {name: fields[name] for name in values}, tuple(read_only)


def _fits_on_page(proposal: Proposal) -> bool:
    return proposal.shown_result is None or proposal.shown_result.value is not None


def _count_json_bytes(value: object) -> int:
    return len(json.dumps(value, ensure_ascii=False).encode(errors="replace"))
