"""Schedule a resumed request again if no worker could start it, as while the only API server restarts.

Airflow would fail the task and discard its votes. It has no hook before that, so this wraps the method in
which the scheduler reads the reports of an executor. The task is still ``queued``, so no code has run.
"""

from __future__ import annotations

import functools
import inspect
import logging
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from airflow.sdk.timezone import utcnow

log = logging.getLogger(__name__)

#: The shortest time between two starts of a task.
INTERVAL = timedelta(seconds=30)
#: After this time, Airflow fails a task that still cannot start.
MAX_DURATION = timedelta(hours=1)


class _Pause(NamedTuple):
    """A task instance that stays ``queued`` until *ends_at*."""

    ti_id: Any
    queued_at: datetime
    ends_at: datetime


class Requeuer:
    """Takes failed starts from the executors of one scheduler.

    It needs no lasting state. If the scheduler stops, another one treats the queued task as an orphan.
    """

    def __init__(self) -> None:
        self._pauses: list[_Pause] = []
        #: By the ID and the last heartbeat of a task instance, which changes if the task starts.
        self._first_failures: dict[tuple[Any, datetime | None], datetime] = {}

    def process_events(self, executor: Any, job_id: int) -> None:
        """Remove the executor's reports about failed starts, and schedule the tasks whose pause is over."""
        if any(state == "failed" for state, _ in executor.event_buffer.values()):
            self._take_failed_starts(executor, job_id)
        if self._pauses:
            self._end_pauses()

    def _take_failed_starts(self, executor: Any, job_id: int) -> None:
        from airflow_handoff._store import resumed_tasks

        for ti, kwargs in resumed_tasks.read_queued(job_id):
            # Since Airflow 3.4, an executor can use the ID as its key.
            key = executor.get_task_key(ti) if hasattr(executor, "get_task_key") else ti.key
            state, _ = executor.event_buffer.get(key, (None, None))
            # If the executor has the task, the report is about the process before it.
            if state == "failed" and not executor.has_task(ti) and self._pause_request(ti, kwargs):
                del executor.event_buffer[key]

    def _pause_request(self, ti: Any, kwargs: Any) -> bool:
        """Begin the pause of a task instance. Return ``False`` to leave it to Airflow."""
        from airflow_handoff.hitl.late_starts import may_start_late

        now = utcnow()
        ends_at = max(now, ti.queued_dttm + INTERVAL)
        if not may_start_late(ti.next_method, kwargs, ends_at, INTERVAL):
            return False
        self._first_failures = {
            key: failed_at
            for key, failed_at in self._first_failures.items()
            if now - failed_at < 2 * MAX_DURATION
        }
        if now - self._first_failures.setdefault((ti.id, ti.last_heartbeat_at), now) >= MAX_DURATION:
            return False
        log.warning("The request of %s could not resume. Handoff schedules the same attempt again.", ti)
        self._pauses.append(_Pause(ti.id, ti.queued_dttm, ends_at))
        return True

    def _end_pauses(self) -> None:
        from airflow_handoff._store import resumed_tasks

        now = utcnow()
        for pause in [pause for pause in self._pauses if pause.ends_at <= now]:
            resumed_tasks.schedule_again(pause.ti_id, pause.queued_at, now)
            self._pauses.remove(pause)


def wrap_scheduler() -> None:
    """Wrap the scheduler's method, unless it has changed. An error is only logged."""
    try:
        from airflow.jobs.scheduler_job_runner import SchedulerJobRunner

        _wrap_method(SchedulerJobRunner)
    except Exception:  # The scheduler must start for the other Dags.
        log.exception("Could not extend the scheduler, so a request that cannot resume fails.")


def _wrap_method(runner_class: Any) -> None:
    original = runner_class._process_executor_events
    if hasattr(original, "handoff_requeuer"):
        return
    if list(inspect.signature(original).parameters) != ["self", "executor", "session"]:
        raise TypeError("SchedulerJobRunner._process_executor_events has other parameters.")
    requeuer = Requeuer()

    @functools.wraps(original)
    def process_executor_events(self: Any, executor: Any, session: Any) -> Any:
        try:
            requeuer.process_events(executor, self.job.id)
        except Exception:
            log.exception("Could not check for requests that failed to resume.")
        return original(self, executor=executor, session=session)

    vars(process_executor_events)["handoff_requeuer"] = requeuer
    runner_class._process_executor_events = process_executor_events
