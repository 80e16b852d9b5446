"""The keyword arguments of the operators and decorators, for editors and type checkers.

Annotate the ``**kwargs`` of a subclass with them, as in ``**kwargs: Unpack[ApprovalArguments]``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict

if TYPE_CHECKING:
    from airflow.sdk import DAG, Context, TaskGroup
    from pydantic import BaseModel

    from airflow_handoff.hitl import annotations as types
    from airflow_handoff.hitl.business_hours import BusinessHours
    from airflow_handoff.hitl.policy import ApprovalPolicy, CommentMode, EscalationStep, Group, OnTimeout

#: ``Param`` objects or default values by name, or a Pydantic model or an instance of it.
Form: TypeAlias = "Mapping[str, Any] | type[BaseModel] | BaseModel"


class TaskArguments(TypedDict, total=False):
    """The arguments of Airflow's ``BaseOperator``, except ``params``."""

    task_id: str
    task_display_name: str | None
    dag: DAG | None
    task_group: TaskGroup | None
    default_args: dict[str, Any] | None
    owner: str
    email: str | Sequence[str] | None
    email_on_retry: bool
    email_on_failure: bool
    retries: int | None
    retry_delay: timedelta | float
    retry_exponential_backoff: float
    max_retry_delay: timedelta | float | None
    retry_policy: Any
    start_date: datetime | None
    end_date: datetime | None
    depends_on_past: bool
    ignore_first_depends_on_past: bool
    wait_for_past_depends_before_skipping: bool
    wait_for_downstream: bool
    priority_weight: int
    weight_rule: Any
    queue: str
    pool: str | None
    pool_slots: int
    sla: timedelta | None
    execution_timeout: timedelta | None
    on_execute_callback: Any
    on_failure_callback: Any
    on_success_callback: Any
    on_retry_callback: Any
    on_skipped_callback: Any
    pre_execute: Callable[[Context], None] | None
    post_execute: Callable[[Context, Any], None] | None
    trigger_rule: str
    resources: dict[str, Any] | None
    run_as_user: str | None
    map_index_template: str | None
    max_active_tis_per_dag: int | None
    max_active_tis_per_dagrun: int | None
    executor: str | None
    executor_config: dict[str, Any] | None
    do_xcom_push: bool
    multiple_outputs: bool
    inlets: Any
    outlets: Any
    doc: str | None
    doc_md: str | None
    doc_json: str | None
    doc_yaml: str | None
    doc_rst: str | None
    logger_name: str | None
    allow_nested_operators: bool
    render_template_as_native_obj: bool | None


class RequestOptions(TaskArguments, total=False):
    """The arguments of every kind of request."""

    assigned_users: types.Users | None
    response_timeout: types.Timeout | None
    approval_key: types.Text | None
    comment: bool | CommentMode | None
    signed_links: bool
    note_on_run: bool
    policy: ApprovalPolicy | None
    allow_self_approval: bool | None
    allow_delegation: bool | None
    distinct_from: types.Texts | None
    resolver: types.UserResolver | None
    approve_if: types.Condition | None
    remind_after: types.Duration | None
    remind_every: types.Duration | None
    escalation: EscalationStep | Sequence[EscalationStep] | None
    business_hours: BusinessHours | None
    on_timeout: OnTimeout | None
    notifiers: types.Notifiers | None
    reminder_notifiers: types.Notifiers | None
    answered_notifiers: types.Notifiers | None
    escalated_notifiers: types.Notifiers | None
    timeout_notifiers: types.Notifiers | None
    cancelled_notifiers: types.Notifiers | None
    event_notifiers: types.Notifiers | None


class CallbackArguments(RequestOptions, total=False):
    """The arguments that ``ExternalCallbackOperator`` passes on."""

    body: types.Text | None
    attachments: types.Attachments | None


class _QuestionArguments(CallbackArguments, total=False):
    subject: types.Text
    defaults: types.Texts | None
    params: Mapping[str, Any] | None


class ChoiceArguments(_QuestionArguments, total=False):
    """The arguments of ``HITLOperator`` and ``HITLEntryOperator``."""

    options: types.Texts
    multiple: bool


class ApprovalArguments(_QuestionArguments, total=False):
    """The arguments that ``ApprovalOperator`` passes on."""

    required_approvals: types.Count | None
    required_rejections: types.Count | None
    groups: Group | Sequence[Group] | Mapping[str, types.Count] | None
    supersede: bool | None
    on_reject: str | None
    revise: types.Revise | None
    max_rounds: types.Count | None


class ChoiceTaskArguments(ChoiceArguments, total=False):
    """The arguments of ``@task.hitl`` and ``@task.hitl_entry``."""

    form: Form | None


class BranchTaskArguments(ChoiceTaskArguments, total=False):
    """The arguments of ``@task.hitl_branch``."""

    options_mapping: dict[str, str] | None


class ApprovalTaskArguments(ApprovalArguments, total=False):
    """The arguments of ``@task.approval``."""

    form: Form | None
    edit: bool | str | Sequence[str]
    row_key: str | Sequence[str] | None
    allow_exclude: bool
    not_secret: str | Sequence[str] | None
    sum_columns: str | Sequence[str] | None
    sum_by: str | None
    markdown: bool
    ignore_downstream_trigger_rules: bool
    fail_on_reject: bool
    reject_policy: Literal["any", "majority", "all"]


class AskingTaskArguments(RequestOptions, total=False):
    """The arguments of ``@task.asking``."""

    subject: types.Text
    strict: bool | None


class OperatorArguments(TaskArguments, total=False):
    """All arguments of Airflow's ``BaseOperator``."""

    params: dict[str, Any] | None


class RuntimeTaskArguments(OperatorArguments, total=False):
    """The arguments of ``@task.runtime``."""

    runtime_kwargs: Mapping[str, Any] | None
