"""Make the arguments of a HITL operator ordinary attributes, which a cluster policy can read and set."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from airflow.sdk import BaseOperator, XComArg

from airflow_handoff._request import policy as policies
from airflow_handoff.compat.structure import ParamsDict, is_being_configured
from airflow_handoff.hitl.policy_fields import COMMENT_MODES, FIELDS, ApprovalPolicy, CommentMode
from airflow_handoff.hitl.question_parts import FormField

if TYPE_CHECKING:
    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff.hitl.state import RequestState
#: The fields that the template field ``policy`` has as plain mappings instead of Handoff's classes.
_CONVERTED_FIELDS = ("groups", "escalation")
_MISSING = object()


@dataclass(frozen=True)
class PolicyArguments:
    """A task's policy. It is replaced instead of changed, because Airflow runs a shallow copy of the task.

    :param written: The fields as they were passed or set.
    :param templated: The template field ``policy``, which Airflow renders and Dag code may change in place.
    :param source: The values that *templated* last took from *written*.
    """

    written: Mapping[str, Any] = field(default_factory=dict)
    templated: dict[str, Any] = field(default_factory=dict)
    source: Mapping[str, Any] = field(default_factory=dict)

    def get_field(self, name: str) -> Any:
        """Return a field, which is rendered once the task runs, or ``None`` if it is not set."""
        is_unchanged = self.templated.get(name, _MISSING) is self.source.get(name, _MISSING)
        is_converted = name in _CONVERTED_FIELDS and name in self.templated and name in self.written
        if is_unchanged or is_converted:
            return self.written.get(name)
        return self.templated.get(name)

    def set_field(self, name: str, value: Any) -> PolicyArguments:
        """Return a copy with another value of a field. ``None`` removes it."""
        written = _omit_key(self.written, name)
        if value is not None:
            written[name] = value
        return PolicyArguments(written, _omit_key(self.templated, name), _omit_key(self.source, name))

    def update_templated(self) -> PolicyArguments:
        """Return a copy whose *templated* has the latest changes to *written*, even those made in place."""
        fields = policies.split_policy(self.written).fields
        if fields == self.source:
            return self
        changes = {name: value for name, value in fields.items() if self.source.get(name, _MISSING) != value}
        return replace(self, templated=self.templated | changes, source=fields)

    def build_policy(self, comment: object) -> policies.UnresolvedPolicy | None:
        """Return the policy, or ``None`` if the first answer decides."""
        templated = self.update_templated().templated
        rendered = {name: value for name, value in templated.items() if name in FIELDS}
        return policies.build_policy(self.written, comment, rendered)


def _omit_key(mapping: Mapping[str, Any], omitted: str) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if key != omitted}


def _is_own_attribute(task: BaseHITLOperator) -> bool:
    """Return whether an assignment is to a subclass's own attribute, which only has the name of an argument.

    It is if it happens while a subclass is being created or is running. A cluster policy runs in between.
    """
    return not type(task).__module__.startswith("airflow_handoff.") and not is_being_configured(task)


def _remember_value(task: BaseHITLOperator, name: str, value: object) -> None:
    """Keep a value that is being replaced. ``mock.patch.object`` expects ``del`` to restore it."""
    key = f"_replaced_{name}"
    vars(task)[key] = (value, vars(task).get(key))


def _recall_value(task: BaseHITLOperator, name: str) -> Any:
    key = f"_replaced_{name}"
    if vars(task).get(key) is None:
        raise AttributeError(f"{name!r} has not been assigned to task {task.task_id!r}.")
    value, vars(task)[key] = vars(task)[key]
    return value


class PolicyAttribute:
    """An attribute of an operator for one field of its policy."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._owner = owner
        self._name = name

    def __get__(self, task: BaseHITLOperator | None, owner: type | None = None) -> Any:
        if task is None:
            return self
        if self._name in vars(task):
            return vars(task)[self._name]
        inherited = getattr(super(self._owner, task), self._name, _MISSING)  # From a subclass's mixin.
        if inherited is not _MISSING:
            return inherited
        return task._policy_arguments.get_field(self._name)

    def __set__(self, task: BaseHITLOperator, value: Any) -> None:
        if self._name not in vars(task) and not _is_own_attribute(task):
            _remember_value(task, self._name, task._policy_arguments.get_field(self._name))
            task._policy_arguments = task._policy_arguments.set_field(self._name, value)
            if is_being_configured(task):  # As Airflow does for template fields.
                XComArg.apply_upstream_relationship(task, task._policy_arguments.update_templated().templated)
        elif value is task._policy_arguments.written.get(self._name):
            vars(task).pop(self._name, None)  # The subclass keeps an argument that it has passed on.
        else:
            vars(task)[self._name] = value

    def __delete__(self, task: BaseHITLOperator) -> None:
        if vars(task).pop(self._name, _MISSING) is _MISSING:
            task._store_argument(self._name, _recall_value(task, self._name))


class TemplatedPolicyAttribute:
    """The attribute ``policy``."""

    def __get__(self, task: BaseHITLOperator | None, owner: type | None = None) -> Any:
        if task is None:
            return self
        if "policy" in vars(task):
            return vars(task)["policy"]
        task._policy_arguments = task._policy_arguments.update_templated()
        return task._policy_arguments.templated

    def __set__(self, task: BaseHITLOperator, value: Any) -> None:
        affected = {name: vars(task).get(name) for name in ("_policy_arguments", "comment", "comment_mode")}
        _remember_value(task, "policy", affected)
        if isinstance(value, Mapping):  # Airflow assigns the rendered fields.
            task._policy_arguments = replace(task._policy_arguments.update_templated(), templated=dict(value))
        elif not isinstance(value, ApprovalPolicy) and _is_own_attribute(task):
            vars(task)["policy"] = value
        elif value is not None:
            for name, field_value in policies.merge_policy(value, {}).items():
                task._policy_arguments = task._policy_arguments.set_field(name, field_value)
            if value.comment is not None:
                task._set_comment(value.comment)
            if is_being_configured(task):
                XComArg.apply_upstream_relationship(task, task.policy)

    def __delete__(self, task: BaseHITLOperator) -> None:
        if vars(task).pop("policy", _MISSING) is _MISSING:
            vars(task).update(_recall_value(task, "policy"))


class AttachmentsAttribute:
    """The attribute ``attachments``. A list is meant for another operator, such as Slack's."""

    def __get__(self, task: BaseHITLOperator | None, owner: type | None = None) -> Any:
        return None if task is None else vars(task).get("attachments")

    def __set__(self, task: BaseHITLOperator, value: Any) -> None:
        is_unused = vars(task).get("attachments") is None
        if is_unused and not _is_own_attribute(task) and not isinstance(value, list):
            task._has_attachments = True
        vars(task)["attachments"] = value

    def __delete__(self, task: BaseHITLOperator) -> None:
        vars(task).pop("attachments", None)


def pass_attachments(task: BaseHITLOperator, attachments: object, default_args: Mapping[str, Any]) -> None:
    """Store the argument ``attachments``, unless it is a list from ``default_args``."""
    default_value = default_args.get("attachments")
    is_for_another_operator = isinstance(default_value, list) and default_value == attachments
    if attachments is not None and not is_for_another_operator:
        task.attachments = attachments
        task._has_attachments = True


@dataclass(frozen=True, kw_only=True)
class Execution:
    """The state that cannot be passed as arguments, because subclasses override the standard signatures.

    :param empty_arguments: The restrictions that have rendered as ``None`` or are undefined.
    :param constructed_users: For an instance of a mapped task, its lists of users before they were rendered.
    :param enforced_arguments: The rendered values from ``set_argument``.
    :param min_approvals: A cluster policy's quorum, if a mapped subclass keeps one that may be higher.
    :param resumed_state: The state from the resume kwargs, or that of a recovered answer.
    :param replayed_arguments: The arguments of the runner that has recovered that answer, or seen a timer.
    :param skips_tasks: Whether a decision skips tasks. It does not if a subclass bypasses
        ``execute_complete`` of the approval or branch class, as with the standard operators.
    :param is_resumed: Whether the task has waited before, possibly as the standard provider's operator.
    :param records: The XComs about the decision, if any, which are pushed with the keys of the result.
    """

    empty_arguments: frozenset[str] = frozenset()
    constructed_users: Mapping[str, object] | None = None
    enforced_arguments: Mapping[str, object] | None = None
    min_approvals: int | None = None
    resumed_state: RequestState | None = None
    replayed_arguments: RequestArguments | None = None
    skips_tasks: bool = False
    is_resumed: bool = False
    records: Mapping[str, object] = field(default_factory=dict)


class BaseHITLOperator(BaseOperator):
    """The attributes in which ``HITLOperator`` keeps its policy, comment mode and attachments."""

    form: dict[str, FormField]
    params: ParamsDict
    _execution = Execution()
    _policy_arguments = PolicyArguments()
    #: The templated fields of the policy. Assigning an ``ApprovalPolicy`` sets each field that it has.
    policy = TemplatedPolicyAttribute()
    required_approvals = PolicyAttribute()
    required_rejections = PolicyAttribute()
    groups = PolicyAttribute()
    allow_self_approval = PolicyAttribute()
    allow_delegation = PolicyAttribute()
    distinct_from = PolicyAttribute()
    resolver = PolicyAttribute()
    approve_if = PolicyAttribute()
    remind_after = PolicyAttribute()
    remind_every = PolicyAttribute()
    escalation = PolicyAttribute()
    business_hours = PolicyAttribute()
    supersede = PolicyAttribute()
    on_timeout = PolicyAttribute()
    on_reject = PolicyAttribute()
    revise = PolicyAttribute()
    max_rounds = PolicyAttribute()
    reminder_notifiers = PolicyAttribute()
    answered_notifiers = PolicyAttribute()
    escalated_notifiers = PolicyAttribute()
    timeout_notifiers = PolicyAttribute()
    cancelled_notifiers = PolicyAttribute()
    event_notifiers = PolicyAttribute()
    attachments = AttachmentsAttribute()
    #: Whether ``attachments`` is the argument. A subclass may use this name for something else.
    _has_attachments = False

    def _set_comment(self, mode: bool | CommentMode | None) -> None:
        #: Whether the Airflow UI shows a comment field. A cluster policy can also assign a mode.
        self.comment = bool(mode)
        #: When a comment is required.
        self.comment_mode = mode if isinstance(mode, str) else None

    def _store_argument(self, name: str, value: Any) -> None:
        """Store an argument as the constructor does, even if a subclass has an attribute of that name."""
        if name in FIELDS and name != "comment":
            self._policy_arguments = self._policy_arguments.set_field(name, value)
        elif name == "attachments":
            if not isinstance(value, list):  # A list is meant for another operator.
                self.attachments = value
                self._has_attachments = True
        else:
            setattr(self, name, value)

    def _get_comment_mode(self) -> str | None:
        assigned_mode: object = self.comment
        if isinstance(assigned_mode, str) and assigned_mode in COMMENT_MODES:
            return assigned_mode
        return None if self.comment is False else self.comment_mode

    def _build_policy(self) -> policies.UnresolvedPolicy | None:
        """Return the policy as it is now, or ``None`` if the first answer decides."""
        return self._policy_arguments.build_policy(self._get_comment_mode())

    def _update_execution(self, **changes: Any) -> None:
        self._execution = replace(self._execution, **changes)
