"""Find the tasks that report how an approval has ended, which a rejection therefore does not skip."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from airflow.sdk import XComArg

from airflow_handoff._request.policy import list_nested_values
from airflow_handoff.compat.structure import inherits_trigger_rule

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

#: What an f-string makes of a reference to a request's result, and of one of Airflow's.
_FORMATTED_REFERENCES = (
    re.compile(r"macros\.handoff\.result\('([^']+)'(?:, '([^']+)')?"),
    re.compile(r"xcom_pull\(task_ids='([^']+)'(?:, dag_id='[^']+')?(?:, key='([^']+)')?"),
)


def find_reports(approval: Operator, counted_ids: Collection[str] = ()) -> list[str]:
    """Return the IDs of the direct downstream tasks that are reports.

    A report is an unmapped task with its own ``all_done`` that takes the approval's ``outcome``. Every task
    after it uses its result, is empty or is a teardown, and none is mapped. Otherwise it may lead to work.

    :param counted_ids: For a summary, the tasks whose outcomes a report may take instead.
    """
    if not approval.downstream_task_ids:  # The task may not belong to a Dag.
        return []
    outcomes = {(task_id, "outcome") for task_id in (approval.task_id, *counted_ids)}
    return sorted(
        task.task_id
        for task in approval.get_direct_relatives(upstream=False)
        if task.trigger_rule == "all_done"
        and not (inherits_trigger_rule(task) or _is_mapped(task))
        and not outcomes.isdisjoint(_iter_references(task))
        and _leads_to_no_work(task)
    )


def _is_mapped(task: Operator) -> bool:
    return task.is_mapped or task.get_closest_mapped_task_group() is not None


def _iter_references(task: Operator) -> Iterator[tuple[str, str]]:
    """Yield the task ID and the key of each XCom that an unmapped task takes."""
    values = list_nested_values([getattr(task, name, None) for name in task.template_fields])
    yield from ((source.task_id, key) for source, key in XComArg.iter_xcom_references(values))
    for text in (value for value in values if isinstance(value, str)):
        for pattern in _FORMATTED_REFERENCES:
            yield from pattern.findall(text)


def _leads_to_no_work(report: Operator) -> bool:
    later_tasks = report.get_flat_relatives(upstream=False)
    if any(map(_is_mapped, later_tasks)):
        return False
    unexplained = [
        task for task in later_tasks if not (task.inherits_from_empty_operator or task.is_teardown)
    ]
    user_ids = {report.task_id}
    while users := [task for task in unexplained if _uses_result(task, user_ids)]:
        user_ids.update(task.task_id for task in users)
        unexplained = [task for task in unexplained if task.task_id not in user_ids]
    return not unexplained


def _uses_result(task: Operator, source_ids: Collection[str]) -> bool:
    return any(task_id in source_ids for task_id, _ in _iter_references(task))
