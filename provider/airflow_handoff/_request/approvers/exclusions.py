"""Find the users whom ``allow_self_approval`` and ``distinct_from`` exclude from a request."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff._schema.keys import XCom
from airflow_handoff.compat import comms
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import Excluded, unique_users
from airflow_handoff.hitl.question import Answer, Respondent
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)

_UNFINISHED_STATES = ("null", "scheduled", "queued", "running", "deferred", "awaiting_input", "up_for_retry")
_DECIDED_BY_USERS = ("answered", "approved", "rejected", "branched")


def find_excluded_users(request_args: RequestArguments, context: Context) -> Iterator[Excluded]:
    """Yield the excluded users.

    :raises InvalidQuestion: If one of them cannot be identified.
    """
    if request_args.effective_policy.fields.get("allow_self_approval") is False:
        yield from _exclude_requesters(context)
    for task_id, same_index in request_args.distinct_from.items():
        yield from _exclude_earlier_approvers(context["ti"], task_id, same_index)


def refresh_exclusions(request_args: RequestArguments, context: Context) -> list[Excluded]:
    """Read ``distinct_from`` again, because those tasks can be cleared while this request is pending."""
    exclusions = list[Excluded]()
    for task_id, same_index in request_args.distinct_from.items():
        # If the XComs have been deleted, the exclusions from the start of the request remain.
        with contextlib.suppress(InvalidQuestion):
            exclusions += _exclude_earlier_approvers(context["ti"], task_id, same_index)
    return exclusions


def find_undecided_task_error(request_args: RequestArguments, ti: RuntimeTaskInstanceProtocol) -> str | None:
    """Return an error if the respondent could still go on to decide a task in ``distinct_from``."""
    for task_id, same_index in request_args.distinct_from.items():
        index = ti.map_index if same_index else None
        if comms.count_instances(ti, [task_id], map_index=index, states=_UNFINISHED_STATES):
            return f"{task_id} must be decided first, because its approvers may not answer this request."
    return None


def _exclude_earlier_approvers(
    ti: RuntimeTaskInstanceProtocol, task_id: str, same_index: bool
) -> Iterator[Excluded]:
    index = ti.map_index if same_index else None
    for user in _fetch_respondents(ti, task_id, index):
        reason = f"{user.name} has decided {task_id}, so another user must decide this request."
        yield Excluded(person=user, reason=reason)


def find_identity_error(state: RequestState, answer: Answer, context: Context) -> str | None:
    """Return an error if only an editable name separates the respondent from the requester."""
    user = answer.respondent
    rules = state.policy
    if answer.channel:  # The plugin has received the answer, and has identified the requester.
        return None
    if user is None or rules is None or not rules.excludes_by_name(_get_requester_name(context)):
        return None
    from airflow_handoff._airflow import accounts

    if not (user.id.isdecimal() and accounts.records_editable_names()):
        return None
    return (
        "allow_self_approval=False requires the Handoff plugin on the API server to identify the requester."
    )


def _get_requester_name(context: Context) -> str | None:
    if comms.has_triggering_user():
        return getattr(context.get("dag_run"), "triggering_user_name", None)
    requester = plugin_calls.fetch_requester(context["ti"])
    return requester["name"] if requester else None


def _exclude_requesters(context: Context) -> Iterator[Excluded]:
    if not comms.has_triggering_user() and plugin_calls.fetch_requester(context["ti"]) is None:
        raise InvalidQuestion(
            "allow_self_approval=False requires the Handoff plugin on the API server, because this Airflow "
            "version does not identify the triggering user to tasks."
        )
    if not (name := _get_requester_name(context)):
        log.info("This Dag run has no triggering user, so allow_self_approval has no effect.")
        return
    requester = plugin_calls.fetch_requester(context["ti"])
    if requester and requester["unknown"]:
        raise InvalidQuestion(
            f"allow_self_approval=False cannot be enforced because the account of {name}, who triggered "
            "this run, is unknown. Trigger a new run."
        )
    # If the account is not known here, the API server looks it up when an answer arrives.
    users: list[Any] = requester["users"] if requester else []
    for user in users or [name]:
        yield Excluded(person=user, reason=f"{name} has triggered this run, so another user must decide.")


def _fetch_respondents(
    ti: RuntimeTaskInstanceProtocol, task_id: str, index: int | None
) -> tuple[Respondent, ...]:
    """Return the users who answered another HITL task, of any provider."""
    records = comms.pull_from_all_indexes(ti, XCom.OUTCOME, task_id, index)
    if not records:  # The standard operators push only their return value.
        records = [
            {**result, "answer": {"respondent": result["responded_by_user"]}}
            for result in comms.pull_from_all_indexes(ti, "return_value", task_id, index)
            if "responded_by_user" in result
        ]
    success_count = comms.count_instances(ti, [task_id], map_index=index, states=["success"])
    # In a loop, the XComs are those of one iteration, but the count may cover all of them.
    expected_count = success_count if comms.get_iteration(ti) is None else min(success_count, 1)
    has_unknown_respondent = any(
        record.get("outcome") in _DECIDED_BY_USERS
        and not record.get("timedout")
        and not _extract_users(record)
        for record in records
    )
    if has_unknown_respondent or len(records) < expected_count:
        raise InvalidQuestion(
            f"distinct_from: the respondents of {task_id!r} are unknown. Its XComs were deleted, it was "
            f"marked as successful, or it has do_xcom_push=False. Clear {task_id!r} to ask again."
        )
    users = unique_users(user for record in records for user in _extract_users(record))
    if not users:
        log.info("No user answered %s, so distinct_from has no effect for it.", task_id)
    return users


def _extract_users(record: Mapping[str, Any]) -> list[Respondent]:
    votes = [record.get("answer") or {}, *(record.get("votes") or ()), *(record.get("earlier") or ())]
    return [
        Respondent.from_value(vote[role])
        for vote in votes
        for role in ("respondent", "on_behalf_of", "stands_in_for")
        if vote.get(role)
    ]
