"""Run a request inside a task: open it, process the resume event, then finish or reopen it.

``hitl/verdict.py`` makes the decisions and this module performs their side effects. Behavior specific to a
request kind is in its operator.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn, Protocol, runtime_checkable

from airflow.sdk.timezone import utcnow
from msgspec.structs import replace

from airflow_handoff._airflow import metrics, plugin_calls, traces
from airflow_handoff._request import (
    arguments,
    exclusions,
    outcomes,
    policy,
    recovery,
    superseding,
    suspend,
    telemetry,
    timers,
)
from airflow_handoff._request.notify import Notifications
from airflow_handoff._request.outcomes import (
    Decided,
    RequestLost,
    RequestWithdrawn,
    TooManyRefused,
)
from airflow_handoff._store import keys, variables
from airflow_handoff.compat import comms
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import delegation, text, transitions
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import APPROVE, REJECT, Answer, Question, Respondent
from airflow_handoff.hitl.state import (
    MAX_INVALID_ANSWERS,
    WITHDRAWN,
    Delegation,
    InvalidAnswer,
    RequestState,
)
from airflow_handoff.hitl.verdict import (
    Accepted,
    Approved,
    Corrected,
    Counted,
    Refused,
    Rejected,
    Revised,
    after,
    decide,
    validate_defaults,
)
from airflow_handoff.hitl.votes import progress

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._request.recovery import RecoveredAnswer
    from airflow_handoff.operators.hitl import HITLOperator

#: Sentinel that replaces the policy if ``approve_if`` is true.
BY_RULE = Rules.model_construct()


@runtime_checkable
class QuestionChange(Protocol):
    """A partial question returned by ``revise``, such as ``decorators.Question``."""

    def changing(self, asked: Question) -> Question:
        """Apply the change to *asked*."""


class RequestRunner:
    """Runs a request for the lifetime of one task process.

    :param task: The operator, with rendered arguments.
    :param kept: Additional resume kwargs to pass to ``execute_complete`` in the next process.
    """

    def __init__(self, task: HITLOperator, context: Context, extra_kwargs: Mapping[str, Any]) -> None:
        self.task, self.context, self.log, self.extra_kwargs = task, context, task.log, dict(extra_kwargs)
        self.policy = task._policy or policy.Written({}, {})
        self.notifications = Notifications(task, context, self.policy)
        #: The original arguments, which :func:`.suspend.show` overwrites on the task.
        self.written = {name: getattr(task, name) for name in ("subject", "body", "assigned_users")}

    # -- Start

    def begin(self) -> Any:
        """Open the request, unless ``approve_if`` or recovered answers already decide it."""
        state = self.task._new_state(self, self._rules_unless_approved)
        if (self.task.notifiers or self.policy.called) and self._began_before:
            state = state.model_copy(update={"threads": plugin_calls.threads(self.context["ti"])})
        self.notifications.remember(state)
        superseding.skip_if_superseded(self, state)
        if state.policy is None:
            return self.ask_unless_answered(state)
        if self.context["ti"].try_number > 1:
            self.notifications.send(state, "cancelled")
        if state.policy is BY_RULE:
            return self.finish(self._approved_by_rule(state))
        if state.kind != "approval":
            return self.ask_unless_answered(state)
        return self._recover_votes(state)

    def _recover_votes(self, state: RequestState) -> Any:
        """Count the votes of earlier attempts, and open the request unless they decide it."""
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
                state = transitions.with_recovered_vote(state, decided, utcnow())
        if state.votes:
            self._push_votes(state)
        self.ask(state)

    def _rules_unless_approved(self) -> Rules:
        """Resolve the policy, skipping the user lookup if ``approve_if`` is true."""
        return BY_RULE if policy.approves(self.task, self.policy, self.context) else self.rules()

    def rules(self) -> Rules:
        """Resolve the rendered policy and its users."""
        excluded = exclusions.excluded(self.task, self.context)
        return policy.read(self.task, self.policy, self.task.assigned_users, excluded)

    def _approved_by_rule(self, state: RequestState) -> Decided:
        self.log.info("Approved by rule (approve_if). No request was created.")
        if state.kind == "approval":
            return Decided(state, outcomes.automatic_answer(state, APPROVE), outcome="approved_by_rule")
        verdict = validate_defaults(state)
        if isinstance(verdict, Refused):
            raise InvalidQuestion(f'"approve_if" is true, but {" ".join(verdict.reasons)}')
        answer = verdict.answer.model_copy(update={"responded_at": utcnow()})
        return Decided(state, answer, outcome="answered_by_rule")

    def earlier(self) -> Sequence[RecoveredAnswer]:
        """Return the answers accepted before this process started.

        Empty after a resume, because a subclass may ask again while the row still has the previous answer.
        """
        if self.task._resumed_state is not None or not self._began_before:
            return ()
        return [recovery.read(item) for item in plugin_calls.answers(self.context, self.task.retries)]

    @property
    def _began_before(self) -> bool:
        """Whether the task was retried or rescheduled, and so may have an earlier request."""
        return self.context["ti"].try_number > 1 or bool(self.context.get("task_reschedule_count"))

    def _reassignments(self) -> tuple[Delegation, ...]:
        """Return the reassignments made on this task's earlier requests."""
        if self.task._resumed_state is not None:
            return self.task._resumed_state.reassignments
        return delegation.read_reassignments(
            plugin_calls.reassignments(self.context["ti"]) if self._began_before else ()
        )

    def evaluate_recovered(self, state: RequestState, found: RecoveredAnswer) -> Accepted | Counted | None:
        """Evaluate a recovered answer. Return ``None`` if it is no longer valid."""
        decided = found.evaluate(state)
        return None if decided is None or self._answer_errors(state, decided.answer) else decided

    def _answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Run the checks that only the task can make."""
        unverifiable = exclusions.unverifiable(state, answer, self.context)
        return [unverifiable] if unverifiable else self.task._answer_errors(self, answer)

    def ask_unless_answered(self, state: RequestState) -> Any:
        """Resume with a recovered answer if there is one, and otherwise open the request."""
        for one in self.earlier():
            if one.stands and one.is_about(state):
                who = one.answer.respondent
                self.log.info("Recovered an earlier answer from %s.", who.name if who else "an unknown user")
                self.task._resumed_state = one.restore_state(state)
                return self.task.execute_complete(self.context, one.event, **self.extra_kwargs)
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
        if state.question.assigned_users:
            known = delegation.read(variables.of_task(delegation.VARIABLE))
            delegations = delegation.concerning(known, state, utcnow())
            # The inbox finds delegates through the row. With the plugin, no answer arrives while this runs.
            write = write or (
                set(delegations) != set(state.delegations) and bool(plugin_calls.attempts(self.context["ti"]))
            )
            reassignments = state.reassignments or self._reassignments()
            state = state.model_copy(update={"delegations": delegations, "reassignments": reassignments})
        suspend.show(self.task, state)
        before = utcnow()
        selected = self.task.notifiers if notifiers is None else list(notifiers)
        if selected:
            state = telemetry.noted(
                self.notifications.send(state, "asked", selected), "notified", len(selected)
            )
        self.notifications.update(state)
        if not arguments.due_date(self.task.response_timeout):
            state = transitions.extended(state, utcnow() - before)
        resumes = False
        suspend.show(self.task, state)
        if write:
            state, resumes = self._write_row(state)
            if traces.recording():
                state = telemetry.asked(self.context, state)
        suspend.wait(self.task, self.context, state, self.extra_kwargs, reopened=write, resumes=resumes)

    def _write_row(self, state: RequestState) -> tuple[RequestState, bool]:
        return suspend.write_row(self.task, self.context, state)

    # -- Resuming

    def resume(self, event: Mapping[str, Any]) -> Decided:
        """Process an answer or a timer. Suspend the task again unless the request is decided.

        :param event: The resume event from the scheduler, API server or trigger.
        """
        state = self.task._resumed_state
        if state is None:  # The standard provider's operator suspended the task with the same question.
            state = self.task._new_state(self, self.rules)
            ends = arguments.deadline(self.task, self.context["ti"].start_date)
            state = state.model_copy(update={"row_people": state.question.assigned_users, "deadline": ends})
        suspend.show(self.task, state)
        self.notifications.remember(state)
        superseding.skip_if_superseded(self, state)
        if "error" in event:
            return self._without_answer(state, event)
        if event.get("timedout"):
            return timers.take_defaults(self, state, event)
        answer = outcomes.answer_from(event).model_copy(update={"channel": state.channel})
        decided = decide(state, answer, answer.responded_at or utcnow())
        if isinstance(decided, Refused):
            self.discard_answer(state, replace(decided, answer=answer))
        assert isinstance(decided, (Accepted, Counted))  # noqa: S101 - there was an answer
        if reasons := self._answer_errors(state, decided.answer):
            self.discard_answer(state, Refused(tuple(reasons), answer=answer))
        return self._voted(state, decided) if isinstance(decided, Counted) else Decided(state, decided.answer)

    def resume_without_kwargs(self, reason: str) -> NoReturn:
        """Reopen the request after an answer that Airflow could not deliver."""
        state, ti = self.task._new_state(self, self.rules), self.context["ti"]
        # Without the index Airflow returns what all instances of a mapped task have pushed.
        known = ti.xcom_pull(
            key=keys.XCom.INVALID_ANSWERS, task_ids=self.task.task_id, map_indexes=map_index(ti)
        )
        invalid_answers = tuple(InvalidAnswer.model_validate(item) for item in known or ())
        deadline = arguments.deadline(self.task, ti.start_date)
        state = state.model_copy(update={"refused": invalid_answers, "deadline": deadline})
        self.discard_answer(state, Refused((f"the form input cannot be stored: {reason}.",)))

    def discard_answer(self, state: RequestState, verdict: Refused) -> NoReturn:
        """Record an invalid answer and reopen the request, or fail if there have been too many."""
        state = after(state, verdict, utcnow())
        invalid_answers = state.refused
        self.log.warning(
            "Invalid answer (%d of %d allowed). %s",
            len(invalid_answers),
            MAX_INVALID_ANSWERS,
            invalid_answers[-1],
        )
        pushed = [item.model_dump(mode="json") for item in invalid_answers]
        self.context["ti"].xcom_push(key=keys.XCom.INVALID_ANSWERS, value=pushed)
        if len(invalid_answers) >= MAX_INVALID_ANSWERS:
            self.end(state, "refused", TooManyRefused.__name__)
            raise TooManyRefused(state.approval_key, invalid_answers)
        self.task.hitl_summary_extra["refused"] = [str(item) for item in invalid_answers]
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
        self.end(state, outcome, code, answer, timedout=timedout)
        task._follow(self.context, state, answer, value)
        return value

    def end(
        self,
        state: RequestState,
        outcome: str,
        code: str | None,
        answer: Answer | None = None,
        *,
        timedout: bool = False,
    ) -> None:
        """Record the outcome and send notifications. Must be called before raising."""
        ti, pushed_answer = self.context["ti"], answer if self.task.do_xcom_push else None
        record = outcomes.record(state, outcome, code, pushed_answer, timedout=timedout)
        record["voters"] = outcomes.voters(state, answer)
        ti.xcom_push(key=keys.XCom.OUTCOME, value=record)
        if comms.keeps_xcoms_elsewhere():
            names = ("approval_key", "outcome", "code", "subject", "timedout", "voters")
            facts = {name: record[name] for name in names if name in record}
            comms.push_plainly(ti, keys.XCom.OUTCOME_SUMMARY, facts)
        if self.task.note_on_run:
            ended = outcomes.sentence(state, outcome, answer, timedout=timedout)
            index = map_index(ti)
            label = state.approval_key if index < 0 else f"{state.approval_key} {index}"
            plugin_calls.add_run_note(ti, text.escaped(" ".join(f"{label}: {ended}".split())))
        metrics.incr(telemetry.ENDED, {"kind": state.kind, "outcome": outcome})
        if state.events:
            telemetry.ended(self.context, state, outcome, answer, timedout=timedout, error=code)
        superseding.cancel_older(self, state, outcome)
        self.notifications.close(state, outcome, answer, timedout=timedout)

    # -- votes

    def _voted(self, state: RequestState, verdict: Counted) -> Decided:
        """Count a vote, then return the decision or reopen the request."""
        asked, state = state, after(state, verdict, utcnow())
        self._push_votes(state)
        if isinstance(verdict, Revised):
            self.ask(self.refresh_assignees(self._revised(asked, verdict)))
        if isinstance(verdict, Approved):
            return Decided(state, verdict.answer)
        if isinstance(verdict, Rejected):
            answer = next((vote for vote in reversed(verdict.votes) if REJECT in vote.chosen_options), None)
            if verdict.exhausted:
                self.log.info("All approvers have voted without reaching the quorum.")
            return Decided(state, answer.plain if answer else outcomes.automatic_answer(state, REJECT))
        # After a correction, notify the earlier voters that they must vote again.
        self.ask(self.refresh_assignees(state), notifiers=None if isinstance(verdict, Corrected) else ())

    def _push_votes(self, state: RequestState) -> None:
        found = progress(state)
        if found is not None:
            self.log.info("%s", found.sentence)
        self.context["ti"].xcom_push(key=keys.XCom.VOTES, value=outcomes.votes(state.votes))

    def _revised(self, state: RequestState, verdict: Revised) -> RequestState:
        """Call ``revise`` and return the state for the next round.

        :raises InvalidQuestion: If it returns an invalid question.
        """
        changed = self.policy.called["revise"](self.context, verdict.vote.comment)
        if isinstance(changed, QuestionChange):
            changed = changed.changing(state.question)
        if not isinstance(changed, Question):
            raise InvalidQuestion(f'"revise" must return a Question, got {type(changed).__name__}.')
        options, users = state.question.options, state.question.assigned_users
        if changed.options != options or changed.multiple:
            raise InvalidQuestion(f'"revise" must not change the options {list(options)!r}.')
        question = changed.model_copy(update={"assigned_users": users})
        if problems := arguments.question_problems(question):
            raise InvalidQuestion(" ".join(problems))
        state = after(state, replace(verdict, question=question), utcnow())
        self.log.info("Changes were requested. Starting round %d.", state.round)
        return state.model_copy(update={"deadline": arguments.deadline(self.task)})

    def refresh_assignees(self, state: RequestState) -> RequestState:
        """Call the resolver again and add any new users.

        Users are never removed, so existing votes stay valid and the quorum stays reachable.
        """
        known = state.policy
        if known is None or not self.policy.has_resolver:
            return state
        state = state.model_copy(update={"people_at": utcnow()})
        try:
            users = self.written["assigned_users"]
            rules = known.joined_by(policy.read(self.task, self.policy, users, known.excluded))
        except Exception as error:
            self.log.warning("Keeping the current assignees because the resolver failed: %s", error)
            return state
        if rules == known:
            return state
        before = {user.id for user in known.named}
        names = [user.name for user in rules.named if user.id not in before]
        self.log.info("Added assignees: %s.", ", ".join(names))
        return transitions.with_rules(state, rules)

    def _without_answer(self, state: RequestState, event: Mapping[str, Any]) -> Decided:
        extra = self.task.hitl_summary_extra
        extra["error_type"] = event.get("error_type")
        if event.get("error_type") == "timeout":
            return timers.on_timer(self, state, event)
        if event.get("error_type") == "validation":
            self.discard_answer(state, Refused((str(event["error"]),)))
        if event.get("error_type") == WITHDRAWN:
            who = Respondent.of(event["by"])
            withdrawal = Answer(chosen_options=(), respondent=who, comment=event["note"])
            self.end(state, "withdrawn", RequestWithdrawn.__name__, withdrawal)
            raise RequestWithdrawn(state.approval_key, who.name)
        self.task._call_error_hook(event)
        raise RequestLost(f"Failed while waiting for an answer to {state.approval_key!r}: {event['error']}")

    def log_progress(self, state: RequestState) -> None:
        """Log a callback's recent progress updates."""
        for at, message in state.progress:
            self.log.info("Progress at %s: %s", at, message or "no message")


def map_index(ti: Any) -> int:
    """Return the map index of a task instance, or -1 if it is not mapped."""
    return -1 if ti.map_index is None else int(ti.map_index)
