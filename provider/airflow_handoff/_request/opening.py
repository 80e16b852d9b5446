"""Build the state of a new request from its arguments."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request import arguments, assignees, exclusions, policy, unanswerable, uploads
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff.compat import comms
from airflow_handoff.compat.params import inherited_names
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

#: Sentinel that replaces the policy if ``approve_if`` is true.
BY_RULE = Rules.model_construct()


def create_state(given: RequestArguments, context: Context, *, may_approve: bool) -> RequestState:
    """Validate the arguments, and resolve the policy and its users.

    :param may_approve: Whether to evaluate ``approve_if``. If it is true, no users are looked up.
    :raises InvalidQuestion: If the arguments are invalid.
    """
    rules = None
    users = given.assigned_users
    if given.policy is None:
        found = assignees.people(users)
        users = tuple(dict.fromkeys(map(assignees.one_per_account(found), found)))
    elif may_approve and policy.approves(given.policy, context):
        rules = BY_RULE
        users = ()
    else:
        try:
            rules = policy.read(given.policy, vars(given), exclusions.excluded(given, context))
        except unanswerable.TooManyExcluded as error:
            if may_approve:  # Otherwise, the request is open already.
                unanswerable.publish(context["ti"], str(given.subject or given.task_id), error)
            raise
        users = rules.everyone
    if given.assigned_users is not None and not users and rules is not BY_RULE:
        log.warning("assigned_users is empty, so any user with permission on this Dag may answer.")
    # Empty defaults are treated as no defaults, so a timeout fails the task.
    defaults = None if given.defaults is None else arguments.texts(given.defaults) or None
    question = arguments.question(
        subject=given.subject,
        body=given.body,
        options=given.options,
        defaults=defaults,
        multiple=given.multiple,
        form=given.form,
        assigned_users=users,
    )
    ti: Any = context["ti"]
    if may_approve and rules is not BY_RULE:
        _warn_without_start_check(context)
    state = RequestState(
        approval_key=arguments.key(given.approval_key) if given.approval_key else given.task_id,
        kind=given.kind,
        question=question,
        defaults=None if defaults is None else tuple(defaults),
        attachments=uploads.attach(ti, given.attachments),
        try_number=ti.try_number,
        ti_id=str(ti.id),
        deadline=given.deadline(),
        policy=rules,
        people_at=utcnow() if given.written.has_resolver else None,
        signed_links=given.signed_links,
        dag_params=inherited_names(context.get("dag")) if given.form and rules is None else (),
    )
    return state.asking(question)


def _warn_without_start_check(context: Context) -> None:
    """The pages and the other guards can work while the server that workers call lacks the plugin."""
    if not comms.is_running(context) or not context["task"].downstream_task_ids:
        return
    if not plugin_calls.checks_starts(context["ti"]):
        log.warning(
            "The API server that this worker calls does not run Handoff's start check, so a user can get "
            "past this request by marking the next task as successful. Install Handoff on that server, start "
            "it with `--apps all`, and leave [handoff] start_check on."
        )
