"""Schedule a resumed request again if no worker could start it, as while the only API server restarts.

Airflow would fail the task and discard its votes. It has no hook before that, so this wraps the methods in
which the scheduler reads the reports of an executor, adopts the tasks of a stopped scheduler, and gives up a
stuck task. The task is still ``queued``, so no code has run.
"""

from __future__ import annotations

import functools
import inspect
import logging
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from airflow.sdk.timezone import utcnow

from airflow_handoff.compat.executors import get_executors, keeps_failed_pods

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

    It needs no lasting state. If the scheduler stops, another one adopts the queued task.
    """

    def __init__(self) -> None:
        self._pauses: list[_Pause] = []
        #: By the ID and the last heartbeat of a task instance, which changes if the task starts.
        self._first_failures: dict[tuple[Any, datetime | None], datetime] = {}
        #: When each task instance was adopted. A worker of the stopped scheduler may still start it.
        self._adoptions: dict[Any, datetime] = {}

    def process_events(self, executor: Any, job_id: int) -> None:
        """Remove the executor's reports about failed starts, and schedule the tasks whose pause is over."""
        if any(state == "failed" for state, _ in executor.event_buffer.values()):
            self._take_failed_starts(executor, job_id)
            self._take_second_starts(executor)
        if self._pauses:
            self._end_pauses()

    def adopt(self, try_adopt: Callable[[Sequence[Any]], Sequence[Any]], tis: Sequence[Any]) -> list[Any]:
        """Adopt the requests that an executor cannot, and return the task instances that Airflow resets."""
        refused = list(try_adopt(tis))
        try:
            from airflow_handoff._store import resumed_tasks

            queued = resumed_tasks.read_queued_among([ti.id for ti in refused])
            adopted = {ti.id for ti, kwargs in queued if self._pause_request(ti, kwargs, is_orphan=True)}
        except Exception:
            log.exception("Could not check for requests that a stopped scheduler had queued.")
            return refused
        self._adoptions |= dict.fromkeys(adopted, utcnow())
        return [ti for ti in refused if ti.id not in adopted]

    def excuses_stuck(self, ti_id: Any) -> bool:
        """Return whether a task that stays queued is a request that may be queued once more."""
        try:
            from airflow_handoff._store import resumed_tasks

            queued = resumed_tasks.read_queued_among([ti_id])
            return any(self._may_start_again(ti, kwargs, utcnow()) for ti, kwargs in queued)
        except Exception:
            log.exception("Could not check whether a task that stays queued is a request.")
            return False

    def _take_failed_starts(self, executor: Any, job_id: int) -> None:
        from airflow_handoff._store import resumed_tasks

        paused = []
        for ti, kwargs in resumed_tasks.read_queued(job_id):
            key = _get_task_key(executor, ti)
            state, _ = executor.event_buffer.get(key, (None, None))
            # If the executor has the task, the report is about the process before it.
            if state == "failed" and not executor.has_task(ti) and self._pause_request(ti, kwargs):
                del executor.event_buffer[key]
                paused.append(ti)
        if keeps_failed_pods(executor):
            for ti in paused:
                executor.revoke_task(ti=ti)

    def _take_second_starts(self, executor: Any) -> None:
        """Remove the report of a worker that was refused because the stopped scheduler's came first.

        If it was the running task that died instead, Airflow notices the missing heartbeat.
        """
        from airflow_handoff._store import resumed_tasks

        oldest = utcnow() - 2 * MAX_DURATION
        self._adoptions = {ti_id: since for ti_id, since in self._adoptions.items() if since > oldest}
        for ti in resumed_tasks.read_running_among(list(self._adoptions)) if self._adoptions else ():
            key = _get_task_key(executor, ti)
            if executor.event_buffer.get(key, (None, None))[0] == "failed":
                log.warning("Another worker has started %s. Handoff lets it continue.", ti)
                del executor.event_buffer[key]
                del self._adoptions[ti.id]

    def _pause_request(self, ti: Any, kwargs: Any, *, is_orphan: bool = False) -> bool:
        """Begin the pause of a task instance. Return ``False`` to leave it to Airflow."""
        ends_at = max(utcnow(), ti.queued_dttm + INTERVAL)
        if not self._may_start_again(ti, kwargs, ends_at, is_orphan=is_orphan):
            return False
        log.warning("The request of %s could not resume. Handoff schedules the same attempt again.", ti)
        self._pauses.append(_Pause(ti.id, ti.queued_dttm, ends_at))
        return True

    def _may_start_again(self, ti: Any, kwargs: Any, starts_at: datetime, *, is_orphan: bool = False) -> bool:
        from airflow_handoff._store import programs
        from airflow_handoff.hitl.late_starts import may_start_late

        runs_program = functools.partial(programs.runs_program, ti)
        if not may_start_late(kwargs, starts_at, INTERVAL, runs_program=runs_program, is_orphan=is_orphan):
            return False
        now = utcnow()
        self._first_failures = {
            key: failed_at
            for key, failed_at in self._first_failures.items()
            if now - failed_at < 2 * MAX_DURATION
        }
        return now - self._first_failures.setdefault((ti.id, ti.last_heartbeat_at), now) < MAX_DURATION

    def _end_pauses(self) -> None:
        from airflow_handoff._store import resumed_tasks

        now = utcnow()
        for pause in [pause for pause in self._pauses if pause.ends_at <= now]:
            resumed_tasks.schedule_again(pause.ti_id, pause.queued_at, now)
            self._pauses.remove(pause)


def _get_task_key(executor: Any, ti: Any) -> Any:
    """Since Airflow 3.4, an executor can use the ID as its key."""
    return executor.get_task_key(ti) if hasattr(executor, "get_task_key") else ti.key


def wrap_scheduler() -> None:
    """Wrap the scheduler's methods, unless they have changed. An error is only logged."""
    try:
        from airflow.jobs.scheduler_job_runner import SchedulerJobRunner

        if not hasattr(SchedulerJobRunner._process_executor_events, "handoff_requeuer"):
            requeuer = Requeuer()
            _wrap_events(SchedulerJobRunner, requeuer)
            _wrap_adoption(SchedulerJobRunner, requeuer)
            _wrap_stuck_count(SchedulerJobRunner, requeuer)
    except Exception:  # The scheduler must start for the other Dags.
        log.exception("Could not extend the scheduler, so a request that cannot resume fails.")


def _wrap_events(runner_class: Any, requeuer: Requeuer) -> None:
    original = runner_class._process_executor_events
    if list(inspect.signature(original).parameters) != ["self", "executor", "session"]:
        raise TypeError("SchedulerJobRunner._process_executor_events has other parameters.")

    @functools.wraps(original)
    def process_executor_events(self: Any, executor: Any, session: Any) -> Any:
        try:
            requeuer.process_events(executor, self.job.id)
        except Exception:
            log.exception("Could not check for requests that failed to resume.")
        return original(self, executor=executor, session=session)

    vars(process_executor_events)["handoff_requeuer"] = requeuer
    runner_class._process_executor_events = process_executor_events


def _wrap_adoption(runner_class: Any, requeuer: Requeuer) -> None:
    original = runner_class.adopt_or_reset_orphaned_tasks

    @functools.wraps(original)
    def adopt_or_reset_orphaned_tasks(self: Any, *args: Any, **kwargs: Any) -> Any:
        for executor in get_executors(self):
            try_adopt = executor.try_adopt_task_instances
            if getattr(try_adopt, "func", None) != requeuer.adopt:
                executor.try_adopt_task_instances = functools.partial(requeuer.adopt, try_adopt)
        return original(self, *args, **kwargs)

    runner_class.adopt_or_reset_orphaned_tasks = adopt_or_reset_orphaned_tasks


def _wrap_stuck_count(runner_class: Any, requeuer: Requeuer) -> None:
    """An Edge worker cannot fetch a task without an API server, so it reports no failure."""
    original = runner_class._get_num_times_stuck_in_queued

    @functools.wraps(original)
    def get_num_times_stuck_in_queued(self: Any, ti: Any, *args: Any, **kwargs: Any) -> Any:
        return 0 if requeuer.excuses_stuck(ti.id) else original(self, ti, *args, **kwargs)

    runner_class._get_num_times_stuck_in_queued = get_num_times_stuck_in_queued
