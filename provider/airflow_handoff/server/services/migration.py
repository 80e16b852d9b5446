"""Decide whether a request can finish with the standard provider's operators, and convert it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any

from airflow.providers.standard.operators.hitl import HITLOperator as StandardOperator
from airflow.sdk import Param

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import answers, dags
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord
from airflow_handoff.compat.params import list_inherited_params
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff

_UUID = re.compile(r"[0-9a-f-]{36}")
_ANSWER_OR_CLEAR = "Answer it first, or clear it after the switch."


class NotMigratable(HandoffError):
    """Raised with the reason why a request would not finish without Handoff, and the remedy."""


def migrate_request(record: RequestRecord, *, is_dry_run: bool) -> bool:
    """Convert the request of an active task. Return false if it has none that depends on Handoff.

    :raises HandoffError: If it cannot be converted.
    """
    state = StoredRequest.from_record(record).state
    if state is None:
        if record.state == "running" and not record.non_python and is_handled_by_handoff(record):
            raise NotMigratable("its task is running. Run the command again when it waits or has finished.")
        return False
    if problem := next(_find_problems(record, state), None):
        raise NotMigratable(problem)
    converted = answers.StandardRequest(
        kwargs=RequestState.remove_from_kwargs(record.next_kwargs),
        params=_serialize_form(state),
        assignees=[user.model_dump() for user in _resolve_assignees(state)],
        defaults=state.defaults,
        deadline=state.deadline,
    )
    if not is_dry_run and not answers.convert_to_standard(record, converted):
        raise NotMigratable("the request has changed. Run the command again.")
    return True


def _find_problems(record: RequestRecord, state: RequestState) -> Iterator[str]:
    is_answered = record.row is not None and record.row.responded_at is not None
    if is_answered or record.state not in SUSPENDED_STATES:
        event = "a saved answer" if is_answered else "a timer"
        remedy = "Unpause the Dag, let the task run" if record.dag_paused else "Let it run"
        yield f"its task has yet to process {event}. {remedy}, and run the command again."
    if state.policy is not None and state.policy.model_copy(update={"first": ()}) != Rules():
        yield f"it has a policy. {_ANSWER_OR_CLEAR}"
    if state.callback is not None or (record.operator or "").startswith("@"):
        yield f"the standard provider has no {record.operator}. Answer it first."
    form = state.question.form
    if required_names := [name for name, field in form.items() if not field.has_default]:
        yield f"the standard provider needs a default for {', '.join(required_names)}. {_ANSWER_OR_CLEAR}"
    task = dags.read_serialized_tasks(record.dag_id, record.dag_version_id).get(record.task_id)
    if task is None:
        return
    if "{{" in str(task.get("options")):
        yield f"the standard provider does not render its options. {_ANSWER_OR_CLEAR}"
    dag_params = list_inherited_params(dags.read_task(record.ti_id).dag)
    if missing_names := [name for name in dag_params if name not in form]:
        names = ", ".join(missing_names)
        yield f"the standard provider expects the Dag's params in the form ({names}). {_ANSWER_OR_CLEAR}"


def _serialize_form(state: RequestState) -> dict[str, Any]:
    """Return the form without Handoff's comment field, in the format of the installed standard provider."""
    params = {
        name: Param(field.value, description=field.description, **field.schema)
        for name, field in state.question.form.items()
    }
    operator = StandardOperator(task_id="form", subject="", options=["OK"], params=params)
    return dict(operator.serialized_params)


def _resolve_assignees(state: RequestState) -> list[Respondent]:
    """Return the assignees with the IDs of their accounts, because Airflow does not match names."""
    if not state.question.assigned_users:
        return []
    users = list_assignees_and_delegates(state, datetime.now(timezone.utc))
    if apiserver.filter_known_users([user.id for user in users]) is None:  # It cannot list its users.
        names = [user.name for user in users if user.id == user.name and not _UUID.fullmatch(user.id)]
        if names and accounts.is_keycloak():
            raise NotMigratable(f"Airflow needs the Keycloak IDs of {', '.join(names)}. {_ANSWER_OR_CLEAR}")
        return list(users)
    found_accounts = {user: _find_account(user) for user in users}
    if not any(found_accounts.values()):
        names = [user.name for user in users]
        raise NotMigratable(f"no assignee has an active account ({', '.join(names)}). {_ANSWER_OR_CLEAR}")
    return [account or user for user, account in found_accounts.items()]


def _find_account(user: Respondent) -> Respondent | None:
    try:
        account = accounts.load_active_user(user.id, user.name)
    except accounts.AccountNotFound:
        return None
    return None if account is None else Respondent(id=account.get_id(), name=account.get_name())
