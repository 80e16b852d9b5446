"""The arguments of ``@task.approval`` that concern its result."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from airflow_handoff.exceptions import InvalidQuestion

Names = str | Sequence[str]


@dataclass(frozen=True, kw_only=True)
class ResultOptions:
    """See :class:`airflow_handoff.operators.taskflow.ApprovalFunctionOperator`.

    :param hint: The return annotation of the function.
    :raises InvalidQuestion: If an argument has the wrong type, or lacks another that it requires.
    """

    hint: Any = None
    edit: bool | Names = False
    markdown: bool = False
    row_key: Names | None = None
    allow_exclude: bool = False
    not_secret: Names | None = None
    sum_columns: Names | None = None
    sum_by: str | None = None

    def __post_init__(self) -> None:
        if self.row_key is not None and not (self.row_key and _are_valid_names(self.row_key)):
            raise InvalidQuestion(f'"row_key" must name one column or several, got {self.row_key!r}.')
        if self.allow_exclude and self.row_key is None:
            raise InvalidQuestion('"allow_exclude" requires "row_key", the column that identifies each row.')
        for argument in ("not_secret", "sum_columns"):
            names = getattr(self, argument)
            if names is not None and not _are_valid_names(names):
                raise InvalidQuestion(f'"{argument}" must be a list of column names, got {names!r}.')
        if self.sum_by is not None and not isinstance(self.sum_by, str):
            raise InvalidQuestion(f'"sum_by" must be the name of one column, got {self.sum_by!r}.')


def list_names(names: bool | Names | None) -> list[str]:
    """Return the names in an argument, which may be a single one. A flag has none."""
    if isinstance(names, str):
        return [names] if names else []
    if isinstance(names, bool) or names is None:
        return []
    return list(names)


def _are_valid_names(value: object) -> bool:
    names = [value] if isinstance(value, str) else value
    return isinstance(names, Sequence) and all(isinstance(name, str) and name for name in names)
