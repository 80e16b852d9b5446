"""The table of findings. ``docs/reference/findings.md`` is generated from it and from docstrings."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._checks import arguments, ignored_answers, joins, pulls, readers, wiring
from airflow_handoff._checks.tasks import Failure, Problems, RequestTask, read_running_request
from airflow_handoff._request import conditions
from airflow_handoff._request.errors import WiringError
from airflow_handoff._request.parsing import dagwarnings
from airflow_handoff.findings import is_finding_ignored

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.compat.structure import Operator

log = logging.getLogger(__name__)


class DagFinding(msgspec.Struct, frozen=True):
    """A probable mistake in a Dag.

    :param fails_task: Whether it fails a task, unless the Dag silences it.
    """

    name: str
    file: str
    dag_id: str
    task_id: str
    message: str
    remedy: str
    fails_task: bool = False

    def __str__(self) -> str:
        return f"{self.file}: {self.name}: {self.message} {self.remedy} [{self.dag_id}.{self.task_id}]"


class Check(msgspec.Struct, frozen=True):
    """One kind of finding. Its name never changes.

    :param check_request: Examines one request and its neighbors. A worker calls it too.
    :param check_dag: Examines the whole Dag.
    :param find_errors: Like *check_request*, for the problems that fail the task before it asks.
    """

    name: str
    remedy: str
    check_request: Callable[[RequestTask], Problems] | None = None
    check_dag: Callable[[CheckedDag], Problems] | None = None
    find_errors: Callable[[RequestTask], Problems] | None = None

    def build_findings(self, problems: Problems) -> Iterator[DagFinding]:
        """Yield a finding for each problem that its task does not silence."""
        for task, message in problems:
            if not is_finding_ignored(task, self.name):
                file = task.dag.fileloc if task.dag else ""
                fails_task = isinstance(message, Failure)
                yield DagFinding(
                    self.name, file, task.dag_id, task.task_id, str(message), self.remedy, fails_task
                )


def _build_warning_check(name: str) -> Check:
    """Return the check for a mistake that parsing also warns about."""
    warning = dagwarnings.WARNINGS[name]

    @functools.wraps(warning.describe)
    def check_request(request: RequestTask) -> Problems:
        # The standard provider skips the items of a mapped approval differently.
        if not warning.applies_to(request.task) or (warning.needs_mapped_task and request.is_standard):
            return
        if message := warning.describe(request.task, request.kind, request.arguments):
            fails_task = warning.list_failing_tasks(request.task, request.arguments)
            yield request.task, Failure(message) if fails_task else message

    return Check(name, warning.remedy, check_request)


CHECKS = (
    Check(
        "missing-output",
        "Pass its output, as in `pay(approve.output)`, or its task_id.",
        check_dag=wiring.find_missing_outputs,
    ),
    Check(
        "missing-edge",
        "Name a task that is upstream. Unlike an argument, a template or an f-string creates no edge.",
        pulls.find_unconnected_templates,
        pulls.find_templates_before_answers,
    ),
    Check(
        "nested-key",
        'Pass only the first key, as in `pay(entry.output["params_input"])`, and read the second there.',
        check_dag=pulls.find_key_chains,
    ),
    Check(
        "protects-nothing",
        "Put the tasks that need it downstream, as in `approve >> pay`.",
        check_dag=wiring.find_idle_approvals,
    ),
    Check(readers.FINDING, readers.REMEDY, find_errors=readers.find_unread_results),
    Check(
        "ignored-answer",
        "Pass its output to that task, or use HITLBranchOperator, or ApprovalOperator without "
        '`on_reject="continue"`.',
        ignored_answers.find_ignored_answers,
    ),
    Check(
        "never-asks",
        "Compare inside a task that returns a boolean, and pass its result to approve_if. Wrap a constant in "
        'a function, as in `approve_if=lambda _: ENV != "prod"`.',
        find_errors=wiring.find_constant_conditions,
    ),
    Check(
        "runs-after-rejection",
        "Give it the trigger rule all_success, with approve_if instead of a branch around the approval, or "
        "set fail_on_reject=True or ignore_downstream_trigger_rules=True on the approval. After a later "
        "branch, use none_failed_min_one_success. Give a report the trigger rule all_done. If it is meant "
        'to run as it is, call `ignore_findings(task, "runs-after-rejection")`.',
        check_dag=joins.find_joins_after_rejection,
    ),
    Check(
        "runs-before-answer",
        "Keep its default trigger rule, with approve_if instead of any branch, or use "
        "none_failed_min_one_success.",
        check_dag=joins.find_early_joins,
    ),
    Check(
        "runs-after-timeout",
        'Set `on_timeout="fail"` or `on_timeout="reject"`, or keep its default trigger rule.',
        check_dag=joins.find_joins_after_timeout,
    ),
    Check(
        "unchecked-trigger",
        "Set start_from_trigger=False.",
        wiring.find_triggered_children,
        wiring.find_triggered_descendants,
    ),
    Check(
        "inherited-timeout",
        "Set response_timeout if that is intended. Otherwise remove defaults, or set execution_timeout=None.",
        arguments.find_inherited_timeouts,
    ),
    Check(
        "standard-operator",
        "Import the operator from airflow_handoff.operators.hitl.",
        check_dag=arguments.find_ignored_rules,
    ),
    Check(
        "misspelled-default",
        "Correct the name.",
        check_dag=arguments.find_misspelled_defaults,
        find_errors=arguments.find_misspelled_restrictions,
    ),
    Check(
        "outlets-on-approval",
        "Import Handoff's operator, or move them to a downstream task.",
        check_dag=arguments.find_standard_outlets,
    ),
    Check(
        "ignored-attribute",
        "Pass it as an argument to `super().__init__()`.",
        arguments.find_replaced_attributes,
        find_errors=arguments.find_ignored_attributes,
    ),
    Check(
        "comma-in-assignee",
        'Pass a list, as in `assigned_users=["ada", "bob"]`.',
        arguments.find_joined_names,
    ),
    Check(
        "escalation-outside-groups",
        "Add the user to a group, which lets them answer from the start. If there is only one group, you can "
        "replace it with assigned_users and required_approvals instead.",
        arguments.find_escalations_outside_groups,
    ),
    Check("silent-reminder", "Add notifiers or reminder_notifiers.", arguments.find_silent_reminders),
    Check(
        "notifier-class",
        "Pass an instance, as in `RequestMail()`.",
        find_errors=arguments.find_notifier_classes,
    ),
    Check(
        "invalid-address",
        "Write it as in `ada@example.org`, with commas between addresses.",
        arguments.find_invalid_addresses,
    ),
    Check("uncalled-task", "Call it, as in `body=describe()`.", arguments.find_uncalled_arguments),
    Check("invalid-condition", conditions.SIGNATURE_REMEDY, arguments.find_invalid_condition),
    Check(
        "invalid-revise",
        "Give it the parameters (context, comment) or (context, comment, review).",
        find_errors=arguments.find_invalid_revise,
    ),
    Check(
        "invalid-argument",
        "Correct the task's arguments, or the cluster policy.",
        check_dag=arguments.find_invalid_arguments,
    ),
    *map(_build_warning_check, dagwarnings.WARNINGS),
)


def check_request(request: RequestTask) -> Iterator[DagFinding]:
    """Yield the findings that need only a request and its neighbors."""
    for check in CHECKS:
        if check.check_request:
            yield from check.build_findings(check.check_request(request))


def check_dag(dag: CheckedDag) -> list[DagFinding]:
    """Return all findings of a Dag."""
    findings: list[DagFinding] = []
    for check in CHECKS:
        if check.check_dag:
            findings += check.build_findings(check.check_dag(dag))
    for request in dag.requests:
        for error in find_errors(request):
            message = f"{error.message} The task will fail."
            findings.append(msgspec.structs.replace(error, message=message, fails_task=True))
        findings += check_request(request)
    return list(dict.fromkeys(findings))


def find_errors(request: RequestTask) -> Iterator[DagFinding]:
    """Yield the findings for which a request fails before it asks."""
    for check in CHECKS:
        if check.find_errors:
            yield from check.build_findings(check.find_errors(request))


def fail_for_errors(running_task: Operator, ti: Any) -> None:
    """Raise :class:`WiringError` if a request would not hold as its author has meant."""
    request = read_running_request(running_task)
    error = next(find_errors(request), None) if request else None
    if error and not continues_request(ti):
        raise WiringError(
            f"{error.message} {error.remedy} If this is intended, silence the finding {error.name!r} with "
            "ignore_findings."
        )


def continues_request(ti: Any) -> bool:
    """Return whether this is a retry of a request that has opened. That finishes, as it would have."""
    last = plugin_calls.fetch_last_opening(ti)
    return last is not None and last["try_number"] is not None and not last["is_cleared"]


def find_work_after_reject(running_task: Operator) -> str | None:
    """Return a task that would run after Reject in a ``HITLOperator``, although nothing reads the answer."""
    request = read_running_request(running_task)
    if request is None or is_finding_ignored(request.task, "ignored-answer"):
        return None
    return ignored_answers.find_unwanted_task(request)


def log_findings(running_task: Operator) -> None:
    """Write the findings of a request to its task's log. This never fails the task."""
    try:
        request = read_running_request(running_task)
        for finding in check_request(request) if request else ():
            log.warning("%s: %s %s", finding.name, finding.message, finding.remedy)
    except Exception:
        log.debug("Cannot check task %s.", running_task.task_id, exc_info=True)
