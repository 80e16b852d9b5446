"""The request state machine, shared by the task and all answer channels.

:func:`decide` evaluates an answer or any other resume event, and :func:`after` applies the decision.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import chain, islice
from typing import Any, Literal

import msgspec
from pydantic_core import to_jsonable_python

from airflow_handoff.hitl import CALLBACK_ID, approvers, events
from airflow_handoff.hitl import votes as counting
from airflow_handoff.hitl.policy import MAX_REMINDERS, Rules
from airflow_handoff.hitl.question import (
    COMMENT,
    FORBIDDEN_FIELDS,
    MAX_COMMENT_CHARS,
    MAX_INPUT_BYTES,
    REJECT,
    Answer,
    FormField,
    Question,
    Respondent,
    Vote,
    comment_in,
    json_problems,
    without_comment,
)
from airflow_handoff.hitl.state import PAYLOAD, STATUS, Event, EventName, InvalidAnswer, RequestState
from airflow_handoff.hitl.values import input_reasons, normalized, shortened

Because = Literal["answer", "voted"] | approvers.Because
#: Validation errors are stored with the request and shown to users, so their number is limited.
MAX_REASONS = 10


class Accepted(msgspec.Struct, frozen=True):
    """The answer is valid. Defaults are applied, and the comment is separated from the form values."""

    answer: Answer


class Refused(msgspec.Struct, frozen=True):
    """The answer is invalid or denied, and the request stays pending.

    :param reasons: The first ten error messages.
    :param because: ``answer`` if it is invalid, ``voted`` for a duplicate vote, or why the user is
        ineligible.
    :param answer: The submitted answer, if it should be recorded.
    """

    reasons: tuple[str, ...]
    because: Because = "answer"
    answer: Answer | None = None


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


Verdict = Accepted | Refused
Timer = Wait | Remind | Escalate | RetryNotifications
#: These events need no evaluation.
Instruction = events.RefreshAssignees | events.AssigneesChanged | events.Withdrawn | events.Lost
Decision = Verdict | Counted | Timer | TimedOut | Instruction


def decide(
    state: RequestState, event: events.ResumeEvent | None, now: datetime, *, admitted: bool | None = None
) -> Decision:
    """Evaluate *event* at *now* against the question, policy and votes in *state*.

    :param event: An answer with its respondent, another resume event, or ``None`` to evaluate the timers.
    :param admitted: The auth manager's decision for the respondent, if available.
    """
    match event:
        case Answer():
            return _answer(state, event, now, admitted)
        case None:
            return _timer(state, now)
        case events.TimerFired():
            due = _timer(state, now)
            # Without a policy or progress updates, the deadline is the only timer that can be early.
            has_timers = state.policy is not None or (state.callback and state.deadline)
            return TimedOut() if isinstance(due, Wait) and not has_timers else due
        case events.DefaultsApplied():
            return TimedOut()
        case events.Undeliverable():
            return Refused((event.reason,))
    return event


def _answer(state: RequestState, answer: Answer, now: datetime, admitted: bool | None) -> Decision:
    user = answer.respondent
    delegator = None
    if user is not None:
        found = approvers.eligibility(state, user, now, admitted=admitted)
        if isinstance(found, approvers.MayNot):
            return Refused((found.reason,), found.because)
        delegator = found.on_behalf_of
    verdict = validate_answer(state, answer)
    rules = state.policy
    counts = state.kind == "approval"
    if rules is None or isinstance(verdict, Refused) or (user is None and not counts):
        return verdict
    if user is None:
        return Refused(("the answer has no respondent.",), "person")
    if user.id == CALLBACK_ID and not counts:
        return verdict
    answered = verdict.answer
    if not (answered.comment or "").strip():
        if rules.comment == "required":
            return Refused(("a comment is required.",))
        if rules.comment == "required_on_reject" and REJECT in answered.chosen_options:
            return Refused(("a comment is required when rejecting.",))
    if not counts:
        return verdict
    given = {**answered.model_dump(), "responded_at": answered.responded_at or now}
    return _count(state, rules, Vote(**given, level=approvers.level_at(state, now), on_behalf_of=delegator))


def after(state: RequestState, decided: Decision, now: datetime) -> RequestState:
    """Apply a decision and return the new request state.

    The caller sets the fields that depend on side effects: ``row_people`` and ``asked_at``.
    """
    match decided:
        case Refused():
            answer = decided.answer or Answer(chosen_options=())
            state = _after_refusal(state, decided.reasons, answer)
            return _traced(state, "refused", "in_task", answer.responded_at or now)
        case Counted():
            vote = decided.vote
            state = _after_vote(state, decided)
            return _traced(state, "voted", vote.channel or "airflow", vote.responded_at or now)
        case Escalate():
            state = state.model_copy(update={"level": decided.level, "reminders": decided.reminders})
            return _traced(state, "escalated", decided.level, now)
        case Remind():
            state = state.model_copy(update={"reminders": decided.reminders})
            return _traced(state, "reminded", decided.reminders, now)
        case TimedOut():
            return _traced(state, "timed_out", "", now)
    return state


def _traced(state: RequestState, name: EventName, detail: object, at: datetime) -> RequestState:
    """Add an event. A request has events only if tracing was enabled when it was created."""
    return state.with_event(Event(at=at, name=name, detail=str(detail))) if state.events else state


def _after_refusal(state: RequestState, reasons: tuple[str, ...], answer: Answer) -> RequestState:
    who = answer.respondent
    # Airflow 3.1 and 3.2 accept any string. Storing an unserializable one would fail the task.
    options = tuple(text[:200] for text in answer.chosen_options[:20] if not json_problems(text))
    invalid = InvalidAnswer(reasons=reasons, chosen_options=options, respondent=who, at=answer.responded_at)
    changed: dict[str, Any] = {"refused": (*state.refused, invalid)}
    if who is not None:  # Notify the respondent that the request is pending again.
        # An assignee is usually listed by name, and answers with the ID of their account.
        ids = {*who.known_by, *(slot.id for slot in state.slots_of(who))} & state.notified.keys()
        changed["notified"] = state.notified | dict.fromkeys(ids, "")
    return state.model_copy(update=changed)


def _after_vote(state: RequestState, decided: Counted) -> RequestState:
    discarded = [vote for vote in state.votes if vote not in decided.votes]
    changed: dict[str, Any] = {"votes": decided.votes}
    if isinstance(decided, Corrected):
        # Votes on the previous values do not count for the corrected ones.
        changed["earlier"] = (*state.earlier, *discarded)
        changed["result"] = state.result and state.result.model_copy(update={"is_outdated": True})
        state = state.asking(state.question.filled_in(without_comment(decided.vote.params_input)))
    elif isinstance(decided, Revised) and decided.question is not None:
        changed = {"votes": (), "earlier": (*state.earlier, *decided.votes), "round": state.round + 1}
        changed |= {"level": 0, "reminders": 0, "asked_at": None}
        state = state.asking(decided.question)
    else:
        # A correction outlives its vote, which is the only record of its author.
        changed["earlier"] = (*state.earlier, *(vote for vote in discarded if vote.changed))
    return state.model_copy(update=changed)


# -- votes


def _count(state: RequestState, rules: Rules, vote: Vote) -> Decision:
    if refusal := _repeated(state, vote):
        return refusal
    replaced = state.vote_of(vote.counts_for)
    others = [other for other in state.votes if other is not replaced and not _replaces(vote, other)]
    retained = others
    if vote.approved:
        vote = _with_changes(state, vote)
        # Discard approvals of different values, and rejections of values that were just corrected.
        retained = [
            other for other in others if (_agree(vote, other) if other.approved else not vote.changed)
        ]
    votes = (*retained, vote)
    if counting.count(votes, "rejected") >= rules.required_rejections:
        return Revised(vote, votes) if state.round < rules.max_rounds else Rejected(vote, votes)
    if not counting.missing(rules, votes):
        return Approved(vote, votes)
    if counting.is_exhausted(rules, votes, vote.level):
        return Rejected(vote, votes, exhausted=True)
    return Corrected(vote, votes) if vote.changed or retained != others else Counted(vote, votes)


def _repeated(state: RequestState, vote: Vote) -> Refused | None:
    """Refuse a vote that was already cast. An approver may vote again with different values."""
    owner = vote.counts_for
    user = vote.respondent or owner
    known = state.vote_of(user) or state.vote_of(owner)
    if known is None:
        return None
    by_another = not (known.respondent or owner).is_same_as(user)
    if by_another and vote.on_behalf_of is not None:
        return Refused((str(counting.describe_vote(state, owner)),), "voted")
    if known.chosen_options == vote.chosen_options and (not vote.approved or _agree(vote, known)):
        return Refused((str(counting.describe_vote(state, user)),), "voted")
    return None


def _with_changes(state: RequestState, vote: Vote) -> Vote:
    """Record the form values that an approval has corrected."""
    form = without_comment(state.question.form)
    shown = {name: to_jsonable_python(field.value) for name, field in form.items()}
    given = vote.params_input
    changed = {name: (value, given[name]) for name, value in shown.items() if given[name] != value}
    return vote.model_copy(update={"changed": changed})


def closed_options(state: RequestState, user: Respondent, delegator: Respondent | None) -> tuple[str, ...]:
    """Return the options that an eligible user cannot choose with any form values, because of a vote."""
    known = state.vote_of(user) or state.vote_of(delegator or user)
    if known is None:
        return ()
    if delegator is not None and not (known.respondent or delegator).is_same_as(user):
        return state.question.options
    can_correct = known.approved and any(
        "const" not in field.schema for field in without_comment(state.question.form).values()
    )
    return () if can_correct else known.chosen_options


def _agree(vote: Vote, other: Vote) -> bool:
    return all(
        other.params_input.get(name) == value for name, value in without_comment(vote.params_input).items()
    )


def _replaces(vote: Vote, other: Vote) -> bool:
    if vote.respondent and other.respondent and vote.respondent.is_same_as(other.respondent):
        return True
    # Names are not unique, so they are compared only for delegated votes.
    delegated = vote.on_behalf_of is not None or other.on_behalf_of is not None
    return delegated and vote.counts_for.is_one_of([other.counts_for])


# -- timers


def _timer(state: RequestState, now: datetime) -> Decision:
    if state.deadline is not None and state.deadline <= now:
        return TimedOut()
    level = approvers.level_at(state, now)
    reminders = sum(at <= now for at in _reminders(state))
    if level > state.level:
        return Escalate(level, max(reminders, state.reminders))
    if reminders > state.reminders:
        return Remind(reminders)
    again = state.undelivered.again_at if state.undelivered else None
    return RetryNotifications() if again and again <= now else Wait()


def _reminders(state: RequestState) -> Iterator[datetime]:
    """Yield when each reminder is due."""
    rules = state.policy or Rules()
    at = state.asked_at
    first = rules.remind_after or rules.remind_every
    if at is None or first is None:
        return
    yield (at := rules.due(at, first))
    if rules.remind_every is not None:
        for _ in range(1, MAX_REMINDERS):
            yield (at := rules.due(at, rules.remind_every))


def next_timer(state: RequestState) -> datetime | None:
    """Return when the next timer is due, or ``None`` if there is none."""
    due = [state.deadline, state.undelivered.again_at if state.undelivered else None]
    if state.policy is not None:
        due += islice(_reminders(state), state.reminders, state.reminders + 1)
    if state.policy is not None and state.asked_at is not None:
        due += [
            state.policy.due(state.asked_at, level.after) for level in state.policy.levels[state.level :][:1]
        ]
    return min((at for at in due if at is not None), default=None)


# -- Answer validation


def validate_answer(state: RequestState, answer: Answer) -> Verdict:
    """Validate *answer* against the options and form in *state*, without checking eligibility.

    :param answer: The submitted answer. The comment may be passed as ``params_input["comment"]``.
    """
    question = state.question
    fields = dict(answer.params_input)
    if is_declared := COMMENT in question.form:
        fields = fields if answer.comment is None else {COMMENT: answer.comment} | fields
        comment = comment_in(fields)
    else:
        comment = fields.pop(COMMENT, None)
        comment = answer.comment if comment is None else comment
    form = {**_undeclared_fields(state, answer, fields), **question.form}
    rejects = state.kind == "approval" and answer.chosen_options == (REJECT,)
    # The endpoint has measured the bytes that were sent, which can be fewer than after re-encoding.
    is_callback = (
        state.callback is not None and answer.respondent is not None and answer.respondent.id == CALLBACK_ID
    )
    found = chain(
        _option_reasons(question, answer.chosen_options),
        () if comment is None or is_declared else _comment_reasons(comment),
        _form_reasons(form, fields, check_values=not rejects, check_size=not is_callback),
    )
    if state.callback is not None and fields.get(STATUS, "success") == "success":
        found = chain(found, state.callback.payload_reasons(fields.get(PAYLOAD)))
    reasons = list(islice(found, MAX_REASONS))
    if next(found, None) is not None:
        reasons.append("further errors were omitted.")
    if reasons:
        return Refused(tuple(reasons))
    complete = {name: field.value for name, field in question.form.items()}
    for name, value in fields.items():
        # A rejection needs no form data, so its invalid values are dropped.
        if not (rejects and any(input_reasons(form[name], value))):
            complete[name] = normalized(form[name], value) if name in question.form else value
    return Accepted(answer.model_copy(update={"params_input": complete, "comment": comment or None}))


def _undeclared_fields(state: RequestState, answer: Answer, names: Iterable[str]) -> dict[str, FormField]:
    """Return the fields that the standard operators accept from Airflow's endpoint although ours lack them.

    Without a form they accept any. The task does not know the channel, which the API server has checked.
    """
    if state.policy is not None or state.callback is not None or answer.channel not in (None, "airflow"):
        return {}
    accepted = (name for name in names if not state.question.form or name in state.dag_params)
    return {name: FormField(name) for name in accepted if name not in FORBIDDEN_FIELDS}


def validate_defaults(state: RequestState) -> Verdict:
    """Validate the default options and form values that apply on timeout."""
    if not state.defaults:
        return Refused(("no answer was received and there are no defaults.",))
    return validate_answer(state, Answer(chosen_options=state.defaults))


def allowed(question: Question) -> dict[str, Any]:
    """Describe as JSON what *question* accepts."""
    fields = {
        name: {"required": not _has_valid_default(field), "schema": field.schema}
        for name, field in question.form.items()
    }
    return {"options": list(question.options), "multiple": question.multiple, "fields": fields}


def _option_reasons(question: Question, chosen: tuple[str, ...]) -> Iterator[str]:
    if not chosen:
        yield f"no option was chosen: choose from {_listed(question.options)}."
    if unknown := [option for option in chosen if option not in question.options]:
        yield f"{_few(unknown)} is not a valid option: choose from {_listed(question.options)}."
    if len(set(chosen)) < len(chosen):
        yield "an option was chosen twice: choose each at most once."
    elif len(chosen) > 1 and not question.multiple:
        yield f"{len(chosen)} options were chosen: choose exactly one."


def _comment_reasons(comment: Any) -> Iterator[str]:
    if not isinstance(comment, str):
        yield f'"comment" must be a string, got {type(comment).__name__}.'
    elif len(comment) > MAX_COMMENT_CHARS:
        yield f'"comment" has {len(comment)} characters: at most {MAX_COMMENT_CHARS} are allowed.'
    else:
        yield from (f'"comment" {problem}.' for problem in json_problems(comment))


def _form_reasons(
    form: Mapping[str, FormField], fields: Mapping[str, Any], *, check_values: bool, check_size: bool
) -> Iterator[str]:
    if unusable := json_problems(fields):
        yield from (f"the form input {problem}." for problem in unusable)
        return
    size = len(json.dumps(fields, ensure_ascii=False).encode())
    if check_size and size > MAX_INPUT_BYTES:
        yield f"the form input has {size} bytes as JSON: at most {MAX_INPUT_BYTES} are allowed."
        return
    if unknown := [name for name in fields if name not in form]:
        names = f"the fields are {_listed(form)}" if form else "this request has no form"
        yield f"unknown field {_few(unknown)}: {names}."
    for field in form.values() if check_values else ():
        yield from _value_reasons(field, fields)


def _value_reasons(field: FormField, fields: Mapping[str, Any]) -> Iterator[str]:
    if field.name in fields:
        yield from input_reasons(field, fields[field.name])
    elif not _has_valid_default(field):
        yield f"field {field.name!r} is required."


def _has_valid_default(field: FormField) -> bool:
    """Return whether the field has a valid default. An invalid default only prefills the form."""
    return field.has_default and next(input_reasons(field, field.value), None) is None


def _few(names: Sequence[str], most: int = 10) -> str:
    """Format untrusted names, truncated because the message is stored with the request."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(shortened(repr(name), 100) for name in names[:most]) + more


def _listed(names: Iterable[str]) -> str:
    return ", ".join(map(repr, names))
