"""Decide whether a request can finish with the standard provider's operators, and convert it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import Param

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import answers, dags
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord
from airflow_handoff.compat.params import list_inherited_params
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.guards.graph import find_branch_tasks
from airflow_handoff.hitl.guards.stored_rules import merge_serialized_fields, read_task_rules
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import FormField, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.task_rules import TaskRules
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff
from airflow_handoff.server.services.users import identity

_UUID = re.compile(r"[0-9a-f-]{36}")
_ANSWER_OR_CLEAR = "Answer it first, or clear it after the switch."
_ANSWER_OR_REWRITE = "Answer it first, or change that in the Dag and clear it after the switch."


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
        yield f"it has a policy. {_ANSWER_OR_REWRITE}"
    if state.callback is not None or (record.operator or "").startswith("@"):
        yield f"the standard provider has no {record.operator}. Answer it first."
    form = state.question.form
    if required_names := [name for name, field in form.items() if not field.has_default]:
        yield f"the standard provider needs a default for {', '.join(required_names)}. {_ANSWER_OR_REWRITE}"
    if task := dags.read_serialized_tasks(record.dag_id, record.dag_version_id).get(record.task_id):
        yield from _find_dag_problems(merge_serialized_fields(task), dags.read_task(record.ti_id), state)


def _find_dag_problems(fields: Mapping[str, Any], task: Any, state: RequestState) -> Iterator[str]:
    """Find the arguments that both providers accept, but that only Handoff can use.

    :param fields: The serialized fields of *task*.
    """
    form = state.question.form
    if "{{" in str(fields.get("options")):
        yield f"the standard provider does not render its options. {_ANSWER_OR_REWRITE}"
    if names := [name for name, field in form.items() if _has_typed_template(task, field)]:
        yield f"the standard provider does not render the default of {', '.join(names)}. {_ANSWER_OR_REWRITE}"
    if state.kind == "branch" and (names := _list_relative_branches(fields, task, state)):
        yield f"the standard provider needs the full IDs of {', '.join(names)}. {_ANSWER_OR_REWRITE}"
    if missing_names := [name for name in list_inherited_params(task.dag) if name not in form]:
        listed = ", ".join(missing_names)
        yield f"the standard provider expects the Dag's params in the form ({listed}). {_ANSWER_OR_CLEAR}"


def _has_typed_template(task: Any, field: FormField) -> bool:
    """Return whether the default of a field is a template, whose own text does not fit the schema."""
    # The operators remove such a param. A mapped task or a subclass can add other fields when it runs.
    if field.name in task.params or task.is_mapped or not hasattr(standard, task.task_type):
        return False
    return Param("{{ template }}", schema=dict(field.schema)).resolve(suppress_exception=True) is None


def _list_relative_branches(fields: Mapping[str, Any], task: Any, state: RequestState) -> list[str]:
    """Return the names that mean other tasks to the standard provider, which knows only full IDs."""
    task_rules = read_task_rules(fields)
    routing = TaskRules.parse(state.routing) if state.routing else task_rules
    mapping = dict(routing.options_mapping)
    groups = task.dag.task_group.get_task_group_dict()
    relative_names = []
    for name in (mapping.get(option, option) for option in state.question.options):
        task_ids = find_branch_tasks(task.task_id, task.downstream_task_ids, task_rules, name)
        standard_ids = {member.task_id for member in groups[name].iter_tasks()} if name in groups else {name}
        if not standard_ids.issuperset(task_ids):
            relative_names.append(name)
    return relative_names


def _serialize_form(state: RequestState) -> dict[str, Any]:
    """Return the form without Handoff's comment field, in the format of the installed standard provider."""
    params = {
        name: Param(field.value, description=field.description, schema=dict(field.schema))
        for name, field in state.question.form.items()
    }
    operator = standard.HITLOperator(task_id="form", subject="", options=["OK"], params=params)
    return dict(operator.serialized_params)


def _resolve_assignees(state: RequestState) -> list[Respondent]:
    """Return the assignees with the IDs of their accounts, because Airflow does not match names."""
    if not state.question.assigned_users:
        return []
    users = list_assignees_and_delegates(state, datetime.now(UTC))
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
    account = identity.find_account(user)
    return None if account is None else Respondent(id=account.get_id(), name=account.get_name())
