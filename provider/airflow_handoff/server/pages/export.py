"""Download the decisions that match the history's filters as an XLSX file."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.responses import StreamingResponse

from airflow_handoff import workbook
from airflow_handoff.server.caller import User
from airflow_handoff.server.models import Audit
from airflow_handoff.server.pages import lists
from airflow_handoff.server.services import decisions
from airflow_handoff.server.services.audit import AuditQuery

router = APIRouter()
_PAGE, _CHUNK_BYTES = 1000, 1 << 16


@router.get("/history/export")
def export(request: Request, user: User) -> Response:
    """Start the download. The first page is read beforehand, so that errors get an error page."""
    workbook.require_library()
    filters = lists.history_query(request).filters
    query = AuditQuery(
        **{name: getattr(filters, name) or None for name in ("run_id", "since", "until")},
        search=filters.text,
        dag_id_contains=filters.dag,
        full=True,
        limit=_PAGE,
    )
    name = f"decisions-{datetime.now(timezone.utc):%Y-%m-%d}.xlsx"
    return StreamingResponse(
        _content(user, query, decisions.read(user, query)),
        media_type=workbook.MEDIA_TYPE,
        headers={"content-disposition": f'attachment; filename="{name}"'},
    )


def _content(user: Any, query: AuditQuery, page: Audit) -> Iterator[bytes]:
    withheld = page.withheld
    with tempfile.TemporaryFile() as file:
        with workbook.writing(file) as book:
            while True:
                book.add(entry.model_dump(mode="json") for entry in page.entries)
                yield b""  # The browser shows the download, and cancelling it ends the export here.
                if page.next_cursor is None:
                    break
                page = decisions.read(user, query.model_copy(update={"cursor": page.next_cursor}))
            book.describe(query.model_dump(mode="json"), withheld)
        file.seek(0)
        yield from iter(lambda: file.read(_CHUNK_BYTES), b"")
