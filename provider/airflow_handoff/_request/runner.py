"""Run a request inside a task: open it, process the resume event, then finish or reopen it.

``hitl/verdict.py`` makes the decisions and this module performs their side effects. Behavior specific to a
request kind is in its operator.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, NoReturn, Protocol, runtime_checkable

import msgspec
from airflow.sdk.timezone import utcnow
from msgspec.structs import replace

from airflow_handoff._airflow import metrics, traces
from airflow_handoff._request import arguments, outcomes, policy, telemetry
from airflow_handoff._request.outcomes import HumanTimeout, RequestLost, RequestWithdrawn, TooManyRefused
from airflow_handoff._store import variables
from airflow_handoff.compat import comms, standard
from airflow_handoff.compat.errors import AirflowSkipException
from airflow_handoff.compat.park import (
    TookTooLong,
    at_most,
    execution_timeout_paused,
    notifier_timeout,
    park,
    settle_time,
)
from airflow_handoff.exceptions import HandoffError, InvalidQuestion
from airflow_handoff.hitl import delegation, text
from airflow_handoff.hitl.people import at_level, open_to, turns
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import APPROVE, REJECT, RESUMES, Answer, Question, Respondent
from airflow_handoff.hitl.state import (
    LOOK_UP,
    MAX_REFUSED,
    NOTIFY,
    THREADS,
    WITHDRAWN,
    Delegation,
    Refusal,
    RequestState,
    Undelivered,
)
from airflow_handoff.hitl.verdict import (
    Accepted,
    Approved,
    Corrected,
    Counted,
    Escalate,
    Refused,
    Rejected,
    Remind,
    RetryNotifications,
    Revised,
    TimedOut,
    after,
    decide,
    next_timer,
    validate_defaults,
)
from airflow_handoff.hitl.votes import progress

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._request.recovery import Earlier
    from airflow_handoff.operators.hitl import HITLOperator

#: The context key under which notifiers receive the event.
EVENT = "handoff"
#: The policy's notifier field for each final event.
_NOTIFIERS = {
    "answered": "answered_notifiers",
    "timed_out": "timeout_notifiers",
    "cancelled": "cancelled_notifiers",
}
#: Retry delays for undelivered notifications.
NOTIFY_RETRY_DELAYS = tuple(timedelta(minutes=minutes) for minutes in (1, 5, 30, 120, 480))
#: Sentinel that replaces the policy if ``approve_if`` is true.
BY_RULE = Rules.model_construct()


@runtime_checkable
class QuestionChange(Protocol):
    """A partial question returned by ``revise``, such as ``decorators.Question``."""

    def changing(self, asked: Question) -> Question:
        """Apply the change to *asked*."""


class Decided(msgspec.Struct, frozen=True):
    """A decided request.

    :param timedout: Whether the defaults or the policy decided after a timeout.
    :param outcome: Overrides the outcome derived from the answer.
    """

    state: RequestState
    answer: Answer
    timedout: bool = False
    outcome: str | None = None


class RequestRunner:
    """Runs a request for the lifetime of one task process.

    :param task: The operator, with rendered arguments.
    :param kept: Additional resume kwargs to pass to ``execute_complete`` in the next process.
    """

    def __init__(self, task: HITLOperator, context: Context, kept: Mapping[str, Any]) -> None:
        self.task, self.context, self.log, self.kept = task, context, task.log, dict(kept)
        self.policy = task._policy or policy.Written({}, {})
        #: The original arguments, which :meth:`show` overwrites on the task.
        self.written = {name: getattr(task, name) for name in ("subject", "body", "assigned_users")}

    # -- Start

    def begin(self) -> Any:
        """Open the request, unless ``approve_if`` or recovered answers already decide it."""
        state = self.task._new_state(self, self._rules_unless_approved)
        if (self.task.notifiers or self.policy.called) and self._began_before:
            threads = comms.pull_plainly(self.context["ti"], THREADS)
            state = state.model_copy(update={"threads": dict(threads or ())})
        if state.policy is None:
            return self.ask_unless_answered(state)
        if self.context["ti"].try_number > 1:
            self._notify(state, "cancelled")
        if state.policy is BY_RULE:
            return self.finish(self._approved_by_rule(state))
        if state.kind != "approval":
            return self.ask_unless_answered(state)
        for found in self.earlier():
            decided = self.evaluate_recovered(state, found)
            if not isinstance(decided, Counted):
                continue
            vote = decided.vote
            self.log.info("Recovered an earlier vote: %s %s.", vote.counts_for.name, vote.verb)
            if isinstance(decided, Revised):
                state = self._revised(state, decided)
            elif isinstance(decided, (Approved, Rejected)):
                return self.finish(self._voted(state, decided))
            else:
                state = after(state, decided, utcnow())
                state = state.model_copy(update={"level": max(state.level, vote.level)})
        if state.votes:
            self._push_votes(state)
        self.ask(state)

    def _rules_unless_approved(self) -> Rules:
        """Resolve the policy, skipping the user lookup if ``approve_if`` is true."""
        return BY_RULE if policy.approves(self.task, self.policy, self.context) else self.rules()

    def rules(self) -> Rules:
        """Resolve the rendered policy and its users."""
        excluded = policy.excluded(self.task, self.context)
        return policy.read(self.task, self.policy, self.task.assigned_users, excluded)

    def _approved_by_rule(self, state: RequestState) -> Decided:
        self.log.info("Approved by rule (approve_if). No request was created.")
        if state.kind == "approval":
            return Decided(state, _automatic_answer(state, APPROVE), outcome="approved_by_rule")
        verdict = validate_defaults(state)
        if isinstance(verdict, Refused):
            raise InvalidQuestion(f'"approve_if" is true, but {" ".join(verdict.reasons)}')
        answer = verdict.answer.model_copy(update={"responded_at": utcnow()})
        return Decided(state, answer, outcome="answered_by_rule")

    def earlier(self) -> Sequence[Earlier]:
        """Return the answers accepted before this process started.

        Empty after a resume, because a subclass may ask again while the row still has the previous answer.
        """
        if self.task._parked is not None or not self._began_before:
            return ()
        from airflow_handoff._request.recovery import earlier_answers

        return earlier_answers(self.context, retries=self.task.retries)

    @property
    def _began_before(self) -> bool:
        """Whether the task was retried or rescheduled, and so may have an earlier request."""
        return self.context["ti"].try_number > 1 or bool(self.context.get("task_reschedule_count"))

    def _handed_over(self) -> tuple[Delegation, ...]:
        """Return the reassignments made on this task's earlier requests."""
        if self.task._parked is not None:
            return self.task._parked.handed
        before = self._began_before
        return delegation.handed(
            comms.pull_plainly(self.context["ti"], delegation.HANDED_OVER) if before else ()
        )

    def evaluate_recovered(self, state: RequestState, found: Earlier) -> Accepted | Counted | None:
        """Evaluate a recovered answer. Return ``None`` if it is no longer valid."""
        decided = found.evaluate(state)
        return None if decided is None or self.task._answer_errors(self, decided.answer) else decided

    def ask_unless_answered(self, state: RequestState) -> Any:
        """Resume with a recovered answer if there is one, and otherwise open the request."""
        for one in self.earlier():
            if one.stands and one.is_about(state):
                who = one.answer.respondent
                self.log.info("Recovered an earlier answer from %s.", who.name if who else "an unknown user")
                self.task._parked = one.restore_state(state)
                return self.task.execute_complete(self.context, one.event, **self.kept)
            if one.stands:
                self.log.warning("The question has changed since it was answered. Asking again.")
        self.ask(state)

    # -- Opening the request

    def ask(
        self, state: RequestState, *, notifiers: Iterable[Any] | None = None, write: bool = True
    ) -> NoReturn:
        """Notify, write the HITL row and suspend. Time spent in notifiers extends the deadline.

        :param notifiers: The notifiers to call. Defaults to the request's notifiers.
        :param write: Whether to write the row. This clears any response, so it must be false after a timer.
        """
        if write and state.question.assigned_users:
            known = delegation.read(variables.of_task(delegation.VARIABLE))
            held = delegation.concerning(known, state, utcnow())
            handed = state.handed or self._handed_over()
            state = state.model_copy(update={"delegations": held, "handed": handed})
        self.show(state)
        before = utcnow()
        told = self.task.notifiers if notifiers is None else list(notifiers)
        if told:
            state = telemetry.noted(self._notify(state, "asked", told), "notified", len(told))
        if state.deadline is not None:
            state = state.model_copy(update={"deadline": state.deadline + (utcnow() - before)})
            self.show(state)
        resumes = False
        if write:
            state, resumes = self._write_row(state)
            if traces.recording():
                state = telemetry.asked(self.context, state)
        now, settles = utcnow(), settle_time()
        if state.policy is not None and state.asked_at is None:
            state = state.model_copy(update={"asked_at": now})
        wakes = next_timer(state)
        # Like an answer, a timer must not resume the task before the resume delay has passed. After a timer,
        # wait longer, so that a delayed answer can be delivered before the next one.
        ends = None if wakes is None else max(wakes, now + (settles if write else 3 * settles))
        state = state.model_copy(update={"wakes_at": ends, "channel": None})
        park(
            self.task,
            trigger=lambda: self._trigger(state, ends, resumes),
            method_name="execute_complete",
            kwargs={**state.to_kwargs(), **self.kept},
            timeout=None if ends is None else ends - now,
        )

    def show(self, state: RequestState) -> None:
        """Copy the current question to the task's attributes, for notifiers and listeners."""
        task, asked = self.task, state.question
        task.current_request = state
        task.subject, task.body = asked.subject, asked.body
        task.options = list(asked.options)
        task.defaults = None if state.defaults is None else list(state.defaults)
        task.assigned_users = [person.model_dump() for person in asked.assigned_users] or None
        task.form = asked.form
        task.hitl_summary_extra["timeout_datetime"] = state.deadline.isoformat() if state.deadline else None

    def _write_row(self, state: RequestState) -> tuple[RequestState, bool]:
        """Write the HITL row, which opens the request.

        :returns: The state with the row's actual assignees (Airflow may keep those of an earlier round), and
            whether the API server will resume the task when it is answered.
        """
        asked = state.question
        people = open_to(state) if asked.assigned_users else ()
        self.log.info("Asking %s: %s", state.approval_key, asked.subject)
        row = comms.upsert_hitl_detail(
            ti_id=self.context["ti"].id,
            subject=asked.subject,
            body=asked.body if state.policy is None else _with_progress(state),
            options=asked.options,
            defaults=_row_defaults(state) if state.defaults else None,
            multiple=asked.multiple,
            params=self.task.serialized_params,
            assigned_users=[person.model_dump() for person in people],
        )
        subject, options = (
            getattr(row, "subject", asked.subject),
            list(getattr(row, "options", asked.options)),
        )
        if (subject, options) != (asked.subject, list(asked.options)):
            self.log.warning(
                "Users will see the question of an earlier round (%r, options %s) because the API "
                "server has not loaded the airflow-provider-handoff plugin.",
                subject,
                options,
            )
        named = getattr(row, "assigned_users", None) or ()
        row_people = tuple(Respondent(id=user.id, name=user.name) for user in named)
        state = state.model_copy(update={"row_people": row_people, "admitted": ()})
        return state, RESUMES in (getattr(row, "params", None) or {})

    def _trigger(self, state: RequestState, ends: datetime | None, resumes: bool) -> Any:
        from airflow_handoff.triggers.hitl import HITLTrigger

        return HITLTrigger(
            ti_id=self.context["ti"].id,
            options=list(state.question.options),
            params=self.task.serialized_params,
            defaults=list(_row_defaults(state) or ()) or None,
            multiple=state.question.multiple,
            timeout_datetime=ends,
            resumed_by_server=resumes,
        )

    # -- Resuming

    def resume(self, event: Mapping[str, Any]) -> Decided:
        """Process an answer or a timer. Suspend the task again unless the request is decided.

        :param event: The resume event from the scheduler, API server or trigger.
        """
        state = self.task._parked
        if state is None:  # The standard provider's operator suspended the task with the same question.
            state = self.task._new_state(self, self.rules)
            ends = arguments.deadline(self.task.response_timeout, self.context["ti"].start_date)
            state = state.model_copy(update={"row_people": state.question.assigned_users, "deadline": ends})
        self.show(state)
        if "error" in event:
            return self._without_answer(state, event)
        if event.get("timedout"):
            return self._take_defaults(state, event)
        answer = outcomes.answer_from(event).model_copy(update={"channel": state.channel})
        decided = decide(state, answer, answer.responded_at or utcnow())
        if isinstance(decided, Refused):
            self.refuse(state, replace(decided, answer=answer))
        assert isinstance(decided, (Accepted, Counted))  # noqa: S101 - there was an answer
        if reasons := self.task._answer_errors(self, decided.answer):
            self.refuse(state, Refused(tuple(reasons), answer=answer))
        return self._voted(state, decided) if isinstance(decided, Counted) else Decided(state, decided.answer)

    def resume_without_kwargs(self, reason: str) -> NoReturn:
        """Reopen the request after an answer that Airflow could not deliver."""
        state, ti = self.task._new_state(self, self.rules), self.context["ti"]
        # Without the index Airflow returns what all instances of a mapped task have pushed.
        known = ti.xcom_pull(key=outcomes.REFUSED_KEY, task_ids=self.task.task_id, map_indexes=map_index(ti))
        refused = tuple(Refusal.model_validate(item) for item in known or ())
        deadline = arguments.deadline(self.task.response_timeout, ti.start_date)
        state = state.model_copy(update={"refused": refused, "deadline": deadline})
        self.refuse(state, Refused((f"the form input cannot be stored: {reason}.",)))

    def refuse(self, state: RequestState, verdict: Refused) -> NoReturn:
        """Record an invalid answer and reopen the request, or fail if there have been too many."""
        state = after(state, verdict, utcnow())
        refused = state.refused
        self.log.warning("Invalid answer (%d of %d allowed). %s", len(refused), MAX_REFUSED, refused[-1])
        pushed = [item.model_dump(mode="json") for item in refused]
        self.context["ti"].xcom_push(key=outcomes.REFUSED_KEY, value=pushed)
        if len(refused) >= MAX_REFUSED:
            self._end(state, "refused", TooManyRefused.__name__)
            raise TooManyRefused(state.approval_key, refused)
        self.task.hitl_summary_extra["refused"] = [str(item) for item in refused]
        self.ask(state)

    def finish(self, decided: Decided) -> Any:
        """Record the outcome, send notifications and act on the decision.

        :returns: The task's return value.
        """
        task, state, answer, timedout = self.task, decided.state, decided.answer, decided.timedout
        outcome, code = task._outcome(state, answer)
        outcome = decided.outcome or outcome
        returned = outcomes.result(answer, timedout=timedout)
        if state.policy is not None:
            returned.update(outcomes.decided(state, outcome, code))
        at = answer.responded_at
        shown = {name: returned[name] for name in ("chosen_options", "params_input", "responded_by_user")}
        task.hitl_summary_extra.update(shown, responded_at=at.isoformat() if at else None)
        value = task._value(self, state, answer, returned)
        self._end(state, outcome, code, answer, timedout=timedout)
        task._follow(self.context, state, answer, value)
        return value

    def _end(
        self,
        state: RequestState,
        outcome: str,
        code: str | None,
        answer: Answer | None = None,
        *,
        timedout: bool = False,
    ) -> None:
        """Record the outcome and send notifications. Must be called before raising."""
        ti, kept_answer = self.context["ti"], answer if self.task.do_xcom_push else None
        kept = outcomes.record(state, outcome, code, kept_answer, timedout=timedout)
        ti.xcom_push(key=outcomes.OUTCOME_KEY, value=kept)
        if comms.keeps_xcoms_elsewhere():
            facts = {name: kept[name] for name in ("approval_key", "outcome", "code")}
            comms.push_plainly(ti, outcomes.OUTCOME_FACTS_KEY, facts)
        if self.task.note_on_run:
            ended = outcomes.sentence(state, outcome, answer, timedout=timedout)
            index = map_index(ti)
            gate = state.approval_key if index < 0 else f"{state.approval_key} {index}"
            comms.push_plainly(ti, outcomes.NOTE_KEY, text.escaped(" ".join(f"{gate}: {ended}".split())))
        metrics.incr(telemetry.ENDED, {"kind": state.kind, "outcome": outcome})
        if state.events:
            telemetry.ended(self.context, state, outcome, answer, timedout=timedout, error=code)
        if self.policy.called and outcome != "refused":
            who = answer.respondent.name if answer and answer.respondent else None
            said: dict[str, Any] = {
                "outcome": outcome,
                "by": who,
                "comment": answer.comment if answer else None,
            }
            said["said"] = outcomes.sentence(state, outcome, answer, timedout=timedout)
            said["chosen"] = list(answer.chosen_options) if answer else []
            event = "cancelled" if outcome == "withdrawn" else "timed_out" if timedout else "answered"
            self._notify(state, event, **said)

    # -- votes

    def _voted(self, state: RequestState, verdict: Counted) -> Decided:
        """Count a vote, then return the decision or reopen the request."""
        asked, state = state, after(state, verdict, utcnow())
        self._push_votes(state)
        if isinstance(verdict, Revised):
            self.ask(self._refresh_assignees(self._revised(asked, verdict)))
        if isinstance(verdict, Approved):
            return Decided(state, verdict.answer)
        if isinstance(verdict, Rejected):
            answer = next((vote for vote in reversed(verdict.votes) if REJECT in vote.chosen_options), None)
            if verdict.exhausted:
                self.log.info("All approvers have voted without reaching the quorum.")
            return Decided(state, answer.plain if answer else _automatic_answer(state, REJECT))
        # After a correction, notify the earlier voters that they must vote again.
        self.ask(self._refresh_assignees(state), notifiers=None if isinstance(verdict, Corrected) else ())

    def _push_votes(self, state: RequestState) -> None:
        found = progress(state)
        if found is not None:
            self.log.info("%s", found.sentence)
        self.context["ti"].xcom_push(key=outcomes.VOTES_KEY, value=outcomes.votes(state.votes))

    def _revised(self, state: RequestState, verdict: Revised) -> RequestState:
        """Call ``revise`` and return the state for the next round.

        :raises InvalidQuestion: If it returns an invalid question.
        """
        changed = self.policy.called["revise"](self.context, verdict.vote.comment)
        if isinstance(changed, QuestionChange):
            changed = changed.changing(state.question)
        if not isinstance(changed, Question):
            raise InvalidQuestion(f'"revise" must return a Question, got {type(changed).__name__}.')
        options, people = state.question.options, state.question.assigned_users
        if changed.options != options or changed.multiple:
            raise InvalidQuestion(f'"revise" must not change the options {list(options)!r}.')
        question = changed.model_copy(update={"assigned_users": people})
        if problems := arguments.question_problems(question):
            raise InvalidQuestion(" ".join(problems))
        state = after(state, replace(verdict, question=question), utcnow())
        self.log.info("Changes were requested. Starting round %d.", state.round)
        return state.model_copy(update={"deadline": arguments.deadline(self.task.response_timeout)})

    def _refresh_assignees(self, state: RequestState) -> RequestState:
        """Call the resolver again and add any new users.

        Users are never removed, so existing votes stay valid and the quorum stays reachable.
        """
        known = state.policy
        if known is None or not self.policy.has_resolver:
            return state
        state = state.model_copy(update={"people_at": utcnow()})
        try:
            people = self.written["assigned_users"]
            rules = known.joined_by(policy.read(self.task, self.policy, people, known.excluded))
        except Exception as error:
            self.log.warning("Keeping the current assignees because the resolver failed: %s", error)
            return state
        if rules == known:
            return state
        before = {person.id for person in known.named}
        names = [person.name for person in rules.named if person.id not in before]
        self.log.info("Added assignees: %s.", ", ".join(names))
        question = state.question.model_copy(update={"assigned_users": rules.everyone})
        return state.model_copy(update={"policy": rules, "question": question})

    # -- timers

    def _without_answer(self, state: RequestState, event: Mapping[str, Any]) -> Decided:
        extra = self.task.hitl_summary_extra
        extra["error_type"] = event.get("error_type")
        if event.get("error_type") == "timeout":
            return self._on_timer(state, event)
        if event.get("error_type") == "validation":
            self.refuse(state, Refused((str(event["error"]),)))
        if event.get("error_type") == WITHDRAWN:
            who = Respondent.of(event["by"])
            said = Answer(chosen_options=(), respondent=who, comment=event["note"])
            self._end(state, "withdrawn", RequestWithdrawn.__name__, said)
            raise RequestWithdrawn(state.approval_key, who.name)
        self.task._call_error_hook(event)
        raise RequestLost(f"Failed while waiting for an answer to {state.approval_key!r}: {event['error']}")

    def _on_timer(self, state: RequestState, event: Mapping[str, Any]) -> Decided:
        """Handle a reminder, escalation or timeout without overwriting an answer."""
        extra = self.task.hitl_summary_extra
        if state.callback is not None and state.deadline is not None and state.deadline > utcnow():
            # A progress update extended the deadline.
            self.log_progress(state)
            extra.pop("error_type", None)
            self.ask(state.model_copy(update={"progress": ()}), notifiers=(), write=False)
        # The timer has fired, even if this worker's clock is behind.
        now = max(utcnow(), state.wakes_at or utcnow())
        decided = RetryNotifications() if event.get(NOTIFY) else decide(state, None, now)
        if state.policy is None and not isinstance(decided, RetryNotifications):
            return self._take_defaults(state, event)
        if event.get(LOOK_UP):
            self.log.info("An unassigned user tried to answer. Resolving the assignees again.")
            extra.pop("error_type", None)
            found = self._refresh_assignees(state)
            self.ask(found, notifiers=(), write=found.policy != state.policy)
        if isinstance(decided, TimedOut) and state.policy is not None:
            return self._on_timeout(state, state.policy, event)
        extra.pop("error_type", None)
        state = self._refresh_assignees(state)
        if isinstance(decided, Escalate):
            state = self._escalate(state, decided)
        elif isinstance(decided, Remind):
            state = after(state, decided, now)
            self.log.info("Reminder %d.", decided.reminders)
            state = self._notify(state, "reminded", self._reminded(), **_facts(state, now))
        elif isinstance(decided, RetryNotifications):
            self.ask(state, notifiers=self._step_notifiers(range(state.level)), write=False)
        self.ask(state, notifiers=(), write=False)

    def log_progress(self, state: RequestState) -> None:
        """Log a callback's recent progress updates."""
        for at, message in state.progress:
            self.log.info("Progress at %s: %s", at, message or "no message")

    def _escalate(self, state: RequestState, decided: Escalate) -> RequestState:
        now, steps = utcnow(), range(state.level, decided.level)
        reached = state.policy.levels[state.level : decided.level] if state.policy else ()
        # Do not remind users who were replaced by an exclusive step.
        reminds = decided.reminders > state.reminders and not any(s.exclusive and s.people for s in reached)
        state = after(state, decided, now)
        may_answer = at_level(state.policy, decided.level) if state.policy else ()
        names = [person.name for person in may_answer] or ["any user"]
        self.log.info("Escalation, step %d: %s may answer now.", decided.level, ", ".join(names))
        notifiers = self._step_notifiers(steps)
        state = self._notify(state, "escalated", notifiers, **_facts(state, now))
        # Skip a simultaneous reminder for notifiers that just sent the escalation.
        if reminds and (left := [one for one in self._reminded() if one not in notifiers]):
            state = telemetry.noted(state, "reminded", decided.reminders)
            state = self._notify(state, "reminded", left, **_facts(state, now))
        return state

    def _on_timeout(self, state: RequestState, rules: Rules, event: Mapping[str, Any]) -> Decided:
        """Apply ``on_timeout``."""
        what = rules.on_timeout
        if what in (None, "default"):
            return self._take_defaults(state, event)
        state = after(state, TimedOut(), utcnow())
        self.log.info("The request timed out. Applying on_timeout=%r.", what)
        if what == "reject":
            return Decided(state, _automatic_answer(state, REJECT), timedout=True)
        if what == "auto_approve":
            return Decided(state, _automatic_answer(state, APPROVE), timedout=True, outcome="auto_approved")
        self._end_unanswered(state, None if what == "skip" else HumanTimeout.__name__)
        if what == "skip":
            raise AirflowSkipException(f"Request {state.approval_key!r} timed out.")
        raise HumanTimeout(state.approval_key, "no decision was made.")

    def _take_defaults(self, state: RequestState, event: Mapping[str, Any]) -> Decided:
        """Apply the defaults after a timeout, or fail if there are no valid defaults."""
        state = after(state, TimedOut(), utcnow())
        verdict = validate_defaults(state)
        if isinstance(verdict, Accepted) and not (reasons := self.task._answer_errors(self, verdict.answer)):
            answered_at = outcomes.answer_from(event).responded_at or utcnow()
            answer = verdict.answer.model_copy(update={"responded_at": answered_at})
            self.log.info("The request timed out. Using the defaults %s.", list(answer.chosen_options))
            return Decided(state, answer, timedout=True)
        self._end_unanswered(state, HumanTimeout.__name__)
        if "error" in event:
            self.task._call_error_hook(event)
        reasons = verdict.reasons if isinstance(verdict, Refused) else reasons
        raise HumanTimeout(state.approval_key, " ".join(reasons))

    def _end_unanswered(self, state: RequestState, code: str | None) -> None:
        self.task.hitl_summary_extra["error_type"] = "timeout"
        self._end(state, "timed_out", code, timedout=True)

    # -- Notifications

    def _reminded(self) -> Sequence[Any]:
        return self.policy.called.get("reminder_notifiers") or self.task.notifiers

    def _step_notifiers(self, steps: Sequence[int]) -> Sequence[Any]:
        """Return the notifiers for these escalation steps, or the request's if *steps* is empty."""
        if not steps:
            return self.task.notifiers
        own, found = self.policy.step_notifiers, list(self.policy.called.get("escalated_notifiers", ()))
        for step in steps:
            written = own[step] if step < len(own) else None
            found += self.task.notifiers if written is None else written
        # Compare by equality, because each access to a bound method creates a new object.
        return [one for number, one in enumerate(found) if one not in found[:number]]

    def _notify(
        self, state: RequestState, event: str, notifiers: Sequence[Any] | None = None, **facts: Any
    ) -> RequestState:
        """Call notifiers with the event and *facts* under the ``handoff`` context key.

        :param event: The event name. For ``asked``, the context key is not set.
        :param notifiers: Defaults to the policy's notifiers for the event.
        :returns: The state, updated with delivered and undelivered notifications.
        """
        if notifiers is None:
            notifiers = self.policy.called.get(_NOTIFIERS[event], ())
        if not notifiers:
            return state
        from airflow_handoff.notifications.base import HEARD, NotSent, RequestNotifier, reason

        self.show(state)
        able, heard, failed = turns(state, utcnow()), dict[str, str | None](), False
        threads = dict(state.threads)
        told: Any = {**self.context, HEARD: heard, THREADS: threads}
        if event != "asked":
            told[EVENT] = {"event": event, **facts}
        for notifier, error in self._call_notifiers(told, notifiers):
            if isinstance(notifier, RequestNotifier) and isinstance(error, NotSent | None):
                pass  # It has recorded its own deliveries.
            elif error is None:
                heard.update(dict.fromkeys(("", *(one.id for one in able)), None))
            else:
                why = reason(error)
                if not able:
                    heard.setdefault("", why)
                heard.update({one.id: f"{one.name} ({why})" for one in able if one.id not in heard})
            failed = failed or error is not None
        if event in _NOTIFIERS:
            return state
        return self._record_deliveries(state.model_copy(update={"threads": threads}), heard, failed=failed)

    def _record_deliveries(
        self, state: RequestState, heard: Mapping[str, str | None], *, failed: bool
    ) -> RequestState:
        """Record deliveries and schedule a retry for the failed ones.

        :param failed: Whether a notifier raised. Other failures, such as a missing address, are not retried.
        """
        told = {who: state.digest for who, why in heard.items() if why is None}
        nobody = not told and state.digest not in state.told.values()
        reasons = [why for who, why in heard.items() if why and (who or nobody)]
        untold = None
        if reasons:
            tries = state.untold.tries if state.untold else 0
            pause = NOTIFY_RETRY_DELAYS[tries] if failed and tries < len(NOTIFY_RETRY_DELAYS) else None
            untold = Undelivered(
                reasons=tuple(dict.fromkeys(reasons)),
                nobody=nobody,
                tries=tries + 1,
                again_at=utcnow() + pause if pause else None,
            )
            self.log.error("%s", untold)
        if nobody:
            metrics.incr(telemetry.UNDELIVERED, {"kind": state.kind})
        return state.model_copy(update={"told": {**state.told, **told}, "untold": untold})

    def _call_notifiers(
        self, context: Context, notifiers: Iterable[Any]
    ) -> Iterator[tuple[Any, BaseException | None]]:
        """Call each notifier and yield it with its exception, if any."""
        standard.register_virtual_subclasses(load=True)
        limit = notifier_timeout()
        with execution_timeout_paused():
            for notifier in notifiers:
                failure: BaseException | None = None
                # Airflow's notifiers render templates in place. Restore them for the next question.
                templates = {
                    name: getattr(notifier, name) for name in getattr(notifier, "template_fields", ())
                }
                try:
                    with at_most(limit):
                        notifier(context)
                except TookTooLong as error:
                    failure = error
                    self.log.error(
                        "Notifier %s timed out after %g s ([handoff] notifier_timeout). Continuing "
                        "without it.",
                        _name(notifier),
                        limit,
                    )
                except (Exception, SystemExit) as error:
                    failure = error
                    said = f": {error}" if isinstance(error, HandoffError) else ""
                    self.log.error(
                        "Notifier %s failed; continuing without it%s",
                        _name(notifier),
                        said or ".",
                        exc_info=not said,
                    )
                finally:
                    for name, value in templates.items():
                        setattr(notifier, name, value)
                yield notifier, failure


def _facts(state: RequestState, now: datetime) -> dict[str, Any]:
    """Return the request's progress for notifiers."""
    found = progress(state, now)
    return {
        "level": state.level,
        "reminders": state.reminders,
        "deadline": state.deadline.isoformat() if state.deadline else None,
        "progress": found.sentence if found else None,
        "waiting_for": [person.model_dump() for person in found.waiting_for] if found else [],
    }


def _automatic_answer(state: RequestState, option: str) -> Answer:
    """Build an automatic answer, which has no respondent."""
    values = {name: field.value for name, field in state.question.form.items()}
    return Answer(chosen_options=(option,), params_input=values, responded_at=utcnow())


def _with_progress(state: RequestState) -> str | None:
    """Append the voting progress to the body, the only place where the Airflow UI can show it."""
    found = progress(state)
    if found is None or (not state.votes and len(found.missing) == 1 and found.required_approvals == 1):
        return state.question.body
    return "\n\n".join(filter(None, (state.question.body, f"**{text.escaped(found.sentence)}**")))


def _row_defaults(state: RequestState) -> tuple[str, ...] | None:
    """Return the defaults that Airflow itself may apply on timeout."""
    # With several timers, Airflow cannot distinguish the deadline from the others.
    alone = state.policy is None and state.untold is None
    stand_in = alone and isinstance(validate_defaults(state), Accepted)
    return state.defaults if stand_in else None


def map_index(ti: Any) -> int:
    """Return the map index of a task instance, or -1 if it is not mapped."""
    return -1 if ti.map_index is None else int(ti.map_index)


def _name(notifier: Any) -> str:
    named = notifier if hasattr(notifier, "__qualname__") else type(notifier)
    return f"{named.__module__}.{named.__qualname__}"
