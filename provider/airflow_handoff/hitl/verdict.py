"""The request state machine, shared by the task and all answer channels.

:func:`evaluate_event` turns an answer or another resume event into a decision for :func:`apply_decision`.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import islice
from typing import Any

import msgspec
from pydantic_core import to_jsonable_python

from airflow_handoff.hitl import CALLBACK_ID, PATCH_FIELDS, approvers, events
from airflow_handoff.hitl import votes as counting
from airflow_handoff.hitl.policy import MAX_REMINDERS, Rules
from airflow_handoff.hitl.question import (
    REJECT,
    Answer,
    Question,
    Respondent,
    Vote,
    drop_comment,
    find_json_problems,
)
from airflow_handoff.hitl.seating import seat_votes
from airflow_handoff.hitl.state import EventName, InvalidAnswer, RequestState, TraceEvent
from airflow_handoff.hitl.validation import Refused, Verdict, validate_answer


class Counted(msgspec.Struct, frozen=True):
    """The vote is counted and more are needed. *votes* contains all current votes."""

    vote: Vote
    votes: tuple[Vote, ...]

    @property
    def answer(self) -> Answer:
        """The submitted answer."""
        return self.vote.plain


class Corrected(Counted, frozen=True):
    """The vote approves corrected values, so the other approvers must vote again."""


class Approved(Counted, frozen=True):
    """The vote completes the quorum."""


class Rejected(Counted, frozen=True):
    """The request is rejected. *exhausted* is true if everyone voted without reaching the quorum."""

    exhausted: bool = False


class Revised(Rejected, frozen=True):
    """The vote rejects, and a new round starts with the *question* returned by ``revise``."""

    question: Question | None = None


class Wait(msgspec.Struct, frozen=True):
    """No timer is due."""


class Remind(msgspec.Struct, frozen=True):
    """A reminder is due. *reminders* is the total including this one."""

    reminders: int


class Escalate(msgspec.Struct, frozen=True):
    """An escalation is due. It includes any reminder that is due at the same time."""

    level: int
    reminders: int


class RetryNotifications(msgspec.Struct, frozen=True):
    """A retry of undelivered notifications is due."""


class TimedOut(msgspec.Struct, frozen=True):
    """The deadline has passed without a decision."""


Timer = Wait | Remind | Escalate | RetryNotifications
#: These events need no evaluation.
Instruction = events.RefreshAssignees | events.AssigneesChanged | events.Withdrawn | events.WaitFailed
Decision = Verdict | Counted | Timer | TimedOut | Instruction


def evaluate_event(
    state: RequestState, event: events.ResumeEvent | None, now: datetime, *, admitted: bool | None = None
) -> Decision:
    """Evaluate *event* at *now* against the question, policy and votes in *state*.

    :param event: An answer with its respondent, another resume event, or ``None`` to evaluate the timers.
    :param admitted: The auth manager's decision for the respondent, if available.
    """
    match event:
        case Answer():
            return _evaluate_answer(state, event, now, admitted)
        case None:
            return _evaluate_timers(state, now)
        case events.TimerFired():
            decision = _evaluate_timers(state, now)
            # If a fixed deadline is the only timer, the event means a timeout even if it seems early.
            has_timers = state.policy is not None or (state.callback and state.deadline)
            if isinstance(decision, Wait) and not has_timers:
                return TimedOut()
            return decision
        case events.DefaultsApplied():
            return TimedOut()
        case events.AnswerUndeliverable():
            return Refused((event.reason,))
    return event


def _evaluate_answer(state: RequestState, answer: Answer, now: datetime, admitted: bool | None) -> Decision:
    user = answer.respondent
    delegator = None
    if user is not None:
        eligibility = approvers.evaluate_eligibility(state, user, now, admitted=admitted)
        if isinstance(eligibility, approvers.Ineligible):
            return Refused((eligibility.reason,), eligibility.cause)
        delegator = eligibility.on_behalf_of
    verdict = validate_answer(state, answer)
    rules = state.policy
    is_approval = state.kind == "approval"
    if rules is None or isinstance(verdict, Refused):
        return verdict
    is_automatic = user is None or user.id == CALLBACK_ID
    if is_automatic and not is_approval:
        return verdict
    if user is None:
        return Refused(("the answer has no respondent.",), cause="person")
    valid_answer = verdict.answer
    if not (valid_answer.comment or "").strip():
        if rules.comment == "required":
            return Refused(("a comment is required.",))
        if rules.comment == "required_on_reject" and REJECT in valid_answer.chosen_options:
            return Refused(("a comment is required when rejecting.",))
    if not is_approval:
        return verdict
    answer_fields = {**valid_answer.model_dump(), "responded_at": valid_answer.responded_at or now}
    vote = Vote(**answer_fields, level=approvers.compute_escalation_level(state, now), on_behalf_of=delegator)
    return _count_vote(state, rules, vote, now)


def apply_decision(state: RequestState, decision: Decision, now: datetime) -> RequestState:
    """Apply a decision and return the new request state.

    The caller sets the fields that depend on side effects: ``row_people`` and ``asked_at``.
    """
    match decision:
        case Refused():
            answer = decision.answer or Answer(chosen_options=())
            state = _apply_refusal(state, decision, answer)
            return _add_trace_event(state, "refused", "in_task", answer.responded_at or now)
        case Counted():
            vote = decision.vote
            state = _apply_vote(state, decision)
            return _add_trace_event(state, "voted", vote.channel or "airflow", vote.responded_at or now)
        case Escalate():
            state = state.model_copy(update={"level": decision.level, "reminders": decision.reminders})
            return _add_trace_event(state, "escalated", decision.level, now)
        case Remind():
            state = state.model_copy(update={"reminders": decision.reminders})
            return _add_trace_event(state, "reminded", decision.reminders, now)
        case TimedOut():
            return _add_trace_event(state, "timed_out", detail="", timestamp=now)
    return state


def _add_trace_event(
    state: RequestState, name: EventName, detail: object, timestamp: datetime
) -> RequestState:
    """Add an event. A request has events only if tracing was enabled when it was created."""
    if not state.events:
        return state
    return state.add_event(TraceEvent(at=timestamp, name=name, detail=str(detail)))


def _apply_refusal(state: RequestState, refusal: Refused, answer: Answer) -> RequestState:
    respondent = answer.respondent
    # Airflow 3.1 and 3.2 accept any string. Storing an unserializable one would fail the task.
    options = tuple(text[:200] for text in answer.chosen_options[:20] if not find_json_problems(text))
    invalid = InvalidAnswer(
        reasons=refusal.reasons,
        chosen_options=options,
        respondent=respondent,
        at=answer.responded_at,
        totals=refusal.totals,
    )
    updates: dict[str, Any] = {"refused": (*state.refused, invalid)}
    if respondent is not None:  # Notify the respondent that the request is pending again.
        # An assignee is usually listed by name, and answers with the ID of their account.
        assignee_ids = {assignee.id for assignee in state.find_matching_assignees(respondent)}
        notified_ids = state.notified.keys() & (assignee_ids | respondent.known_by)
        # An empty digest matches no question, so these users count as not yet notified.
        updates["notified"] = state.notified | dict.fromkeys(notified_ids, "")
    return state.model_copy(update=updates)


def _apply_vote(state: RequestState, decision: Counted) -> RequestState:
    # An early vote may have become its delegate's own.
    retained_answers = [vote.plain for vote in decision.votes]
    discarded = [vote for vote in state.votes if vote.plain not in retained_answers]
    updates: dict[str, Any] = {"votes": decision.votes}
    if isinstance(decision, Approved) and state.policy is not None:
        updates["votes"] = seat_votes(state.policy, decision.votes)
    if isinstance(decision, Corrected):
        # Votes on the previous values do not count for the corrected ones.
        updates["earlier"] = (*state.earlier, *discarded)
        if state.result is not None:
            updates["result"] = state.result.model_copy(update={"is_outdated": True})
        corrected_question = state.question.filled_in(drop_comment(decision.vote.params_input))
        state = state.replace_question(corrected_question)
    elif isinstance(decision, Revised) and decision.question is not None:
        # The deciding voter may have replaced their own correction, and with it its comment.
        corrections = [vote.model_copy(update={"comment": None}) for vote in discarded if vote.changed]
        earlier = (*state.earlier, *corrections, *decision.votes)
        updates = {"votes": (), "earlier": earlier, "round": state.round + 1}
        updates |= {"level": 0, "reminders": 0, "asked_at": None, "turned_away": ()}
        # The new draft may have the same digest, and must be announced all the same.
        updates["notified"] = dict.fromkeys(state.notified, "")
        state = state.replace_question(decision.question)
    else:
        # A correction outlives its vote, which is the only record of its author.
        updates["earlier"] = (*state.earlier, *(vote for vote in discarded if vote.changed))
    return state.model_copy(update=updates)


# -- votes


def _count_vote(state: RequestState, rules: Rules, vote: Vote, now: datetime) -> Decision:
    if vote.on_behalf_of is None:
        state = counting.release_early_vote(state, vote.counts_for, now)
    if vote.on_behalf_of is None and vote.approved:
        vote = vote.model_copy(
            update={"delegators": approvers.list_group_delegators(state, vote.counts_for, now)}
        )
    if refusal := _refuse_repeated_vote(state, vote):
        return refusal
    replaced_vote = state.find_vote(vote.counts_for)
    vote = _keep_comment_of_rejection(vote, replaced_vote)
    other_votes = [
        other for other in state.votes if other is not replaced_vote and not _replaces_vote(vote, other)
    ]
    retained_votes = other_votes
    if vote.approved:
        vote = vote.model_copy(update={"changed": find_changed_values(state, vote)})
        retained_votes = [other for other in other_votes if _still_counts(other, new_approval=vote)]
    votes = (*retained_votes, vote)
    if counting.count_votes(votes, "rejected") >= rules.required_rejections:
        is_final = sum(other.final for other in votes) >= rules.required_rejections
        if is_final or not state.rounds_left:
            return Rejected(vote, votes)
        vote = _record_edits(state, vote)
        return Revised(vote, (*retained_votes, vote))
    if counting.has_quorum(rules, votes):
        return Approved(vote, votes)
    if counting.count_outstanding_votes(rules, votes, vote.level) == 0:
        return Rejected(vote, votes, exhausted=True)
    if vote.changed or retained_votes != other_votes:
        return Corrected(vote, votes)
    return Counted(vote, votes)


def _keep_comment_of_rejection(vote: Vote, replaced_vote: Vote | None) -> Vote:
    """A voter who only makes their rejection final need not repeat its comment."""
    if vote.final and not vote.comment and replaced_vote and not replaced_vote.approved:
        return vote.model_copy(update={"comment": replaced_vote.comment})
    return vote


def _still_counts(vote: Vote, *, new_approval: Vote) -> bool:
    """Return ``False`` for an approval of different values, or a rejection of values that were corrected."""
    if vote.approved:
        return _have_same_values(new_approval, vote)
    return not new_approval.changed


def _refuse_repeated_vote(state: RequestState, vote: Vote) -> Refused | None:
    """Refuse a vote that was already cast. A voter may approve other values, or make a rejection final."""
    owner = vote.counts_for
    user = vote.respondent or owner
    existing_vote = state.find_vote(user) or state.find_vote(owner)
    if existing_vote is None or approvers.find_early_vote(state, user):
        return None
    by_another = not (existing_vote.respondent or owner).is_same_as(user)
    if by_another and vote.on_behalf_of is not None:
        return Refused((str(counting.describe_vote_to_voter(state, owner, is_for_delegate=True)),), "voted")
    is_correction = vote.approved and not _have_same_values(vote, existing_vote)
    becomes_final = vote.final and not existing_vote.final
    if existing_vote.chosen_options == vote.chosen_options and not (is_correction or becomes_final):
        return Refused((str(counting.describe_vote_to_voter(state, user)),), "voted")
    return None


def _record_edits(state: RequestState, vote: Vote) -> Vote:
    """Record the edits of a deciding request for changes, if ``revise`` gets them."""
    if vote.final or not (state.revisions and state.revisions.takes_review):
        return vote
    table_fields = PATCH_FIELDS if state.table else ()
    edits = {
        name: pair for name, pair in find_changed_values(state, vote).items() if name not in table_fields
    }
    return vote.model_copy(update={"changed": edits})


def find_changed_values(state: RequestState, answer: Answer) -> dict[str, tuple[Any, Any]]:
    """Return the old and the new value of each field that a validated answer has changed."""
    form = drop_comment(state.question.form)
    current_values = {name: to_jsonable_python(field.value) for name, field in form.items()}
    submitted_values = answer.params_input
    return {
        name: (value, submitted_values[name])
        for name, value in current_values.items()
        if submitted_values[name] != value
    }


def list_closed_options(
    state: RequestState, user: Respondent, delegator: Respondent | None
) -> tuple[str, ...]:
    """Return the options that an eligible user cannot choose with any form values, because of a vote."""
    existing_vote = state.find_vote(user) or state.find_vote(delegator or user)
    if existing_vote is None or approvers.find_early_vote(state, user):
        return ()
    if delegator is not None and not (existing_vote.respondent or delegator).is_same_as(user):
        return state.question.options
    fields = drop_comment(state.question.form).values()
    has_editable_field = any("const" not in field.schema for field in fields)
    if existing_vote.approved and has_editable_field:
        return ()  # The user can approve again with other values.
    return existing_vote.chosen_options


def _have_same_values(vote: Vote, other: Vote) -> bool:
    return all(
        other.params_input.get(name) == value for name, value in drop_comment(vote.params_input).items()
    )


def _replaces_vote(vote: Vote, other: Vote) -> bool:
    if vote.respondent and other.respondent and vote.respondent.is_same_as(other.respondent):
        return True
    # Names are not unique, so they are compared only for delegated votes.
    delegated = vote.on_behalf_of is not None or other.on_behalf_of is not None
    return delegated and vote.counts_for.is_one_of([other.counts_for])


# -- timers


def _evaluate_timers(state: RequestState, now: datetime) -> Decision:
    if state.deadline is not None and state.deadline <= now:
        return TimedOut()
    level = approvers.compute_escalation_level(state, now)
    due_reminder_count = sum(due_at <= now for due_at in _iter_reminder_times(state))
    if level > state.level:
        return Escalate(level, max(due_reminder_count, state.reminders))
    if due_reminder_count > state.reminders:
        return Remind(due_reminder_count)
    retry_at = state.undelivered.again_at if state.undelivered else None
    if retry_at and retry_at <= now:
        return RetryNotifications()
    return Wait()


def _iter_reminder_times(state: RequestState) -> Iterator[datetime]:
    """Yield when each reminder is due."""
    rules = state.policy or Rules()
    first_delay = rules.remind_after or rules.remind_every
    if state.asked_at is None or first_delay is None:
        return
    due_at = rules.due(state.asked_at, first_delay)
    yield due_at
    if rules.remind_every is not None:
        for _ in range(1, MAX_REMINDERS):
            due_at = rules.due(due_at, rules.remind_every)
            yield due_at


def find_next_timer(state: RequestState) -> datetime | None:
    """Return when the next timer is due, or ``None`` if there is none."""
    due_times = [state.deadline]
    if state.undelivered:
        due_times.append(state.undelivered.again_at)
    rules = state.policy
    if rules is not None:
        unsent_reminders = islice(_iter_reminder_times(state), state.reminders, None)
        due_times.append(next(unsent_reminders, None))
        if state.asked_at is not None and state.level < len(rules.levels):
            due_times.append(rules.due(state.asked_at, rules.levels[state.level].after))
    return min(filter(None, due_times), default=None)
