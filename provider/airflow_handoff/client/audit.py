"""Read answers from the audit endpoint and stream them as JSON, CSV or XLSX."""

from __future__ import annotations

import csv
import io
import json
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff.client.calls import NO_ENDPOINTS_MESSAGE, Call, require_field, send_call
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import RequestNotFound
from airflow_handoff.client.reference import RequestRef

#: Entries per page.
PAGE_SIZE = 1000
Page = list[dict[str, Any]]

COLUMNS = (
    "when",
    "who",
    "request",
    "dag_id",
    "run_id",
    "task_id",
    "map_index",
    "try_number",
    "approval_key",
    "chosen_options",
    "params_input",
    "comment",
    "channel",
    "digest",
    "for_whom",
    "requester",
    "question",
)


def list_full_columns() -> tuple[str, ...]:
    """Return the columns of a full export as CSV."""
    from airflow_handoff.hitl import export  # It imports Pydantic, which would slow down every command.

    names = dict.fromkeys((*COLUMNS, *export.COLUMNS))
    return tuple(name for name in names if name != "tables")


def fetch_pages(
    client: HandoffClient,
    *,
    warn: Callable[[str], object],
    export_metadata: dict[str, Any],
    map_index: int | None = None,
    **filters: Any,
) -> Iterator[Page]:
    """Yield the answers that the caller can view, oldest first, as the pages arrive.

    :param warn: Called once if some answers are hidden from the caller, and for each other gap.
    :param export_metadata: Receives the caller's name and the start of the audit log.
    :param filters: Query parameters of the endpoint. ``None`` values are omitted.
    :raises RequestNotFound: If the plugin is not loaded.
    """
    filters = {name: value for name, value in filters.items() if value is not None}
    position: dict[str, Any] = {}
    has_warned = False
    while None not in position.values():
        try:
            call = Call("GET", "/handoff/v1/audit", {**filters, "limit": PAGE_SIZE, **position})
            page = client.run(send_call(call))
        except RequestNotFound:
            raise RequestNotFound(NO_ENDPOINTS_MESSAGE, status=404) from None
        entries = [
            _add_request_name(entry)
            for entry in require_field(page, "entries", list)
            if isinstance(entry, Mapping)
        ]
        warning = page.get("withheld")
        if warning and not has_warned:
            warn(warning)
            has_warned = True
        for text in page.get("incomplete") or ():
            warn(text)
        export_metadata |= {name: page.get(name) for name in ("user", "oldest")}
        yield [entry for entry in entries if map_index in (None, entry.get("map_index"))]
        position = {"cursor": page.get("next_cursor")}


def write_json(pages: Iterable[Page]) -> None:
    """Print a JSON array. An error leaves it unterminated, so a partial export cannot be parsed."""
    separator = "["
    for page in pages:
        if not page:
            continue
        elements = json.dumps(page, indent=2).removeprefix("[").removesuffix("\n]")
        print(separator + elements, end="", flush=True)  # noqa: T201
        separator = ","
    if separator == "[":  # Nothing was printed.
        sys.stdout.write("[]\n")
    else:
        sys.stdout.write("\n]\n")


def write_csv(pages: Iterable[Page], columns: Sequence[str] = COLUMNS, *, bom: bool = False) -> None:
    """Print CSV, starting when the first page has arrived.

    :param bom: Whether to write UTF-8 with a byte order mark, without which Excel assumes a code page.
    """
    from airflow_handoff import _workbook  # It imports Pydantic.

    if bom and isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace")
    writer = csv.DictWriter(sys.stdout, columns)
    for page_index, page in enumerate(pages):
        if page_index == 0:
            if bom:
                sys.stdout.write("\ufeff")
            writer.writeheader()
        writer.writerows(_workbook.format_csv_row(entry, columns) for entry in page)
        sys.stdout.flush()


def write_xlsx(pages: Iterable[Page], filters: Mapping[str, Any], warnings: Sequence[str]) -> None:
    """Write a workbook to standard output once the last page has arrived, so an error leaves it empty.

    :param warnings: Read after the last page, like *filters*.
    """
    from airflow_handoff import _workbook  # It imports Pydantic.

    with tempfile.TemporaryFile() as file:
        with _workbook.open_audit_workbook(file) as book:
            for page in pages:
                book.add_decisions(page)
            book.add_about_sheet(filters, warnings)
        file.seek(0)
        shutil.copyfileobj(file, sys.stdout.buffer)


def _add_request_name(entry: Mapping[str, Any]) -> dict[str, Any]:
    dag_id, run_id, task_id = (str(entry.get(name) or "") for name in ("dag_id", "run_id", "task_id"))
    map_index = entry.get("map_index")
    if not isinstance(map_index, int):
        map_index = -1
    ref = RequestRef(dag_id, run_id, task_id, map_index, entry.get("iteration"))
    return {"request": str(ref), **entry}
