"""Base classes and nested types for protocol messages."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, Any, ClassVar, Literal, TypeVar
from uuid import UUID

import msgspec
from msgspec import UNSET, Struct, UnsetType

#: Any JSON value. Binary data, extension types, NaN and non-string keys are invalid.
Json = Any
AwareDatetime = Annotated[datetime, msgspec.Meta(tz=True)]
_T = TypeVar("_T")
#: A field that is not nullable in the schema, but that some Airflow versions send as null.
OrNull = Annotated[_T | None, msgspec.Meta(extra={"null": "is the default"})]

TaskInstanceState = Literal[
    "removed", "scheduled", "queued", "running", "success", "restarting", "failed", "up_for_retry",
    "up_for_reschedule", "upstream_failed", "skipped", "deferred", "awaiting_input",
]  # fmt: skip
DagRunState = Literal["queued", "running", "success", "failed"]
DagRunType = Literal[
    "backfill", "scheduled", "manual", "operator_triggered", "asset_triggered", "asset_materialization"
]
ErrorType = Literal[
    "CONNECTION_NOT_FOUND", "VARIABLE_NOT_FOUND", "XCOM_NOT_FOUND", "ASSET_NOT_FOUND", "TASK_STORE_NOT_FOUND",
    "ASSET_STORE_NOT_FOUND", "DAGRUN_ALREADY_EXISTS", "PERMISSION_DENIED", "GENERIC_ERROR",
    "API_SERVER_ERROR",
]  # fmt: skip


#: A field added in schema 2026-10-30 (Airflow 3.4). Older versions do not send it and may not accept it.
Since34 = Annotated[_T | UnsetType, msgspec.Meta(extra_json_schema={"x-since": "2026-10-30"})]


class Message(Struct, frozen=True, kw_only=True):
    """Base class for messages and their nested types."""

    #: The supervisor schema version that introduced this type.
    since: ClassVar[str] = "2026-06-16"

    def to_body(self) -> dict[str, Any]:
        """Return the frame body, with ``type`` and every field that is set."""
        fields = ((name, getattr(self, name)) for name in self.__struct_fields__)
        body = {name: value for name, value in fields if value is not UNSET}
        if self.__struct_config__.tag is not None:
            body[self.__struct_config__.tag_field or "type"] = self.__struct_config__.tag
        return body


class Response(Message, frozen=True, kw_only=True, tag_field="type", tag=True):
    """A message that a task receives."""


class Request(Message, frozen=True, kw_only=True, tag_field="type", tag=True):
    """A message that a task sends."""

    #: The reply type on success, or ``None`` if the reply has an empty body.
    reply: ClassVar[type[Response] | None] = None


class TaskInstance(Message, frozen=True, kw_only=True):
    """The task instance to run."""

    id: UUID
    task_id: str
    dag_id: str
    run_id: str
    try_number: int
    dag_version_id: UUID
    map_index: int = -1
    hostname: str | None = None
    context_carrier: dict[str, Any] | None = None
    queue: str = "default"
    region_id: Since34[UUID | None] = UNSET
    region_index: Since34[int | None] = UNSET


class BundleInfo(Message, frozen=True, kw_only=True):
    """The Dag bundle that the task came from."""

    name: str
    version: str | None = None
    version_data: Since34[dict[str, Any] | None] = UNSET


class AssetReferenceAssetEventDagRun(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An asset referenced by an event."""

    name: str
    uri: str
    extra: dict[str, Json]


class AssetAliasReferenceAssetEventDagRun(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An asset alias referenced by an event."""

    name: str


class AssetEventDagRunReference(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An asset event that a Dag run consumed."""

    asset: AssetReferenceAssetEventDagRun
    extra: dict[str, Json]
    source_task_id: str | None
    source_dag_id: str | None
    source_run_id: str | None
    source_map_index: int | None
    source_aliases: list[AssetAliasReferenceAssetEventDagRun]
    timestamp: AwareDatetime
    partition_key: str | None = None


class DagRun(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A Dag run."""

    dag_id: str
    run_id: str
    logical_date: AwareDatetime | None
    data_interval_start: AwareDatetime | None
    data_interval_end: AwareDatetime | None
    run_after: AwareDatetime
    start_date: AwareDatetime | None
    end_date: AwareDatetime | None
    clear_number: int = 0
    run_type: DagRunType
    state: DagRunState
    conf: dict[str, Any] | None = None
    triggering_user_name: str | None = None
    consumed_asset_events: list[AssetEventDagRunReference]
    partition_key: str | None
    partition_date: AwareDatetime | None = None
    note: str | None = None
    team_name: str | None = None


class VariableResponse(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A variable included in the startup details."""

    key: str
    value: str | None


class ConnectionResponse(Message, frozen=True, kw_only=True):
    """A connection included in the startup details."""

    conn_id: str
    conn_type: str
    host: str | None
    schema: str | None
    login: str | None
    password: str | None
    port: int | None
    extra: str | None


class LoopContext(Message, frozen=True, kw_only=True):
    """The loop that contains the task, and its current iteration."""

    node_id: str
    index: int
    max_iterations: int
    terminal_task_id: str
    terminal_is_mapped: bool
    region_id: UUID
    trajectory: int
    forked_from_region_id: UUID | None = None
    resumes_from_index: int | None = None


class LoopDecisionPayload(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The decision to stop or continue a loop."""

    stop: bool
    reason: str | None = None


class LiteralArgBinding(Message, frozen=True, kw_only=True, tag_field="kind", tag="literal"):
    """A stub task argument with a literal value from the Dag file."""

    name: str
    value_schema: dict[str, Json] | None = None
    value: Json | None = None
    from_default: bool = False


class XComArgBinding(Message, frozen=True, kw_only=True, tag_field="kind", tag="xcom"):
    """A stub task argument that is the result of an upstream task."""

    name: str
    value_schema: dict[str, Json] | None = None
    task_id: str


class TIRunContext(Message, frozen=True, kw_only=True):
    """The context that the API server provides for this attempt."""

    dag_run: DagRun
    task_reschedule_count: int = 0
    max_tries: int
    variables: OrNull[list[VariableResponse]] = None
    connections: OrNull[list[ConnectionResponse]] = None
    next_method: str | None = None
    next_kwargs: dict[str, Any] | str | None = None
    xcom_keys_to_clear: OrNull[list[str]] = None
    should_retry: bool = False
    start_date: AwareDatetime | None = None
    arg_bindings: Since34[list[LiteralArgBinding | XComArgBinding] | None] = UNSET
    loop: Since34[LoopContext | None] = UNSET
    expanded_ti_count: Since34[int | None] = UNSET
    first_task_reschedule_start_date: Since34[AwareDatetime | None] = UNSET
    multi_team: Since34[bool] = UNSET


class AssetProfile(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An asset referenced by a task. ``type`` is the asset type, not a message type."""

    name: str | None = None
    uri: str | None = None
    type: str


class AssetResponse(Message, frozen=True, kw_only=True):
    """A registered asset."""

    name: str
    uri: str
    group: str
    extra: dict[str, Json] | None = None


class DagRunAssetReference(Message, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A Dag run that an asset event created."""

    run_id: str
    dag_id: str
    logical_date: AwareDatetime | None
    start_date: OrNull[AwareDatetime]
    end_date: AwareDatetime | None
    state: str
    data_interval_start: AwareDatetime | None
    data_interval_end: AwareDatetime | None
    partition_key: str | None


class AssetEventResponse(Message, frozen=True, kw_only=True):
    """An asset event."""

    id: int
    timestamp: AwareDatetime
    extra: dict[str, Json] | None = None
    asset: AssetResponse
    created_dagruns: list[DagRunAssetReference]
    source_task_id: str | None = None
    source_dag_id: str | None = None
    source_run_id: str | None = None
    source_map_index: int | None = None
    partition_key: str | None = None


class PreviousTIResponse(Message, frozen=True, kw_only=True):
    """An earlier task instance."""

    task_id: str
    dag_id: str
    run_id: str
    logical_date: AwareDatetime | None = None
    start_date: AwareDatetime | None = None
    end_date: AwareDatetime | None = None
    state: str | None = None
    try_number: int
    map_index: int | None = -1
    duration: float | None = None
    region_id: Since34[UUID | None] = UNSET
    region_index: Since34[int | None] = UNSET


class HITLUser(Message, frozen=True, kw_only=True):
    """A user who is allowed to answer a HITL request."""

    id: str
    name: str


class HITLRequestFields(Message, frozen=True, kw_only=True):
    """The fields of a HITL request."""

    ti_id: UUID
    options: list[str]
    subject: str
    body: str | None = None
    defaults: list[str] | None = None
    multiple: bool | None = False
    params: dict[str, Any] | None = None
    assigned_users: list[HITLUser] | None = None
