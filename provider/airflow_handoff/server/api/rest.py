"""The REST API below ``/handoff``."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from fastapi import Depends, FastAPI, Query, Request, Response
from fastapi.routing import APIRouter
from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp

from airflow_handoff import __version__
from airflow_handoff._airflow import apiserver
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.hitl.delegation import DelegationGrant
from airflow_handoff.hitl.delivery.callback import Address, Post
from airflow_handoff.hitl.question import APPROVE, COMMENT, FINAL_KEY, REJECT
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.server import models
from airflow_handoff.server.caller import BYTES_ONLY, JSON_ONLY, Client, LoopIteration, MapIndex, Name, User
from airflow_handoff.server.errors import ApiError, register_error_handlers
from airflow_handoff.server.limits import RequestLimitsMiddleware
from airflow_handoff.server.pages import app as pages
from airflow_handoff.server.presentation import stages
from airflow_handoff.server.presentation.timeline import describe_timeline
from airflow_handoff.server.services import downloads, uploads
from airflow_handoff.server.services.answers import callbacks
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.audit import decisions, reading
from airflow_handoff.server.services.lists import listing, runs
from airflow_handoff.server.services.lists.runs import RequestPath, RunPath
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import asking_again
from airflow_handoff.server.services.users import delegations, link_revocation, reassignments
from airflow_handoff.server.services.users.respondents import can_verify_user
from airflow_handoff.server.slack import endpoint as slack

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

_PROBLEMS: dict[int | str, dict[str, Any]] = {
    status: {"model": models.Problem, "description": text}
    for status, text in {
        400: "The input is invalid. The request stays pending.",
        401: "Not authenticated.",
        403: "The caller lacks permission or is not an assignee.",
        404: "The Dag run or request does not exist, or the request has not been created yet.",
        409: "The request is not pending or has changed, or the run ID is ambiguous.",
        413: "The body is too large.",
        415: "The body is not application/json.",
        425: "The task is not ready, and nothing was saved. Retry after Retry-After seconds.",
    }.items()
}
_READ_PROBLEMS: dict[int | str, dict[str, Any]] = {
    status: _PROBLEMS[status] for status in (400, 401, 403, 404, 409)
}
_LOGIN_PROBLEMS: dict[int | str, dict[str, Any]] = {401: _PROBLEMS[401]}

router = APIRouter(prefix="/v1")
Route = TypeVar("Route", bound=Callable[..., Any])


async def _declare_dag_id(dag_id: Name) -> None:
    """Declare the ``dag_id`` path parameter in the OpenAPI document."""


def _register_run_endpoint(
    method: str, path: str, dag_description: str, **options: Any
) -> Callable[[Route], Route]:
    """Register an endpoint with and without a Dag prefix, because run IDs are unique only per Dag.

    :param dag_description: The OpenAPI description of the variant with the Dag prefix.
    """

    def register(route: Route) -> Route:
        router.add_api_route(f"/runs/{{run_id}}{path}", route, methods=[method], **options)
        options["dependencies"] = [*options.get("dependencies", ()), Depends(_declare_dag_id)]
        router.add_api_route(
            f"/dags/{{dag_id}}/runs/{{run_id}}{path}",
            route,
            methods=[method],
            name=f"{route.__name__}_in_dag",
            description=dag_description,
            **options,
        )
        return route

    return register


async def _parse_run_path(request: Request, run_id: Name) -> RunPath:
    return RunPath(request.path_params.get("dag_id"), run_id)


async def _parse_callback_address(
    request: Request,
    run_id: Name,
    callback_key: Name,
    map_index: MapIndex = -1,
    iteration: LoopIteration = None,
) -> Address:
    return Address(request.path_params.get("dag_id", ""), run_id, callback_key, map_index, iteration)


async def _parse_request_path(
    request: Request,
    run_id: Name,
    approval_key: Name,
    map_index: Annotated[MapIndex | None, Query(description="The map index of a mapped task.")] = None,
    iteration: LoopIteration = None,
) -> RequestPath:
    return RequestPath(RunPath(request.path_params.get("dag_id"), run_id), approval_key, map_index, iteration)


RequestPathParam = Annotated[RequestPath, Depends(_parse_request_path)]


_register_answer_endpoint = functools.partial(
    _register_run_endpoint, "POST", responses=_PROBLEMS, dependencies=[JSON_ONLY]
)


@_register_answer_endpoint(
    "/approve/{approval_key:path}", "Approve or reject a request in a run of the given Dag."
)
async def approve(
    ref: RequestPathParam, body: models.Approval, user: User, airflow: Client
) -> models.AnswerTaken:
    """Approve or reject a request by run ID and approval key."""
    request = await run_in_threadpool(runs.find_request_by_key, user, ref)
    options = request.question.options
    if set(options) != {APPROVE, REJECT}:
        text = f"This request is not an approval. Choose from {', '.join(options)} "
        allowed = {"options": list(options), "multiple": request.question.multiple}
        raise ApiError(400, f"{text}with .../answer/{ref.key}.", allowed=allowed)
    option = APPROVE if body.approved else REJECT
    submission = _build_submission(user, (option,), body, "approve")
    return await _submit_answer(request, ref, submission, airflow)


@_register_answer_endpoint("/answer/{approval_key:path}", "Answer a request in a run of the given Dag.")
async def answer(
    ref: RequestPathParam, body: models.Choice, user: User, airflow: Client
) -> models.AnswerTaken:
    """Answer a request by run ID and approval key."""
    request = await run_in_threadpool(runs.find_request_by_key, user, ref)
    return await _submit_answer(
        request, ref, _build_submission(user, tuple(body.options), body, "answer"), airflow
    )


def _build_submission(
    user: BaseUser, chosen_options: tuple[str, ...], body: models.Approval | models.Choice, channel: str
) -> Submission:
    inputs = dict(body.data)
    if body.comment is not None:
        if COMMENT in inputs:
            raise ApiError(400, "The comment was sent twice. Set either comment or data.comment.")
        inputs[COMMENT] = body.comment
    if body.final:
        inputs[FINAL_KEY] = True
    if body.keep_totals:
        inputs[KEEP_TOTALS_KEY] = body.keep_totals
    return Submission(
        user, chosen_options, inputs, channel, ShownQuestion(digest=body.digest, try_number=body.try_number)
    )


async def _submit_answer(
    request: StoredRequest, ref: RequestPath, submission: Submission, airflow: Client
) -> models.AnswerTaken:
    accepted_answer = await AnswerService.from_settings().submit_answer(request.task_key, submission, airflow)
    reply = accepted_answer.response
    return models.AnswerTaken(
        **accepted_answer.request.task_key._asdict(),
        approval_key=ref.key,
        try_number=accepted_answer.request.record.try_number,
        chosen_options=reply.get("chosen_options") or [],
        responded_by=reply.get("responded_by"),
        responded_at=reply.get("responded_at"),
        digest=accepted_answer.request.digest,
        progress=accepted_answer.progress,
    )


_CALLBACK_PROBLEMS: dict[int | str, dict[str, Any]] = {
    **{status: _PROBLEMS[status] for status in (400, 403, 404, 413, 425)},
    429: {"model": models.Problem, "description": "Too many posts for this callback."},
    401: {
        "model": models.Problem,
        "description": "The signature is invalid, or the caller is not authenticated.",
    },
    409: {
        "model": models.Problem,
        "description": "The task is no longer waiting, or the Idempotency-Key was used with another body.",
    },
}
_CALLBACK_OPENAPI = {
    "requestBody": {"required": True, "content": {"application/json": {"schema": Post.model_json_schema()}}},
    "parameters": [
        {"name": name, "in": "header", "required": False, "schema": {"type": "string"}}
        for name in (callbacks.SIGNATURE_HEADER, callbacks.IDEMPOTENCY_HEADER)
    ],
}


@_register_run_endpoint(
    "POST",
    "/callbacks/{callback_key:path}",
    "Post a callback to a task in a run of the given Dag.",
    responses=_CALLBACK_PROBLEMS,
    openapi_extra=_CALLBACK_OPENAPI,
)
async def call_back(
    request: Request, address: Annotated[Address, Depends(_parse_callback_address)]
) -> models.CallbackTaken:
    """Post a callback. Requires a signature, permission to edit Variables, or the right to answer it."""
    return await callbacks.receive_callback(request, address)


@_register_run_endpoint(
    "GET", "", "Get the status of a run of the given Dag, without request content.", responses=_READ_PROBLEMS
)
def run_status(run: Annotated[RunPath, Depends(_parse_run_path)], user: User) -> models.RunStatus:
    """Get the status of a Dag run by run ID, without request content."""
    return runs.read_run_status(user, run)


@router.get(
    "/health", responses=_READ_PROBLEMS, dependencies=[Depends(apiserver.build_configuration_dependency())]
)
def health() -> models.Health:
    """Check this API server's configuration. Requires permission to read it and to edit Connections."""
    from airflow_handoff.doctor.examination import check_configuration
    from airflow_handoff.doctor.patches import check_unchecked_starts
    from airflow_handoff.server.middleware.start_check import UNCHECKED_START_COUNTS

    findings, _ = check_configuration()
    findings = [*findings, *check_unchecked_starts(UNCHECKED_START_COUNTS)]
    return models.Health(
        errors=sum(finding.level == "error" for finding in findings),
        warnings=sum(finding.level == "warning" for finding in findings),
        findings=[models.Finding(**asdict(finding)) for finding in findings],
    )


@router.get("/requests", responses=_READ_PROBLEMS, openapi_extra={"parameters": listing.OPENAPI_FILTERS})
async def list_requests(request: Request, user: User, airflow: Client) -> models.Requests:
    """List requests with Handoff's additional fields. Supports all of Airflow's filters."""
    return await listing.list_hitl_details(request.query_params.multi_items(), user, airflow)


@router.get("/pending", responses=_READ_PROBLEMS, response_model=models.PendingRequests)
def list_pending(user: User, query: Annotated[listing.PendingQuery, Query()]) -> Response:
    """List pending requests by cursor, including those whose latest vote is still being counted."""
    return Response(listing.render_pending_page(user, query), media_type="application/json")


@router.get("/inbox", responses=_READ_PROBLEMS, response_model=models.PendingRequests)
def list_oldest(user: User, query: Annotated[listing.InboxQuery, Query()]) -> Response:
    """List pending requests, oldest first. To read all of them, `/v1/pending` is faster."""
    return Response(listing.render_inbox_page(user, query), media_type="application/json")


@router.get("/dags/{dag_id}/runs/{run_id}/requests/{task_id}", responses=_READ_PROBLEMS)
async def show_request(
    dag_id: Name,
    run_id: Name,
    task_id: Name,
    user: User,
    airflow: Client,
    map_index: MapIndex = -1,
    iteration: LoopIteration = None,
    try_number: Annotated[int | None, Query(alias="try", ge=1, le=2**31 - 1)] = None,
    earlier: Annotated[bool, Query(description="Add the run's latest five earlier answers.")] = False,
    timeline: Annotated[bool, Query(description="Add the events of the request.")] = False,
) -> dict[str, Any]:
    """Get a request with an additional ``handoff`` field. Earlier tries require Airflow 3.2+."""
    task_key = TaskKey(dag_id, run_id, task_id, map_index, iteration)
    detail = await listing.read_hitl_detail(task_key, try_number, user, airflow)
    if earlier and try_number is None:
        detail |= await run_in_threadpool(stages.describe_earlier_answers, task_key, user)
    if timeline and try_number is None:
        detail["timeline"] = await run_in_threadpool(describe_timeline, task_key, user)
    return detail


async def _parse_task_key(
    dag_id: Name, run_id: Name, task_id: Name, map_index: MapIndex = -1, iteration: LoopIteration = None
) -> TaskKey:
    return TaskKey(dag_id, run_id, task_id, map_index, iteration)


@router.get("/dags/{dag_id}/runs/{run_id}/requests/{task_id}/files", responses=_READ_PROBLEMS)
def list_files(
    task_key: Annotated[TaskKey, Depends(_parse_task_key)],
    user: User,
    try_number: Annotated[int | None, Query(alias="try", ge=1, le=2**31 - 1)] = None,
) -> models.Files:
    """List the attachments, row files and uploaded files of a request, also after its run is deleted."""
    return models.Files(files=downloads.list_request_files(user, task_key, try_number))


@router.get(
    "/dags/{dag_id}/runs/{run_id}/requests/{task_id}/files/{sha256}",
    responses={**_READ_PROBLEMS, 200: {"content": {"application/octet-stream": {}}}},
    response_class=Response,
)
def download_file(
    task_key: Annotated[TaskKey, Depends(_parse_task_key)],
    sha256: Name,
    user: User,
    csv: Annotated[
        str | None, Query(description="Return the rows of this field of the result as CSV.")
    ] = None,
) -> Response:
    """Download a file that a request lists."""
    return downloads.serve_file(user, task_key, sha256, csv)


@router.post(
    "/dags/{dag_id}/runs/{run_id}/requests/{task_id}/uploads",
    responses={
        **{status: _PROBLEMS[status] for status in (400, 401, 403, 404, 409, 413)},
        415: {"model": models.Problem, "description": "The body is a form or plain text."},
        503: {"model": models.Problem, "description": "The store is unavailable."},
    },
    dependencies=[BYTES_ONLY],
    openapi_extra={"requestBody": {"required": True, "content": {"application/octet-stream": {}}}},
)
async def upload_file(
    request: Request,
    task_key: Annotated[TaskKey, Depends(_parse_task_key)],
    user: User,
    field: Annotated[str, Query(max_length=1000, description="The form field that takes the file.")],
    name: Annotated[str, Query(max_length=4096, description="The name of the file.")],
) -> Upload:
    """Upload a file, and get the value to put into that field of an answer."""
    return await uploads.receive_raw_upload(request, user, task_key, field, name)


@router.post(
    "/dags/{dag_id}/runs/{run_id}/requests/{task_id}/hand-over",
    responses=_PROBLEMS,
    dependencies=[JSON_ONLY, Depends(apiserver.build_access_dependency("GET", "HITL_DETAIL"))],
)
def hand_over(
    task_key: Annotated[TaskKey, Depends(_parse_task_key)], user: User, body: models.HandOver
) -> models.HandedOver:
    """Reassign a request to another user."""
    request = StoredRequest.load(task_key)
    reassignment = reassignments.reassign_request(request, user, body.delegator, body.receiver, body.note)
    is_verified = can_verify_user(reassignment.receiver)
    return models.HandedOver(
        **{"from": reassignment.delegator, "to": reassignment.receiver, "checked": is_verified}
    )


@router.post(
    "/dags/{dag_id}/runs/{run_id}/requests/{task_id}/ask-again",
    responses={
        **_READ_PROBLEMS,
        409: {
            "model": models.Problem,
            "description": "The request is not closed, or its work could not run.",
        },
    },
    dependencies=[JSON_ONLY],
)
async def ask_again(
    task_key: Annotated[TaskKey, Depends(_parse_task_key)],
    user: User,
    airflow: Client,
    body: models.AskAgain | None = None,
) -> models.AskedAgain:
    """Clear an approval that was not approved, and the tasks that it has kept from running."""
    body = body or models.AskAgain(dry_run=True, rerun=[])
    planned = await run_in_threadpool(asking_again.plan_clear, task_key, user, body.rerun)
    if not body.dry_run:
        await asking_again.clear_as_planned(planned, user, airflow)
    plan = planned.plan
    cleared, kept = (
        [
            models.AffectedInstance(**ti._asdict())
            for ti in asking_again.sort_instances(instances, plan.run.graph)
        ]
        for instances in (plan.cleared, plan.kept)
    )
    return models.AskedAgain(dry_run=body.dry_run, cleared=cleared, kept=kept)


@router.get("/audit", responses=_READ_PROBLEMS)
def read_audit(user: User, query: Annotated[reading.AuditQuery, Query()]) -> models.Audit:
    """List the answers and votes of all tries, oldest first."""
    if query.full:
        return decisions.read_decisions(user, query)
    return reading.read_answers(user, query)


@router.get("/audit/entries", responses=_READ_PROBLEMS)
def read_audit_entries(
    user: User,
    dag_id: Annotated[str | None, Query(max_length=1000)] = None,
    cursor: Annotated[
        int, Query(ge=0, le=2**31 - 1, description="The `next_cursor` of the previous page.")
    ] = 0,
    limit: Annotated[int, Query(ge=1, le=1000)] = 100,
) -> models.StoredEntries:
    """List all of Handoff's audit log entries as they are stored, for a backup."""
    return reading.read_backup_page(user, dag_id, cursor, limit)


@router.get("/delegations", responses=_LOGIN_PROBLEMS)
def list_delegations(_user: User) -> models.Delegations:
    """List the active and scheduled delegations."""
    return models.Delegations(
        delegations=[_to_api_delegation(delegation) for delegation in delegations.list_delegations()]
    )


@router.post("/delegations", responses=_PROBLEMS, dependencies=[JSON_ONLY])
def delegate(user: User, body: models.NewDelegation) -> models.DelegationMade:
    """Create a temporary delegation. It also applies to pending requests."""
    delegation, reach = delegations.create_delegation(
        user, body.delegator, body.receiver, body.until, body.start
    )
    is_verified = can_verify_user(delegation.receiver)
    return models.DelegationMade(
        delegation=_to_api_delegation(delegation),
        open_requests=len(reach.answerable),
        limits=list(reach.limits),
        replaced=[_to_api_delegation(grant) for grant in reach.replaced],
        checked=is_verified,
    )


@router.post("/delegations/end", responses=_PROBLEMS, dependencies=[JSON_ONLY])
def end_delegation(user: User, body: models.EndedDelegation) -> models.DelegationEnded:
    """End a delegation before it expires."""
    return models.DelegationEnded(
        open_requests=delegations.end_delegation(user, body.delegator, body.receiver)
    )


@router.post("/links/end", responses=_PROBLEMS, dependencies=[JSON_ONLY])
def end_links(user: User, body: models.WhoseLinks) -> models.LinksEnded:
    """Revoke all existing signed links of a user. Links created later are valid."""
    ended_at, pending_count = link_revocation.revoke_links(user, body.person)
    return models.LinksEnded(person=body.person, ended_at=ended_at, open_requests=pending_count)


def _to_api_delegation(delegation: DelegationGrant) -> models.DelegationShown:
    return models.DelegationShown.model_validate(delegation.model_dump(by_alias=True))


@router.get("/service", responses=_LOGIN_PROBLEMS)
def describe_service(_user: User) -> models.Service:
    """Get the Handoff version and settings of this API server."""
    return models.Service(
        version=__version__,
        settle_seconds=AnswerService.from_settings().resume_delay.total_seconds(),
        guard_airflow_api=settings.get_boolean("guard_airflow_api"),
    )


def create_app(**options: Any) -> FastAPI:
    """Create an application with Handoff's error handlers."""
    app = FastAPI(docs_url=None, redoc_url=None, version=__version__, **options)
    register_error_handlers(app)
    return app


@functools.cache
def build_api_app() -> ASGIApp:
    """Build the application that Airflow mounts at ``/handoff``."""
    app = create_app(title="Handoff", description="Answer human-in-the-loop requests in Apache Airflow.")
    app.include_router(router)
    app.include_router(slack.router)
    app.mount("", pages.build_pages_app())
    return RequestLimitsMiddleware(app)
