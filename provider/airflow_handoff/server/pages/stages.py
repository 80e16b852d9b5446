"""The earlier requests of a run, as shown on the page of a later one. Blocks on the database."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import inbox, stages, xcoms
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.links import request_query
from airflow_handoff.server.pages import timeline
from airflow_handoff.server.pages.status import Status, final_status, status_of
from airflow_handoff.server.services import approval_keys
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
    """The stages to show, and the number of earlier requests that may concern this one."""

    shown: Sequence[Stage] = ()
    total: int = 0
    needs_login: bool = False


def earlier(request: OpenRequest, user: Any, formats: Formats) -> Stages:
    """Return the requests that finished before this one was asked.

    A signed link grants access to one request only, so its user needs an account that may read the others.
    """
    record = request.record
    if record.row is None or not (finished := stages.finished_before(record, record.row.created_at)):
        return Stages()
    same_item = _same_item(record) if record.map_index >= 0 else {}
    finished = [one for one in finished if same_item.get(one[1], one[2]) == one[2]]
    account = account_of(user)
    if account is None or not apiserver.may_access(account, "GET", "HITL_DETAIL", record.dag_id):
        return Stages(total=len(finished), needs_login=True)
    # An instance that cannot be matched may be about another item, so it is only counted.
    ti_ids = [
        ti_id
        for ti_id, task_id, index in finished
        if min(index, record.map_index) < 0 or task_id in same_item
    ]
    found = map(OpenRequest.leniently, inbox.load(ti_ids[-MAX_STAGES:]).values())
    return Stages([_stage(one, formats) for one in found], len(finished))


def _same_item(record: RequestRecord) -> dict[str, int]:
    """Return the map index of this instance's item in each task for which it is known.

    Indexes move if a task expands over results and an earlier item has none, as after a rejection.
    """
    task_id, index = record.task_id, record.map_index
    found, nodes = {task_id: index}, {}
    with contextlib.suppress(approval_keys.DagVersionNotFound):
        graph = approval_keys.read_graph(record.dag_id, record.dag_version_id)
        nodes = graph.nodes if graph else {}
    while task_id in nodes:
        mapping = nodes[task_id].mapping
        found |= {name: index for name, node in nodes.items() if mapping.is_aligned_with(node.mapping)}
        source = nodes.get(mapping.axes[0].producer or "") if len(mapping.axes) == 1 else None
        if source is None or not source.mapping.axes or source.loop:
            break
        ((task_id, key),) = mapping.axes[0].sources
        indexes = xcoms.read_indexes(record.dag_id, record.run_id, task_id, key)
        if index >= len(indexes):
            break
        found[task_id] = index = indexes[index]
    return found


def _stage(request: OpenRequest, formats: Formats) -> Stage:
    query = request_query(*request.record.coordinates[:4], request.record.iteration)
    status = final_status(request, status_of(request))
    return Stage(request.question.subject, query, status, timeline.answers(request, formats)[0])
