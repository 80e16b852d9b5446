"""The stored result of ``@task.approval``, and what an answer makes of it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from airflow_handoff._results import corrections
from airflow_handoff._results.table import Store, Table
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.review import Patch, Review, authors
from airflow_handoff.hitl.state import RequestState, ShownTable
from airflow_handoff.hitl.verdict import MAX_REASONS


@dataclass(frozen=True)
class PendingResult:
    """A result that is known to be the one that approvers were shown.

    :param fields: The form fields that correct it, apart from the patch of its table.
    :param hint: The return annotation of the function.
    :param review: The rows of *table* as approvers see them.
    """

    result: Any
    fields: Sequence[str]
    hint: Any
    table: Table | None = None
    review: Review | None = None

    def _patch(self, values: Mapping[str, Any]) -> Patch:
        patch, errors = self.review.checked(values) if self.review else (Patch(), [])
        if errors:
            raise ValueError(" ".join(errors[:MAX_REASONS]))
        return patch

    def corrected(self, values: Mapping[str, Any]) -> Any:
        """Return the result that these form values release.

        :raises ValueError: If they are invalid.
        """
        rows = None
        if self.table and self.review and (patch := self._patch(values)) != Patch():
            patched = self.table.patched(self.review, patch)
            if self.table.field is None:
                return tuple(patched) if isinstance(self.result, tuple) else patched
            rows = {self.table.field: patched}
        if not (self.fields or rows):
            return self.result
        return corrections.corrected(self.result, values, self.fields, self.hint, rows)

    def stored(self, values: Mapping[str, Any], store: Store) -> tuple[Any, ShownTable | None]:
        """Like :meth:`corrected`, but also store the table's new rows and return its description."""
        final = self.corrected(values)
        if not (self.table and self.review):
            return final, None
        return final, self.table.after(final, self.review, self._patch(values), store).table

    def difference(self, final: Any, values: Mapping[str, Any]) -> dict[str, Any]:
        """Return the value of the ``diff`` XCom."""
        if self.table:
            return self.table.difference(final, self._patch(values))
        return corrections.difference(self.result, final)

    def excluded(self, state: RequestState, answer: Answer) -> list[dict[str, Any]]:
        """Return the value of the ``excluded`` XCom."""
        known, last = (
            authors((*state.earlier, *state.votes)),
            answer.respondent.name if answer.respondent else None,
        )
        patch = self._patch(answer.params_input)
        return self.table.excluded(patch, lambda key: known.get((key, None), last)) if self.table else []
