"""Let an open page find out how it differs from a new one. See ``watchRequest`` in polling.js."""

from __future__ import annotations

import hashlib
from typing import Literal, NamedTuple

from starlette.requests import Request

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.server.pages.request.page import Page, PendingPage, RequestPage
from airflow_handoff.server.services.request import RequestStatus

#: A poll sends the version that its page shows. The user has not opened the request.
POLL_HEADER = "Handoff-Poll"


class PageState(NamedTuple):
    """What a script compares. Texts and values are hashed.

    :param version: That of the stored request, or an empty string if the page can change without it.
    :param words: The message and the status, which a script can replace.
    :param layout: What else differs between pages of the same question.
    :param form: Whether the user can answer, or can change their answer.
    :param is_eager: Whether a change is about to happen.
    """

    version: str
    question: str
    words: str
    layout: str
    form: Literal["open", "answered", ""]
    is_pending: bool
    is_eager: bool
    is_final: bool


def is_unchanged(request: Request, record: RequestRecord) -> bool:
    """Return whether this is a poll by a page that is current."""
    version = request.headers.get(POLL_HEADER)
    return bool(version) and version == hash_record(record)


def hash_record(record: RequestRecord) -> str:
    """Return a value that changes with each answer, vote, round and attempt."""
    answered_at = record.row and record.row.responded_at
    task = (record.ti_id, record.state, record.next_kwargs)
    return _hash(task, answered_at, record.dag_paused, record.dag_gone)


def describe_page(page: Page, record: RequestRecord) -> PageState:
    """Return the state of a page.

    :param record: The request as it is stored, without counting the vote in its row.
    """
    request = page.request
    messages = [(notice.kind, notice.text) for notice in page.list_messages() if not notice.is_local]
    is_pending = page.status.kind == "pending"
    words: list[object] = [messages, page.status]
    layout: list[object] = [is_pending or page.status]
    form: Literal["open", "answered", ""] = ""
    has_outage = False
    if isinstance(page, RequestPage):
        has_outage = bool(page.file_problem)
        layout += [page.is_answered, page.result, page.file_problem, page.read_only]
    if isinstance(page, PendingPage):
        words += [page.checklist, page.details, page.at_deadline, page.uncounted]
        layout.append(page.disabled.options)
        if not page.read_only:
            form = "answered" if page.receipt else "open"
    return PageState(
        version="" if page.obstacles or has_outage else hash_record(record),
        question=_hash(request.record.ti_id, request.question_number, request.digest) if is_pending else "",
        words=_hash(*words),
        layout=_hash(*layout),
        form=form,
        is_pending=is_pending,
        is_eager=page.refresh or (page.receipt is not None and not is_pending),
        is_final=request.status is RequestStatus.OVER,
    )


def _hash(*values: object) -> str:
    return hashlib.sha256(ascii(values).encode()).hexdigest()[:16]
