"""Combine the outcomes of several approvals into one decision."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Literal, Unpack, cast

from airflow.sdk import BaseOperator

from airflow_handoff._arguments import effective, enforcement, mapping, record
from airflow_handoff._outputs import outputs
from airflow_handoff._outputs.references import ResultReference
from airflow_handoff._request.parsing import arguments, dagchecks
from airflow_handoff.compat import standard
from airflow_handoff.compat.structure import add_partial_validation
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import task_rules

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._kinds.operators import SkippingTask
    from airflow_handoff.operators.keywords import OperatorArguments

Require = Literal["any", "all", "majority"]


class ApprovalSummaryOperator(BaseOperator, standard.SkipMixin):
    """Combine several approvals, such as the instances of a mapped ``ApprovalOperator``.

    The task waits for all approvals to finish. An individual rejection does not skip its downstream tasks.
    Inside a mapped task group, it counts only its own item of the group's approvals.

    :param of: The task IDs of the approvals. Defaults to all direct upstream tasks.
    :param require: ``"all"``, ``"majority"`` (more than half), ``"any"``, or the number that must be
        approved. Each approval counts at least once. One that is missing, skipped or unfinished is undecided,
        which does not count as approved. If there are no approvals, the outcome is a rejection.
    :param on_reject: ``"skip"`` the downstream tasks, or ``"fail"`` without retries.
    :returns: The counts ``approved``, ``rejected``, ``undecided`` and ``total``, and the ``outcome``.
    """

    inherits_from_skipmixin = _can_skip_downstream = True
    #: A template field by which the API server identifies summaries.
    _approval_summary = True
    template_fields: Sequence[str] = ("_approval_summary",)

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """Add the identifying template field."""
        super().__init_subclass__(**kwargs)
        if "_approval_summary" not in cls.template_fields:
            cls.template_fields = (*cls.template_fields, "_approval_summary")

    def __init__(
        self,
        *,
        of: str | Sequence[str] | None = None,
        require: Require | int = "all",
        on_reject: Literal["skip", "fail"] = "skip",
        **kwargs: Unpack[OperatorArguments],
    ) -> None:
        kwargs.setdefault("trigger_rule", "all_done")
        super().__init__(**kwargs)
        self.of = [of] if isinstance(of, str) else list(of or ())
        self._withholds_keys = outputs.is_turned_off(kwargs)
        self.require = require
        self.on_reject = on_reject
        enforcement.inherit_arguments(self)
        self._check_attributes()

    @classmethod
    def get_serialized_fields(cls) -> frozenset[str]:
        """Add the record of the task's rules, which the API server reads."""
        fields: frozenset[str] = super().get_serialized_fields()  # type: ignore[no-untyped-call]
        return fields | {task_rules.RECORD_FIELD}

    @property
    def _handoff_rules(self) -> str:
        return record.build_summary_record(self).serialize()

    @property
    def output(self) -> Any:
        """The counts, as an argument for other tasks. ``output["key"]`` is one of them."""
        return ResultReference(self)

    @classmethod
    def partial(cls, **kwargs: Any) -> Any:
        """Start dynamic task mapping."""
        partial_operator = super().partial(**kwargs)
        mapping.keep_default_args(cls, partial_operator.kwargs, kwargs.get("default_args"))
        attach_record = functools.partial(record.attach_record, build=record.build_summary_record)
        return add_partial_validation(partial_operator, lambda _mapped, _final: attach_record)

    def _check_attributes(self) -> None:
        require = self.require
        is_count = isinstance(require, int) and not isinstance(require, bool) and require > 0
        if not is_count and require not in ("any", "all", "majority"):
            raise InvalidQuestion(
                f'"require" must be "any", "all", "majority" or a number above 0, got {require!r}.'
            )
        if self.on_reject not in ("skip", "fail"):
            raise InvalidQuestion(f'"on_reject" must be "skip" or "fail", got {self.on_reject!r}.')

    def execute(self, context: Context) -> dict[str, Any]:
        """Count the approvals, and skip the downstream tasks if there are too few.

        :raises HumanRejected: If there are too few and ``on_reject`` is ``"fail"``.
        """
        from airflow_handoff._request.downstream import counting, skipping

        enforcement.assign_arguments(self, effective.get_enforced_arguments(self))
        # A cluster policy may have changed the attributes.
        self._check_attributes()
        self.of = arguments.to_string_list(self.of or ())
        ti = context["ti"]
        skipping.record_tasks_with_same_indexes(context)
        task_ids = [dagchecks.resolve_upstream_id(self, name) for name in self.of] or sorted(
            self.upstream_task_ids
        )
        counts = [counting.count_outcomes(ti, self, self.dag.get_task(name)) for name in task_ids]
        approved = sum(count.approved for count in counts)
        rejected = sum(count.rejected for count in counts)
        total = sum(count.total for count in counts)
        is_approved = total > 0 and approved >= self._count_needed_approvals(total)
        result = {
            "approved": approved,
            "rejected": rejected,
            "undecided": total - approved - rejected,
            "total": total,
            "outcome": "approved" if is_approved else "rejected",
        }
        self.log.info("%d of %d approved, %d rejected: %s.", approved, total, rejected, result["outcome"])
        outputs.push_keys(self, context, result, records={})
        if is_approved:
            return result
        from airflow_handoff._kinds import rejections

        rejections.withhold_asset_events(self)
        rejection = rejections.Rejection(
            cast("SkippingTask", self), context, is_set_to_fail=self.on_reject == "fail"
        )
        rejection.stop_work(result, self.task_id, f"With {approved} of {total} approved, the summary")
        return result

    def _count_needed_approvals(self, total: int) -> int:
        if isinstance(self.require, int):
            return self.require
        return {"any": 1, "majority": total // 2 + 1, "all": total}[self.require]
