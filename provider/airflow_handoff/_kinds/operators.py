"""What the kinds of request need of their operators, for type checking.

The operators import this package, so it cannot name them. Protocols would not do, because the same objects
are passed to functions that take a ``BaseOperator``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from airflow.sdk import BaseOperator
from pydantic import BaseModel

from airflow_handoff.hitl.question_parts import FormField
from airflow_handoff.hitl.state import RequestKind


class RequestTask(BaseOperator):
    """Any HITL operator."""

    kind: RequestKind
    subject: str
    options: Sequence[str]
    multiple: bool
    form: Mapping[str, FormField]
    approval_key: str | None
    assigned_users: Any
    params: Any
    hitl_summary_extra: dict[str, Any]
    process_trigger_event_error: Callable[[dict[str, Any]], None]
    validate_chosen_options: Callable[[list[str]], None]
    validate_params_input: Callable[[Mapping[str, Any]], None]


class SkippingTask(BaseOperator):
    """An approval or a summary."""

    skip: Callable[..., None]


class ApprovalTask(RequestTask, SkippingTask):
    """An ``ApprovalOperator``."""

    APPROVE: str
    fail_on_reject: bool


class BranchTask(RequestTask):
    """A ``HITLBranchOperator``."""

    options_mapping: Mapping[str, str]
    do_branch: Callable[[Any, Iterable[str]], object]


class CallbackTask(RequestTask):
    """An ``ExternalCallbackOperator``."""

    payload_schema: dict[str, Any]
    manual: bool
    on_fatal: str
    escalate_to: Any


class DecoratedTask(RequestTask):
    """The operator of a decorated function."""

    python_callable: Callable[..., Any]
    op_args: Sequence[Any]
    op_kwargs: Mapping[str, Any]


class FunctionTask(DecoratedTask):
    """The operator of a decorated function that asks one question."""

    form_model: type[BaseModel] | None


class EntryFunctionTask(FunctionTask):
    """The operator of ``@task.hitl_entry``."""

    OK: str


class ApprovalFunctionTask(FunctionTask, ApprovalTask):
    """The operator of ``@task.approval``."""
