"""Recognize the optional features that a target does not implement, so that their cases do not fail it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property

from airflow_handoff.conformance.artifact import read_bundle_summary
from airflow_handoff.conformance.case import Case, load_cases
from airflow_handoff.conformance.runner import CaseResult, Target, run_case
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.exceptions import BundleError

#: The area of the cases for native Dags, and the case that only asks the target for its Dags.
_NATIVE_AREA = "dags"
_NATIVE_CASE = "dags/defines"
_NATIVE_REASON = "native Dags are optional, and the target defines none"


class OptionalFeatures:
    """
    Decides which failures only show that a target lacks an optional feature.

    :param required: The cases whose features the user expects, because they were selected by name or area, or
        because a manifest decides about them.
    """

    def __init__(self, target: Target, required: Sequence[Case], timeout_factor: float) -> None:
        self._target = target
        self._required_names = {case.name for case in required}
        self._timeout_factor = timeout_factor

    def excuse_optional_failure(self, result: CaseResult) -> CaseResult:
        """Return the result as ``absent`` if it failed only because of a missing optional feature."""
        if result.outcome != "failed":
            return result
        reason = self._describe_missing_feature(result)
        if reason is None:
            return result
        return replace(result, outcome="absent", problems=(reason,), lacks_task=False)

    def _describe_missing_feature(self, result: CaseResult) -> str | None:
        case = result.case
        lacks_task = result.lacks_task or self._is_missing_from_bundle(case.task)
        task_reason = f"the target does not have the optional task {case.task!r}"
        if case.optional and lacks_task:
            return task_reason
        if case.name in self._required_names:
            return None
        if case.area == _NATIVE_AREA:
            return None if self._defines_dags else _NATIVE_REASON
        if lacks_task and case.task not in self._mandatory_tasks:
            return task_reason
        return None

    def _is_missing_from_bundle(self, task: str) -> bool:
        return task in TASKS and bool(self._bundled_tasks) and task not in self._bundled_tasks

    @cached_property
    def _bundled_tasks(self) -> list[str]:
        if not self._target.bundle:
            return []
        try:
            return list(read_bundle_summary(self._target.bundle)["tasks"])
        except BundleError:  # The cases that inspect the bundle report this error.
            return []

    @cached_property
    def _mandatory_tasks(self) -> set[str]:
        return {case.task for case in load_cases() if case.tier == "MUST" and not case.optional}

    @cached_property
    def _defines_dags(self) -> bool:
        """Whether the target answers a parse request with a Dag or an import error."""
        parse_case = next(case for case in load_cases() if case.name == _NATIVE_CASE)
        result = run_case(parse_case.scale_timeouts(self._timeout_factor), self._target)
        requests = [body for record in result.records for body in record.requests if isinstance(body, dict)]
        return any(body.get("serialized_dags") or body.get("import_errors") for body in requests)
