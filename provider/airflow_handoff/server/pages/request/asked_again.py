"""The notice of a request that was decided before a clear. This blocks on the database."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from airflow_handoff._store import attempts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._text import abbreviate_names
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.guards.graph import UnreadableDag
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.server.pages.html import build_page_query
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.tasks import graphs
from airflow_handoff.server.services.users.display_names import DisplayNames

_MAX_LISTED_TASKS = 5


class AskedAgain(NamedTuple):
    """The parts of the notice.

    :param finished_work: A sentence about the direct downstream tasks that had succeeded.
    :param record_query: The query string and the fragment of the earlier record.
    """

    text: str
    finished_work: str = ""
    record_query: str = ""


def build_notice(
    record: RequestRecord,
    description: Description,
    outlook: Outlook,
    names: DisplayNames,
    formats: Formats,
    *,
    is_logged_in: bool,
) -> AskedAgain | None:
    """Return what the reader may know of the earlier decision, if there was one."""
    decision = description.circumstances.earlier.decision
    if decision is None:
        return None
    if not is_logged_in:
        return AskedAgain(description.summarize_earlier_decision(formats.zone))
    text = description.describe_earlier_decision(names.format_name, formats.zone)
    earlier_record = replace(record, map_index=decision.map_index)
    was_rejected = REJECT in decision.ending.options
    tasks = []
    if outlook.may_read("TASK_INSTANCE"):
        tasks = _list_successful_children(earlier_record, was_rejected=was_rejected)
    finished_work = ""
    if tasks:
        noun = "task" if len(tasks) == 1 else "tasks"
        finished_work = f"The {noun} {abbreviate_names(tasks, _MAX_LISTED_TASKS)} had already succeeded."
    return AskedAgain(text, finished_work, f"{build_page_query(earlier_record)}#{decision.ti_id}")


def _list_successful_children(record: RequestRecord, *, was_rejected: bool) -> list[str]:
    """List mapped tasks with their indexes, which are those of the request only within a mapped group."""
    try:
        graph = graphs.read_graph(record.dag_id, record.dag_version_id)
    except (graphs.DagVersionNotFound, UnreadableDag):
        return []
    if graph is None or record.task_id not in graph.nodes:
        return []
    node = graph.nodes[record.task_id]

    def may_be_own_work(task_id: str, map_index: int) -> bool:
        if map_index < 0 or record.map_index < 0:
            return True
        if graph.nodes[task_id].has_same_groups(node):
            return map_index == record.map_index
        return not was_rejected

    instances = attempts.read_successful_instances(record, node.children)
    instances = [instance for instance in instances if may_be_own_work(*instance)]
    return [f"{task_id}[{map_index}]" if map_index >= 0 else task_id for task_id, map_index in instances]
