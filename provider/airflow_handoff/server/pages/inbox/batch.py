"""Apply one answer to several requests from the inbox.

A request is left out if its page shows more than the inbox does, so that nothing is approved unseen.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import textwrap
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple
from uuid import UUID

from pydantic import TypeAdapter
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.records import TaskKey
from airflow_handoff._utils.text import decode_unpadded_base64, format_count_with_noun
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.presentation.rounds import REQUESTED_CHANGES
from airflow_handoff.hitl.presentation.status import classify_answer, describe_choice
from airflow_handoff.hitl.question import APPROVE, COMMENT, REJECT
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.origins import build_origin, format_origins
from airflow_handoff.server.presentation import receipt, stages
from airflow_handoff.server.services.answers.answer import AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.saving import AcceptedAnswer
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.descriptions import read_descriptions
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: The maximum size of a batch, and the number of answers that are processed concurrently.
MAX_BATCH_REQUESTS = 200
_CONCURRENCY = 8
#: Longer error messages are truncated.
_MAX_REASON_CHARS = 240
#: The number of failed requests listed in the summary, which has to fit in a URL.
_MAX_LISTED_FAILURES = 20
_LACKS_COMMENT = "requires a comment. It is still selected, so type one and apply the answer again."


class AnswerResult(NamedTuple):
    """The result for one request.

    :param text: Why the answer was not saved.
    :param page_url: The URL of a request that must be reviewed individually, or that a colleague has decided.
    :param is_delayed: Whether the answer must be sent again.
    :param is_vote: Whether the request still needs the answers of other users.
    :param requests_changes: Whether the answer asks for a new draft.
    :param lacks_comment: Whether the same answer with a comment would be accepted.
    """

    is_saved: bool
    text: str
    page_url: str = ""
    is_delayed: bool = False
    is_vote: bool = False
    requests_changes: bool = False
    lacks_comment: bool = False


class BatchSummary(NamedTuple):
    """The result of a batch.

    :param votes: How many of the saved answers need those of others. *revisions* ask for a new draft.
    """

    option: str
    saved: int = 0
    votes: int = 0
    errors: Sequence[str] = ()
    skipped: Sequence[tuple[str, str]] = ()
    unlisted: int = 0
    revisions: int = 0

    def add_results(self, results: Sequence[AnswerResult]) -> BatchSummary:
        """Count the saved answers, and list the first of the others."""
        saved_results = [result for result in results if result.is_saved]
        errors = [
            *self.errors,
            *(result.text for result in results if not (result.is_saved or result.page_url)),
        ]
        skipped = [*self.skipped, *((result.text, result.page_url) for result in results if result.page_url)]
        total = len(errors) + len(skipped)
        errors = errors[:_MAX_LISTED_FAILURES]
        skipped = skipped[: _MAX_LISTED_FAILURES - len(errors)]
        votes = sum(result.is_vote for result in saved_results)
        unlisted = total - len(errors) - len(skipped)
        return BatchSummary(
            self.option,
            self.saved + len(saved_results),
            self.votes + votes,
            errors,
            skipped,
            self.unlisted + unlisted,
            self.revisions + sum(result.requests_changes for result in saved_results),
        )

    def build_notice(self) -> Notice:
        """State how many answers were saved, and why the others were not."""
        sentences = []
        if self.votes:
            part = f"{self.votes} of them" if self.votes < self.saved else "it" if self.saved == 1 else "them"
            sentences.append(f"Others must also answer {part}.")
        if self.unlisted > 0:
            sentences.append(f"{self.unlisted} more were not answered and are still in the list.")
        lines = [*((text, "") for text in self.errors), *((text, url) for text, url in self.skipped)]
        if lines and self.saved:
            sentences.append("Not saved:")
        return Notice(
            "warning" if lines else "good", self._describe_saved_answers(), " ".join(sentences), lines
        )

    def _describe_saved_answers(self) -> str:
        action = describe_choice([self.option])
        if classify_answer([self.option]) == "answered":
            action += " for"
        counts = {action: self.saved - self.revisions, f"{REQUESTED_CHANGES} to": self.revisions}
        phrases = [
            f"{text} {format_count_with_noun(count, 'request')}" for text, count in counts.items() if count
        ]
        return f"You {' and '.join(phrases)}." if phrases else "No answer was saved."


class SelectedRequest(NamedTuple):
    """A selected request and the question that the user saw."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int
    ti_id: str
    digest: str
    iteration: int | None


_SELECTION_ADAPTER = TypeAdapter(SelectedRequest)


def describe_comment_rule(request: StoredRequest) -> str:
    """Return a sentence about the answers that need a comment, if there are any."""
    if _requires_comment(request, APPROVE):
        return "An answer requires a comment."
    return "Reject requires a comment." if _requires_comment(request, REJECT) else ""


def _requires_comment(request: StoredRequest, option: str) -> bool:
    rule = request.state.policy.comment if request.state and request.state.policy else None
    return rule == "required" or (rule == "required_on_reject" and option == REJECT)


def _find_review_reasons(
    requests: Mapping[str, StoredRequest], user: BaseUser, option: str, comment: str
) -> dict[str, str]:
    """Return why each request must be answered on its page, or an empty string. Blocks on the database."""
    reader = to_respondent(user)
    reasons = {}
    for (key, request), description in zip(
        requests.items(), read_descriptions(list(requests.values())), strict=True
    ):
        reasons[key] = description.find_review_reason(reader)
        if reasons[key] or description.ending:
            continue
        # A list omits these facts, because they take several queries for each request.
        circumstances = description.circumstances._replace(
            has_blocked_work=Outlook(request, user).has_blocked_work,
            has_earlier_values=stages.has_earlier_values(request, user),
        )
        reasons[key] = replace(description, circumstances=circumstances).find_review_reason(reader)
        if not reasons[key] and option not in request.question.options:
            reasons[key] = "has other options"
        if not (reasons[key] or comment) and _requires_comment(request, option):
            reasons[key] = _LACKS_COMMENT
    return reasons


def encode_selection(request: StoredRequest) -> str:
    """Encode a request and the question that was read as the value of a checkbox."""
    record = request.record
    selection = SelectedRequest(
        record.dag_id,
        record.run_id,
        record.task_id,
        record.map_index,
        record.ti_id,
        request.digest,
        record.iteration,
    )
    return base64.urlsafe_b64encode(json.dumps(selection).encode()).decode().rstrip("=")


def decode_selection(text: str) -> tuple[TaskKey, ShownQuestion]:
    """Decode the value of a checkbox."""
    try:
        selection = _SELECTION_ADAPTER.validate_json(decode_unpadded_base64(text), strict=True)
        UUID(selection.ti_id)
    except ValueError:
        raise ApiError(400, "The selection cannot be read. Reload the inbox.") from None
    task_key = TaskKey(
        selection.dag_id, selection.run_id, selection.task_id, selection.map_index, selection.iteration
    )
    return task_key, ShownQuestion(ti_id=selection.ti_id, digest=selection.digest)


def _load_selected_requests(
    checkbox_values: Sequence[str], user: BaseUser
) -> tuple[dict[str, tuple[StoredRequest, ShownQuestion]], dict[str, bool]]:
    """Load the selected requests with their expected questions. Invalid values are reported later.

    :returns: The requests, and whether *user* may answer requests of each Dag.
    """
    selections = {}
    for checkbox_value in checkbox_values:
        with contextlib.suppress(ApiError):
            selections[checkbox_value] = decode_selection(checkbox_value)
    # Look up by attempt ID, because finding many map indexes of a large mapped task takes seconds.
    records_by_key = {
        task_key: records.read_attempt(str(expected.ti_id)) for task_key, expected in selections.values()
    }
    rows = [record for record in records_by_key.values() if record]
    rows += records.read_requests([task_key for task_key, record in records_by_key.items() if record is None])
    requests_by_key = {
        request.task_key: request
        for request in (StoredRequest.from_record_ignoring_errors(record) for record in rows if record.row)
    }
    dag_ids = {task_key.dag_id for task_key, _ in selections.values()}
    may_answer = {dag_id: apiserver.may_access(user, "PUT", "HITL_DETAIL", dag_id) for dag_id in dag_ids}
    requests = {
        checkbox_value: (requests_by_key[task_key], expected)
        for checkbox_value, (task_key, expected) in selections.items()
        if task_key in requests_by_key
    }
    return requests, may_answer


async def answer_selected_requests(
    form_data: forms.FormData,
    user: BaseUser,
    airflow: AirflowClient,
    formats: Formats,
    build_url: Callable[[StoredRequest], str],
) -> dict[str, AnswerResult]:
    """Answer the selected requests, and return the result of each. A failure affects only its own request."""
    arrived_at = datetime.now(UTC)
    started_at = time.monotonic()
    checkbox_values = list(dict.fromkeys(form_data.getlist("request")))
    option = form_data.get("option", "")
    comment = form_data.get("comment", "").strip()
    if not checkbox_values or not option:
        raise ApiError(400, "Select at least one request and choose an answer.")
    if len(checkbox_values) > MAX_BATCH_REQUESTS:
        raise ApiError(
            400, f"{len(checkbox_values)} requests are selected: answer at most {MAX_BATCH_REQUESTS} at once."
        )
    requests, may_answer = await run_in_threadpool(_load_selected_requests, checkbox_values, user)
    permitted_requests = {
        checkbox_value: request
        for checkbox_value, (request, _) in requests.items()
        if may_answer[request.record.dag_id]
    }
    offered = [
        name
        for request in permitted_requests.values()
        if request.record.row
        for name in request.question.options
    ]
    option = forms.read_options(form_data, offered)[-1]
    review_reasons = await run_in_threadpool(_find_review_reasons, permitted_requests, user, option, comment)
    service = AnswerService.from_settings()
    semaphore = asyncio.Semaphore(_CONCURRENCY)

    def build_submission(expected: ShownQuestion) -> Submission:
        values = {COMMENT: comment} if comment else {}
        return Submission(user, (option,), values, "inbox", expected, arrived_at=arrived_at)

    ready_answers = {
        checkbox_value: (request, build_submission(expected))
        for checkbox_value, (request, expected) in requests.items()
        if may_answer[request.record.dag_id] and not review_reasons[checkbox_value]
    }
    batch_results = await service.submit_batch(list(ready_answers.values()))
    accepted_answers = dict(zip(ready_answers, batch_results, strict=True))
    other_requests = {
        key: request for key, request in permitted_requests.items() if not accepted_answers.get(key)
    }
    names = await run_in_threadpool(_name_requests, other_requests, user, formats)

    async def answer_request(checkbox_value: str) -> AnswerResult:
        if accepted_answer := accepted_answers.get(checkbox_value):
            return _build_saved_result(accepted_answer, option)
        name = ""
        request = None
        try:
            task_key, expected = decode_selection(checkbox_value)
            if not may_answer[task_key.dag_id]:
                raise ApiError(403, "You do not have permission to answer this request.")
            request, _ = requests.get(checkbox_value, (None, None))
            name = names.get(checkbox_value) or build_origin(task_key).describe(formats)
            if request and (review_reason := review_reasons[checkbox_value]):
                return _build_skipped_result(name, review_reason, build_url(request))
            async with semaphore:
                accepted_answer = await service.submit_answer(
                    task_key, build_submission(expected), airflow, waiting_since=started_at
                )
        except NotSavedYet as error:
            return AnswerResult(is_saved=False, text=error.reason, is_delayed=True)
        except HandoffError as error:
            reason = await run_in_threadpool(_explain_failure, error, request, user, formats)
            text = f"{name}: {reason}" if name else reason
            return AnswerResult(is_saved=False, text=text, page_url=build_url(request) if request else "")
        return _build_saved_result(accepted_answer, option)

    results = await asyncio.gather(*map(answer_request, checkbox_values))
    return dict(zip(checkbox_values, results, strict=True))


def _name_requests(requests: Mapping[str, StoredRequest], user: BaseUser, formats: Formats) -> dict[str, str]:
    """Return the subject and the origin of each request. Blocks on the database."""
    origins = format_origins([build_origin(request.record) for request in requests.values()], user, formats)
    return {
        key: f"{request.record.row.subject} ({origin})"
        for (key, request), origin in zip(requests.items(), origins, strict=True)
        if request.record.row
    }


def _explain_failure(
    error: HandoffError, request: StoredRequest | None, user: BaseUser, formats: Formats
) -> str:
    """State why an answer was not saved, or what a colleague has decided and when. Blocks on the database."""
    names = DisplayNames(user)
    record = records.read_attempt(request.record.ti_id) if request else None
    is_answered = isinstance(error, ApiError) and error.code == "answered"
    if is_answered and record and record.row and record.row.responded_at:
        (description,) = read_descriptions([StoredRequest.from_record_ignoring_errors(record)])
        time = format_datetime(record.row.responded_at.replace(second=0), formats)
        return f"{description.describe_status(names.format_name).label} on {time}."
    reason = receipt.explain_error(error, names) if isinstance(error, ApiError) else str(error)
    return textwrap.shorten(reason, _MAX_REASON_CHARS, placeholder=" …")


def _build_skipped_result(name: str, reason: str, page_url: str) -> AnswerResult:
    if reason == _LACKS_COMMENT:
        return AnswerResult(is_saved=False, text=f"{name} {reason}", lacks_comment=True)
    return AnswerResult(
        is_saved=False, text=f"{name} {reason}, so review it individually.", page_url=page_url
    )


def _build_saved_result(accepted_answer: AcceptedAnswer, option: str) -> AnswerResult:
    state = accepted_answer.request.state
    requests_changes = option == REJECT and state is not None and state.offers_final_rejection
    return AnswerResult(
        is_saved=True, text="", is_vote=accepted_answer.needs_others, requests_changes=requests_changes
    )
