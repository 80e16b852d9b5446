"""Apply one answer to several requests from the inbox.

Only requests that the inbox displays in full can be answered this way, so nothing is approved unseen.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import textwrap
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timezone
from typing import Any, NamedTuple
from uuid import UUID

from pydantic import TypeAdapter
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.presentation.markdown import as_text
from airflow_handoff.hitl.question import COMMENT, REJECT
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.services.answers.answer import AcceptedAnswer, AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import OpenRequest

#: The maximum size of a batch, and the number of answers that are processed concurrently.
MAX_BATCH = 200
_CONCURRENCY = 8
#: Longer error messages are truncated.
_MAX_REASON = 240
#: The longest body that the inbox displays, as visible text and as Markdown source.
MAX_BODY = 240
MAX_SOURCE = 2_000
#: The number of failed requests listed in the summary, which has to fit in a URL.
_MAX_LISTED = 20


class Result(NamedTuple):
    """The result for one request.

    :param text: The error, or the voting progress.
    :param page: The URL of a request that must be reviewed individually.
    :param is_delayed: Whether the answer must be sent again.
    """

    saved: bool
    text: str
    page: str = ""
    is_delayed: bool = False


class Summary(NamedTuple):
    """The result of a batch."""

    option: str
    saved: int = 0
    votes: int = 0
    errors: Sequence[str] = ()
    skipped: Sequence[tuple[str, str]] = ()
    unlisted: int = 0

    def plus(self, results: Sequence[Result]) -> Summary:
        """Count the saved answers, and list the first of the others."""
        saved = [one for one in results if one.saved]
        errors = [*self.errors, *(one.text for one in results if not (one.saved or one.page))]
        skipped = [*self.skipped, *((one.text, one.page) for one in results if one.page)]
        total = len(errors) + len(skipped)
        errors = errors[:_MAX_LISTED]
        skipped = skipped[: _MAX_LISTED - len(errors)]
        votes = sum(bool(one.text) for one in saved)
        unlisted = total - len(errors) - len(skipped)
        return Summary(
            self.option,
            self.saved + len(saved),
            self.votes + votes,
            errors,
            skipped,
            self.unlisted + unlisted,
        )


class Selection(NamedTuple):
    """A selected request and the question that the user saw. Pages before 0.2 omit the iteration."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int
    ti_id: str
    digest: str
    iteration: int | None = None


_SELECTION = TypeAdapter(Selection)


def needs_review(asked: OpenRequest, option: str = "") -> str:
    """Return why a request cannot be answered in a batch, or an empty string."""
    if asked.state and asked.state.files:
        return "has a table" if asked.state.table else "has attachments"
    if asked.question.form:
        return "has a form"
    comment = asked.state.policy.comment if asked.state and asked.state.policy else None
    if comment == "required" or (comment == "required_on_reject" and option == REJECT):
        return "requires a comment"
    body = asked.content()
    if asked.state and asked.state.result and asked.state.result.value is None:
        return "has a result that is too large to show"
    words = (word for word in as_text(body[:MAX_SOURCE]).split() if word.strip("-"))
    return "" if len(body) <= MAX_SOURCE and len(" ".join(words)) <= MAX_BODY else "has a long description"


def pack(request: OpenRequest) -> str:
    """Encode a request and the question that was read as the value of a checkbox."""
    record = request.record
    facts = Selection(*record.coordinates[:4], record.ti_id, request.digest, record.iteration)
    return base64.urlsafe_b64encode(json.dumps(facts).encode()).decode().rstrip("=")


def unpack(text: str) -> tuple[TaskKey, dict[str, Any]]:
    """Decode the value of a checkbox."""
    try:
        facts = _SELECTION.validate_json(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)), strict=True)
        UUID(facts.ti_id)
    except ValueError:
        raise ApiError(400, "The selection cannot be read. Reload the inbox.") from None
    return TaskKey(*facts[:4], facts.iteration), {"ti_id": facts.ti_id, "digest": facts.digest}


def _load(
    selected: Sequence[str], user: Any
) -> tuple[dict[str, tuple[OpenRequest, dict[str, Any]]], dict[str, bool]]:
    """Load the selected requests with their expected questions. Invalid values are reported later.

    :returns: The requests, and whether *user* may answer requests of each Dag.
    """
    seen = {}
    for packed in selected:
        with contextlib.suppress(ApiError):
            seen[packed] = unpack(packed)
    # Look up by attempt ID, because finding many map indexes of a large mapped task takes seconds.
    read = {task_key: records.read_attempt(expected["ti_id"]) for task_key, expected in seen.values()}
    rows = [record for record in read.values() if record]
    rows += records.read_requests([task_key for task_key, record in read.items() if record is None])
    found = {one.task_key: one for one in (OpenRequest.leniently(record) for record in rows if record.row)}
    dag_ids = {task_key.dag_id for task_key, _ in seen.values()}
    may = {dag_id: apiserver.may_access(user, "PUT", "HITL_DETAIL", dag_id) for dag_id in dag_ids}
    return {
        packed: (found[task_key], expected)
        for packed, (task_key, expected) in seen.items()
        if task_key in found
    }, may


async def answer(
    sent: forms.Sent, user: Any, airflow: AirflowClient, url_of: Callable[[OpenRequest], str]
) -> dict[str, Result]:
    """Answer the selected requests, and return the result of each. A failure affects only its own request."""
    arrived_at = datetime.now(timezone.utc)
    since = time.monotonic()
    selected = list(dict.fromkeys(sent.getlist("request")))
    option = sent.get("option", "")
    comment = sent.get("comment", "").strip()
    if not selected or not option:
        raise ApiError(400, "Select at least one request and choose an answer.")
    if len(selected) > MAX_BATCH:
        raise ApiError(400, f"{len(selected)} requests are selected: answer at most {MAX_BATCH} at once.")
    asked, may = await run_in_threadpool(_load, selected, user)
    service = AnswerService.configured()
    at_once = asyncio.Semaphore(_CONCURRENCY)

    def given(expected: Mapping[str, Any]) -> Submission:
        values = {COMMENT: comment} if comment else {}
        return Submission(user, (option,), values, "inbox", expected, arrived_at=arrived_at)

    together = {
        packed: (known, given(expected))
        for packed, (known, expected) in asked.items()
        if may[known.record.dag_id] and not needs_review(known, option)
    }
    accepted = dict(zip(together, await service.answer_together(list(together.values())), strict=True))

    async def one(packed: str) -> Result:
        if done := accepted.get(packed):
            return _saved(done, option)
        name = ""
        try:
            task_key, expected = unpack(packed)
            if not may[task_key.dag_id]:
                raise ApiError(403, f"You may not answer requests of the Dag {task_key.dag_id}.")
            known, _ = asked.get(packed, (None, None))
            name = f"{known.record.row.subject if known and known.record.row else ''} ({task_key})"
            if known and (needs := needs_review(known, option)):
                return Result(False, f"{name} {needs}", url_of(known))
            async with at_once:
                alone = await service.answer(task_key, given(expected), airflow, since=since)
        except NotSavedYet as error:
            return Result(False, error.reason, is_delayed=True)
        except HandoffError as error:
            reason = textwrap.shorten(str(error), _MAX_REASON, placeholder=" …")
            return Result(False, f"{name}: {reason}" if name else reason)
        return _saved(alone, option)

    return dict(zip(selected, await asyncio.gather(*map(one, selected)), strict=True))


def _saved(accepted: AcceptedAnswer, option: str) -> Result:
    """Return the result of a saved answer, with its progress only if *option* needs several votes."""
    rules = accepted.request.state and accepted.request.state.policy
    if not rules:
        return Result(True, "")
    needed = rules.required_rejections if option == REJECT else needed_approvals(rules)
    return Result(True, (accepted.progress or "") if needed > 1 else "")
