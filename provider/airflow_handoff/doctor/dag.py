"""A Dag that checks a deployment on which users have no shell."""

from __future__ import annotations

import logging
import pkgutil
from typing import Any

from airflow.sdk import DAG, task

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.compat.errors import AirflowFailException, AirflowSkipException
from airflow_handoff.doctor.finding import START_CHECK_REMEDY, DoctorFinding

__all__ = ["doctor_dag"]

log = logging.getLogger(__name__)

_LOG_LEVELS = {"ok": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}
_DESCRIPTION = """\
Checks this deployment for Handoff. The log of `check_worker` has the results.

The other tasks test the start check: the scheduler starts `must_not_start` although its approval was skipped,
and the API server must stop it. **These tasks are skipped in a healthy deployment.** Nobody is asked.
"""


def doctor_dag(dag_id: str = "handoff_doctor", **arguments: Any) -> DAG:
    """Return a Dag that runs the checks of ``handoff doctor`` on a worker, and tests the start check.

    :param arguments: Further arguments of ``DAG``, such as ``schedule`` or ``default_args={"queue": ...}``.
    """
    # The operators are in the same import layer as this package, so they are loaded by name.
    operator_class = pkgutil.resolve_name("airflow_handoff.operators.hitl:ApprovalOperator")
    with DAG(dag_id, **{"doc_md": _DESCRIPTION, "tags": ["handoff"], **arguments}) as dag:
        worker_check = task(retries=0)(check_worker)
        worker_check()
        items = task(list_items)()
        skipped_approval = operator_class.partial(task_id="skipped_approval", pre_execute=_skip_approval)
        approval_task = skipped_approval.expand(subject=items)
        # The success of list_items satisfies this trigger rule, so only the start check stops the task.
        probe = task(trigger_rule="none_failed_min_one_success", retries=0)(must_not_start)
        approval_task >> probe.expand(item=items)
    return dag


def check_worker(ti: Any = None) -> None:
    """Log the result of each check, and fail if there is an error."""
    from airflow_handoff.doctor import files
    from airflow_handoff.doctor.examination import run_all_checks

    findings = run_all_checks(progress=log.info)
    if not any(finding.check == "files-path" and finding.level == "error" for finding in findings):
        findings += files.check_read_back(ti)
    if not plugin_calls.is_start_check_enabled(ti):
        message = "the server that this worker calls does not run the start check"
        findings.append(DoctorFinding("guard-off", "error", "execution API", message, START_CHECK_REMEDY))
    for finding in findings:
        log.log(_LOG_LEVELS[finding.level], "%s", _format_finding(finding))
    if errors := [finding for finding in findings if finding.level == "error"]:
        raise AirflowFailException("\n".join(map(_format_finding, errors)))


def list_items() -> list[str]:
    """Return the one item of the approval."""
    return ["Test of the start check"]


def must_not_start(item: str) -> None:
    """Fail, because the start check should have skipped this task."""
    raise AirflowFailException(
        "This task started without its approval, so the API server that workers call does not check starts: "
        f"{START_CHECK_REMEDY}."
    )


def _skip_approval(context: object) -> None:
    raise AirflowSkipException("This approval only tests the start check.")


def _format_finding(finding: DoctorFinding) -> str:
    advice = f" -> {finding.advice}" if finding.advice else ""
    return f"{finding.check}  {finding.subject}: {finding.said}{advice}"
