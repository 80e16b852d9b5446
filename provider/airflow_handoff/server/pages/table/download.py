"""Download the rows that a page has selected, as CSV or XLSX."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import tzinfo
from typing import Any

from starlette.responses import Response

from airflow_handoff import _workbook
from airflow_handoff.hitl.fields.temporal import DateTime
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.table.selection import RowSelection
from airflow_handoff.server.services import request_files

log = logging.getLogger(__name__)
#: The file extension for each value of the download buttons.
FILE_EXTENSIONS = {"rows": "csv", "rows.xlsx": "xlsx"}


def build_response(
    selection: RowSelection, name: str, download_id: str, unsent_keys: Collection[str] = ()
) -> Response:
    """Return the matches in the order of the page, with their corrections and exclusions.

    :param unsent_keys: The keys of the rows that have changes of the user.
    """
    review = selection.rows.review
    patch = selection.rows.patch

    def get_exclusion_reason(key: str) -> str | None:
        reason = patch.excluded.get(key)
        return "No reason yet" if reason == "" else reason

    note_columns: dict[str, Callable[[str], Any]] = {}
    if review.table.before:
        note_columns["(Difference)"] = review.classify_difference
    if review.table.allow_exclude:
        note_columns["(Excluded because)"] = get_exclusion_reason
    if unsent_keys:
        note_columns["(Unsent changes)"] = lambda key: "yes" if key in unsent_keys else None
    # A CSV file has the UTC offset of each time, but a spreadsheet's cell cannot.
    extension = FILE_EXTENSIONS[download_id]
    zoned_columns = selection.rows.index.zoned_columns if extension == "xlsx" else []
    zone = selection.formats.zone
    headings = review.labels | {column: f"{review.labels[column]} ({zone})" for column in zoned_columns}
    columns = {headings[column]: kind.schema.get("format") for column, kind in review.columns.items()}

    def build_row(key: str) -> dict[str, Any]:
        row = review.get_shown_row(key, patch)
        cells = {headings[column]: value for column, value in row.items()}
        for column in zoned_columns:
            cells[headings[column]] = _convert_to_local_time(row.get(column), zone)
        return cells | {heading: get_note(key) for heading, get_note in note_columns.items()}

    rows = (build_row(selection.rows.index.keys[position]) for position in selection.matches)
    render_file = _workbook.render_csv if extension == "csv" else _workbook.render_xlsx
    suffix = "" if selection.is_everything else "-matches"
    try:
        content = render_file(columns | dict.fromkeys(note_columns), rows)
    except OSError as error:
        log.error("Could not write the temporary files of a download: %s", error)
        text = "The API server cannot write temporary files. Download the rows as CSV instead."
        raise ApiError(503, text) from None
    return request_files.build_download_response(f"{name}{suffix}.{extension}", content)


def _convert_to_local_time(value: Any, zone: tzinfo) -> Any:
    """Return an instant as the clocks in *zone* show it, and any other value unchanged."""
    with suppress(ValueError, OverflowError):
        instant = DateTime({}).to_python(value)
        if instant is not None and instant.tzinfo is not None:
            return instant.astimezone(zone).replace(tzinfo=None).isoformat()
    return value
