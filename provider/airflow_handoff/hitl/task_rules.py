"""The record of a task's arguments from which the API server guards the task and predicts its routing."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from airflow_handoff._schema import formats

#: The serialized field of a plain task, or the key in the ``default_args`` of a mapped one.
RECORD_FIELD = "_handoff_rules"
#: The arguments that say what an answer does to the downstream tasks.
ROUTING_ARGUMENTS = (
    "fail_on_reject",
    "ignore_downstream_trigger_rules",
    "on_reject",
    "options_mapping",
    "reject_policy",
)
#: With these trigger rules, a task can run although the path through an approval was skipped.
JOIN_RULES = ("none_failed", "none_failed_min_one_success", "one_success")
_QUORUM_ARGUMENTS = ("required_approvals", "required_rejections", "groups")
#: The arguments from which :func:`build_task_rules` builds a record.
RECORDED_ARGUMENTS = (
    *ROUTING_ARGUMENTS,
    *_QUORUM_ARGUMENTS,
    "allow_self_approval",
    "approval_key",
    "distinct_from",
    "options",
    "payload_schema",
)


class ExpandedKeys(msgspec.Struct, frozen=True):
    """The keys of expanded dictionaries in their order, which a database does not keep.

    :param dictionaries: For each one, the task that expands over it, and its keys as text.
    """

    version: int
    dictionaries: tuple[tuple[str, tuple[str, ...]], ...]

    def list_keys(self, task_id: str) -> list[tuple[str, ...]]:
        """Return the keys of each dictionary that a task expands over."""
        return [keys for name, keys in self.dictionaries if name == task_id]


class Senders(msgspec.Struct, frozen=True):
    """The users who may answer a callback.

    :param manual: Whether any user may.
    :param assignees: The ID and the name of each assignee. Without any, every user may.
    """

    manual: bool
    assignees: tuple[tuple[str, str], ...] = ()


class TaskRules(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The effective arguments of a HITL task, as far as the API server needs them.

    :param kind: The kind of request. ``None`` if a task that was stored before 0.8 does not reveal it.
    :param branch_tasks: The tasks that each name of a branch means, except for the ID of a direct downstream
        task. ``None`` if the task has no branches, or was stored before 0.8.
    :param item_order: A digest of the literal lists of a mapped task and its downstream tasks. Nothing reads
        it. Airflow sorts strings to compare Dags, and would otherwise store no version if they move.
    :param expanded_keys: The dictionaries of the same tasks. 0.8.0 and earlier did not record them.
    :param unstopped_tasks: The tasks that would run for a rejected item, so that a rejection fails.
    :param intended_joins: The downstream tasks that silence the finding ``runs-after-rejection``.
    :param explained_joins: The downstream tasks whose trigger rule may be there for a reason that the
        serialized Dag does not show: ``default_args``, ``skip_if`` or a short circuit.
    :param reports: The direct downstream tasks that report its outcome, and that a rejection does not skip.
    :param aligned_tasks: The mapped tasks outside its group that have its map indexes in every run.
    :param runs_rejected_items: Whether it silences the finding ``runs-for-rejected-items``.
    :param counted_tasks: The approvals that a summary names. Without any, it counts its parents.
    :param keeps_totals: Whether the task silences ``uncorrected-input``, so that no total needs confirming.
    :param may_have_quorum: Whether one vote may not be enough.
    :param has_choice: Whether there are known to be several options.
    :param payload_schema: The literal schema of a callback, as JSON.
    :param senders: Who may answer a callback before it waits, or ``None`` if only the running task knows.
    :param unknown: The arguments that only the running task knows. Their fields have the template, if any.
    """

    version: int
    kind: str | None = None
    branch_tasks: tuple[tuple[str, tuple[str, ...]], ...] | None = None
    item_order: str | None = None
    expanded_keys: ExpandedKeys | None = None
    unstopped_tasks: tuple[str, ...] = msgspec.field(default=(), name="unprotected_tasks")
    intended_joins: tuple[str, ...] = ()
    explained_joins: tuple[str, ...] = ()
    reports: tuple[str, ...] = ()
    aligned_tasks: tuple[str, ...] = ()
    runs_rejected_items: bool = False
    counted_tasks: tuple[str, ...] = ()
    keeps_totals: bool = False
    approval_key: str | None = None
    fail_on_reject: bool = False
    ignore_downstream_trigger_rules: bool = False
    on_reject: str | None = None
    options_mapping: tuple[tuple[str, str], ...] = ()
    reject_policy: str | None = None
    allow_self_approval: bool = True
    distinct_from: tuple[str, ...] = ()
    may_have_quorum: bool = False
    has_choice: bool = False
    payload_schema: str | None = None
    senders: Senders | None = None
    unknown: tuple[str, ...] = ()

    @property
    def is_routing_known(self) -> bool:
        """Whether the record says what each answer does."""
        return set(ROUTING_ARGUMENTS).isdisjoint(self.unknown)

    def serialize(self) -> str:
        """Return JSON text, because Airflow cannot deserialize a dictionary in a custom field."""
        return json.dumps(msgspec.to_builtins(self))

    @classmethod
    def parse(cls, text: str) -> TaskRules:
        """Read a record.

        :raises FormatTooNew: If a later release wrote it.
        """
        record = json.loads(text)
        formats.TASK_RULES.check_version(record)
        if isinstance(record, Mapping):
            formats.EXPANDED_KEYS.check_version(record.get("expanded_keys"))
        return msgspec.convert(record, cls)


def build_task_rules(values: Mapping[str, Any], unknown: Iterable[str] = ()) -> TaskRules:
    """Build a record from arguments, which may be invalid if a cluster policy has set them."""
    unknown_names = set(unknown).intersection(RECORDED_ARGUMENTS)
    options_mapping = values.get("options_mapping")
    branches = options_mapping.items() if isinstance(options_mapping, Mapping) else ()
    schema = values.get("payload_schema")
    has_schema = schema and isinstance(schema, dict) and "payload_schema" not in unknown_names
    return TaskRules(
        version=formats.TASK_RULES.version,
        approval_key=_keep_text(values.get("approval_key")),
        fail_on_reject=bool(values.get("fail_on_reject")),
        ignore_downstream_trigger_rules=bool(values.get("ignore_downstream_trigger_rules")),
        on_reject=_keep_text(values.get("on_reject")),
        options_mapping=tuple(sorted((str(key), name) for key, name in branches if isinstance(name, str))),
        reject_policy=_keep_text(values.get("reject_policy"), default="any"),
        allow_self_approval=values.get("allow_self_approval") is not False,
        distinct_from=tuple(sorted(set(filter(_keep_text, _list_items(values.get("distinct_from")))))),
        may_have_quorum=any(name in unknown_names or values.get(name) for name in _QUORUM_ARGUMENTS),
        has_choice=len(_list_items(values.get("options"))) > 1,
        payload_schema=json.dumps(schema, skipkeys=True, default=lambda _: None) if has_schema else None,
        unknown=tuple(sorted(unknown_names)),
    )


def _keep_text(value: object, default: str = "") -> str | None:
    """Return a value if it is text other than the default, which the record omits."""
    return value if isinstance(value, str) and value != default else None


def _list_items(value: object) -> list[Any]:
    return list(value) if isinstance(value, list | tuple | set | frozenset) else [value]
