"""Run an operator in Airflow's task runner, with a mocked supervisor."""

from __future__ import annotations

import contextlib
import json
import uuid
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import airflow
import structlog
from airflow.sdk.api.datamodels._generated import DagRun, TIRunContext
from airflow.sdk.execution_time import comms, task_runner
from packaging.version import Version

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT

SINCE_32 = Version(airflow.__version__).release >= (3, 2)
WHEN = datetime(2026, 3, 1, 12, tzinfo=UTC)
SUSPENDED = "awaiting_input" if HAS_AWAITING_INPUT else "deferred"
RUN_ID = "manual__1"
ADA = {"id": "1", "name": "ada"}


@dataclass
class SupervisorDouble:
    """A mock supervisor that stores XComs and records all messages.

    :param counts: The number of task instances, by task ID or ``(task_id, map_index)``.
    """

    counts: dict[Any, int] = field(default_factory=dict)
    xcoms: dict[tuple[str, int, str], Any] = field(default_factory=dict)
    messages: list[Any] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)
    #: The states of the task instances that have not succeeded, by task and map index.
    states: dict[tuple[str, int], str | None] = field(default_factory=dict)

    def send(self, msg: Any) -> Any:
        """Handle a message from the task."""
        self.messages.append(msg)
        answer = getattr(self, f"_{type(msg).__name__}", None)
        return answer(msg) if answer else None

    #: The assignees that the row retains from an earlier round, or ``None`` to use those of the upsert.
    kept_people: Sequence[Any] | None = None

    #: The params that the API server adds to its response to the upsert.
    reported_params: Mapping[str, Any] = field(default_factory=dict)

    def _CreateHITLDetailPayload(self, msg: Any) -> Any:
        kept = msg.model_dump(exclude={"type"})
        kept["params"] = {**(kept["params"] or {}), **self.reported_params}
        if self.kept_people is not None:
            kept["assigned_users"] = list(self.kept_people)
        return comms.HITLDetailRequestResult.model_validate(kept)

    def _ValidateInletsAndOutlets(self, msg: Any) -> Any:
        return comms.InactiveAssetsResult(inactive_assets=[])

    def _GetVariable(self, msg: Any) -> Any:
        if msg.key in self.variables:
            return comms.VariableResult(key=msg.key, value=self.variables[msg.key])
        return comms.ErrorResponse(error=comms.ErrorType.VARIABLE_NOT_FOUND)

    def _PutVariable(self, msg: Any) -> None:
        self.variables[msg.key] = msg.value

    def _DeleteVariable(self, msg: Any) -> None:
        self.variables.pop(msg.key, None)

    task_state: dict[str, Any] = field(default_factory=dict)

    def _SetTaskStateStore(self, msg: Any) -> None:
        self.task_state[msg.key] = msg.value

    def _GetTaskStateStore(self, msg: Any) -> Any:
        return (
            comms.TaskStateStoreResult(value=self.task_state[msg.key]) if msg.key in self.task_state else None
        )

    def _SetXCom(self, msg: Any) -> None:
        index = -1 if msg.map_index is None else msg.map_index
        self.xcoms[msg.task_id, index, msg.key] = json.loads(json.dumps(msg.value))

    def _GetXCom(self, msg: Any) -> Any:
        index = -1 if msg.map_index is None else msg.map_index
        return comms.XComResult(key=msg.key, value=self.xcoms.get((msg.task_id, index, msg.key)))

    def _GetXComSequenceSlice(self, msg: Any) -> Any:
        values = [
            v for (task, _, key), v in sorted(self.xcoms.items()) if (task, key) == (msg.task_id, msg.key)
        ]
        return comms.XComSequenceSliceResult(root=values)

    def _GetTICount(self, msg: Any) -> Any:
        if msg.states:
            return comms.TICount(count=0)
        if msg.map_index is not None:
            return comms.TICount(count=sum(self.counts.get((t, msg.map_index), 0) for t in msg.task_ids))
        return comms.TICount(count=sum(self.counts.get(task, 1) for task in msg.task_ids))

    def _GetTaskStates(self, msg: Any) -> Any:
        (task,) = msg.task_ids
        states = {
            f"{task}_{index}": self.states.get((task, index), "success")
            for index in range(self.counts.get(task, 1))
        }
        return comms.TaskStatesResult(task_states={msg.run_ids[0]: states})

    def list_messages(self, kind: str) -> list[Any]:
        """The messages of one type, in order."""
        return [message for message in self.messages if type(message).__name__ == kind]

    @property
    def row(self) -> Any:
        """The last row that was written."""
        return self.list_messages("CreateHITLDetailPayload")[-1]

    def xcom(self, task_id: str, key: str = "return_value", map_index: int = -1) -> Any:
        """Return a deserialized XCom value."""
        return _deserialize(self.xcoms.get((task_id, map_index, key)))


@dataclass
class Outcome:
    """The result of one task process."""

    state: str
    message: Any
    error: BaseException | None
    task: Any

    @property
    def kwargs(self) -> dict[str, Any]:
        """The resume kwargs, excluding the event."""
        return _deserialize(json.loads(self.message.model_dump_json())["next_kwargs"])  # type: ignore[no-any-return]

    @property
    def handoff(self) -> dict[str, Any]:
        """The stored request state."""
        return self.kwargs["handoff"]  # type: ignore[no-any-return]

    @property
    def timeout(self) -> float | None:
        """The timeout of the wait, in seconds."""
        if HAS_AWAITING_INPUT:
            return None if self.message.timeout is None else self.message.timeout.total_seconds()
        until = self.message.trigger_kwargs["timeout_datetime"]
        until = _deserialize(until)
        if isinstance(until, (int, float)):
            until = datetime.fromtimestamp(until, UTC)
        return None if until is None else (until - datetime.now(UTC)).total_seconds()


class Driver:
    """Starts and resumes a task, and returns the outcome."""

    def __init__(self, supervisor: SupervisorDouble) -> None:
        self.supervisor = supervisor
        self.ti_id = uuid.uuid4()
        self.triggered_by: str | None = None
        self.try_number = 1
        self.max_tries: int | None = None
        self.rescheduled = 0

    def start(self, task: Any, *, map_index: int = -1, conf: dict[str, Any] | None = None) -> Outcome:
        """Run the task from its beginning."""
        return self._run(task, map_index, conf=conf)

    def resume(self, task: Any, suspended: Outcome, event: dict[str, Any], *, map_index: int = -1) -> Outcome:
        """Resume a suspended task with an event."""
        kwargs = suspended.kwargs if suspended.state == SUSPENDED else {}
        return self.resume_with(task, {**kwargs, "event": event}, map_index=map_index)

    def resume_with(
        self,
        task: Any,
        kwargs: dict[str, Any],
        *,
        map_index: int = -1,
        method: str = "execute_complete",
        conf: Any = None,
    ) -> Outcome:
        """Resume the task with these kwargs, serialized as this Airflow version does."""
        if SINCE_32:
            from airflow.sdk.serde import serialize

            stored = serialize(kwargs)
        else:
            from airflow.serialization.serialized_objects import BaseSerialization

            stored = BaseSerialization.serialize(kwargs)
        return self._run(
            task, map_index, conf=conf, next_method=method, next_kwargs=json.loads(json.dumps(stored))
        )

    def answer(
        self, task: Any, *options: str, map_index: int = -1, suspended: Outcome | None = None, **params: Any
    ) -> Outcome:
        """Start the task if necessary, and resume it with an answer."""
        suspended = suspended or self.start(task, map_index=map_index)
        assert suspended.state == SUSPENDED, (suspended.state, suspended.error)
        return self.resume(task, suspended, build_event(*options, **params), map_index=map_index)

    def _run(self, task: Any, map_index: int, *, conf: Any = None, **resume: Any) -> Outcome:
        run = DagRun.model_validate(
            {
                "dag_id": task.dag_id,
                "run_id": RUN_ID,
                "logical_date": WHEN,
                "data_interval_start": WHEN,
                "data_interval_end": WHEN,
                "run_after": WHEN,
                "start_date": WHEN,
                "end_date": None,
                "run_type": "manual",
                "state": "running",
                "conf": conf,
                "consumed_asset_events": [],
                "triggering_user_name": self.triggered_by,
                **({"partition_key": None} if "partition_key" in DagRun.model_fields else {}),
            }
        )
        ti = task_runner.RuntimeTaskInstance.model_construct(
            id=self.ti_id,
            task_id=task.task_id,
            dag_id=task.dag_id,
            run_id=RUN_ID,
            try_number=self.try_number,
            map_index=map_index,
            max_tries=task.retries if self.max_tries is None else self.max_tries,
            task=task,
            bundle_instance=SimpleNamespace(name="tests", version=None),
            start_date=WHEN,
            is_mapped=task.is_mapped,
            hostname="localhost",
            dag_version_id=uuid.uuid4(),
            context_carrier={},
        )
        ti._ti_context_from_server = TIRunContext.model_validate(
            {
                "dag_run": run,
                "task_reschedule_count": self.rescheduled,
                "max_tries": task.retries,
                "should_retry": task.retries > 0,
                **resume,
            }
        )
        log = structlog.get_logger("task")
        context = ti.get_template_context()
        state, message, error = task_runner.run(ti, context, log)
        task_runner.finalize(ti, state, context, log, error)
        return Outcome(str(getattr(state, "value", state)), message, error, ti.task)


def build_event(*options: str, user: Any = ADA, timedout: bool = False, **params: Any) -> dict[str, Any]:
    """The event of an answer, as Airflow builds it."""
    return {
        "chosen_options": list(options),
        "params_input": params,
        "responded_at": WHEN,
        "responded_by_user": user,
        "timedout": timedout,
    }


TIMEOUT = {"error": "The response timeout has passed.", "error_type": "timeout"}


def _deserialize(value: Any) -> Any:
    """Undo either of Airflow's serializations."""
    if isinstance(value, dict) and "__type" in value:
        from airflow.serialization.serialized_objects import BaseSerialization

        return BaseSerialization.deserialize(value)
    if SINCE_32:
        from airflow.sdk.serde import deserialize
    else:
        from airflow.serialization.serde import deserialize
    return deserialize(value)


@contextlib.contextmanager
def mock_supervisor(**counts: int) -> Iterator[Driver]:
    """Install the mock supervisor."""
    double = SupervisorDouble(counts=dict(counts))
    before = getattr(task_runner, "SUPERVISOR_COMMS", None)
    task_runner.SUPERVISOR_COMMS = double  # type: ignore[assignment]
    try:
        yield Driver(double)
    finally:
        if before is None:
            del task_runner.SUPERVISOR_COMMS
        else:
            task_runner.SUPERVISOR_COMMS = before
