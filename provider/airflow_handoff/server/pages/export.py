"""Download the decisions of the requests that the history lists, as an XLSX file."""

from __future__ import annotations

import itertools
import logging
import tempfile
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.responses import StreamingResponse

from airflow_handoff import workbook
from airflow_handoff._store.history import oldest_entry
from airflow_handoff._store.inbox import Filters
from airflow_handoff.server.caller import User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import lists
from airflow_handoff.server.services import audit, decisions, history

log = logging.getLogger(__name__)
router = APIRouter()
_CHUNK_BYTES = 1 << 16


@router.get("/history/export")
def export(request: Request, user: User) -> Response:
    """Start the download. The first batch is written beforehand, so that errors get an error page."""
    content = _content(user, lists.history_query(request).filters)
    try:
        first = next(content)
    except ConnectionError:
        raise
    except OSError as error:
        log.error("Could not write the temporary files of an export: %s", error)
        text = "The export failed because the API server cannot write temporary files."
        raise ApiError(503, f"{text} Ask an Airflow administrator to check its TMPDIR.") from None
    name = f"decisions-{datetime.now(timezone.utc):%Y-%m-%d}.xlsx"
    return StreamingResponse(
        itertools.chain([first], content),
        media_type=workbook.MEDIA_TYPE,
        headers={"content-disposition": f'attachment; filename="{name}"'},
    )


def _content(user: Any, filters: Filters) -> Iterator[bytes]:
    name, withheld, requests, undecided = str(user.get_name()), set[str](), 0, 0
    with tempfile.TemporaryFile() as file:
        with workbook.writing(file) as book:
            for batch in history.exported(user, filters):
                audited, others = audit.readable(user, {dag_id for dag_id, _ in batch})
                lines = [line for _, entries in batch for line in entries if line.event in decisions.EVENTS]
                written = set[int]()
                for line, entry in decisions.described(
                    audit.visible(lines, name, audited, others), others, rows=True
                ):
                    if entry:
                        book.add([entry.model_dump(mode="json")])
                        written.add(line.id)
                withheld, requests = withheld | others, requests + len(batch)
                undecided += sum(written.isdisjoint(line.id for line in entries) for _, entries in batch)
                yield b""  # The browser shows the download, and cancelling it ends the export here.
            about = {**vars(filters), "search": filters.text, "dag_id_contains": filters.dag}
            about |= {"user": name, "oldest": oldest_entry(), "requests": requests, "undecided": undecided}
            book.describe(about, audit.withheld(withheld))
        file.seek(0)
        yield from iter(lambda: file.read(_CHUNK_BYTES), b"")
