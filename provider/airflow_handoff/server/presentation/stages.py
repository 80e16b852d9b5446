"""The earlier requests of a run, for the page and the email of a later one. Blocks on the database."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, inbox, records, stages, xcoms
from airflow_handoff._store.records import RequestRecord, RequestRow, TaskKey
from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.guards.graph import Node, UnreadableDag
from airflow_handoff.hitl.guards.routing import ItemMatches
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.presentation.status import CountedAnswer, Status
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.pages.html import build_page_query
from airflow_handoff.server.presentation import answer_values, timeline
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import graphs
from airflow_handoff.server.services.tasks.decisions import read_recorded_items
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser, find_account, resolve_account

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: Only the latest stages are shown, because a mapped task can have thousands.
MAX_STAGES = 5
#: The number of corrections per stage that an email lists.
_MAX_CHANGES = 10
#: The statuses of the requests that have passed on their form values.
_KINDS_WITH_VALUES = ("answered", "approved")


class Stage(NamedTuple):
    """An earlier request, with the query string of its page.

    :param answer: The choice and the values.
    :param respondent: Who answered, unless *answer* names them.
    """

    subject: str
    query: str
    status: Status
    entries: Sequence[timeline.TimelineEntry]
    task_key: TaskKey
    answer: answer_values.AnswerSummary
    respondent: str
    answered_at: datetime | None

    @property
    def details_label(self) -> str:
        """Counts what one line cannot show. It is empty for a single answer without any of that."""
        comments = sum(bool(entry.comment) for entry in self.entries)
        # The line has the values of an ordinary form, but an approver's corrections deserve their own.
        changes = sum(len(entry.changes) for entry in self.entries if self.status.kind != "answered")
        counts = {"answer": len(self.entries) if len(self.entries) > 1 else 0, "comment": comments}
        counts["change"] = changes
        counts["more value"] = self.answer.omitted_count
        counts["shortened value"] = self.answer.shortened_count
        return ", ".join(format_count_with_noun(count, noun) for noun, count in counts.items() if count)


class Stages(NamedTuple):
    """The stages to show, and the number of earlier requests that may concern this one."""

    shown: Sequence[Stage] = ()
    total: int = 0
    needs_login: bool = False


class _EarlierRequests(NamedTuple):
    readable: Sequence[StoredRequest] = ()
    total: int = 0
    needs_login: bool = False


def read_earlier_stages(
    request: StoredRequest, user: AnyUser, formats: Formats, asked_at: datetime | None = None
) -> Stages:
    """Return the requests that finished before this one was asked.

    A signed link grants access to one request only, so its user needs an account that may read the others.

    :param asked_at: When it is asked, if it has no row yet.
    """
    earlier = _find_earlier_requests(request.record, user, asked_at)
    names = DisplayNames(user)
    shown = [_build_stage(earlier_request, formats, names) for earlier_request in earlier.readable]
    return Stages(shown, earlier.total, earlier.needs_login)


def has_earlier_values(request: StoredRequest, user: BaseUser) -> bool:
    """Return whether the request's page shows this user form values from earlier in the run."""
    for earlier_request in _find_earlier_requests(request.record, user, asked_at=None).readable:
        row = earlier_request.record.row
        form = earlier_request.question.form
        if not (row and answer_values.describe_values(form, row.params_input, (), ENGLISH)):
            continue
        if read_description(earlier_request).describe_status().kind in _KINDS_WITH_VALUES:
            return True
    return False


def _find_earlier_requests(
    record: RequestRecord, user: AnyUser, asked_at: datetime | None
) -> _EarlierRequests:
    if asked_at is None and record.row:
        asked_at = record.row.created_at
    if asked_at is None:
        return _EarlierRequests()
    own_index = {record.task_id: record.map_index} if record.map_index >= 0 else {}
    finished = stages.FinishedRequests(record, asked_at, own_index)
    total = finished.count_all()
    if total and own_index:  # Matching the items of other tasks takes several queries.
        finished = stages.FinishedRequests(record, asked_at, _match_map_indexes(record))
        total = finished.count_all()
    if not total:
        return _EarlierRequests()
    account = resolve_account(user)
    if account is None or not apiserver.may_access(account, "GET", "HITL_DETAIL", record.dag_id):
        return _EarlierRequests(total=total, needs_login=True)
    earlier_records = inbox.load_records(finished.read_latest_ids(MAX_STAGES)).values()
    return _EarlierRequests(list(map(StoredRequest.from_record_ignoring_errors, earlier_records)), total)


def describe_earlier_answers(task_key: TaskKey, user: BaseUser) -> dict[str, Any]:
    """Describe the earlier requests for the REST API."""
    record = records.read_request(*task_key)
    earlier = read_earlier_stages(StoredRequest(record, state=None), user, ENGLISH) if record else Stages()
    answers = [
        {
            "request": str(stage.task_key),
            "subject": stage.subject,
            "answer": "; ".join(stage.answer.parts),
            "by": stage.respondent or None,
            "at": stage.answered_at,
        }
        for stage in earlier.shown
    ]
    return {"earlier": answers, "earlier_total": earlier.total}


def describe_earlier_stages(record: RequestRecord, recipient: Respondent) -> list[str]:
    """Describe the earlier requests for an email."""
    lines = []
    account = find_account(recipient)
    if not account:
        return []
    now = datetime.now(UTC)
    names = DisplayNames(account)
    for stage in read_earlier_stages(StoredRequest(record, state=None), account, ENGLISH, now).shown:
        lines.append(f"{truncate_at_word(stage.subject, 200)} \N{EM DASH} {stage.status.text}")
        if changes := [change.format_summary() for entry in stage.entries for change in entry.changes]:
            listed_changes = changes[:_MAX_CHANGES] if _may_include_in_messages(stage.task_key) else []
            lines += [f"Changed: {truncate_at_word(change, 200)}" for change in listed_changes]
            if listed_changes != changes:
                lines.append(f"Changes not shown here: {len(changes) - len(listed_changes):,}")
        for entry in stage.entries[-MAX_STAGES:]:
            if entry.comment and not entry.is_void and not entry.is_invalid:
                lines.append(f"Comment by {names[entry.user]}: {truncate_at_word(entry.comment, 300)}")
    return lines


def _may_include_in_messages(task_key: TaskKey) -> bool:
    """Return whether a closed request is known to have no result that its own messages withheld."""
    since = attempts.read_run_creation_time(task_key.dag_id, task_key.run_id)  # Both IDs can be reused.
    last_entries = reading.read_entries(task_key, Event.OUTCOME, since=since, limit=1_000)[-1:]
    outcome = last_entries[0].details if last_entries else None
    if not isinstance(outcome, entries.Outcome) or (snapshot := outcome.question) is None:
        return False
    if snapshot.body_is_result is None:  # The request has no result.
        return not snapshot.truncated
    return snapshot.body_is_result


def _match_map_indexes(record: RequestRecord) -> dict[str, int]:
    """Return the map index of this instance's item in each task for which it is known.

    Indexes move if a task expands over results and an earlier item has none, as after a rejection.
    """
    task_id = record.task_id
    index = record.map_index
    indexes_by_task = {task_id: index}
    graph = None
    with contextlib.suppress(graphs.DagVersionNotFound, UnreadableDag):
        graph = graphs.read_graph(record.dag_id, record.dag_version_id)
    if graph is None or task_id not in graph.nodes:
        return indexes_by_task
    nodes = graph.nodes
    requests = [node for node in nodes.values() if node.kind and node.is_mapped]
    own_node = nodes[task_id]
    outside_group = [node for node in requests if node is not own_node and not node.has_same_groups(own_node)]
    items = read_recorded_items(graph, record, outside_group)
    # Follow the tasks whose results each one expands over.
    while task_id in nodes:
        current_node = nodes[task_id]
        for node in requests:
            if _has_same_indexes(node, current_node, items.get(node.task_id)):
                indexes_by_task[node.task_id] = index
        source = nodes.get(current_node.source[0]) if current_node.source else None
        if current_node.source is None or source is None or not source.is_mapped or source.loop:
            break
        task_id, key = current_node.source
        source_index = xcoms.read_source_index(record.dag_id, record.run_id, task_id, key, index)
        if source_index is None:
            break
        index = source_index
        indexes_by_task[task_id] = index
    return indexes_by_task


def _has_same_indexes(request: Node, task: Node, items: ItemMatches | None) -> bool:
    """Return whether two mapped tasks have each item at the same index, given the first one's record."""
    if items is not None and task.task_id in items.same:
        return True
    has_same_source = task.source is not None and task.source == request.source
    return has_same_source or task.has_same_groups(request)


def _build_stage(request: StoredRequest, formats: Formats, names: DisplayNames) -> Stage:
    query = build_page_query(request.record)
    status = read_description(request).describe_status(names.format_name)
    answers, _ = timeline.build_answer_timeline(request, formats)
    row = request.record.row
    answered_at = row.responded_at if row else None
    choice = status.text
    values = []
    respondent = ""
    if row and status.kind in _KINDS_WITH_VALUES:
        corrected_labels = {change.label for entry in answers for change in entry.changes}
        values = answer_values.describe_values(
            request.question.form, row.params_input, corrected_labels, formats
        )
        if status.kind == "answered":
            respondent = _name_respondent(row, answers, names)
            # The only button of a form says nothing.
            choice = "" if values and len(row.options) == 1 else ", ".join(row.chosen_options)
    answer = answer_values.summarize_answer(choice, values)
    return Stage(
        request.question.subject, query, status, answers, request.task_key, answer, respondent, answered_at
    )


def _name_respondent(row: RequestRow, answers: Sequence[timeline.TimelineEntry], names: DisplayNames) -> str:
    if row.responded_by is None:
        return "on timeout"
    delegators = [name for entry in answers[-1:] for _, name in entry.other_users]
    reply = CountedAnswer(
        row.responded_by["name"], row.chosen_options, on_behalf_of=next(iter(delegators), None)
    )
    return reply.format_user(names.format_name)
