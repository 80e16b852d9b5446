"""The page that shows what asking a closed request again would run, and then does it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

from fastapi import Request, Response
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse

from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.reopening.plan import Reopening
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.html import build_page_query, build_page_url, get_base_path, render_page
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.services.outlook import name_steps
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import asking_again

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class Step(NamedTuple):
    """A task, with the number of its instances that are meant."""

    task_id: str
    name: str
    instance_count: int


def build_url(request: Request, stored_request: StoredRequest) -> str:
    """Return the address of this page."""
    return f"{get_base_path(request)}/ask-again?{build_page_query(stored_request.record)}"


def render_preview(
    request: Request,
    stored_request: StoredRequest,
    user: BaseUser,
    rerun: Collection[str] = (),
    notice: Notice | None = None,
) -> Response:
    """Show what would run, or why the request cannot be asked again. Blocks on the database."""
    status = 200
    refusal = None
    try:
        plan: Reopening | None = asking_again.plan_clear(stored_request.task_key, user, rerun).plan
    except ApiError as error:
        status = error.status
        refusal = Notice("warning", "This request cannot be asked again as it is.", error.detail)
        plan = error.plan if isinstance(error, asking_again.CannotAskAgain) else None
    record = stored_request.record
    return render_page(
        request,
        "ask_again.html",
        status,
        subject=stored_request.question.subject if record.row else record.task_id,
        notice=refusal or notice,
        is_possible=refusal is None,
        waiting=_list_steps(plan, plan.cleared - {plan.request}) if plan else [],
        finished=_list_steps(plan, Reopening(plan.run, plan.request).kept) if plan else [],
        rerun=rerun,
        action=build_url(request, stored_request),
        back=build_page_url(request, record),
        ti_id=record.ti_id,
        mark=forms.create_csrf_token(f"user:{user.get_id()}"),
        **users.build_header_context(user),
    )


def _list_steps(plan: Reopening, instances: Collection[Instance]) -> list[Step]:
    graph = plan.run.graph
    names = name_steps(graph)
    counts = Counter(instance.task_id for instance in asking_again.sort_instances(instances, graph))
    shown_ids = (name for name in counts if not graph.nodes[name].arguments.get("_is_empty"))
    return [Step(task_id, names[task_id], counts[task_id]) for task_id in shown_ids]


async def submit_form(
    request: Request,
    stored_request: StoredRequest,
    user: BaseUser,
    form_data: forms.FormData,
    airflow: AirflowClient,
) -> Response:
    """Ask again, unless the user has not yet seen what their selection would run."""
    rerun = sorted(form_data.getlist("rerun"))
    if form_data.get("ti_id") != stored_request.record.ti_id:
        return _redirect(request, stored_request, user, "This request has already been asked again.")
    if "confirm" not in form_data or rerun != sorted(form_data.getlist("shown")):
        notice = Notice("neutral", "Nothing has run yet.", "Check the list below, which has your selection.")
        return await run_in_threadpool(render_preview, request, stored_request, user, rerun, notice)
    try:
        planned = await run_in_threadpool(asking_again.plan_clear, stored_request.task_key, user, rerun)
        await asking_again.clear_as_planned(planned, user, airflow)
    except ApiError as error:
        current = await run_in_threadpool(StoredRequest.load, stored_request.task_key)
        if current.record.ti_id == stored_request.record.ti_id:  # Otherwise it was a double click.
            notice = Notice("bad", error.detail)
            return await run_in_threadpool(render_preview, request, current, user, rerun, notice)
    return _redirect(request, stored_request, user, "Asked again.", "The earlier answers no longer count.")


def _redirect(
    request: Request, stored_request: StoredRequest, user: BaseUser, title: str, text: str = ""
) -> Response:
    notice = forms.build_notice_query(user, title, text)
    return RedirectResponse(f"{build_page_url(request, stored_request.record)}&{notice}", 303)
