"""Checks of the metadata database, which tasks cannot read."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta

from airflow_handoff._airflow import accounts
from airflow_handoff._store import dags, history, users
from airflow_handoff.compat.policies import has_cluster_policy
from airflow_handoff.doctor.finding import DoctorFinding

#: A run starts shortly before its first audit log entry, which may be the first of a new deployment.
_FIRST_ENTRY_DELAY = timedelta(hours=1)
_MARK_SUCCESS_PERMISSIONS = {("can_edit", "Task Instances"), ("can_edit", "Variables")}
#: The checks that need the database, by finding.
_DATABASE_CHECKS = (
    "audit-log-short, registration-role, inbox-hidden, nobody-left, nobody-told, unreadable-variable, "
    "policy-not-applied and the queries of feature-broken"
)


def is_readable() -> bool:
    """Return whether this process can read the metadata database."""
    try:
        history.read_oldest_entry_time()
    except Exception:
        return False
    return True


def check_access() -> Iterator[DoctorFinding]:
    """List the checks that cannot run in this process."""
    if not is_readable():
        message = f"this process cannot read the database, so these checks did not run: {_DATABASE_CHECKS}"
        advice = "open /handoff/v1/health on the API server as an Admin"
        yield DoctorFinding("not-checked", "warning", "metadata database", message, advice)


def check_audit_log() -> Iterator[DoctorFinding]:
    """Report an audit log that was cleaned while a run with a request is still open."""
    try:
        run = history.read_oldest_open_run()
        first_entry_at = history.read_oldest_entry_time()
    except Exception:
        return  # check_access reports this.
    if run is None or first_entry_at is None:
        return
    dag_id, run_id, started_at = run
    if first_entry_at <= started_at + _FIRST_ENTRY_DELAY:
        return
    message = (
        f"it starts on {first_entry_at:%Y-%m-%d %H:%M}, but run {run_id} of {dag_id} has been open "
        f"since {started_at:%Y-%m-%d %H:%M}, so a retry can lose its votes"
    )
    advice = "retain the log table for longer than any run stays open"
    yield DoctorFinding("audit-log-short", "warning", "audit log", message, advice)


def check_registration_role() -> Iterator[DoctorFinding]:
    """Report that every new user gets a role that may mark approvals as successful."""
    try:
        role = accounts.get_registration_role()
        permissions = users.read_role_permissions(role) if role else set()
    except Exception:
        return  # check_access reports this.
    if permissions >= _MARK_SUCCESS_PERMISSIONS:
        message = "every new user gets this role, which may mark any approval as successful"
        advice = "set AUTH_USER_REGISTRATION_ROLE to a role that cannot edit Variables, such as User"
        yield DoctorFinding("registration-role", "warning", f"role {role}", message, advice)


def check_program_approvals() -> Iterator[DoctorFinding]:
    """List the approvals that a program asks for by itself, if there is a cluster policy."""
    if not has_cluster_policy() or not is_readable():
        return
    for dag_id in dags.list_native_dag_ids():
        for task_id, task in dags.read_serialized_tasks(dag_id).items():
            if task.get("_handoff_approval"):
                message = "the program asks for this approval by itself, so no cluster policy applies to it"
                advice = "use ApprovalWith or ApproveValue in Go, and approval_with or approve_value in Rust"
                yield DoctorFinding("policy-not-applied", "warning", f"{dag_id}.{task_id}", message, advice)
