"""Every message that a task can send, one class per ``type``."""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Literal
from uuid import UUID

from msgspec import UNSET

from airflow_handoff.wire.responses import (
    AssetEventsResult,
    AssetResult,
    AssetsByAliasResult,
    AssetStateStoreResult,
    ConnectionResult,
    DagResult,
    DagRunResult,
    DagRunStateResult,
    DRCount,
    ErrorResponse,
    HITLDetailRequestResult,
    InactiveAssetsResult,
    OKResponse,
    PreviousDagRunResult,
    PreviousTIResult,
    PrevSuccessfulDagRunResult,
    SentFDs,
    TaskBreadcrumbsResult,
    TaskRescheduleStartDate,
    TaskStatesResult,
    TaskStateStoreResult,
    TICount,
    VariableKeysResult,
    VariableResult,
    XComCountResponse,
    XComResult,
    XComSequenceIndexResult,
    XComSequenceSliceResult,
)
from airflow_handoff.wire.values import (
    AssetProfile,
    AwareDatetime,
    HITLRequestFields,
    Json,
    LoopDecisionPayload,
    Request,
    Since34,
    TaskInstanceState,
)

# Terminal messages


class SucceedTask(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The task succeeded."""

    state: Literal["success"] = "success"
    end_date: AwareDatetime
    task_outlets: list[AssetProfile] | None = None
    outlet_events: list[dict[str, Any]] | None = None
    rendered_map_index: str | None = None
    loop_decision: Since34[LoopDecisionPayload | None] = UNSET


class TaskState(Request, frozen=True, kw_only=True):
    """The task failed without retries, was skipped, or was removed."""

    state: Literal["failed", "skipped", "removed"]
    end_date: AwareDatetime | None = None
    rendered_map_index: str | None = None
    retry_reason: Since34[str | None] = UNSET
    loop_decision: Since34[LoopDecisionPayload | None] = UNSET


class RetryTask(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The attempt failed and the task should be retried."""

    state: Literal["up_for_retry"] = "up_for_retry"
    end_date: AwareDatetime
    rendered_map_index: str | None = None
    retry_delay_seconds: float | None = None
    retry_reason: str | None = None


class RescheduleTask(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Reschedule the current attempt for a later time."""

    state: Literal["up_for_reschedule"] = "up_for_reschedule"
    reschedule_date: AwareDatetime
    end_date: AwareDatetime


class DeferTask(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """
    Defer the task until a trigger fires. A new process resumes it with ``next_method``.

    Send ``trigger_kwargs`` as a map. Airflow 3.4.1 and later refuse a string.
    """

    state: Literal["deferred"] = "deferred"
    classpath: str
    trigger_kwargs: dict[str, Json] | str | None = None
    trigger_timeout: timedelta | None = None
    queue: str | None = None
    next_method: str
    next_kwargs: dict[str, Json] | None = None
    rendered_map_index: str | None = None


class AwaitInputTask(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Suspend the task to await human input. A new process resumes it with ``next_method``."""

    state: Literal["awaiting_input"] = "awaiting_input"
    timeout: timedelta | None = None
    next_method: str
    next_kwargs: dict[str, Json] | None = None
    rendered_map_index: str | None = None


Terminal = SucceedTask | TaskState | RetryTask | RescheduleTask | DeferTask | AwaitInputTask
#: The messages that report the outcome of a task.
TERMINAL: tuple[type[Terminal], ...] = (
    SucceedTask, TaskState, RetryTask, RescheduleTask, DeferTask, AwaitInputTask,
)  # fmt: skip


# XComs


class _XComKey(Request, frozen=True, kw_only=True):
    key: str
    dag_id: str
    run_id: str
    task_id: str


class _XComRead(_XComKey, frozen=True, kw_only=True):
    previous_iteration: Since34[bool] = UNSET


class GetXCom(_XComRead, frozen=True, kw_only=True):
    """Get an XCom. The value in the reply is null if the XCom does not exist."""

    reply = XComResult
    map_index: int | None = None
    include_prior_dates: bool = False


class GetXComCount(_XComRead, frozen=True, kw_only=True):
    """Count the mapped task instances that pushed this key."""

    reply = XComCountResponse


class GetXComSequenceItem(_XComRead, frozen=True, kw_only=True):
    """Get one item of a mapped task's XComs."""

    reply = XComSequenceIndexResult
    offset: int


class GetXComSequenceSlice(_XComRead, frozen=True, kw_only=True):
    """Get a slice of a mapped task's XComs."""

    reply = XComSequenceSliceResult
    start: int | None
    stop: int | None
    step: int | None
    include_prior_dates: bool = False


class SetXCom(_XComKey, frozen=True, kw_only=True):
    """Push one XCom; ``mapped_length`` is the number of items that a downstream task expands over."""

    value: Json
    map_index: int | None = None
    dag_result: bool = False
    mapped_length: int | None = None


class DeleteXCom(_XComKey, frozen=True, kw_only=True):
    """Remove one XCom."""

    map_index: int | None = None


# Variables and connections


class GetVariable(Request, frozen=True, kw_only=True):
    """Get a variable."""

    reply = VariableResult
    key: str


class GetVariableKeys(Request, frozen=True, kw_only=True):
    """Get the names of variables."""

    reply = VariableKeysResult
    prefix: str | None = None
    limit: int = 1000
    offset: int = 0


class PutVariable(Request, frozen=True, kw_only=True):
    """Write a variable."""

    key: str
    value: str | None
    description: str | None


class DeleteVariable(Request, frozen=True, kw_only=True):
    """Remove a variable."""

    reply = OKResponse
    key: str


class GetConnection(Request, frozen=True, kw_only=True):
    """Get a connection."""

    reply = ConnectionResult
    conn_id: str


class MaskSecret(Request, frozen=True, kw_only=True):
    """Mask a secret value in logs."""

    value: Json
    name: str | None = None


# Dag runs and task instances


class GetDag(Request, frozen=True, kw_only=True):
    """Get a Dag."""

    reply = DagResult
    dag_id: str


class GetDagRun(Request, frozen=True, kw_only=True):
    """Get a Dag run."""

    reply = DagRunResult
    dag_id: str
    run_id: str


class GetDagRunState(Request, frozen=True, kw_only=True):
    """Get a Dag run's state."""

    reply = DagRunStateResult
    dag_id: str
    run_id: str


class GetDRCount(Request, frozen=True, kw_only=True):
    """Count Dag runs."""

    reply = DRCount
    dag_id: str
    logical_dates: list[AwareDatetime] | None = None
    run_ids: list[str] | None = None
    states: list[str] | None = None


class GetPreviousDagRun(Request, frozen=True, kw_only=True):
    """Get the run before a date."""

    reply = PreviousDagRunResult
    dag_id: str
    logical_date: AwareDatetime
    state: str | None = None


class GetPrevSuccessfulDagRun(Request, frozen=True, kw_only=True):
    """Get the last successful run."""

    reply = PrevSuccessfulDagRunResult
    ti_id: UUID


class TriggerDagRun(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Start a Dag run."""

    reply = OKResponse
    logical_date: AwareDatetime | None = None
    run_after: AwareDatetime | None = None
    conf: dict[str, Any] | None = None
    reset_dag_run: bool | None = False
    partition_key: str | None = None
    note: str | None = None
    dag_id: str
    run_id: str


class UpdateDagRunNote(Request, frozen=True, kw_only=True):
    """Set the note of the task's Dag run. An empty string removes it, and null leaves it unchanged."""

    since = "2026-10-30"
    reply = OKResponse
    ti_id: UUID
    note: str | None


class GetPreviousTI(Request, frozen=True, kw_only=True):
    """Get an earlier task instance."""

    reply = PreviousTIResult
    dag_id: str
    task_id: str
    logical_date: AwareDatetime | None = None
    map_index: int = -1
    state: TaskInstanceState | None = None


class GetTICount(Request, frozen=True, kw_only=True):
    """Count task instances."""

    reply = TICount
    dag_id: str
    map_index: int | None = None
    task_ids: list[str] | None = None
    task_group_id: str | None = None
    logical_dates: list[AwareDatetime] | None = None
    run_ids: list[str] | None = None
    states: list[str] | None = None


class GetTaskStates(Request, frozen=True, kw_only=True):
    """Get states of task instances."""

    reply = TaskStatesResult
    dag_id: str
    map_index: int | None = None
    task_ids: list[str] | None = None
    task_group_id: str | None = None
    logical_dates: list[AwareDatetime] | None = None
    run_ids: list[str] | None = None


class GetTaskBreadcrumbs(Request, frozen=True, kw_only=True):
    """Get the breadcrumbs of the task instances in a Dag run."""

    reply = TaskBreadcrumbsResult
    dag_id: str
    run_id: str


class GetTaskRescheduleStartDate(Request, frozen=True, kw_only=True):
    """Get the start date of the first reschedule."""

    reply = TaskRescheduleStartDate
    ti_id: UUID
    try_number: int = 1


class SkipDownstreamTasks(Request, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Skip downstream tasks, each a task id or ``[task_id, map_index]``."""

    tasks: list[str | tuple[str, int]]


class SetExecutionTimeout(Request, frozen=True, kw_only=True):
    """Set a positive execution timeout, after which the supervisor terminates the task."""

    since = "2026-10-30"
    timeout_seconds: float


class SetRenderedFields(Request, frozen=True, kw_only=True):
    """Set the task's rendered fields."""

    rendered_fields: dict[str, Json]


class SetRenderedMapIndex(Request, frozen=True, kw_only=True):
    """Set the label that the UI shows instead of the map index."""

    rendered_map_index: str


# Assets


class _NamedAsset(Request, frozen=True, kw_only=True):
    name: str


class _LocatedAsset(Request, frozen=True, kw_only=True):
    uri: str


class GetAssetByName(_NamedAsset, frozen=True, kw_only=True):
    """Get an asset by name."""

    reply = AssetResult


class GetAssetByUri(_LocatedAsset, frozen=True, kw_only=True):
    """Get an asset by exact URI."""

    reply = AssetResult


class GetAssetsByAlias(Request, frozen=True, kw_only=True):
    """Get the assets that an alias resolves to."""

    reply = AssetsByAliasResult
    alias_name: str


class _EventFilter(Request, frozen=True, kw_only=True):
    after: AwareDatetime | None = None
    before: AwareDatetime | None = None
    limit: int | None = None
    ascending: bool = True
    partition_key: Since34[str | None] = UNSET
    partition_key_regexp_pattern: Since34[str | None] = UNSET
    extra: Since34[dict[str, str] | None] = UNSET


class GetAssetEventByAsset(_EventFilter, frozen=True, kw_only=True):
    """Get an asset's events."""

    reply = AssetEventsResult
    name: str | None
    uri: str | None


class GetAssetEventByAssetAlias(_EventFilter, frozen=True, kw_only=True):
    """Get the events of an asset alias."""

    reply = AssetEventsResult
    alias_name: str


class ValidateInletsAndOutlets(Request, frozen=True, kw_only=True):
    """Get the task's inactive inlets and outlets."""

    reply = InactiveAssetsResult
    ti_id: UUID


# State stores


class _TaskStore(Request, frozen=True, kw_only=True):
    ti_id: UUID


class GetTaskStateStore(_TaskStore, frozen=True, kw_only=True):
    """Get a stored value of this task."""

    reply = TaskStateStoreResult
    key: str


class SetTaskStateStore(_TaskStore, frozen=True, kw_only=True):
    """Store a value for later attempts of this task."""

    reply = OKResponse
    key: str
    value: Json
    expires_at: AwareDatetime | None


class DeleteTaskStateStore(_TaskStore, frozen=True, kw_only=True):
    """Remove a stored value of this task."""

    reply = OKResponse
    key: str


class ClearTaskStateStore(_TaskStore, frozen=True, kw_only=True):
    """Remove all stored values of this task."""

    reply = OKResponse


class GetAssetStateStoreByName(_NamedAsset, frozen=True, kw_only=True):
    """Get a stored value of an asset."""

    reply = AssetStateStoreResult
    key: str


class GetAssetStateStoreByUri(_LocatedAsset, frozen=True, kw_only=True):
    """Get a stored value of an asset."""

    reply = AssetStateStoreResult
    key: str


class SetAssetStateStoreByName(_NamedAsset, frozen=True, kw_only=True):
    """Store a value for an asset."""

    reply = OKResponse
    key: str
    value: Json


class SetAssetStateStoreByUri(_LocatedAsset, frozen=True, kw_only=True):
    """Store a value for an asset."""

    reply = OKResponse
    key: str
    value: Json


class DeleteAssetStateStoreByName(_NamedAsset, frozen=True, kw_only=True):
    """Remove a stored value of an asset."""

    reply = OKResponse
    key: str


class DeleteAssetStateStoreByUri(_LocatedAsset, frozen=True, kw_only=True):
    """Remove a stored value of an asset."""

    reply = OKResponse
    key: str


class ClearAssetStateStoreByName(_NamedAsset, frozen=True, kw_only=True):
    """Remove all stored values of an asset."""

    reply = OKResponse


class ClearAssetStateStoreByUri(_LocatedAsset, frozen=True, kw_only=True):
    """Remove all stored values of an asset."""

    reply = OKResponse


# Human-in-the-loop


class CreateHITLDetailPayload(HITLRequestFields, Request, frozen=True, kw_only=True):
    """Create a human-in-the-loop (HITL) request."""

    reply = HITLDetailRequestResult


class UpdateHITLDetail(Request, frozen=True, kw_only=True):
    """Answer a HITL request. Airflow does not allow tasks to send this message."""

    reply = ErrorResponse
    ti_id: UUID
    chosen_options: list[str]
    params_input: dict[str, Any] | None = None


class GetHITLDetailResponse(Request, frozen=True, kw_only=True):
    """Get the answer to a HITL request. Airflow does not allow tasks to send this message."""

    reply = ErrorResponse
    ti_id: UUID


class ResendLoggingFD(Request, frozen=True, kw_only=True):
    """Request the log socket again. This is not supported over TCP."""

    reply = SentFDs
