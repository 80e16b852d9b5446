"""Authenticate and process callbacks from external systems.

A callback is either signed with its secret or sent by a user with permission to answer the Dag's requests.
Each is recorded in the audit log without its payload, so a repeated callback gets the same response, even in
a later task attempt.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

from fastapi import Request
from pydantic import ValidationError
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.envelopes import unwrapped
from airflow_handoff._store import answers, attempts, audit_log, dags, records, variables
from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address, InvalidSignature, Post
from airflow_handoff.hitl.presentation.text import escaped
from airflow_handoff.hitl.question import FormField, Respondent, form_problems, json_problems
from airflow_handoff.hitl.state import PAYLOAD, CallbackSettings, Event, RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import CallbackTaken
from airflow_handoff.server.services import signing, telemetry
from airflow_handoff.server.services.answers.answer import POLL_INTERVAL, AnswerService
from airflow_handoff.server.services.answers.tickets import Place
from airflow_handoff.server.services.answers.validation import Submission, require_in_time
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists import approval_keys, runs
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.tasks import recovery
from airflow_handoff.server.services.users.identity import SignedUser

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: Headers of a post.
SIGNATURE = "handoff-signature"
IDEMPOTENCY = "idempotency-key"
#: The size limit of a callback, whose payload is stored in the HITL row and in an XCom.
MAX_POST_BYTES = 64 * 1024
#: Maximum progress updates per callback. Each one adds an audit log entry and reads all earlier ones.
MAX_POSTS = 2_000
#: Maximum callbacks queued for a task that is not waiting yet.
MAX_EARLY = 50
_MAX_IDEMPOTENCY_KEY = 200
_ATTEMPTS = 20
#: How templates, XComs and Dag params appear in a serialized argument.
_UNRESOLVED = ("{{", "{%", '"xcomref"', "DagParam")
#: Error codes that the answer service has already counted in metrics.
_COUNTED_ELSEWHERE = frozenset({"answered", "asked_again", "busy", "late"})


@dataclass(frozen=True)
class Posted:
    """An authenticated callback.

    :param task_key: The task instance that receives it.
    :param who: The sender's name for the audit log.
    :param idempotency: A hash of the idempotency key.
    :param digest: The SHA-256 of the body.
    """

    address: Address
    task_key: TaskKey
    post: Post
    who: str
    idempotency: str
    digest: str
    received_at: datetime
    #: Whether the signature serves as the idempotency key.
    keyed_by_signature: bool = False

    def receipt(self, *, held: bool = False) -> entries.Callback:
        """Return what the audit log records, from which the response can be repeated."""
        return entries.Callback(
            channel="callback",
            idempotency=self.idempotency,
            body_sha256=self.digest,
            content_sha256=callback.content_digest(self.post.status, self.post.payload),
            status=self.post.status,
            received_at=self.received_at,
            held=held,
            respondent=entries.User(id=callback.SYSTEM.id, name=self.who),
        )

    def as_answer(self) -> Submission:
        """Return the answer that a result gives. A progress update needs one only for its ticket."""
        values = {callback.STATUS: self.post.status, callback.PAYLOAD: self.post.payload}
        system = SignedUser(Respondent(id=callback.SYSTEM.id, name=self.who))
        return Submission(
            system,
            (callback.RECEIVED,),
            values,
            "callback",
            receipt=self.receipt(),
            arrived_at=self.received_at,
        )

    def accepted(self, receipt: entries.Receipt) -> CallbackTaken:
        """Build the response from an audit log entry."""
        fields = receipt.model_dump(include={"status", "received_at", "held"})
        return CallbackTaken(**self.task_key._asdict(), callback_key=self.address.key, **fields)


async def take(request: Request, address: Address) -> CallbackTaken:
    """Process a callback. The address may omit the Dag ID if the run ID is unique."""
    try:
        service = AnswerService.configured()
        incoming, callback_settings = await _read(request, address)
        return await _act(service, incoming, callback_settings)
    except ApiError as error:
        if error.code not in _COUNTED_ELSEWHERE:
            telemetry.refused(error.code)
        raise


# -- Parsing and authentication


async def _read(request: Request, address: Address) -> tuple[Posted, CallbackSettings]:
    body = await request.body()
    if len(body) > MAX_POST_BYTES:
        raise ApiError(413, f"A callback must not exceed {MAX_POST_BYTES} bytes.", code="too_large")
    idempotency_key = request.headers.get(IDEMPOTENCY, "")
    signature = request.headers.get(SIGNATURE)
    if len(idempotency_key) > _MAX_IDEMPOTENCY_KEY:
        raise ApiError(400, f"Idempotency-Key must not exceed {_MAX_IDEMPOTENCY_KEY} characters.")
    dag_ids = [address.dag_id]
    if signature is None or not address.dag_id:
        dag_runs = await run_in_threadpool(records.read_runs, address.run_id, address.dag_id or None)
        dag_ids = [run.dag_id for run in dag_runs]
    if signature is not None:
        # The response to a bad signature does not reveal whether the run exists.
        candidates = [replace(address, dag_id=dag_id) for dag_id in dag_ids or [""]]
        address = _signed(signature, body, idempotency_key, candidates)
        sender = "callback"
    else:
        user = await apiserver.user_of(request)
        dag_id = await run_in_threadpool(_dag_for, user, dag_ids, address.run_id)
        address = replace(address, dag_id=dag_id)
        sender = str(user.get_name())
    post = _parse_post(body)
    task_key, callback_settings = await run_in_threadpool(_task_of, address)
    unique_key = idempotency_key or signature or f"{time.time_ns()}"
    incoming = Posted(
        address,
        task_key,
        post,
        sender,
        idempotency=_hash(unique_key.encode())[:32],
        digest=_hash(body),
        received_at=datetime.now(timezone.utc),
        keyed_by_signature=not idempotency_key,
    )
    return incoming, callback_settings


def _parse_post(body: bytes) -> Post:
    try:
        post = Post.model_validate_json(body)
    except ValidationError as error:
        reasons = []
        for field_error in error.errors():
            location = ".".join(map(str, field_error["loc"])) or "body"
            reasons.append(f"{location}: {field_error['msg']}")
        raise ApiError(
            400,
            f'Expected {{"status": "success", "fatal" or "progress", "payload": ...}}: {reasons[0]}',
            reasons=reasons,
        ) from None
    problems = json_problems({PAYLOAD: post.payload, "message": post.message})
    reasons = [f"the callback {problem}." for problem in problems]
    if reasons:
        raise ApiError(400, " ".join(reasons), reasons=reasons)
    return post


def _dag_for(user: BaseUser, dag_ids: list[str], run_id: str) -> str:
    """Find the run's Dag among those that *user* may answer. Errors never reveal unreadable Dags."""
    answerable_dags = [
        dag_id for dag_id in dag_ids if apiserver.may_access(user, "PUT", "HITL_DETAIL", dag_id)
    ]
    if len(answerable_dags) == 1:
        return answerable_dags[0]
    if answerable_dags:
        text = (
            f"Several Dags have a run {run_id}. Use /v1/dags/... with one of: {', '.join(answerable_dags)}."
        )
        raise ApiError(409, text, dags=answerable_dags)
    readable_dags = [dag_id for dag_id in dag_ids if apiserver.may_access(user, "GET", "RUN", dag_id)]
    if readable_dags:
        raise ApiError(403, f"You may not answer requests of {', '.join(readable_dags)}.")
    raise ApiError(404, f"There is no run {run_id}.")


def _signed(signature: str, body: bytes, idempotency_key: str, candidates: list[Address]) -> Address:
    keys = signing.link_keys()
    problem = "The signature does not match."
    for address in candidates:
        try:
            callback.verify(keys, address, signature, body, time.time(), idempotency_key)
            return address
        except InvalidSignature as error:
            problem = str(error)
    raise ApiError(401, problem, code="signature")


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


# -- Processing


async def _act(
    service: AnswerService, incoming: Posted, callback_settings: CallbackSettings
) -> CallbackTaken:
    async with service.place_for(incoming.as_answer()) as place:
        for _ in range(_ATTEMPTS):
            if (earlier_response := await run_in_threadpool(_known, incoming)) is not None:
                return earlier_response
            request = await _asked(service, incoming.task_key, place)
            if request is None:
                if await _keep_early(service, incoming, callback_settings):
                    return incoming.accepted(incoming.receipt(held=True))
            elif request.state is not None and request.state.callback is None:
                text = f"Request {incoming.address.key} is now waiting for a user, not for a callback."
                raise ApiError(409, text, code="closed")
            elif incoming.post.status == "progress":
                require_in_time(request, place.given)
                async with service.turn:
                    if await run_in_threadpool(_progress, request, incoming):
                        return incoming.accepted(incoming.receipt())
            else:
                place.ticket = None  # The answer service finds and releases it.
                return await _end(service, incoming, place.given)
        raise ApiError(425, "The request is being updated. Try again in a few seconds.", retry_after=5)


async def _asked(service: AnswerService, task_key: TaskKey, place: Place | None = None) -> OpenRequest | None:
    """Wait while the task suspends or resumes, then return its request, or ``None`` if there is none.

    :param place: Holds a ticket while waiting, so that the task does not time out in the meantime.
    """
    give_up_at = time.monotonic() + service.running_wait
    while True:
        record = await run_in_threadpool(records.read_request, *task_key)
        if record is None:
            return None
        request = OpenRequest.of(record)
        if request.status is RequestStatus.NOT_ASKED:
            return None
        if place is not None:
            await place.look(request)
        if request.status is not RequestStatus.BUSY:
            return request
        if place is not None:
            require_in_time(request, place.given)
            await place.hold(request)
        if time.monotonic() > give_up_at:
            raise ApiError(425, "The task is still running. Try again in a few seconds.", retry_after=5)
        await asyncio.sleep(POLL_INTERVAL)


async def _end(service: AnswerService, incoming: Posted, submission: Submission) -> CallbackTaken:
    """Answer the request with the callback's result."""
    try:
        await service.answer(incoming.task_key, submission)
    except ApiError:
        # A duplicate of this callback may have been accepted concurrently.
        if (earlier_response := await run_in_threadpool(_known, incoming)) is None:
            raise
        return earlier_response
    return incoming.accepted(incoming.receipt())


def _progress(request: OpenRequest, incoming: Posted) -> bool:
    """Extend the deadline and show the message; return false if the request changed in between."""
    state = request.state
    record = request.record
    post = incoming.post
    if request.status is not RequestStatus.OPEN or state is None or state.callback is None:
        raise ApiError(409, "The task is no longer waiting for this callback.", code="closed")
    received_at = incoming.received_at
    deadline = None
    if state.callback.extends is not None:
        deadline = received_at + timedelta(seconds=state.callback.extends)
    event = Event(at=received_at, name="progressed") if state.events else None
    progress = (received_at.isoformat(), post.message or "")
    new_kwargs = RequestState.amended(record.next_kwargs, progress=progress, event=event, deadline=deadline)
    message = escaped(" ".join((post.message or "no message").split()))
    line = f"{callback.PROGRESS_PREFIX}{received_at.strftime('%H:%M:%S')} UTC: {message}"
    body = "\n\n".join(filter(None, (state.question.body, line)))
    return answers.note_progress(record, new_kwargs, body, incoming.receipt())


async def _keep_early(service: AnswerService, incoming: Posted, callback_settings: CallbackSettings) -> bool:
    """Queue an early callback. Return false if the task has started waiting and missed it."""
    post = incoming.post
    if post.status == "success" and (reasons := callback_settings.payload_reasons(post.payload)):
        raise ApiError(400, " ".join(reasons), reasons=list(reasons))
    await run_in_threadpool(_write_early, incoming)
    telemetry.held("early")
    # The task checks the queue before and after writing its row. If it suspends anyway, it has missed this
    # callback.
    return not _awaits_callback(await _asked(service, incoming.task_key))


def _awaits_callback(request: OpenRequest | None) -> bool:
    return bool(request and request.status is RequestStatus.OPEN and request.state and request.state.callback)


def _write_early(incoming: Posted) -> None:
    """Queue a callback together with the audit log entry against which its task verifies it."""
    record = records.read_request(*incoming.task_key)

    def append_to_queue(variable_value: str | None) -> str:
        other_keys = {
            entry.details.idempotency for entry in recovery.early_callbacks(incoming.task_key, record)
        }
        other_keys.discard(incoming.idempotency)
        queue = [
            queued_post
            for queued_post in callback.queued(variable_value)
            if queued_post["idempotency"] in other_keys
        ]
        results = [
            (queued_post["status"], queued_post["payload"])
            for queued_post in queue
            if queued_post["status"] != "progress"
        ]
        post = incoming.post
        if post.status != "progress" and results and (post.status, post.payload) not in results:
            raise ApiError(409, "A different result has already been received for this callback.")
        if len(queue) >= MAX_EARLY:
            text = f"{MAX_EARLY} callbacks are already queued. Retry when the task is waiting."
            raise ApiError(429, text, retry_after=60)
        return json.dumps(
            [*queue, callback.queue_entry(incoming.post, incoming.received_at, incoming.idempotency)]
        )

    receipt = incoming.receipt(held=True)
    receipt.iteration = incoming.address.iteration
    entry = audit_log.entry(receipt, record or incoming.task_key, incoming.who)
    variables.change(incoming.address.variable, append_to_queue, entry, dag_id=incoming.task_key.dag_id)


def _was_missed(incoming: Posted, entry: audit_log.LogEntry[entries.Receipt]) -> bool:
    """Return whether an accepted result must be delivered again, because its task is waiting without it."""
    if incoming.post.status == "progress":
        return False
    record = records.read_request(*incoming.task_key)
    if record is None or not _awaits_callback(OpenRequest.of(record)):
        return False
    if entry.details.held:
        return entry in recovery.early_callbacks(incoming.task_key, record)
    # A retry cannot always recover the result of an earlier attempt.
    return entry.details.ti_id in {attempt.id for attempt in attempts.read(record).current[:-1]}


# -- Lookups


def _known(incoming: Posted) -> CallbackTaken | None:
    """Return the response to an earlier post with the same idempotency key."""
    log_entries = reading.read_entries(
        incoming.task_key, reading.ANSWER, keys.Event.CALLBACK, limit=MAX_POSTS + MAX_EARLY
    )
    # Keys are free again after a clear or in a new run, but a captured signature must not be replayed.
    if log_entries and not incoming.keyed_by_signature:
        since = recovery.last_started_over(incoming.task_key, records.read_request(*incoming.task_key))
        log_entries = [entry for entry in log_entries if entry.when >= since]
    audit_log.require_supported(log_entries)
    for entry in reversed(audit_log.only(log_entries, entries.Receipt)):
        if entry.details.idempotency != incoming.idempotency:
            continue
        if entry.details.body_sha256 != incoming.digest:
            text = "This Idempotency-Key was already used with a different body. Use a unique key."
            raise ApiError(409, text, code="reused")
        if _was_missed(incoming, entry):
            return None
        return incoming.accepted(entry.details)
    if incoming.post.status == "progress" and len(log_entries) >= MAX_POSTS:
        raise ApiError(429, f"This callback has reached the limit of {MAX_POSTS} progress updates.")
    return None


def _task_of(address: Address) -> tuple[TaskKey, CallbackSettings]:
    """Find a callback's task instance and payload schema."""
    version = records.read_run_version(address.dag_id, address.run_id)
    tasks = dags.read_dag(address.dag_id, version)
    keys = approval_keys.of_dag(address.dag_id, version)
    task_ids = [
        task_id
        for task_id, task in tasks.items()
        if dags.is_callback(task) and address.key in (task_id, keys.get(task_id))
    ]
    if not task_ids:
        # A templated key is rendered only once the request exists.
        for run in records.read_runs(address.run_id, address.dag_id):
            for request, key, _ in runs.asked_in(run):
                if key == address.key and request.state is not None and request.state.callback is not None:
                    task_ids.append(request.record.task_id)
    if not task_ids:
        raise ApiError(404, f"This run has no callback {address.key}.")
    task_key = TaskKey(address.dag_id, address.run_id, task_ids[0], address.map_index, address.iteration)
    return task_key, CallbackSettings(schema_=_literal_schema(tasks.get(task_ids[0], {})))


def _literal_schema(task: dict[str, Any]) -> dict[str, Any]:
    """Return the payload schema of a serialized task, or an empty one if only the running task knows it."""
    serialized = task.get("partial_kwargs", task).get("payload_schema")
    schema = unwrapped(serialized)
    text = json.dumps(serialized)
    if not isinstance(schema, dict) or any(marker in text for marker in _UNRESOLVED):
        return {}
    # The arguments of a mapped task are not validated until it runs.
    if form_problems({PAYLOAD: FormField(PAYLOAD, schema)}):
        return {}
    return schema
