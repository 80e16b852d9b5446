"""Authenticate and process callbacks from external systems.

A callback is either signed with its secret or sent by an Op or a user who may answer that request.
Each is recorded in the audit log without its payload, so a repeated callback gets the same response, even in
a later task attempt.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from fastapi import Request
from pydantic import ValidationError
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import answers, attempts, audit_log, dags, records, variables
from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address, InvalidSignature, Post
from airflow_handoff.hitl.presentation.text import escape_markdown
from airflow_handoff.hitl.question import FormField, Respondent, find_form_problems, find_json_problems
from airflow_handoff.hitl.state import PAYLOAD, CallbackSettings, RequestState, TraceEvent
from airflow_handoff.hitl.task_rules import TaskRules
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import CallbackTaken
from airflow_handoff.server.services import signing, telemetry
from airflow_handoff.server.services.answers import senders
from airflow_handoff.server.services.answers.answer import POLL_SECONDS, AnswerService
from airflow_handoff.server.services.answers.tickets import QueuePlace
from airflow_handoff.server.services.answers.validation import Submission, require_in_time
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists import approval_keys, runs
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks import graphs, recovery
from airflow_handoff.server.services.users.identity import SignedUser

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: Headers of a post.
SIGNATURE_HEADER = "handoff-signature"
IDEMPOTENCY_HEADER = "idempotency-key"
#: The size limit of a callback, whose payload is stored in the HITL row and in an XCom.
MAX_POST_BYTES = 64 * 1024
#: Maximum progress updates per callback. Each one adds an audit log entry and reads all earlier ones.
MAX_PROGRESS_UPDATES = 2_000
#: Maximum callbacks queued for a task that is not waiting yet.
MAX_EARLY_CALLBACKS = 50
_MAX_IDEMPOTENCY_KEY_CHARS = 200
_MAX_ATTEMPTS = 20
#: Error codes that the answer service has already counted in metrics.
_ALREADY_COUNTED_CODES = frozenset({"answered", "asked_again", "busy", "late"})


@dataclass(frozen=True)
class IncomingCallback:
    """An authenticated callback.

    :param task_key: The task instance that receives it.
    :param sender: The sender's name for the audit log.
    :param idempotency: A hash of the idempotency key.
    :param digest: The SHA-256 of the body.
    """

    address: Address
    task_key: TaskKey
    post: Post
    sender: str
    idempotency: str
    digest: str
    received_at: datetime
    #: Whether the signature serves as the idempotency key.
    keyed_by_signature: bool = False
    #: The sender's account, unless the callback is signed.
    user: BaseUser | None = None

    def build_receipt(self, *, held: bool = False) -> entries.Callback:
        """Return what the audit log records, from which the response can be repeated."""
        return entries.Callback(
            channel="callback",
            idempotency=self.idempotency,
            body_sha256=self.digest,
            content_sha256=callback.compute_content_digest(self.post.status, self.post.payload),
            status=self.post.status,
            received_at=self.received_at,
            held=held,
            respondent=entries.User(id=callback.CALLBACK_RESPONDENT.id, name=self.sender),
        )

    def to_submission(self) -> Submission:
        """Return the answer that a result gives. A progress update needs one only for its ticket."""
        values = {callback.STATUS: self.post.status, callback.PAYLOAD: self.post.payload}
        system = SignedUser(Respondent(id=callback.CALLBACK_RESPONDENT.id, name=self.sender))
        return Submission(
            system,
            (callback.RECEIVED,),
            values,
            "callback",
            receipt=self.build_receipt(),
            arrived_at=self.received_at,
        )

    def build_response(self, receipt: entries.Receipt) -> CallbackTaken:
        """Build the response from an audit log entry."""
        fields = receipt.model_dump(include={"status", "received_at", "held"})
        return CallbackTaken(**self.task_key._asdict(), callback_key=self.address.key, **fields)


async def receive_callback(request: Request, address: Address) -> CallbackTaken:
    """Process a callback. The address may omit the Dag ID if the run ID is unique."""
    try:
        service = AnswerService.from_settings()
        incoming, rules = await _authenticate_and_parse(request, address)
        return await _process_callback(service, incoming, rules)
    except ApiError as error:
        if error.code not in _ALREADY_COUNTED_CODES:
            telemetry.count_refused_answer(error.code)
        raise


# -- Parsing and authentication


async def _authenticate_and_parse(request: Request, address: Address) -> tuple[IncomingCallback, TaskRules]:
    body = await request.body()
    if len(body) > MAX_POST_BYTES:
        raise ApiError(413, f"A callback must not exceed {MAX_POST_BYTES} bytes.", code="too_large")
    idempotency_key = request.headers.get(IDEMPOTENCY_HEADER, "")
    signature = request.headers.get(SIGNATURE_HEADER)
    if len(idempotency_key) > _MAX_IDEMPOTENCY_KEY_CHARS:
        raise ApiError(400, f"Idempotency-Key must not exceed {_MAX_IDEMPOTENCY_KEY_CHARS} characters.")
    dag_ids = [address.dag_id]
    if signature is None or not address.dag_id:
        dag_runs = await run_in_threadpool(records.read_runs, address.run_id, address.dag_id or None)
        dag_ids = [run.dag_id for run in dag_runs]
    if signature is not None:
        # The response to a bad signature does not reveal whether the run exists.
        candidates = [replace(address, dag_id=dag_id) for dag_id in dag_ids or [""]]
        address = _find_signed_address(signature, body, idempotency_key, candidates)
        user = None
        sender = "callback"
    else:
        user = await apiserver.authenticate_bearer_token(request)
        dag_id = await run_in_threadpool(_find_answerable_dag, user, dag_ids, address.run_id)
        address = replace(address, dag_id=dag_id)
        sender = str(user.get_name())
    post = _parse_post(body)
    task_key, rules = await run_in_threadpool(_find_callback_task, address)
    unique_key = idempotency_key or signature or f"{time.time_ns()}"
    incoming = IncomingCallback(
        address,
        task_key,
        post,
        sender,
        idempotency=hashlib.sha256(unique_key.encode()).hexdigest()[:32],
        digest=hashlib.sha256(body).hexdigest(),
        received_at=datetime.now(UTC),
        keyed_by_signature=not idempotency_key,
        user=user,
    )
    return incoming, rules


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
    problems = find_json_problems({PAYLOAD: post.payload, "message": post.message})
    reasons = [f"the callback {problem}." for problem in problems]
    if reasons:
        raise ApiError(400, " ".join(reasons), reasons=reasons)
    return post


def _find_answerable_dag(user: BaseUser, dag_ids: list[str], run_id: str) -> str:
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


def _find_signed_address(
    signature: str, body: bytes, idempotency_key: str, candidates: list[Address]
) -> Address:
    keys = signing.load_link_keys()
    problem = "The signature does not match."
    for address in candidates:
        try:
            callback.verify_signature(keys, address, signature, body, time.time(), idempotency_key)
            return address
        except InvalidSignature as error:
            problem = str(error)
    raise ApiError(401, problem, code="signature")


# -- Processing


async def _process_callback(
    service: AnswerService, incoming: IncomingCallback, rules: TaskRules
) -> CallbackTaken:
    async with service.create_queue_place(incoming.to_submission()) as place:
        for _ in range(_MAX_ATTEMPTS):
            earlier_response = await run_in_threadpool(_find_earlier_response, incoming, rules)
            if earlier_response is not None:
                return earlier_response
            # A ticket postpones the timeout, so the sender is authorized before waiting, and again after it.
            await run_in_threadpool(_authorize_before_waiting, incoming, rules)
            request = await _wait_for_request(service, incoming.task_key, place)
            await run_in_threadpool(_authorize, incoming, request, rules)
            if request is None:
                if await _queue_early_callback(service, incoming, rules):
                    return incoming.build_response(incoming.build_receipt(held=True))
            elif request.state is not None and request.state.callback is None:
                text = f"Request {incoming.address.key} is now waiting for a user, not for a callback."
                raise ApiError(409, text, code="closed")
            elif incoming.post.status == "progress":
                require_in_time(request, place.submission)
                async with service.write_limiter:
                    if await run_in_threadpool(_store_progress, request, incoming):
                        return incoming.build_response(incoming.build_receipt())
            else:
                place.ticket = None  # The answer service finds and releases it.
                return await _submit_result(service, incoming, rules, place.submission)
        raise ApiError(425, "The request is being updated. Try again in a few seconds.", retry_after=5)


def _authorize_before_waiting(incoming: IncomingCallback, rules: TaskRules) -> None:
    if incoming.user is not None:
        record = records.read_request(*incoming.task_key)
        _authorize(incoming, StoredRequest.from_record(record) if record else None, rules)


def _authorize(incoming: IncomingCallback, request: StoredRequest | None, rules: TaskRules) -> None:
    if incoming.user is not None:
        senders.authorize_sender(incoming.user, incoming.task_key.dag_id, request, rules.senders)


async def _wait_for_request(
    service: AnswerService, task_key: TaskKey, place: QueuePlace | None = None
) -> StoredRequest | None:
    """Wait while the task suspends or resumes, then return its request, or ``None`` if there is none.

    :param place: Holds a ticket while waiting, so that the task does not time out in the meantime.
    """
    give_up_at = time.monotonic() + service.running_wait
    while True:
        record = await run_in_threadpool(records.read_request, *task_key)
        if record is None:
            return None
        request = StoredRequest.from_record(record)
        if request.status is RequestStatus.NOT_ASKED:
            return None
        if place is not None:
            await place.refresh_position(request)
        if request.status is not RequestStatus.BUSY or request.accepts_answer:
            return request
        if place is not None:
            require_in_time(request, place.submission)
            await place.hold_ticket(request)
        if time.monotonic() > give_up_at:
            raise ApiError(425, "The task is still running. Try again in a few seconds.", retry_after=5)
        await asyncio.sleep(POLL_SECONDS)


async def _submit_result(
    service: AnswerService, incoming: IncomingCallback, rules: TaskRules, submission: Submission
) -> CallbackTaken:
    """Answer the request with the callback's result."""
    try:
        await service.submit_answer(incoming.task_key, submission)
    except ApiError:
        # A duplicate of this callback may have been accepted concurrently.
        if (earlier_response := await run_in_threadpool(_find_earlier_response, incoming, rules)) is None:
            raise
        return earlier_response
    return incoming.build_response(incoming.build_receipt())


def _store_progress(request: StoredRequest, incoming: IncomingCallback) -> bool:
    """Extend the deadline and show the message; return false if the request changed in between."""
    state = request.state
    record = request.record
    post = incoming.post
    if not request.accepts_answer or state is None or state.callback is None:
        raise ApiError(409, "The task is no longer waiting for this callback.", code="closed")
    received_at = incoming.received_at
    deadline = None
    if state.callback.extends is not None:
        deadline = received_at + timedelta(seconds=state.callback.extends)
    event = TraceEvent(at=received_at, name="progressed") if state.events else None
    progress = (received_at.isoformat(), post.message or "")
    new_kwargs = RequestState.amend_kwargs(
        record.next_kwargs, progress=progress, event=event, deadline=deadline
    )
    message = escape_markdown(" ".join((post.message or "no message").split()))
    line = f"{callback.PROGRESS_PREFIX}{received_at.strftime('%H:%M:%S')} UTC: {message}"
    body = "\n\n".join(filter(None, (state.question.body, line)))
    return answers.store_progress(record, new_kwargs, body, incoming.build_receipt())


async def _queue_early_callback(service: AnswerService, incoming: IncomingCallback, rules: TaskRules) -> bool:
    """Queue an early callback. Return false if the task has started waiting and missed it."""
    post = incoming.post
    await run_in_threadpool(_check_map_index, incoming.task_key)
    callback_settings = CallbackSettings(schema_=_read_literal_schema(rules))
    if post.status == "success" and (reasons := callback_settings.find_payload_errors(post.payload)):
        raise ApiError(400, " ".join(reasons), reasons=list(reasons))
    await run_in_threadpool(_write_early_callback, incoming)
    telemetry.count_delayed_answer("early")
    # The task checks the queue before and after writing its row. If it suspends anyway, it has missed this
    # callback.
    return not _awaits_callback(await _wait_for_request(service, incoming.task_key))


def _check_map_index(task_key: TaskKey) -> None:
    """Refuse an early callback that no instance of its task would ever read."""
    version_id = records.read_run_version(task_key.dag_id, task_key.run_id)
    try:
        graph = graphs.read_graph(task_key.dag_id, version_id)
    except graphs.DagVersionNotFound:
        return
    node = graph.nodes.get(task_key.task_id) if graph else None
    if node is None or node.is_mapped == (task_key.map_index >= 0):
        return
    if node.is_mapped:
        raise ApiError(400, f"Task {task_key.task_id} is mapped. Specify the map_index of its instance.")
    raise ApiError(400, f"Task {task_key.task_id} is not mapped. Remove the map_index.")


def _awaits_callback(request: StoredRequest | None) -> bool:
    return bool(request and request.accepts_answer and request.state and request.state.callback)


def _write_early_callback(incoming: IncomingCallback) -> None:
    """Queue a callback together with the audit log entry against which its task verifies it."""
    record = records.read_request(*incoming.task_key)

    def append_to_queue(variable_value: str | None) -> str:
        other_keys = {
            entry.details.idempotency for entry in recovery.read_early_callbacks(incoming.task_key, record)
        }
        other_keys.discard(incoming.idempotency)
        queue = [
            queued_post
            for queued_post in callback.parse_queue(variable_value)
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
        if len(queue) >= MAX_EARLY_CALLBACKS:
            text = f"{MAX_EARLY_CALLBACKS} callbacks are already queued. Retry when the task is waiting."
            raise ApiError(429, text, retry_after=60)
        return json.dumps(
            [*queue, callback.build_queue_entry(incoming.post, incoming.received_at, incoming.idempotency)]
        )

    receipt = incoming.build_receipt(held=True)
    receipt.iteration = incoming.address.iteration
    entry = audit_log.build_entry(receipt, record or incoming.task_key, incoming.sender)
    variables.update_variable(
        incoming.address.variable, append_to_queue, entry, dag_id=incoming.task_key.dag_id
    )


def _was_missed(incoming: IncomingCallback, entry: audit_log.LogEntry[entries.Receipt]) -> bool:
    """Return whether an accepted result must be delivered again, because its task is waiting without it."""
    if incoming.post.status == "progress":
        return False
    record = records.read_request(*incoming.task_key)
    if record is None or not _awaits_callback(StoredRequest.from_record(record)):
        return False
    if entry.details.held:
        return entry in recovery.read_early_callbacks(incoming.task_key, record)
    # A retry cannot always recover the result of an earlier attempt.
    return entry.details.ti_id in {attempt.id for attempt in attempts.read_attempts(record).current[:-1]}


# -- Lookups


def _find_earlier_response(incoming: IncomingCallback, rules: TaskRules) -> CallbackTaken | None:
    """Return the response to an earlier post with the same idempotency key."""
    log_entries = reading.read_entries(
        incoming.task_key,
        reading.ANSWER,
        keys.Event.CALLBACK,
        limit=MAX_PROGRESS_UPDATES + MAX_EARLY_CALLBACKS,
    )
    # Keys are free again after a clear or in a new run, but a captured signature must not be replayed.
    if log_entries and not incoming.keyed_by_signature:
        since = recovery.read_last_reset_time(incoming.task_key, records.read_request(*incoming.task_key))
        log_entries = [entry for entry in log_entries if entry.logged_at >= since]
    audit_log.require_supported_format(log_entries)
    for entry in reversed(audit_log.filter_by_kind(log_entries, entries.Receipt)):
        if entry.details.idempotency != incoming.idempotency:
            continue
        if incoming.user is not None and entry.owner != incoming.sender:
            # Only a sender's own repeat is answered without the right to answer now.
            _authorize_before_waiting(incoming, rules)
        if entry.details.body_sha256 != incoming.digest:
            text = "This Idempotency-Key was already used with a different body. Use a unique key."
            raise ApiError(409, text, code="reused")
        if _was_missed(incoming, entry):
            return None
        return incoming.build_response(entry.details)
    if incoming.post.status == "progress" and len(log_entries) >= MAX_PROGRESS_UPDATES:
        raise ApiError(
            429, f"This callback has reached the limit of {MAX_PROGRESS_UPDATES} progress updates."
        )
    return None


def _find_callback_task(address: Address) -> tuple[TaskKey, TaskRules]:
    """Find a callback's task instance, and the rules in its serialized Dag."""
    version = records.read_run_version(address.dag_id, address.run_id)
    tasks = dags.read_serialized_tasks(address.dag_id, version)
    keys = approval_keys.read_approval_keys(address.dag_id, version)
    task_ids = [
        task_id
        for task_id, task in tasks.items()
        if dags.is_callback(task) and address.key in (task_id, keys.get(task_id))
    ]
    if not task_ids:
        # A templated key is rendered only once the request exists.
        for run in records.read_runs(address.run_id, address.dag_id):
            for request, key, _ in runs.read_run_requests(run):
                if key == address.key and request.state is not None and request.state.callback is not None:
                    task_ids.append(request.record.task_id)
    if not task_ids:
        raise ApiError(404, f"This run has no callback {address.key}.")
    task_key = TaskKey(address.dag_id, address.run_id, task_ids[0], address.map_index, address.iteration)
    return task_key, approval_keys.read_task_rules(tasks.get(task_ids[0], {}))


def _read_literal_schema(rules: TaskRules) -> dict[str, Any]:
    """Return the payload schema of a serialized task, or an empty one if only the running task knows it."""
    schema: dict[str, Any] = json.loads(rules.payload_schema or "{}")
    # The arguments of a mapped task are not validated until it runs.
    if find_form_problems({PAYLOAD: FormField(PAYLOAD, schema)}):
        return {}
    return schema
