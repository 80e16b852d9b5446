"""Ask a closed approval again, through Airflow's own clear and its permission."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, records, starts
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.compat.versions import HAS_ASYNC_AUDIT
from airflow_handoff.hitl.guards import clearing
from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.guards.graph import Graph, UnreadableDag
from airflow_handoff.hitl.reopening.plan import Reopening
from airflow_handoff.hitl.reopening.run import STOPPED_STATES, Run, can_ask_again
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.scope import PLANNED_CLEAR_KEY
from airflow_handoff.server.services.tasks import endings, graphs, slips

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser, Log

_MAX_NAMES = 5
_RUN_HAS_CHANGED = "The run has changed in the meantime, so nothing was cleared. Try again."


class CannotAskAgain(ApiError):
    """Raised if the work could not run correctly after a new approval.

    :param plan: Its later tasks that have run may be named in ``rerun``, if that can help.
    """

    def __init__(self, detail: str, plan: Reopening | None = None) -> None:
        super().__init__(409, detail, code="cannot_ask_again")
        if plan:
            self.extra_fields["rerun"] = sorted({instance.task_id for instance in plan.kept})
        self.plan = plan


@dataclass(frozen=True)
class PlannedClear:
    """A clear that the guards let through if it is exactly this one."""

    record: RequestRecord
    plan: Reopening
    rerun: Collection[str]
    username: str

    def find_change(self, instances: Collection[Instance], cleared: Collection[Instance]) -> str | None:
        """Return why the transaction must be rolled back, as after a second click.

        :param instances: Those of the run, as the transaction has read them.
        """
        planned = self.plan.request
        run = Run(self.plan.run.graph, instances, self.plan.run.endings)
        request = next((ti for ti in run.by_task[planned.task_id] if ti.map_index == planned.map_index), None)
        if request is None or (request.state, request.ended_at) != (planned.state, planned.ended_at):
            return _RUN_HAS_CHANGED
        plan = Reopening(run, request, self.rerun)
        is_same = plan.full_ids == self.plan.full_ids and plan.lost_work == self.plan.lost_work
        return None if is_same and plan.cleared == set(cleared) else _RUN_HAS_CHANGED

    def build_entry(self) -> Log:
        """Return the audit log entry that says who has asked again."""
        task_ids = sorted({instance.task_id for instance in self.plan.cleared} - {self.record.task_id})
        details = entries.AskedAgain(cleared=task_ids, rerun=sorted(self.rerun))
        return audit_log.build_entry(details, self.record, self.username)


def may_clear(user: BaseUser, dag_id: str) -> bool:
    """Return whether Airflow lets a user clear the tasks of a Dag."""
    return apiserver.may_access(user, "PUT", "TASK_INSTANCE", dag_id)


def is_offered(record: RequestRecord, user: BaseUser) -> bool:
    """Return whether a request has ended unapproved, and the user may clear it. Blocks on the database."""
    if record.state not in ("success", "failed", "skipped") or not may_clear(user, record.dag_id):
        return False
    try:
        graph = _read_graph(record)
    except ApiError:
        return False
    selector = starts.InstanceSelector(record.map_index if record.map_index >= 0 else None)
    instances = starts.InstanceReader(record.dag_id, record.run_id, {record.task_id: selector})
    return bool(endings.find_unapproved(graph, instances))


def _read_graph(record: RequestRecord) -> Graph:
    version = starts.read_effective_dag_version(record.ti_id)
    try:
        graph = version and graphs.read_graph(record.dag_id, version.version_id, version.dag_hash)
    except (graphs.DagVersionNotFound, UnreadableDag) as error:
        raise ApiError(409, f"The Dag cannot be read, so nothing can be cleared. {error}") from error
    node = graph.nodes.get(record.task_id) if graph else None
    if graph is None or node is None or not can_ask_again(node):
        text = (
            "Only Handoff's approvals outside a loop can ask again. Clear this task with Downstream instead."
        )
        raise ApiError(409, text, code="cannot_ask_again")
    return graph


def plan_clear(task_key: TaskKey, user: BaseUser, rerun: Collection[str]) -> PlannedClear:
    """Return what asking again would clear. Blocks on the database.

    :param rerun: The later tasks that have run, and that should run again.
    :raises ApiError: If the user may not, the request is not closed, or the work could not run correctly.
    """
    dag_id, run_id = task_key.dag_id, task_key.run_id
    if not may_clear(user, dag_id):
        raise ApiError(403, f"To ask again, you need permission to clear the tasks of {dag_id}.")
    if (record := records.read_request(*task_key)) is None:
        raise ApiError(404, f"There is no request {task_key}. A mapped approval needs its map index.")
    graph = _read_graph(record)
    run = Run(graph, endings.read_instances(dag_id, run_id), endings.read_endings(graph, dag_id, run_id))
    request = next((ti for ti in run.by_task[record.task_id] if ti.map_index == record.map_index), None)
    if request is None or (record.task_id, record.map_index) not in run.endings.unapproved:
        raise ApiError(409, _explain_other_state(graph, record))
    ran_ids = {instance.task_id for instance in Reopening(run, request).kept}
    plan = Reopening(run, request, rerun)
    if plan.full_ids and not slips.has_place(plan, dag_id, run_id):
        raise CannotAskAgain(slips.explain_full_tasks(plan.full_ids, request))
    if unknown := sorted(set(rerun) - ran_ids):
        choices = abbreviate_names(sorted(ran_ids), _MAX_NAMES) or "there are none"
        text = f"Cannot rerun {unknown[0]}. Name only later tasks that have already run: {choices}."
        raise ApiError(400, text)
    _check_plan(plan)
    return PlannedClear(record, plan, rerun, str(user.get_name()))


def _explain_other_state(graph: Graph, record: RequestRecord) -> str:
    text = "Only a request that was rejected, has expired, was withdrawn or was marked can ask again."
    if record.row is not None or record.state not in STOPPED_STATES:
        return f"{text} This one is open, approved or superseded, or has been asked again."
    text = f"{text} This one was never asked, because of a task before it."
    earlier_ids = [
        name for name in graph.upstream_deciders[record.task_id] if can_ask_again(graph.nodes[name])
    ]
    return f"{text} If that is {_list_names(earlier_ids)}, ask that again." if earlier_ids else text


def _check_plan(plan: Reopening) -> None:
    """Raise if the work could not run correctly."""
    kept_ids = {instance.task_id for instance in plan.kept}
    for setup_id, task_ids in plan.lost_work.items():
        problem = (
            f"What {setup_id} had set up has been removed, with the work that {_list_names(task_ids)} had "
            "done there."
        )
        raise _build_refusal(plan, problem, task_ids, kept_ids)
    for task_id, parent_ids in plan.early_tasks.items():
        problem = (
            f"{task_id} would not wait for the new answer, because {_list_names(parent_ids)} has already run."
        )
        raise _build_refusal(plan, problem, parent_ids, kept_ids)
    other_instances = set(plan.run.instances) - plan.cleared
    if outdated_ids := clearing.find_tasks_to_clear(plan.run.graph, plan.cleared, other_instances):
        problem = f"The later approval in {_list_names(outdated_ids)} is based on how this request has ended."
        raise _build_refusal(plan, problem, outdated_ids, kept_ids)
    if missed_ids := plan.missed_ids:
        problem = (
            f"{_list_names(missed_ids)} has already run for the other items, and would not get this one."
        )
        raise _build_refusal(plan, problem, missed_ids, kept_ids)
    if plan.starts_nothing:
        problem = f"An approval would start nothing, because {_list_names(kept_ids)} has already run."
        raise _build_refusal(plan, problem, kept_ids, kept_ids)


def _build_refusal(plan: Reopening, problem: str, task_ids: Iterable[str], kept_ids: set[str]) -> ApiError:
    if kept_ids.issuperset(task_ids):
        return CannotAskAgain(f"{problem} Rerun what is safe to repeat, or start a new run.", plan)
    return CannotAskAgain(f"{problem} Start a new run instead.")


def _list_names(task_ids: Iterable[str]) -> str:
    return abbreviate_names(sorted(task_ids), _MAX_NAMES)


async def clear_as_planned(planned: PlannedClear, user: BaseUser, airflow: AirflowClient) -> None:
    """Clear the instances through Airflow's API, as the user.

    :raises ApiError: If it has cleared nothing.
    """
    record = planned.record
    # An instance that is not expanded can only be named by its task.
    task_ids = [ti.task_id if ti.map_index < 0 else (ti.task_id, ti.map_index) for ti in planned.plan.cleared]
    body: dict[str, Any] = {"dag_run_id": record.run_id, "task_ids": task_ids}
    body |= {"dry_run": False, "only_failed": False, "reset_dag_runs": True}
    client = AirflowClient(airflow.app, {**airflow.scope, PLANNED_CLEAR_KEY: planned})
    may_block = answers.is_sqlite() and not HAS_ASYNC_AUDIT
    reply = await client.call_api(
        "dags", record.dag_id, "clearTaskInstances", post=body, in_second_loop=may_block
    )
    if reply.status == 200:
        return
    # After a double click, the database may have refused the second transaction.
    await run_in_threadpool(plan_clear, record.task_key, user, planned.rerun)
    detail = (reply.parse_json() or {}).get("detail")
    if reply.status < 500 and isinstance(detail, str):
        raise ApiError(reply.status, detail)
    raise ApiError(502, "Airflow could not clear the tasks. Check the API server log.")


def sort_instances(instances: Collection[Instance], graph: Graph) -> list[Instance]:
    """Return instances in the order in which they run."""
    positions = {name: position for position, name in enumerate(graph.nodes)}
    return sorted(instances, key=lambda instance: (positions[instance.task_id], instance.map_index))
