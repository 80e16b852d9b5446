"""What earlier attempts leave in force, so that no work runs against a user without a new decision.

A retry builds its question and its rules again, so both may differ from what users have answered. Every
kind of request calls :func:`assess_past_events` before a rule, a default or a recovered answer decides.

For example, ada rejects "Pay 100 EUR?", and the worker dies before it counts her answer:

- If the retry asks the same question, her rejection counts, and nobody is asked.
- If it asks "Pay 90 EUR?", the request opens again. ``approve_if`` does not apply, and a timeout that would
  approve fails the task instead, unless ada has answered again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.past_events import PastEvent, is_same_answer
from airflow_handoff.hitl.question import REJECT, Answer, Question
from airflow_handoff.hitl.replay import QuestionRecord, hash_name, is_named
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import find_timeout_action, opened_overdue


@dataclass(frozen=True)
class Call:
    """The ``ask()`` call that a request belongs to.

    :param name: The digest of its name.
    :param position: Its number, starting at 1.
    :param is_named: Whether the name differs from the subject, which may change.
    :param earlier_answers: The answers that the function's earlier calls have returned.
    :param once_names: The digests of the names of the ``once()`` calls around it, if there are any.
    """

    name: str
    position: int
    is_named: bool
    earlier_answers: Sequence[Answer] = ()
    once_names: Sequence[str] | None = None

    @classmethod
    def from_records(cls, record: QuestionRecord, answered: Sequence[QuestionRecord]) -> Call:
        """Describe the call that follows the answered ones."""
        return cls(
            name=hash_name(record["name"]),
            position=len(answered) + 1,
            is_named=is_named(record),
            earlier_answers=[
                Answer.model_validate(earlier["answer"]) for earlier in answered if earlier["answer"]
            ],
            once_names=record.get("once_names"),
        )


@dataclass(frozen=True)
class Assessment:
    """What past events mean for a request.

    :param replies: The answers and timeouts since the last clear, oldest first. Each may be invalid now.
    :param overtaken: Those of them that must not approve, because an objection or a timeout followed.
    :param withdrawal: The withdrawal since the last clear, if there was one.
    :param timeout: The recorded timeout, if no user has responded since.
    :param against_rule: The events because of which ``approve_if`` does not apply.
    :param uncounted: The objections since the last clear that the request has not counted.
    :param against_timeout: The objections that the timeout would overrule.
    """

    replies: tuple[PastEvent, ...]
    overtaken: tuple[PastEvent, ...]
    withdrawal: PastEvent | None
    timeout: PastEvent | None
    against_rule: tuple[PastEvent, ...]
    uncounted: tuple[PastEvent, ...]
    against_timeout: tuple[PastEvent, ...]


def assess_past_events(
    events: Sequence[PastEvent], state: RequestState, *, call: Call | None = None, seen_try: int | None = None
) -> Assessment:
    """Decide what the events of all attempts, oldest first, mean for a request.

    :param state: The request, with the votes that it has counted so far.
    :param seen_try: The try whose saved answers the task has all processed, because it never began again.
    """
    current = [event for event in events if not event.is_cleared]
    objections = [
        event
        for index, event in enumerate(events)
        if _is_objection(event, state)
        and _concerns_request(event, state, call)
        and not any(_replaces_response(later, event) for later in events[index + 1 :])
    ]
    replies = _list_recoverable_replies(current)
    uncounted = _list_uncounted_objections(objections, current, state, call, seen_try)
    return Assessment(
        replies=tuple(replies),
        overtaken=tuple(reply for reply in replies if _is_overtaken(reply, current, objections, call)),
        withdrawal=_find_withdrawal(current),
        timeout=_find_final_timeout(current),
        against_rule=tuple(event for event in events if _stops_rule(event, state)),
        uncounted=uncounted,
        against_timeout=_list_overruled_objections(objections, uncounted, state),
    )


def list_lost_objections(
    events: Sequence[PastEvent], state: RequestState, call: Call | None, try_number: int
) -> tuple[PastEvent, ...]:
    """Return the objections from before a retry that the pending request has not counted."""
    uncounted = assess_past_events(events, state, call=call, seen_try=try_number).uncounted
    return tuple(event for event in uncounted if event.try_number < try_number)


def list_objections_to_program(
    events: Sequence[PastEvent], question: Question, defaults: Sequence[str], try_number: int
) -> list[PastEvent]:
    """Return the objections since the last clear that a program's defaults would overrule.

    A program that is retried asks all its questions again, and has counted only the answers of this try.
    """
    current = [event for event in events if not event.is_cleared]
    objections = []
    for index, event in enumerate(current):
        answer = event.answer
        if event.kind != "answer":
            if event.kind != "timeout":
                objections.append(event)
            continue
        if event.try_number >= try_number or set(answer.chosen_options).isdisjoint(question.options):
            continue
        repeats = [
            later
            for later in current[index + 1 :]
            if later.kind == "answer" and later.answer.digest == answer.digest
        ]
        if answer.digest == question.digest:
            is_settled = any(_is_same_voter(later, event) for later in repeats)
        else:  # Unless it was asked again, it may be this question with another text.
            is_settled = any(later.try_number > event.try_number for later in repeats)
        if not is_settled and (event.is_correction or set(answer.chosen_options) != set(defaults)):
            objections.append(event)
    return objections


def has_outdated_answer(
    events: Sequence[PastEvent], state: RequestState, call: Call | None, try_number: int
) -> bool:
    """Return whether a retry asks something other than what users had last answered."""
    if call is not None:  # The earlier calls of ask() are other questions too.
        return False
    answers = [event for event in events if event.kind == "answer" and not event.is_cleared]
    to_other_questions = [event for event in answers if not event.matches_question(state)]
    if not to_other_questions:
        return False
    last = to_other_questions[-1]
    # A correction or a request for changes that was counted has itself changed the question.
    is_counted = any(is_same_answer(last.answer, answer) for answer in (*state.earlier, *state.votes))
    return last.try_number < try_number and not is_counted


def _is_objection(event: PastEvent, state: RequestState) -> bool:
    """Return whether a user wanted something else than a rule or a timeout would choose now, or may have."""
    if event.kind != "answer":
        return event.kind != "timeout"
    if event.is_correction:
        return True
    if state.kind == "approval":
        return REJECT in event.answer.chosen_options
    return set(event.answer.chosen_options) != set(state.defaults or ())


def _concerns_request(event: PastEvent, state: RequestState, call: Call | None) -> bool:
    """Return whether an event may belong to this request, and not to an earlier round or another call."""
    if event.kind == "turned_away" and call is None:
        return event.is_cleared or (event.question_number or state.round) >= state.round
    if call is None:
        return True
    if event.call_name is not None:
        return event.call_name == call.name or (not call.is_named and event.question_number == call.position)
    if event.question_number is not None:
        is_same_question = event.try_number < state.try_number and event.answer.digest == state.digest
        return is_same_question or event.question_number == call.position
    options = set(event.answer.chosen_options)
    return not options or not options.isdisjoint(state.question.options)


def _replaces_response(later: PastEvent, earlier: PastEvent) -> bool:
    """Return whether the user has answered the same request again, or the assignee for whom they voted."""
    if later.kind != "answer" or not _is_same_voter(later, earlier):
        return False
    is_later_try = later.try_number > earlier.try_number
    is_same_question = later.answer.digest == earlier.answer.digest
    if later.call_name is not None:
        is_same_call = (later.call_name, later.question_number) == (
            earlier.call_name,
            earlier.question_number,
        )
        return is_same_call or (is_later_try and is_same_question and earlier.call_name is None)
    # Approving a later draft does not approve the one that was rejected.
    is_later_round = (later.question_number or 1) > (earlier.question_number or 1)
    return is_same_question or (is_later_try and not is_later_round)


def _is_same_voter(first: PastEvent, second: PastEvent) -> bool:
    first_users = filter(None, (first.answer.respondent, first.on_behalf_of))
    second_users = list(filter(None, (second.answer.respondent, second.on_behalf_of)))
    return any(user.is_same_as(other) for user in first_users for other in second_users)


def _list_recoverable_replies(events: Sequence[PastEvent]) -> list[PastEvent]:
    replies: list[PastEvent] = []
    for event in events:
        if event.kind == "unreadable":  # It may have replaced or cancelled the earlier votes.
            replies.clear()
        elif event.kind in ("answer", "timeout"):
            replies.append(event)
    return replies


def _is_overtaken(
    answer: PastEvent, events: Sequence[PastEvent], objections: Sequence[PastEvent], call: Call | None
) -> bool:
    """Return whether the request went on after this answer, which therefore did not approve it."""
    if answer.rejects:
        return True
    later_events = events[events.index(answer) + 1 :]
    if call is not None:  # Calls with one name are told apart by their position.
        later_events = [
            event for event in later_events if event.question_number == answer.question_number is not None
        ]
    return any(
        (event.kind == "timeout" or event in objections) and not _arrived_before(event, answer)
        for event in later_events
    )


def _arrived_before(event: PastEvent, answer: PastEvent) -> bool:
    """An answer that was turned away is recorded when its wait ends, which can be after the decision."""
    arrived_at = event.answer.responded_at
    saved_at = answer.answer.responded_at
    return event.kind == "turned_away" and bool(arrived_at and saved_at and arrived_at <= saved_at)


def _find_withdrawal(events: Sequence[PastEvent]) -> PastEvent | None:
    """Return a withdrawal, if possible the record that names its user."""
    withdrawals = [event for event in events if event.kind == "withdrawal"]
    return max(withdrawals, key=lambda event: event.answer.respondent is not None, default=None)


def _find_final_timeout(events: Sequence[PastEvent]) -> PastEvent | None:
    saved_events = [event for event in events if event.kind != "turned_away"]
    return saved_events[-1] if saved_events and saved_events[-1].kind == "timeout" else None


def _stops_rule(event: PastEvent, state: RequestState) -> bool:
    """After a clear, a rule applies unless a user has objected to the same question or result."""
    if event.is_cleared:
        is_same_result = state.held is not None and event.result_digest == state.held
        return _is_objection(event, state) and (is_same_result or event.matches_question(state))
    return event.kind != "timeout" or event.matches_question(state)


def _list_uncounted_objections(
    objections: Sequence[PastEvent],
    current_events: Sequence[PastEvent],
    state: RequestState,
    call: Call | None,
    seen_try: int | None,
) -> tuple[PastEvent, ...]:
    counted_answers = (*state.earlier, *state.votes, *(call.earlier_answers if call else ()))
    # If the rules have changed, the rejections that had ended this round may be counted without ending it.
    rejected_tries = [
        event.try_number for event in current_events if event.rejects and event.question_number == state.round
    ]

    def is_counted(event: PastEvent) -> bool:
        if event.kind != "answer":
            return False
        if event.try_number == seen_try:
            return True
        if event.question_number == state.round and event.try_number <= max(rejected_tries, default=-1):
            return False
        return any(is_same_answer(event.answer, answer) for answer in counted_answers)

    return tuple(event for event in objections if not event.is_cleared and not is_counted(event))


def _list_overruled_objections(
    objections: Sequence[PastEvent], uncounted: tuple[PastEvent, ...], state: RequestState
) -> tuple[PastEvent, ...]:
    if not find_timeout_action(state).continues:
        return ()
    if not opened_overdue(state):
        return uncounted
    # Nobody could answer this request, so it is not a new chance to object.
    cleared = [event for event in objections if event.is_cleared]
    rejections = [PastEvent(vote) for vote in (*state.earlier, *state.votes) if not vote.approved]
    return (*cleared, *uncounted, *rejections)


def list_user_names(events: Iterable[PastEvent]) -> list[str]:
    """Return the users of some events, each once. A record without a user is left out if others have one."""
    all_events = list(events)
    named_events = [event for event in all_events if event.answer.respondent] or all_events
    return list(dict.fromkeys(event.user_name for event in named_events))


def describe_overruled_users(state: RequestState, objections: Sequence[PastEvent]) -> str:
    """Explain why the timeout fails the task."""
    users = join_with_and(list_user_names(objections))
    if opened_overdue(state):
        return (
            f"The default was not applied, because the request opened after its due date, and {users} had "
            "objected or tried to answer before. Set a later due date and clear the task to ask again."
        )
    if all(event.kind == "turned_away" for event in objections):
        return (
            f"The default was not applied, because {users} sent an answer in time that could not be saved. "
            "Clear the task to ask again."
        )
    return (
        f"The default was not applied, because {users} had objected before the task was retried, and did not "
        "answer again. Clear the task to ask again."
    )


class EqualCallsMoved(Exception):
    """Raised if several replies match a call, and its position does not tell which is its own."""


def select_replies(unused_replies: Sequence[PastEvent], state: RequestState, call: Call) -> list[PastEvent]:
    """Return the replies to a call, oldest first, or else those that match and do not record their call.

    A reply belongs to a call by name and digest, so it follows a question that has moved. Only equal calls
    are told apart by their position.

    :raises EqualCallsMoved: If those have moved.
    """
    matching = [
        reply for reply in unused_replies if reply.identifies_question and reply.matches_question(state)
    ]
    in_same_once = [reply for reply in matching if reply.once_names in (None, call.once_names)]
    named = [reply for reply in in_same_once if reply.call_name == call.name]
    unidentified = [reply for reply in matching if reply.call_name is None]
    if not named:
        return unidentified
    first_position = min(reply.question_number or 0 for reply in named)
    first_replies = [reply for reply in named if reply.question_number == first_position]
    if first_position == call.position:
        return first_replies
    # A question that repeated an earlier one is never the first of its kind, whatever that one showed before.
    if unidentified or first_replies[-1].is_repeated:
        return unidentified
    if len(first_replies) < len(named):
        raise EqualCallsMoved
    return first_replies
