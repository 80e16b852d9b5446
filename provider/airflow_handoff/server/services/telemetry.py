"""Metrics for answers and pending requests. They contain only IDs and numbers."""

from __future__ import annotations

import functools
import logging
import threading
from collections import Counter
from datetime import UTC, datetime

from airflow_handoff._airflow import assignees, metrics
from airflow_handoff._store import answers, inbox
from airflow_handoff.compat import settings
from airflow_handoff.hitl.question import APPROVE
from airflow_handoff.hitl.state import RequestState, TraceEvent
from airflow_handoff.hitl.verdict import Approved, Counted, Decision, Rejected, Revised
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import StoredRequest

log = logging.getLogger(__name__)

#: Counts accepted answers, by channel and outcome.
ANSWERS = "handoff.answers"
#: The time from the creation of a request to an accepted answer.
WAITED = "handoff.waited"
#: Counts invalid or denied answers, by error code.
REFUSED = "handoff.refused"
#: Counts answers that were delayed, by cause.
HELD = "handoff.held"

#: The number of pending requests, per Dag.
PENDING = "handoff.pending"
#: The age of the oldest of them in seconds, per Dag.
OLDEST = "handoff.oldest_pending"
#: The number of pending requests whose assignees are all deactivated, per Dag.
ABANDONED = "handoff.abandoned"


def count_accepted_answer(request: StoredRequest, submission: Submission, decision: Decision | None) -> None:
    """Count an answer that was written."""
    outcome = _classify_outcome(request, submission.chosen_options, decision)
    metrics.increment_counter(ANSWERS, {"channel": submission.channel, "outcome": outcome})
    state = request.state
    row = request.record.row
    # Prefer asked_at, because each vote updates the row's created_at.
    asked_at = state.asked_at if state else None
    if asked_at is None and row is not None:
        asked_at = row.created_at
    if asked_at is not None:
        waited = datetime.now(UTC) - asked_at
        metrics.record_duration(WAITED, waited, {"kind": state.kind if state else "foreign"})


def count_refused_answer(code: str) -> None:
    """Count an invalid or denied answer by its error code."""
    metrics.increment_counter(REFUSED, {"reason": code})


def count_delayed_answer(cause: str) -> None:
    """Count a delayed answer."""
    metrics.increment_counter(HELD, {"why": cause})


def record_answer_error(request: StoredRequest, code: str) -> None:
    """Add an invalid or denied answer to the request's trace. Blocks on the row lock."""
    record = request.record
    kwargs = request.record.next_kwargs
    event = TraceEvent(at=datetime.now(UTC), name="refused", detail=code)
    try:
        # If the request has changed in between, only this event is lost.
        answers.replace_kwargs(record.ti_id, kwargs, RequestState.amend_kwargs(kwargs, event=event))
    except Exception:
        log.warning("Could not add the invalid answer to the trace of %s", record.task_id, exc_info=True)


def _classify_outcome(
    request: StoredRequest, chosen_options: tuple[str, ...], decision: Decision | None
) -> str:
    if isinstance(decision, Counted):
        final_outcomes = {Approved: "approved", Rejected: "rejected", Revised: "revised"}
        return final_outcomes.get(type(decision), "voted")
    if request.state is not None and request.state.kind == "approval":
        return "approved" if APPROVE in chosen_options else "rejected"
    return "answered"


@functools.cache
def start_gauges() -> threading.Thread | None:
    """Start the thread that sets the gauges, unless metrics or gauges are off."""
    interval_seconds = settings.get_number("metrics_interval")
    if interval_seconds <= 0 or not metrics.is_enabled():
        return None
    thread = threading.Thread(
        target=_update_gauges_forever, args=(interval_seconds,), name="handoff-gauges", daemon=True
    )
    thread.start()
    return thread


def _update_gauges_forever(interval_seconds: float) -> None:
    pause = threading.Event()
    reported_dags = frozenset[str]()
    while not pause.wait(interval_seconds):
        try:
            reported_dags = update_gauges(reported_dags)
        except Exception:
            log.warning("Could not update the pending request gauges", exc_info=True)


def update_gauges(reported_dags: frozenset[str]) -> frozenset[str]:
    """Set the gauges once. Blocks on the database.

    :param reported_dags: The previous result. Dags that no longer have pending requests are reset to 0.
    :returns: The Dags with pending requests.
    """
    now = datetime.now(UTC)
    pending_by_dag = inbox.count_pending_by_dag()
    ages = {
        dag_id: max((now - oldest).total_seconds(), 0.0) for dag_id, (_, oldest) in pending_by_dag.items()
    }
    counts = {dag_id: count for dag_id, (count, _) in pending_by_dag.items()}
    metrics.set_gauge(PENDING, sum(counts.values()), {})
    metrics.set_gauge(OLDEST, max(ages.values(), default=0.0), {})
    abandoned_counts = Counter(key.dag_id for key in assignees.find_abandoned_requests())
    metrics.set_gauge(ABANDONED, sum(abandoned_counts.values()), {})
    for dag_id in {*pending_by_dag, *reported_dags}:
        tags = {"dag_id": dag_id}
        metrics.set_gauge(PENDING, counts.get(dag_id, 0), tags)
        metrics.set_gauge(OLDEST, ages.get(dag_id, 0.0), tags)
        metrics.set_gauge(ABANDONED, abandoned_counts.get(dag_id, 0), tags)
    return frozenset(pending_by_dag)
