"""The sums of a table that its task stores with the request, so that lists and messages need no files."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal

import msgspec

from airflow_handoff._schema import formats as stored_formats
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_number

#: Further groups of a column are only counted.
MAX_GROUPS = 6
#: The same for groups that have a description, such as ``where Supplier is Holm``.
MAX_DESCRIBED_GROUPS = 2


class TableSum(msgspec.Struct, frozen=True):
    """The sums of one column.

    :param amounts: For each of the first groups, its sum and the text that follows it, such as a currency.
    :param places: The number of decimal places to show.
    :param omitted: The number of further groups.
    :param note: Says so if some cells are not in the sums.
    """

    label: str
    amounts: tuple[tuple[Decimal, str], ...]
    places: int
    omitted: int = 0
    note: str = ""


class _StoredSums(msgspec.Struct, frozen=True):
    version: int
    sums: tuple[TableSum, ...]


def serialize_sums(sums: Sequence[TableSum]) -> str | None:
    """Return JSON text, whose numbers no database reformats."""
    if not sums:
        return None
    return msgspec.json.encode(_StoredSums(stored_formats.TABLE_SUMS.version, tuple(sums))).decode()


def parse_sums(text: str | None) -> tuple[TableSum, ...]:
    """Reverse :func:`serialize_sums`. Sums that this release cannot read are not shown."""
    if not text:
        return ()
    try:
        stored = msgspec.json.decode(text, type=_StoredSums)
    except msgspec.DecodeError:
        return ()
    return stored.sums if stored.version <= stored_formats.TABLE_SUMS.version else ()


def describe_sums(sums: Sequence[TableSum], formats: Formats) -> list[str]:
    """Return a line for each column, such as ``Amount: 110,880.00 EUR; 250.00 USD``."""
    lines = []
    for column in sums:
        texts = [
            f"{format_number(amount, formats, places=column.places)} {group}".strip()
            for amount, group in column.amounts
        ]
        if column.omitted:
            texts.append(f"and {column.omitted:,} more")
        line = f"{column.label}: {'; '.join(texts)}".strip()
        lines.append(f"{line} ({column.note})" if column.note else line)
    return lines
