"""The files of a table, and the part of it that the request's state has for other channels."""

from __future__ import annotations

import json
from dataclasses import replace

from airflow_handoff.hitl.fields import rendering
from airflow_handoff.hitl.masking import mask_retyped_cell
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.presentation.table_sums import serialize_sums
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables import search_text
from airflow_handoff.hitl.tables.correction import Correction
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.hitl.tables.totals import sum_released_table

PROPOSED = "proposed.json"
BEFORE = "before.json"
RELEASED = "released.json"
PATCH = "changes.json"

_PREVIEW_ROWS = 20
_PREVIEW_CHARS = 16_000
_LISTED_CHANGES = 10


def encode_file(value: object) -> bytes:
    """Return the content of a file. The same rows must give the same bytes in every release."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def build_search_text(table: ShownTable, content: bytes) -> str:
    """Return the text in which the inbox searches a file of rows, whose secrets are masked already."""
    texts = search_text.iter_cell_texts(json.loads(content), json.loads(table.columns), table.key_columns)
    return json.dumps(search_text.join_cell_texts(texts))  # The audit log escapes it in the same way.


def summarize_table(review: TableReview) -> ShownTable:
    """Add the counts, the sums, the first changes and the first rows to a table's description."""
    changes = list(review.compare_outcomes(Patch(), review.patch))
    rows = list(review.released.values())[:_PREVIEW_ROWS]
    while (
        len(preview := rendering.render_rows(review.columns, rows, ENGLISH, review.table.key_columns))
        > _PREVIEW_CHARS
    ):
        rows.pop()
    summary = {
        "released_rows": len(review.released),
        "change_count": len(changes),
        "changes": tuple(_describe_change(review.table, change) for change in changes[:_LISTED_CHANGES]),
        "sums": serialize_sums(sum_released_table(review)),
        "preview": preview,
        "preview_rows": len(rows),
    }
    return review.table.model_copy(update=summary)


def _describe_change(table: ShownTable, change: Correction) -> str:
    """Describe a change for messages, which must not have a new password that replaces a masked one."""
    if change.column is not None:
        cell = mask_retyped_cell(table.get_masked_cells(), change.key, change.column, change.after)
        change = replace(change, after=cell)
    return truncate_at_word(change.format_change(ENGLISH).format_summary(), max_chars=300)
