"""Proxy Airflow's HITL detail endpoints and add Handoff's fields."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import TYPE_CHECKING, Any, cast
from uuid import UUID

from pydantic import BaseModel, Field
from pydantic_core import to_json
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff._store import inbox, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat.suspension import get_resume_delay
from airflow_handoff.compat.versions import HAS_ANSWER_HISTORY, HAS_REGIONS
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.result import ENGLISH, upgrade_row_body
from airflow_handoff.hitl.presentation.table_sums import describe_sums
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Counted
from airflow_handoff.hitl.votes import compute_progress, describe_vote_to_voter
from airflow_handoff.server.client import AirflowClient, build_task_instance_path
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.exchanges import BufferedResponse
from airflow_handoff.server.models import (
    HandoffFacts,
    Person,
    Reply,
    RequestDescription,
    Requests,
    Requirement,
    TableFacts,
    Vote,
)
from airflow_handoff.server.services.answers import shown_question
from airflow_handoff.server.services.descriptions import read_descriptions
from airflow_handoff.server.services.lists.inbox import ANSWER_PERMISSION, READ_PERMISSION
from airflow_handoff.server.services.lists.inbox import list_requests as list_inbox_requests
from airflow_handoff.server.services.obstacles import find_obstacles
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import RequestStatus, StoredRequest, is_handled_by_handoff
from airflow_handoff.server.services.secret_values import Reader
from airflow_handoff.server.services.users.access import Access, ListViewer, Viewer
from airflow_handoff.server.services.users.availability import Availability
from airflow_handoff.server.services.users.identity import require_session
from airflow_handoff.server.services.users.respondents import (
    describe_unknown_user,
    find_unknown_users,
)

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: Filters of Airflow's list in all supported versions. Newer ones are passed on undocumented.
_TEXT_FILTERS = ["dag_id_pattern", "task_id", "task_id_pattern", "subject_search", "body_search"]
_TIME_FILTERS = ("created_at_gte", "created_at_gt", "created_at_lte", "created_at_lt")
_LIST_FILTERS = ("state", "responded_by_user_id", "responded_by_user_name", "order_by")

# Airflow passes larger numbers to the database, which fails.
_MAX_DIGITS = 9
#: Each batch takes a query, and is held in memory.
_DESCRIBED_AT_ONCE = 200
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)


def _document_filter(
    name: str, schema: Mapping[str, Any], text: str = "Same as in Airflow's API."
) -> dict[str, Any]:
    return {"name": name, "in": "query", "required": False, "schema": schema, "description": text}


OPENAPI_FILTERS = [
    _document_filter("dag_id", {"type": "string"}, "Filter by Dag ID."),
    _document_filter("run_id", {"type": "string"}, "Filter by run ID."),
    _document_filter(
        "limit", {"type": "integer", "default": 50, "minimum": 0}, "Airflow returns at most 100."
    ),
    _document_filter("offset", {"type": "integer", "default": 0, "minimum": 0}),
    _document_filter("response_received", {"type": "boolean"}, "Use false for pending requests."),
    _document_filter("map_index", {"type": "integer"}),
    *(_document_filter(name, {"type": "string"}) for name in (*_TEXT_FILTERS, *_TIME_FILTERS)),
    *(_document_filter(name, {"type": "array", "items": {"type": "string"}}) for name in _LIST_FILTERS),
]


async def list_hitl_details(
    filters: Sequence[tuple[str, str]], user: BaseUser, airflow: AirflowClient
) -> Requests:
    """List the requests that the caller may read."""
    for name, value in filters:
        if name in ("map_index", "limit", "offset") and len(value) > _MAX_DIGITS:
            raise ApiError(400, f"{name} is out of range.")
    path_filters = {name: value for name, value in filters if name in ("dag_id", "run_id")}
    for name, value in path_filters.items():
        # The value becomes part of a path, so a slash could reach another Airflow endpoint.
        if "/" in value:
            raise ApiError(400, f"{name} must not contain a slash.")
    path = (
        "dags",
        path_filters.get("dag_id") or "~",
        "dagRuns",
        path_filters.get("run_id") or "~",
        "hitlDetails",
    )
    query = [(name, value) for name, value in filters if name not in path_filters]
    page = _parse_airflow_response(await airflow.call_api(*path, query=query))
    await run_in_threadpool(_add_handoff_fields, page["hitl_details"], user)
    return Requests(hitl_details=page["hitl_details"], total_entries=page["total_entries"])


class _Query(BaseModel):
    dag_id: str = Field("", max_length=1000)
    run_id: str = Field("", max_length=1000)
    task_id: str = Field("", max_length=1000)
    limit: int = Field(100, ge=1, le=1000)

    def build_authorized_filters(self, user: BaseUser) -> inbox.RequestFilters:
        if not apiserver.may_access(user, *READ_PERMISSION, self.dag_id or None):
            raise ApiError(403, "You do not have permission to read these requests.")
        dag_ids = [self.dag_id] if self.dag_id else None
        return inbox.RequestFilters(dag_ids, run_id=self.run_id, task_id=self.task_id)


class PendingQuery(_Query):
    """Filters for pending requests."""

    cursor: UUID | None = Field(None, description="The `next_cursor` of the previous page.")


class InboxQuery(_Query):
    """Filters for the oldest pending requests."""

    mine: bool = Field(False, description="Only requests that are waiting for the caller's answer.")
    cursor: str | None = Field(
        None, pattern="^[0-9]{1,17}-[0-9a-f]{32}$", description="The `next_cursor` of the previous page."
    )


def render_inbox_page(user: BaseUser, query: InboxQuery) -> bytes:
    """Return a page of the inbox as the JSON of ``PendingRequests``. Blocks on the database."""
    filters = query.build_authorized_filters(user)
    cursor = None
    if query.cursor:
        microseconds, ti_id = query.cursor.split("-")
        filters = replace(filters, after=(_EPOCH + int(microseconds) * _MICROSECOND, str(UUID(ti_id))))
    page = list_inbox_requests(user, "mine" if query.mine else "all", filters, "oldest", query.limit, 0)
    if (page.list_length.is_capped or page.list_length.total > query.limit) and page.last_key:
        cursor = f"{(page.last_key.asked_at - _EPOCH) // _MICROSECOND}-{UUID(page.last_key.ti_id).hex}"
    viewer = ListViewer(user)
    listed_dags = {request.record.dag_id for request in page.requests}
    viewer.assume_permission(filter_permitted_dags(user, listed_dags, ANSWER_PERMISSION))
    return _serialize_page(page.requests, user, viewer, cursor)


def render_pending_page(user: BaseUser, query: PendingQuery) -> bytes:
    """Return a page of pending requests as the JSON of ``PendingRequests``. Blocks on the database.

    Each request is serialized immediately, because holding thousands of them as objects is slow.
    """
    filters = query.build_authorized_filters(user)
    after_ti_id = str(query.cursor) if query.cursor else None
    dags_by_attempt = inbox.read_id_page(filters, after_ti_id, query.limit)
    readable_dags = filter_permitted_dags(user, set(dags_by_attempt.values()), READ_PERMISSION)
    answerable_dags = filter_permitted_dags(user, readable_dags, ANSWER_PERMISSION)
    if answerable_dags != set(dags_by_attempt.values()):
        require_session(user)
    request_records = inbox.stream_records(
        [ti_id for ti_id, dag_id in dags_by_attempt.items() if dag_id in readable_dags]
    )
    viewer = ListViewer(user)
    viewer.assume_permission(answerable_dags)
    next_cursor = list(dags_by_attempt)[-1] if len(dags_by_attempt) == query.limit else None
    return _serialize_page(
        map(StoredRequest.from_record_ignoring_errors, request_records), user, viewer, next_cursor
    )


def _serialize_page(
    requests: Iterable[StoredRequest], user: BaseUser, viewer: Viewer, cursor: str | None
) -> bytes:
    pending_requests = (request for request in requests if request.is_pending)
    lookups = _Lookups(viewer)
    reader = Reader(lambda: user)
    items = []
    while batch := list(islice(pending_requests, _DESCRIBED_AT_ONCE)):
        lookups.load_assignees(batch)
        details = [_build_hitl_detail(request.record) for request in batch]
        reader.mask_hitl_details([detail for detail in details if _needs_masking(detail, reader)])
        for request, detail, description in zip(batch, details, read_descriptions(batch), strict=True):
            detail |= _build_handoff_fields(request.copy_with_vote_counted(), lookups)
            detail["obstacles"] = find_obstacles(request, lookups.availability)
            detail["description"] = _convert_description(description)
            _upgrade_body(detail, request)
            items.append(to_json(detail, inf_nan_mode="null"))
    return b'{"hitl_details":[%b],"next_cursor":%b}' % (b",".join(items), to_json(cursor))


def _needs_masking(detail: dict[str, Any], reader: Reader) -> bool:
    """Return whether a form may have to be masked, which is cheaper than trying it."""
    has_values = any(field.get("value") not in (None, "") for field in detail["params"].values())
    return has_values and not reader.may_read_xcoms(detail["task_instance"]["dag_id"])


def _build_hitl_detail(record: records.RequestRecord) -> dict[str, Any]:
    """Return the fields of Airflow's HITL detail that describe a pending request."""
    row = cast("records.RequestRow", record.row)
    task = {name: getattr(record, name) for name in ("dag_id", "task_id", "map_index", "state", "try_number")}
    task |= {"id": record.ti_id, "dag_run_id": record.run_id}
    if record.region:
        task |= record.region._asdict()
    if record.iteration:
        task["loop_iteration"] = {"iteration": record.iteration}
    question = ("subject", "body", "options", "defaults", "multiple", "created_at")
    return {name: getattr(row, name) for name in question} | {
        "task_instance": task,
        "params": {name: {"description": None, "schema": {}, **field} for name, field in row.fields.items()},
        "assigned_users": row.assignees,
        "pending": True,
    }


class _Lookups:
    """What all requests in one response share."""

    def __init__(self, viewer: Viewer) -> None:
        self.viewer = viewer
        self.availability = Availability()
        self.resume_delay = get_resume_delay()
        self._can_list_users = True
        self._is_unknown: dict[Respondent, bool] = {}

    def load_assignees(self, requests: Iterable[StoredRequest]) -> None:
        """Look up the accounts of the assignees of all these requests together."""
        now = datetime.now(UTC)
        users = {user for request in requests for user in request.list_current_assignees(now)}
        self.availability.load_accounts(users)
        self._load_users(users)

    def find_unknown_users(self, users: Sequence[Respondent]) -> list[Respondent] | None:
        """Return the users who have no account, or ``None`` if the auth manager cannot tell."""
        if new_users := set(users) - self._is_unknown.keys():
            self._load_users(new_users)
        if not self._can_list_users:
            return None
        return [user for user in users if self._is_unknown[user]]

    def _load_users(self, users: set[Respondent]) -> None:
        unknown_users = find_unknown_users(users)
        self._can_list_users = unknown_users is not None
        self._is_unknown |= dict.fromkeys(users, False)
        self._is_unknown |= dict.fromkeys(unknown_users or (), True)


async def read_hitl_detail(
    task_key: TaskKey, try_number: int | None, user: BaseUser, airflow: AirflowClient
) -> dict[str, Any]:
    """Return one request that the caller may read, or an earlier try of it."""
    # Airflow's endpoint needs the region of a request in a loop.
    record = None
    if HAS_REGIONS:
        record = await run_in_threadpool(records.read_request, *task_key)
    if (
        record is None
        and task_key.iteration is not None
        and apiserver.may_access(user, "GET", "HITL_DETAIL", task_key.dag_id)
    ):
        raise ApiError(404, f"There is no task instance {task_key}.")
    path = [*build_task_instance_path(task_key), "hitlDetails"]
    if try_number is not None and HAS_ANSWER_HISTORY:
        path += ["tries", str(try_number)]
    query = record.region.query if record and record.region else {}
    reply = await airflow.call_api(*path, query=query)
    if reply.status == 404 and try_number is None:  # Airflow has authorized the caller.
        await run_in_threadpool(_explain_missing_request, task_key)
    detail = _parse_airflow_response(reply)
    is_latest = try_number in (None, (detail.get("task_instance") or {}).get("try_number"))
    if not is_latest and not HAS_ANSWER_HISTORY:
        raise ApiError(404, "Viewing earlier tries requires Airflow 3.2 or later.")
    if is_latest:
        await run_in_threadpool(_add_handoff_fields, [detail], user, is_list=False)
    return {"handoff": None, "obstacles": [], "description": None, **detail}


def _explain_missing_request(task_key: TaskKey) -> None:
    """Raise an error that says why an existing task instance has no request."""
    record = records.read_request(*task_key)
    if record is None or record.row is not None:
        return
    if StoredRequest(record, state=None).status is RequestStatus.OVER:
        text = f"Task {record.task_id} has finished without creating a request. Its state is {record.state}."
    else:
        text = f"Task {record.task_id} has not created a request yet. `handoff pending` lists the open ones."
    raise ApiError(404, text, task_state=record.state)


def _parse_airflow_response(reply: BufferedResponse) -> dict[str, Any]:
    body = reply.parse_json()
    if reply.status == 200 and isinstance(body, dict):
        return body
    detail = body.get("detail") if isinstance(body, dict) else None
    if reply.status >= 500 or detail is None:
        raise ApiError(502, "Airflow's API returned an error. Check the API server log.")
    if isinstance(detail, str):
        raise ApiError(reply.status, detail)
    raise ApiError(reply.status, "Airflow did not accept the request.", reasons=detail)


def _add_handoff_fields(details: list[dict[str, Any]], user: BaseUser, *, is_list: bool = True) -> None:
    """Add the ``handoff``, ``mine``, ``obstacles`` and ``description`` fields to Airflow's HITL details."""
    task_keys = [shown_question.parse_task_key(detail) for detail in details]
    requests = {
        record.task_key: StoredRequest.from_record_ignoring_errors(record)
        for record in records.read_requests([key for key in task_keys if key])
    }
    descriptions = dict(zip(requests, read_descriptions(list(requests.values())), strict=True))
    lookups = _Lookups(ListViewer(user) if is_list else Viewer(user))
    lookups.load_assignees(requests.values())
    for task_key, detail in zip(task_keys, details, strict=True):
        if task_key is not None and task_key in requests:
            request = requests[task_key]
            detail.update(_build_handoff_fields(request, lookups))
            _include_vote_being_counted(detail, request, lookups)
            outlook = None if is_list else Outlook(request, user)
            detail["obstacles"] = find_obstacles(request, lookups.availability, outlook)
            detail["description"] = _convert_description(descriptions[task_key])
            _upgrade_body(detail, request)
        else:
            detail.update(handoff=None, mine=False, obstacles=[], description=None)


def _upgrade_body(detail: dict[str, Any], request: StoredRequest) -> None:
    """Leave out the votes that an earlier release has written into the row, which may be outdated."""
    body = detail.get("body")
    if body and (upgraded_body := upgrade_row_body(body)) != body:
        with contextlib.suppress(HandoffError):
            if is_handled_by_handoff(request.record):
                detail["body"] = upgraded_body or None


def _convert_description(description: Description) -> RequestDescription:
    status = description.describe_status()
    requirements = [
        Requirement(
            group=line.group or None,
            filled=line.filled,
            required=line.required,
            waiting_for=[user.name for entry in line.awaited for user in (entry.assignee, *entry.delegates)],
        )
        for line in (description.checklist.lines if description.checklist else ())
    ]
    return RequestDescription(
        status=status.kind,
        text=status.text,
        asked_at=description.asked_at,
        answers=[
            Reply(by=reply.name, for_whom=reply.on_behalf_of, options=list(reply.options), at=reply.at)
            for reply in description.replies
        ],
        checklist=requirements,
        lines=list(map(str, description.list_checklist_items())),
        turned_away=[user.name for user in description.turned_away],
        notice=description.describe_uncounted_answers() or None,
        asked_again=description.describe_earlier_decision() or None,
        due_at=description.circumstances.deadline,
        at_deadline=description.describe_timeout() or None,
        body=description.circumstances.final_body,
        sums=describe_sums(description.sums, ENGLISH),
    )


def _include_vote_being_counted(detail: dict[str, Any], request: StoredRequest, lookups: _Lookups) -> None:
    """Report a vote that the task has yet to count. Only its voter can build on its corrections."""
    decision = request.vote_being_counted
    counted_request = request.copy_with_vote_counted()
    if not isinstance(decision, Counted) or counted_request.state is None:
        return
    access = lookups.viewer.check_access(counted_request)
    facts = _build_facts(counted_request.state, access, lookups)
    voter = decision.vote.respondent
    if voter is not None and voter.is_same_as(access.respondent):
        for name, (_, value) in decision.vote.changed.items():
            if isinstance(detail["params"].get(name), dict):
                detail["params"][name]["value"] = value
    else:
        facts.digest = request.digest
    detail.update(handoff=facts, pending=True)


def _build_handoff_fields(request: StoredRequest, lookups: _Lookups) -> dict[str, Any]:
    access = lookups.viewer.check_access(request)
    facts = _build_facts(request.state, access, lookups) if request.state else None
    fields = {"handoff": facts, "mine": access.denial is None}
    if request.record.partition_key is not None:
        return fields | {"partition_key": request.record.partition_key}
    return fields


def _build_facts(state: RequestState, access: Access, lookups: _Lookups) -> HandoffFacts:
    """Build the ``handoff`` field of a request."""
    now = datetime.now(UTC)
    assignees = list_assignees_and_delegates(state, now)
    vote_progress = compute_progress(state, now, secret_fields=())  # The API serves the real form values.
    suspended_at = access.request.record.updated_at
    unknown_assignees = lookups.find_unknown_users(assignees)
    return HandoffFacts(
        approval_key=state.approval_key,
        kind=state.kind,
        digest=state.digest or state.question.digest,
        level=state.level,
        asked_at=state.asked_at,
        expires_at=state.deadline,
        answerable_at=suspended_at + lookups.resume_delay if suspended_at else None,
        mine=access.denial is None,
        assigned=_to_api_users(assignees),
        waiting_for=_to_api_users(access.request.list_awaited_users(now)),
        assigned_checked=unknown_assignees is not None,
        warnings=[describe_unknown_user(user) for user in unknown_assignees or ()],
        votes=[
            Vote(
                by=vote.respondent.name if vote.respondent else None,
                at=vote.responded_at,
                options=list(vote.chosen_options),
                comment=vote.comment,
                for_whom=vote.on_behalf_of.name if vote.on_behalf_of else None,
                level=vote.level,
                channel=vote.channel,
            )
            for vote in state.votes
        ],
        progress=vote_progress,
        voted=describe_vote_to_voter(state, access.respondent),
        refused=[
            Vote(
                by=refusal.respondent.name if refusal.respondent else None,
                at=refusal.at,
                options=list(refusal.chosen_options),
                reasons=list(refusal.reasons),
            )
            for refusal in state.refused
        ],
        files=[*state.files, *access.request.list_uploads()],
        table=TableFacts.model_validate(state.table, from_attributes=True) if state.table else None,
    )


def _to_api_users(users: Iterable[Respondent]) -> list[Person]:
    return [Person(id=user.id, name=user.name) for user in users]
