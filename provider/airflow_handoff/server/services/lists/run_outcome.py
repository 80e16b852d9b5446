"""Combine the requests of a run into the one outcome that a caller acts on. This blocks on the database."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff._store import records, starts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.question import APPROVE, APPROVED_OUTCOMES, REJECT
from airflow_handoff.server.services.audit.endings import read_ending
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.audit.requests import RecordedRequest, read_task_requests
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import decisions, graphs


class RunRequest(NamedTuple):
    """A request of a run, with its approval key and its outcome, which is empty until it is decided."""

    request: StoredRequest
    key: str
    outcome: Mapping[str, Any]


class RunOutcome(NamedTuple):
    """An outcome, or ``None`` if there is none to act on, with the request that it is from."""

    outcome: str | None = None
    request: StoredRequest | None = None


def combine_outcomes(run_requests: Sequence[RunRequest]) -> RunOutcome:
    """Return the outcome of the last decided request, unless an approval was not approved.

    :param run_requests: In order of creation.
    """
    if not run_requests:
        return RunOutcome()
    last_record = run_requests[-1].request.record
    graph = _read_graph(starts.read_effective_dag_version(last_record.ti_id))
    verdicts = _read_summaries(graph, last_record) if graph else {}
    # The last iteration of a loop decides for the earlier ones.
    latest = {(item.request.record.task_id, item.request.record.map_index): item for item in run_requests}
    approvals = []
    decided = []
    for run_request in latest.values():
        if _is_approval(graph, run_request):
            approvals.append(_judge_approval(run_request, verdicts))
            decided.append(approvals[-1])
        elif run_request.outcome:
            decided.append(RunOutcome(run_request.outcome["outcome"], run_request.request))
    if unapproved := [approval for approval in approvals if approval.outcome not in APPROVED_OUTCOMES]:
        return max(reversed(unapproved), key=_rank_outcome)
    if not decided or (decided[-1].outcome in APPROVED_OUTCOMES and _is_yet_to_ask(graph, last_record)):
        return RunOutcome()
    return decided[-1]


def read_superseded_before_asking(run: records.RunRecord) -> list[RunRequest]:
    """Return the approvals that have no request, because a newer run was approved before they started."""
    task_ids = _list_approval_ids(_read_graph(starts.read_run_version(run.dag_id, run.run_id)))
    stopped = records.read_stopped_without_request(run.dag_id, run.run_id, task_ids) if task_ids else []
    requests = [StoredRequest.from_record_ignoring_errors(record) for record in stopped]
    outcomes = read_outcomes(requests)
    return [
        RunRequest(request, outcome["approval_key"], outcome)
        for request in requests
        if (outcome := outcomes.get(request.record.ti_id)) and outcome["outcome"] == "superseded"
    ]


def _list_approval_ids(graph: Graph | None) -> list[str]:
    nodes = graph.nodes.values() if graph else ()
    return [node.task_id for node in nodes if node.kind and node.rules.kind == "approval"]


def _is_yet_to_ask(graph: Graph | None, record: RequestRecord) -> bool:
    """Return whether an approval has not opened its request, as while it waits for a worker."""
    task_ids = _list_approval_ids(graph)
    return bool(task_ids) and starts.has_unasked_instance(record.dag_id, record.run_id, task_ids)


def _rank_outcome(candidate: RunOutcome) -> tuple[bool, ...]:
    """Prefer a user's rejection, which has the comment, and any ending to a pending request."""
    return candidate.outcome == "rejected", candidate.outcome is not None, candidate.request is not None


def _read_graph(version: starts.EffectiveVersion | None) -> Graph | None:
    if version is None:
        return None
    try:
        return graphs.read_graph(version.dag_id, version.version_id, version.dag_hash)
    except graphs.DagVersionNotFound:
        return None


def _is_approval(graph: Graph | None, run_request: RunRequest) -> bool:
    request = run_request.request
    node = graph.nodes.get(request.record.task_id) if graph else None
    kind = request.state.kind if request.state else run_request.outcome.get("kind")
    if kind := kind or (node.rules.kind if node and node.kind else None):
        return kind == "approval"
    # The standard provider's operator, a program's approval, or a task that the Dag no longer has.
    return request.record.row is not None and tuple(request.record.row.options) == (APPROVE, REJECT)


#: By approval and map index, whether its summaries have passed, or ``None`` until they have run.
_Verdicts = Mapping[tuple[str, int | None], bool | None]


def _read_summaries(graph: Graph, record: RequestRecord) -> _Verdicts:
    """Read the summaries. One outside the approval's mapped task group has the map index ``None``."""
    summaries = [node for node in graph.nodes.values() if node.kind == "summary"]
    if not summaries:
        return {}
    decisions_by_task = decisions.read_decisions(graph, record, [node.task_id for node in summaries])
    results: dict[tuple[str, int | None], list[bool | None]] = {}
    for summary in summaries:
        for approval in _list_counted_approvals(graph, summary):
            for index, decision in decisions_by_task.get(summary.task_id, {}).items():
                has_passed = decision.state == "success" and decision.routing is None
                has_run = decision.state in ("success", "failed")
                key = approval.task_id, index if summary.has_same_groups(approval) else None
                results.setdefault(key, []).append(has_passed if has_run else None)
    return {key: False if False in passed else all(passed) or None for key, passed in results.items()}


def _list_counted_approvals(graph: Graph, summary: Node) -> list[Node]:
    return [
        graph.nodes[name] for name in summary.rules.counted_tasks or summary.parents if name in graph.nodes
    ]


def _judge_approval(run_request: RunRequest, verdicts: _Verdicts) -> RunOutcome:
    request = run_request.request
    record = request.record
    outcome = _read_own_outcome(run_request)
    keys = [key for key in ((record.task_id, record.map_index), (record.task_id, None)) if key in verdicts]
    if not keys:
        return RunOutcome(outcome, request if outcome else None)
    has_passed = verdicts[keys[0]]
    if has_passed is None or record.state not in ("success", "failed", "skipped"):
        return RunOutcome()
    if has_passed:
        return RunOutcome(outcome, request) if outcome in APPROVED_OUTCOMES else RunOutcome("approved")
    return RunOutcome("rejected", request if outcome == "rejected" else None)


def _read_own_outcome(run_request: RunRequest) -> str | None:
    """An approval no longer stands after its task was cleared, or was marked as failed or skipped."""
    record = run_request.request.record
    if record.state is None:
        return None
    outcome: str | None = run_request.outcome.get("outcome") or _read_unreported_outcome(run_request.request)
    is_void = outcome in APPROVED_OUTCOMES and record.state not in ("success", "running")
    return None if is_void else outcome


def _read_unreported_outcome(request: StoredRequest) -> str | None:
    """A withdrawal need not resume its task, and the standard provider's tasks report no outcome."""
    record = request.record
    if record.row is None or (request.state is not None and record.state != "failed"):
        return None
    recorded = RecordedRequest()
    if record.state == "failed":
        recorded = read_task_requests([record])[record.ti_id].current
    ending = read_ending(request, None, recorded)
    if ending.outcome == "answered":
        return {APPROVE: "approved", REJECT: "rejected"}.get("".join(ending.options))
    return ending.outcome if ending.outcome in ("rejected", "timed_out", "withdrawn") else None
