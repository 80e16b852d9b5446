"""The notice of a request that is asked again after a clear or a retry. This blocks on the database."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from airflow_handoff._store import attempts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.guards.graph import UnreadableDag
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.earlier_attempts import EarlierDecision
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.server.pages.html import build_page_query
from airflow_handoff.server.services.outlook import Outlook, name_steps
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
    """Return what the reader may know of the earlier decision or answer, if there was one."""
    decision = description.circumstances.earlier.decision
    if decision is None or not is_logged_in:
        summary = description.summarize_earlier_decision(formats.zone)
        return AskedAgain(summary) if summary else None
    text = description.describe_earlier_decision(names.format_name, formats.zone)
    earlier_record = replace(record, map_index=decision.map_index)
    finished_work = ""
    if outlook.may_read("TASK_INSTANCE"):
        finished_work = _describe_finished_work(earlier_record, decision)
    return AskedAgain(text, finished_work, f"{build_page_query(earlier_record)}#{decision.ti_id}")


def _describe_finished_work(record: RequestRecord, decision: EarlierDecision) -> str:
    """Name the successful children. Their map indexes are those of the request only within a mapped group."""
    try:
        graph = graphs.read_graph(record.dag_id, record.dag_version_id)
    except (graphs.DagVersionNotFound, UnreadableDag):
        return ""
    if graph is None or record.task_id not in graph.nodes:
        return ""
    node = graph.nodes[record.task_id]
    own_tasks = list[str]()
    kept_tasks = list[str]()
    kept_instances = attempts.read_successful_instances(record, node.children, only_current=True)
    tasks_of_any_item = set()
    for task_id, map_index in attempts.read_successful_instances(record, node.children):
        name = name_steps(graph)[task_id]
        label = f"{name} (item {map_index + 1})" if map_index >= 0 else name
        tasks_done = kept_tasks if (task_id, map_index) in kept_instances else own_tasks
        if map_index < 0 or record.map_index < 0:
            tasks_done.append(label)
        elif graph.nodes[task_id].has_same_groups(node) and not decision.has_other_content:
            if map_index == record.map_index:
                tasks_done.append(label)
        elif REJECT not in decision.ending.options:
            tasks_of_any_item.add(name)
    tasks_by_phrase = {
        "Already done, and may be repeated": own_tasks,
        "Already done, and kept": kept_tasks,
        "Already done for at least one item, which may or may not be this one": sorted(tasks_of_any_item),
    }
    return " ".join(
        f"{phrase}: {abbreviate_names(tasks, _MAX_LISTED_TASKS)}."
        for phrase, tasks in tasks_by_phrase.items()
        if tasks
    )
