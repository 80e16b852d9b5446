"""What a table needs from each kind of rows. ``records.py`` and ``frames.py`` implement it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from airflow_handoff.hitl.tables.review import Row

Schemas = dict[str, dict[str, Any]]


class SelectedRow(NamedTuple):
    """A row to release.

    :param key: Its key as text, for error messages.
    :param position: Its position in the proposed rows, if it is one of them.
    :param old_position: Its position in ``before``, if it is released with its old values.
    :param cells: Its corrections, as JSON values.
    """

    key: str
    position: int | None
    old_position: int | None
    cells: Row


class Rows(Protocol):
    """The rows of a table as Python objects."""

    def __len__(self) -> int:
        """Count the rows."""

    @property
    def value(self) -> Any:
        """The list, tuple or DataFrame."""

    @property
    def json(self) -> Sequence[Row]:
        """The rows as JSON values, with their secrets."""

    @property
    def columns(self) -> Mapping[str, Sequence[Any]]:
        """The Python values of each column. A missing value is ``None``."""

    @property
    def row_number_column(self) -> str | None:
        """A column that is shown, but not compared with ``before``, because sorting alone changes it."""

    def resolve_column_name(self, name: str) -> str:
        """Return the column that a Dag means by *name*."""

    def build_display_schemas(self) -> Schemas:
        """Return the label and the type of each column."""

    def build_input_schemas(self) -> Schemas:
        """Return the JSON Schema for a correction, for each column that can have one."""

    def wrap_released(self, value: Any) -> Rows:
        """Return the adapter for a corrected version of :attr:`value`."""

    def wrap_before(self, value: Any) -> Rows:
        """Convert the rows of ``before`` to this kind."""

    def check_restorable(self, old: Any) -> None:
        """Raise ``InvalidQuestion`` unless any of the *old* rows could be released among these."""

    def select_rows(self, selection: Sequence[SelectedRow], old: Any) -> Any:
        """Return a new :attr:`value`.

        :param old: The rows of ``before``, of the same kind, or ``None``.
        :raises ValueError: If a correction is invalid, or an old row does not fit the others.
        """
