"""Changes to a request's state that follow from side effects. Decisions are applied in ``verdict.py``."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime, timedelta

from airflow_handoff.hitl.approvers import list_assignees_and_delegates, map_voters_to_delegators
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.policy import Excluded, Rules, unique_users
from airflow_handoff.hitl.question import Question, Respondent, Vote
from airflow_handoff.hitl.state import Delegation, InvalidAnswer, RequestState, Revisions, TurnedAway
from airflow_handoff.hitl.task_rules import build_task_rules
from airflow_handoff.hitl.verdict import Counted, apply_decision, find_next_timer

#: How long a timeout waits for a delayed answer, whose client may be pausing between two tries.
POSTPONE_TIMEOUT_BY = timedelta(seconds=15)


def schedule_next_timer(state: RequestState, now: datetime, min_delay: timedelta) -> RequestState:
    """Start the timers if necessary, and schedule the next one no sooner than *min_delay* from now."""
    if state.asked_at is None and (state.policy is not None or is_opening_overdue(state, now)):
        state = state.model_copy(update={"asked_at": now})
    if state.first_asked_at is None:
        state = state.model_copy(update={"first_asked_at": state.asked_at or now})
    due = find_next_timer(state)
    if state.deadline and state.wakes_at and state.deadline <= now < state.wakes_at:
        due = state.wakes_at  # The timeout was postponed for a delayed answer.
    if due is not None:
        due = max(due, now + min_delay)
    return state.model_copy(update={"wakes_at": due})


def is_opening_overdue(state: RequestState, now: datetime) -> bool:
    """Return whether a request is about to wait for the first time, although its deadline has passed."""
    return state.wakes_at is None and state.deadline is not None and state.deadline <= now


def postpone_timeout(state: RequestState, now: datetime) -> RequestState:
    """Wait a little longer for an answer that arrived in time. The deadline for new answers stays."""
    return state.model_copy(update={"wakes_at": now + POSTPONE_TIMEOUT_BY})


def restore_threads(state: RequestState, threads: Mapping[str, str]) -> RequestState:
    """Continue the notification threads of an earlier attempt."""
    return state.model_copy(update={"threads": dict(threads)})


def record_messages(
    state: RequestState, threads: Mapping[str, str], slack_members: Iterable[tuple[str, str]]
) -> RequestState:
    """Record the messages that follow-ups reply to, and who can answer in Slack."""
    return state.model_copy(update={"threads": dict(threads), "slack_members": tuple(sorted(slack_members))})


def replace_delegates(
    state: RequestState, delegations: tuple[Delegation, ...], reassignments: tuple[Delegation, ...]
) -> RequestState:
    """Replace who may answer on behalf of the assignees."""
    return state.model_copy(update={"delegations": delegations, "reassignments": reassignments})


def record_row_assignees(state: RequestState, assignees: tuple[Respondent, ...]) -> RequestState:
    """Record the assignees of a newly written HITL row, which has no answer yet."""
    return state.model_copy(update={"row_people": assignees, "admitted": (), "channel": None})


def record_resolver_call(state: RequestState, now: datetime) -> RequestState:
    """Record when the resolver was last called."""
    return state.model_copy(update={"people_at": now})


def record_turned_away(state: RequestState, turned_away: tuple[TurnedAway, ...]) -> RequestState:
    """Record who has tried to answer. After each new try, its user counts as not yet notified."""
    new_users = [entry.user for entry in turned_away if entry not in state.turned_away]
    recipient_ids = [user.id for user in list_assignees_and_delegates(state) if user.is_one_of(new_users)]
    notified = state.notified | dict.fromkeys(state.notified.keys() & recipient_ids, "")
    return state.model_copy(update={"turned_away": turned_away, "notified": notified})


def record_reminder(state: RequestState, now: datetime) -> RequestState:
    """Record when a reminder was sent."""
    return state.model_copy(update={"reminded_at": (*state.reminded_at, now)})


def clear_progress(state: RequestState) -> RequestState:
    """Drop a callback's progress updates, once they are logged."""
    return state.model_copy(update={"progress": ()})


def restore_invalid_answers(state: RequestState, invalid_answers: tuple[InvalidAnswer, ...]) -> RequestState:
    """Restore the invalid answers of a request whose resume kwargs were lost."""
    return state.model_copy(update={"refused": invalid_answers})


def replace_attachments(
    state: RequestState, attachments: tuple[File, ...], masked_files: dict[str, str]
) -> RequestState:
    """Replace the attachments. The digest changes with the next question."""
    return state.model_copy(update={"attachments": attachments, "masked_files": masked_files})


def adopt_revised_result(state: RequestState, revised: RequestState, question: Question) -> RequestState:
    """Show the result and the attachments of *revised* in the round that *state* has just started."""
    updates = {"result": revised.result, "result_round": state.round, "attachments": revised.attachments}
    return state.model_copy(update=updates).replace_question(question, held=revised.held)


def announce_revisions(state: RequestState, *, takes_review: bool) -> RequestState:
    """Record for the API server what this task can do with a rejection."""
    revisions = (state.revisions or Revisions()).model_copy(update={"takes_review": takes_review})
    return state.model_copy(update={"revisions": revisions})


def record_previous_draft(state: RequestState, body: str, result: str | None) -> RequestState:
    """Store what reviewers saw in the previous round, so that the page can mark the changes."""
    updates = {"previous_body": body, "previous_result": result}
    return state.model_copy(update={"revisions": (state.revisions or Revisions()).model_copy(update=updates)})


def set_deadline(state: RequestState, deadline: datetime | None) -> RequestState:
    """Replace the deadline."""
    return state.model_copy(update={"deadline": deadline})


def extend_deadline(state: RequestState, extension: timedelta) -> RequestState:
    """Move the deadline, if there is one."""
    return set_deadline(state, state.deadline + extension if state.deadline else None)


def add_recovered_vote(state: RequestState, counted: Counted, now: datetime) -> RequestState:
    """Count a vote from an earlier attempt, whose recipients must also be sent the outcome."""
    vote = counted.vote
    voters = {user.id: "" for user in state.find_matching_assignees(vote.counts_for)}
    updates = {
        "level": max(state.level, vote.level),
        "notified": voters | assume_notified(state, now).notified,
    }
    return apply_decision(state, counted, now).model_copy(update=updates)


def assume_notified(state: RequestState, now: datetime) -> RequestState:
    """Mark the recipients of an earlier attempt's request as notified, so that they receive its outcome."""
    notified_before = {user.id: "" for user in map_voters_to_delegators(state, now)}
    return state.model_copy(update={"notified": {**notified_before, **state.notified}})


def replace_rules(state: RequestState, rules: Rules) -> RequestState:
    """Replace the resolved policy and the assignees that follow from it."""
    users = rules.everyone
    if state.callback is not None:  # Users can answer only a manual callback, and its sender always can.
        users = state.question.assigned_users
        if state.callback.manual and users:
            users = unique_users((*rules.everyone, *users))
    question = state.question.model_copy(update={"assigned_users": users})
    return state.model_copy(update={"policy": rules, "question": question})


def add_exclusions(state: RequestState, excluded: Sequence[Excluded]) -> RequestState:
    """Exclude more users, and discard their votes."""
    if state.policy is None:
        return state
    new_exclusions = [exclusion for exclusion in excluded if exclusion not in state.policy.excluded]
    if not new_exclusions:
        return state
    rules = state.policy.model_copy(update={"excluded": (*state.policy.excluded, *new_exclusions)})
    votes = tuple(vote for vote in state.votes if not _is_vote_excluded(vote, rules))
    # A correction outlives its vote, which is the only record of its author.
    earlier = (*state.earlier, *(vote for vote in state.votes if vote.changed and vote not in votes))
    return state.model_copy(update={"policy": rules, "votes": votes, "earlier": earlier})


def _is_vote_excluded(vote: Vote, rules: Rules) -> bool:
    return any(rules.excludes(user) for user in (vote.respondent, vote.on_behalf_of) if user is not None)


def record_notified(
    state: RequestState, recipients: Collection[str], bystanders: Collection[str] = ()
) -> RequestState:
    """Record the user IDs and addresses that the current question has reached.

    :param bystanders: Those that got it as a copy for a user who cannot answer.
    """
    notified = state.notified | dict.fromkeys(recipients, state.digest)
    informed = {*state.informed, *(key for key in recipients if key not in bystanders)}
    updates = {"notified": notified, "bystanders": tuple(sorted(notified.keys() - informed))}
    return state.model_copy(update=updates)


def record_rejected_draft(state: RequestState, digests: Iterable[str]) -> RequestState:
    """Record that users have rejected a draft, so that no timeout releases it."""
    return state.model_copy(update={"rejected_drafts": (*state.rejected_drafts, *digests)})


def assume_announced(state: RequestState) -> RequestState:
    """Record that an earlier attempt may have reached users, although it is unknown whom."""
    return state.model_copy(update={"notified": {"": "", **state.notified}})


def record_routing(
    state: RequestState, routing_args: Mapping[str, object], dag_version_id: str
) -> RequestState:
    """Store what each answer does, for the request page."""
    routing = build_task_rules(routing_args).serialize()
    return state.model_copy(update={"routing": routing, "routing_dag_version": dag_version_id})
