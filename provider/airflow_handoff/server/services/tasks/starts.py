"""Check the approvals of a task that is about to start, and stop it if one is missing."""

from __future__ import annotations

from airflow_handoff._airflow import metrics
from airflow_handoff._schema.entries import StartDenied
from airflow_handoff._store import notes, records, starts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._utils.text import abbreviate_names, shorten_text
from airflow_handoff.hitl.guards.denials import DECIDED_REMEDY, NOTE_PREFIX, Denial
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.hitl.presentation.text import escape_markdown
from airflow_handoff.hitl.reopening.run import can_ask_again
from airflow_handoff.server.services.tasks import decisions, edited_runs, graphs
from airflow_handoff.server.services.tasks.dag_versions import RunVersions

#: Counts the task instances that the start check has stopped, by Dag, state and reason.
STOPPED_METRIC = "handoff.stopped_starts"
_RUN_NOTE_PREFIX = "Handoff did not start "


def enforce_approvals(ti_id: str) -> tuple[str, str] | None:
    """Stop the task instance if it must not start, and return its new state with the reason."""
    if (current := starts.read_effective_dag_version(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    graph = graphs.read_graph(current.dag_id, current.version_id, current.dag_hash)
    was_stopped = NOTE_PREFIX in (current.task_note or "")
    if graph is not None and graph.upstream_deciders.get(current.task_id):
        if (record := records.read_attempt(ti_id)) is None:
            raise LookupError(f"Task instance {ti_id} no longer exists.")
        if denial := find_denial(RunVersions(current, graph), record):
            denial = _advise_asking_again(graph, denial)
            _stop_task(graph, record, denial)
            if was_stopped or not denial.is_decided:
                _update_run_note(current)
            return denial.state, denial.note
    if was_stopped:
        notes.remove_from_task_note(ti_id, NOTE_PREFIX)
        _update_run_note(current)
    return None


def _advise_asking_again(graph: Graph, denial: Denial) -> Denial:
    """Replace the advice to clear an approval with Downstream, which can repeat finished work."""
    has_ended = denial.is_decided or denial.state == "upstream_failed"
    if denial.cause == "superseded" or not (has_ended and can_ask_again(graph.nodes[denial.approval])):
        return denial
    return denial._replace(remedy=f"{DECIDED_REMEDY}select Ask again on the page of {denial.approval}.")


def find_denial(versions: RunVersions, record: RequestRecord) -> Denial | None:
    """Return why a task instance must not start now."""
    evaluation = decisions.evaluate_start(versions, record)
    denial = evaluation.get_denial(record.task_id, record.map_index)
    if denial is not None and denial.state == "skipped":
        return edited_runs.review_skip(versions, record, evaluation, denial)
    return denial


def may_be_edited(current: starts.EffectiveVersion, record: RequestRecord) -> bool:
    """Return whether the Dag version of a task instance is newer than its run."""
    return bool(current.created_at and record.run_after and current.created_at > record.run_after)


def find_denial_after_edit(
    current: starts.EffectiveVersion, graph: Graph, record: RequestRecord
) -> Denial | None:
    """Return why an edit of the Dag would stop an open request, and so stops the tasks that need it."""
    if not (may_be_edited(current, record) and graph.upstream_deciders.get(record.task_id)):
        return None
    denial = find_denial(RunVersions(current, graph), record)
    return denial if denial is not None and denial.cause == "edited" else None


def _stop_task(graph: Graph, record: RequestRecord, denial: Denial) -> None:
    details = StartDenied(detail=denial.note, approval=denial.approval)
    task = graph.nodes[record.task_id].arguments
    if starts.stop_task_instance(record, denial.state, details, task, note_prefix=NOTE_PREFIX):
        tags = {"dag_id": record.dag_id, "state": denial.state, "reason": denial.cause}
        metrics.increment_counter(STOPPED_METRIC, tags)


def _update_run_note(current: starts.EffectiveVersion) -> None:
    """List the stopped tasks that no recorded decision explains in one paragraph of the run's note."""

    def describe_stopped_tasks() -> str:
        task_ids = notes.list_tasks_by_note(
            current.dag_id, current.run_id, NOTE_PREFIX, without=DECIDED_REMEDY
        )
        if not task_ids:
            return ""
        names = abbreviate_names([escape_markdown(shorten_text(name, 60)) for name in task_ids], limit=3)
        return f"{_RUN_NOTE_PREFIX}{names}. Each task's note says why, and what to do."

    notes.replace_in_run_note(current.dag_id, current.run_id, _RUN_NOTE_PREFIX, describe_stopped_tasks)
