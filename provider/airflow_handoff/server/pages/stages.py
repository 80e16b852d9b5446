"""The earlier requests of a run, as shown on the page of a later one. Blocks on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import inbox, stages
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.links import request_query
from airflow_handoff.server.pages import timeline
from airflow_handoff.server.pages.status import Status, final_status, status_of
from airflow_handoff.server.services.identity import account_of
from airflow_handoff.server.services.request import OpenRequest

#: Only the latest stages are shown, because a mapped task can have thousands.
MAX_STAGES = 5


class Stage(NamedTuple):
    """An earlier request, with the query string of its page."""

    subject: str
    query: str
    status: Status
    entries: Sequence[timeline.Entry]


class Stages(NamedTuple):
    """The stages that a user may see, and the number of all earlier requests."""

    shown: Sequence[Stage] = ()
    total: int = 0


def earlier(request: OpenRequest, user: Any, formats: Formats) -> Stages:
    """Return the requests that finished before this one was asked.

    A signed link grants access to one request only, so its user needs an account that may read the others.
    """
    record = request.record
    if record.row is None or not (ti_ids := stages.finished_before(record, record.row.created_at)):
        return Stages()
    account = account_of(user)
    if account is None or not apiserver.may_access(account, "GET", "HITL_DETAIL", record.dag_id):
        return Stages(total=len(ti_ids))
    found = map(OpenRequest.leniently, inbox.load(ti_ids[-MAX_STAGES:]).values())
    return Stages([_stage(one, formats) for one in found], len(ti_ids))


def _stage(request: OpenRequest, formats: Formats) -> Stage:
    query = request_query(*request.record.coordinates[:4], request.record.iteration)
    status = final_status(request, status_of(request))
    return Stage(request.question.subject, query, status, timeline.answers(request, formats)[0])
