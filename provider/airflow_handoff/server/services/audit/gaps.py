"""Report the decisions that a list lacks. Text and approver filters do not apply. Blocks on the database."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import airflow_answers, history
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._utils.text import abbreviate_names, format_count_with_noun
from airflow_handoff.server.services.audit.readers import Reader

#: A number for each Dag and task.
Counts = Mapping[tuple[str, str], int]


def describe_history_gaps(reader: Reader, filters: RequestFilters) -> str | None:
    """Describe the answers that the History page and its downloads may lack."""
    counts = airflow_answers.count_answers(reader.restrict_filters(filters), only_bypassed=True)
    listed_dags = reader.filter_listed_dags({dag_id for dag_id, _ in counts}) if counts else set()
    total = sum(count for (dag_id, _), count in counts.items() if dag_id in listed_dags)
    if not total:
        return None
    return (
        f"This list and its downloads may lack {format_count_with_noun(total, 'answer')} that Handoff has "
        f"not recorded: {_name_tasks(counts, listed_dags)}."
    )


def describe_bypassed_answers(reader: Reader, filters: RequestFilters) -> list[str]:
    """Describe the answers to Handoff's requests that an export may lack."""
    counts = airflow_answers.count_answers(reader.restrict_filters(filters), only_bypassed=True)
    return _describe_unseen_answers(reader, counts)


def describe_unlisted_answers(reader: Reader, filters: RequestFilters) -> list[str]:
    """Describe the answers that a list of only Handoff's entries lacks."""
    counts = airflow_answers.count_answers(reader.restrict_filters(filters), only_bypassed=False)
    return _describe_unseen_answers(reader, counts)


def describe_unlogged_timeouts(reader: Reader, filters: RequestFilters) -> list[str]:
    """Describe the timeouts that a list of entries lacks."""
    if not (tasks := _name_audited_tasks(reader, history.count_unlogged_timeouts(filters))):
        return []
    return [
        f"Timeouts of {tasks} are missing, because they are not in the audit log. The History page has them."
    ]


def _describe_unseen_answers(reader: Reader, counts: Counts) -> list[str]:
    if not (tasks := _name_audited_tasks(reader, counts)):
        return []
    return [
        f"Answers to {tasks} went to Airflow's own endpoint without passing through Handoff, and may be "
        f"missing. Airflow's audit log has them as {Event.AIRFLOW_ANSWER}."
    ]


def _name_audited_tasks(reader: Reader, counts: Counts) -> str:
    reader.authorize_dags({dag_id for dag_id, _ in counts})
    return _name_tasks(counts, reader.audited_dags)


def _name_tasks(counts: Counts, dag_ids: Container[str]) -> str:
    names = [
        f"{dag_id}/{task_id} ({count:,})" for (dag_id, task_id), count in counts.items() if dag_id in dag_ids
    ]
    return summarize_names(names, "tasks") if names else ""


def summarize_names(names: Iterable[str], noun: str) -> str:
    """List the first five names, and count the others."""
    sorted_names = sorted(names)
    text = abbreviate_names(sorted_names, limit=5)
    if len(sorted_names) > 5:
        text += f" {noun}"
    return text
