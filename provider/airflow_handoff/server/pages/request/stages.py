"""The earlier requests of a run, for the page and the email of a later one. Blocks on the database."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from datetime import datetime, timezone
from typing import Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import inbox, stages, xcoms
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.delivery.links import request_query
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.guards.graph import UnreadableDag
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.presentation.text import cut
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.pages.request import timeline
from airflow_handoff.server.pages.status import Status, final_status, status_of
from airflow_handoff.server.pages.users import Names
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.tasks import starts
from airflow_handoff.server.services.users.identity import account_of, find_account

#: Only the latest stages are shown, because a mapped task can have thousands.
MAX_STAGES = 5
#: The number of corrections per stage that an email lists.
_MAX_CHANGES = 10


class Stage(NamedTuple):
    """An earlier request, with the query string of its page."""

    subject: str
    query: str
    status: Status
    entries: Sequence[timeline.Entry]
    task_key: TaskKey


class Stages(NamedTuple):
    """The stages to show, and the number of earlier requests that may concern this one."""

    shown: Sequence[Stage] = ()
    total: int = 0
    needs_login: bool = False


def earlier(request: OpenRequest, user: Any, formats: Formats, at: datetime | None = None) -> Stages:
    """Return the requests that finished before this one was asked.

    A signed link grants access to one request only, so its user needs an account that may read the others.

    :param at: When it is asked, if it has no row yet.
    """
    record = request.record
    at = at or (record.row.created_at if record.row else None)
    if at is None or not (finished := stages.finished_before(record, at)):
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
    names = Names(user)
    return Stages([_stage(one, formats, names) for one in found], len(finished))


def in_words(record: RequestRecord, recipient: Respondent) -> list[str]:
    """Describe the earlier requests for an email."""
    lines = []
    account = find_account(recipient)
    now = datetime.now(timezone.utc)
    names = Names(account)
    for stage in earlier(OpenRequest(record, None), account, ENGLISH, now).shown if account else ():
        lines.append(f"{cut(stage.subject, 200)} \N{EM DASH} {stage.status.text}")
        if changes := [str(change) for entry in stage.entries for change in entry.changes]:
            shown = changes[:_MAX_CHANGES] if _is_in_messages(stage.task_key) else []
            lines += [f"Changed: {cut(one, 200)}" for one in shown]
            if shown != changes:
                lines.append(f"Changes not shown here: {len(changes) - len(shown):,}")
        for entry in stage.entries[-MAX_STAGES:]:
            if entry.comment and not entry.is_void and entry.action != timeline.INVALID:
                lines.append(f"Comment by {names[entry.user]}: {cut(entry.comment, 300)}")
    return lines


def _is_in_messages(task_key: TaskKey) -> bool:
    """Return whether a closed request is known to have no result that its own messages withheld."""
    last = reading.read_entries(task_key, Event.OUTCOME, limit=1_000)[-1:]
    outcome = last[0].details if last else None
    if not isinstance(outcome, entries.Outcome) or (snapshot := outcome.question) is None:
        return False
    return not snapshot.truncated if snapshot.body_is_result is None else snapshot.body_is_result


def _same_item(record: RequestRecord) -> dict[str, int]:
    """Return the map index of this instance's item in each task for which it is known.

    Indexes move if a task expands over results and an earlier item has none, as after a rejection.
    """
    task_id = record.task_id
    index = record.map_index
    found = {task_id: index}
    graph = None
    nodes = {}
    with contextlib.suppress(approval_keys.DagVersionNotFound, UnreadableDag):
        graph = approval_keys.read_graph(record.dag_id, record.dag_version_id)
        nodes = graph.nodes if graph else {}
    requests = [node for node in nodes.values() if node.kind and node.is_mapped]
    items = starts.recorded_items(graph, record, requests) if graph and task_id in nodes else {}
    while task_id in nodes:
        own = nodes[task_id]
        for node in requests:
            is_matched = node.task_id in items and task_id in items[node.task_id].same
            if is_matched or own.is_in_group_of(node) or (own.source and own.source == node.source):
                found[node.task_id] = index
        source = nodes.get(own.source[0]) if own.source else None
        if own.source is None or source is None or not source.is_mapped or source.loop:
            break
        task_id, key = own.source
        indexes = xcoms.read_indexes(record.dag_id, record.run_id, task_id, key)
        if index >= len(indexes):
            break
        found[task_id] = index = indexes[index]
    return found


def _stage(request: OpenRequest, formats: Formats, names: Names) -> Stage:
    query = request_query(*request.record.coordinates[:4], request.record.iteration)
    status = final_status(request, status_of(request, names), names)
    return Stage(
        request.question.subject, query, status, timeline.answers(request, formats)[0], request.task_key
    )
