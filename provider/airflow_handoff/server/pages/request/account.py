"""The parts of the request page that need a login. These functions block on the database."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import dags, records
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.delivery import links
from airflow_handoff.hitl.fields import CANONICAL, rendering
from airflow_handoff.hitl.masking import mask_params
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.html import render_markdown
from airflow_handoff.server.pages.request.page import (
    RequestPage,
)
from airflow_handoff.server.pages.task_facts import describe_task_result
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.users import reassignments

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def add_account_content(page: RequestPage, user: BaseUser) -> None:
    """Add the content that a logged-in user has permission to see."""
    request = page.request
    record = request.record
    recorded_outcome = None
    if page.status.kind != "pending":
        recorded_outcome = read_outcomes([request]).get(record.ti_id)
    page.result = describe_task_result(request, recorded_outcome, page.description.ending)
    if not apiserver.may_access(user, "GET", "RUN", record.dag_id):
        return
    task_path = links.build_task_path(*record.task_key[:4])
    query = ""
    if record.region and record.iteration:
        query = f"?{urlencode(record.region.query)}"
    page.airflow = {
        "run": links.build_run_path(record.dag_id, record.run_id),
        "task": f"{task_path}/details{query}",
        "log": f"{task_path}{query}",
    }
    conf = records.read_run_conf(record.dag_id, record.run_id)
    page.conf = _render_conf(record, conf) if conf else ""
    page.may_withdraw = request.is_pending and withdrawal.may_withdraw(request, user)
    own_assignments, other_assignments = reassignments.list_reassignable_assignees(request, user)
    page.reassignable = [*own_assignments, *other_assignments]
    page.reassignment_delay = reassignments.describe_delay(request)
    page.users = users.list_reassignment_candidates(request) if page.reassignable else ()


def _render_conf(record: records.RequestRecord, conf: object) -> str:
    schemas = dags.read_param_schemas(record.dag_id, record.dag_version_id)
    masked_conf = secrets.redact_on_server(mask_params(to_jsonable_python(conf, fallback=str), schemas))
    return render_markdown(rendering.render_value(masked_conf, CANONICAL, layout=rendering.Layout.MESSAGE))
