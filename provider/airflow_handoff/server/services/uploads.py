"""Receive a file for a field of a pending request. Every channel uploads through this module."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from weakref import WeakValueDictionary

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect, Request

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.fields.files import FileType
from airflow_handoff.hitl.fields.schema import list_file_fields
from airflow_handoff.hitl.file_types import find_other_type
from airflow_handoff.hitl.uploads import Upload, clean_name
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import set_body_limit
from airflow_handoff.server.services import object_reads
from airflow_handoff.server.services.answers import own_uploads
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.validation import Submission, require_pending
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff
from airflow_handoff.server.services.users.access import Access, Viewer
from airflow_handoff.server.services.users.identity import AnyUser

#: The files that one user can have uploaded to a request without sending them in an answer.
MAX_UNUSED_UPLOADS = 20
#: A process holds at most this many files of one user in memory. Further ones wait.
_MAX_CONCURRENT_UPLOADS = 4
#: Returns the content, and may raise if it exceeds the size that the field allows.
ContentReader = Callable[[FileType], Awaitable[bytes]]


@dataclass
class _Turns:
    """The uploads of one user. They are stored one by one, so that they are counted correctly."""

    receiving: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(_MAX_CONCURRENT_UPLOADS))
    storing: asyncio.Lock = field(default_factory=asyncio.Lock)


_turns_by_user = WeakValueDictionary[str, _Turns]()


def authorize_upload(user: AnyUser, task_key: TaskKey) -> Access:
    """Raise an :class:`ApiError` unless the user may answer the request now. Blocks on the database."""
    viewer = Viewer(user)
    if denial := viewer.find_dag_denial(task_key.dag_id):
        raise ApiError(403, denial.reason, code=denial.code)
    request = StoredRequest.load(task_key).copy_with_vote_counted()
    require_pending(request)
    if not request.is_open or request.is_late(datetime.now(UTC)):
        raise ApiError(409, "This request is no longer waiting for an answer.")
    if request.record.non_python or not is_handled_by_handoff(request.record):
        raise ApiError(400, "Only the requests of Handoff's Python tasks accept files.")
    access = viewer.check_access(request)
    if access.denial is not None:
        raise ApiError(403, access.denial.reason, code=access.denial.code)
    return access


async def receive_upload(
    user: AnyUser,
    task_key: TaskKey,
    field_name: str,
    name: str,
    read_content: ContentReader,
    *,
    is_answering: bool,
) -> Upload:
    """Check, read and store a file. Nothing is read for a user who may not answer.

    :param is_answering: Whether the user is sending an answer, and has not only chosen the file.
    :raises ApiError: If it is not accepted.
    """
    name = clean_name(name)
    turns = _turns_by_user.setdefault(str(user.get_id()), _Turns())
    async with turns.receiving:
        access = await run_in_threadpool(authorize_upload, user, task_key)
        kind = _find_field(access, field_name)
        if problem := kind.find_name_problem(name):
            raise ApiError(400, describe_refusal(name, problem))
        content = await read_content(kind)
        if problem := kind.find_size_problem(len(content)):
            raise ApiError(413 if content else 400, describe_refusal(name, problem))
        if other_type := find_other_type(name, content, kind.extensions):
            raise ApiError(400, describe_refusal(name, f"it is {other_type}, despite its name"))
        try:
            async with turns.storing:
                return await run_in_threadpool(_store_upload, access, str(user.get_name()), name, content)
        except object_reads.StoreOutage as error:
            if is_answering:
                submission = Submission(user, (), {field_name: name}, "upload")
                await AnswerService.from_settings().turn_away(access.request, submission, error)
            raise


async def receive_raw_upload(
    request: Request, user: AnyUser, task_key: TaskKey, field_name: str, name: str
) -> Upload:
    """Like :func:`receive_upload`, for an HTTP request whose body is the file."""

    async def read_body(kind: FileType) -> bytes:
        set_body_limit(request.scope, kind.max_bytes, describe_refusal(clean_name(name), kind.size_problem))
        buffer = io.BytesIO()  # Unlike request.body(), this never holds a second copy.
        try:
            async for chunk in request.stream():
                buffer.write(chunk)
        except ClientDisconnect:
            raise ApiError(400, "The upload was interrupted.") from None
        return buffer.getvalue()

    # A page uploads a file as soon as it is chosen. A client of the REST API does that to answer.
    is_answering = not request.scope["path"].endswith("/file") or "handoff-answering" in request.headers
    return await receive_upload(user, task_key, field_name, name, read_body, is_answering=is_answering)


def describe_refusal(name: str, problem: str) -> str:
    """Return the sentence for a file that is not accepted."""
    return f"“{name}” was not uploaded, because {problem}."


def _find_field(access: Access, name: str) -> FileType:
    fields = list_file_fields(access.request.question.form)
    if name not in fields:
        names = ", ".join(map(repr, fields)) or "none"
        raise ApiError(400, f"This request has no file field {name!r}. Its file fields are: {names}.")
    return fields[name]


def _store_upload(access: Access, username: str, name: str, content: bytes) -> Upload:
    record = access.request.record
    upload = Upload.from_upload(record.dag_id, record.run_id, name, content)
    earlier_uploads = own_uploads.read_own_uploads(access)
    is_new = upload not in earlier_uploads
    may_have_too_many = is_new and len(earlier_uploads) >= MAX_UNUSED_UPLOADS
    if (
        may_have_too_many
        and len(earlier_uploads - own_uploads.read_sent_uploads(access)) >= MAX_UNUSED_UPLOADS
    ):
        problem = f"you have {MAX_UNUSED_UPLOADS} unsent files for this request. Choose one of those again"
        raise ApiError(400, describe_refusal(name, problem), code="too_many_uploads")
    is_first = object_reads.write_object(record.task_key, upload, content)
    if is_new:
        own_uploads.record_upload(access, upload, username, is_first=is_first)
    return upload
