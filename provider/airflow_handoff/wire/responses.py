"""Every message that a task can receive, one class per ``type``."""

from __future__ import annotations

from typing import Any

from airflow_handoff.wire.values import (
    AssetEventResponse,
    AssetProfile,
    AssetResponse,
    AwareDatetime,
    BundleInfo,
    ConnectionResponse,
    DagRun,
    DagRunState,
    ErrorType,
    HITLRequestFields,
    Json,
    PreviousTIResponse,
    Response,
    TaskInstance,
    TIRunContext,
    VariableResponse,
)


class StartupDetails(Response, frozen=True, kw_only=True):
    """The first message of every run, which the supervisor sends without a request."""

    ti: TaskInstance
    dag_rel_path: str
    bundle_info: BundleInfo
    start_date: AwareDatetime
    ti_context: TIRunContext
    sentry_integration: str


class ErrorResponse(Response, frozen=True, kw_only=True):
    """The reason that a request failed."""

    error: ErrorType = "GENERIC_ERROR"
    detail: dict[str, Any] | None = None


class OKResponse(Response, frozen=True, kw_only=True):
    """Whether a request succeeded."""

    ok: bool


class XComResult(Response, frozen=True, kw_only=True):
    """One XCom."""

    key: str
    value: Json | None


class XComCountResponse(Response, frozen=True, kw_only=True):
    """The number of mapped task instances that pushed a key."""

    len: int


class XComSequenceIndexResult(Response, frozen=True, kw_only=True):
    """One item of a mapped task's XComs."""

    root: Json


class XComSequenceSliceResult(Response, frozen=True, kw_only=True):
    """A slice of a mapped task's XComs."""

    root: list[Json]


class VariableResult(VariableResponse, Response, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A variable."""


class VariableKeysResult(Response, frozen=True, kw_only=True):
    """Names of variables."""

    keys: list[str]
    total_entries: int


class ConnectionResult(ConnectionResponse, Response, frozen=True, kw_only=True):
    """A connection."""


class DagResult(Response, frozen=True, kw_only=True):
    """A Dag."""

    dag_id: str
    is_paused: bool
    bundle_name: str | None
    bundle_version: str | None
    relative_fileloc: str | None
    owners: str | None
    tags: list[str]
    next_dagrun: AwareDatetime | None


class DagRunResult(DagRun, Response, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A Dag run."""

    clear_number: int | None = 0  # type: ignore[assignment]  # the schema widens it here only


class DagRunStateResult(Response, frozen=True, kw_only=True):
    """A Dag run's state."""

    state: DagRunState


class DRCount(Response, frozen=True, kw_only=True):
    """A number of Dag runs."""

    count: int


class PreviousDagRunResult(Response, frozen=True, kw_only=True):
    """The last Dag run before a date, if any."""

    dag_run: DagRun | None = None


class PrevSuccessfulDagRunResult(Response, frozen=True, kw_only=True):
    """The last successful Dag run, if any."""

    data_interval_start: AwareDatetime | None = None
    data_interval_end: AwareDatetime | None = None
    start_date: AwareDatetime | None = None
    end_date: AwareDatetime | None = None


class PreviousTIResult(Response, frozen=True, kw_only=True):
    """The previous task instance, if any."""

    task_instance: PreviousTIResponse | None = None


class TICount(Response, frozen=True, kw_only=True):
    """A number of task instances."""

    count: int


class TaskStatesResult(Response, frozen=True, kw_only=True):
    """States of task instances, by run and task."""

    task_states: dict[str, Any]


class TaskBreadcrumbsResult(Response, frozen=True, kw_only=True):
    """The breadcrumbs of the task instances in a Dag run."""

    breadcrumbs: list[dict[str, Any]]


class TaskRescheduleStartDate(Response, frozen=True, kw_only=True):
    """The start date of the first reschedule, if any."""

    start_date: AwareDatetime | None


class AssetResult(AssetResponse, Response, frozen=True, kw_only=True):
    """A registered asset."""


class AssetsByAliasResult(Response, frozen=True, kw_only=True):
    """The assets that an alias resolves to."""

    assets: list[AssetResult]


class AssetEventsResult(Response, frozen=True, kw_only=True):
    """Asset events."""

    asset_events: list[AssetEventResponse]


class InactiveAssetsResult(Response, frozen=True, kw_only=True):
    """Inlets and outlets that are inactive."""

    inactive_assets: list[AssetProfile] | None = None


class TaskStateStoreResult(Response, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A stored value of a task."""

    value: Json | None


class AssetStateStoreResult(Response, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A stored value of an asset."""

    value: Json | None


class HITLDetailRequestResult(HITLRequestFields, Response, frozen=True, kw_only=True):
    """The HITL request as Airflow stored it."""


class SentFDs(Response, frozen=True, kw_only=True):
    """File descriptors sent with this message. This is not supported over TCP."""

    fds: list[int]
