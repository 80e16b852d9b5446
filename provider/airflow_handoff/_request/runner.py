"""Run a request inside a task: open it, process the resume event, then finish or reopen it.

``hitl/verdict.py`` makes the decisions and this module performs their side effects. Behavior specific to a
request kind is in its operator.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NoReturn, Protocol, runtime_checkable

from airflow.sdk.timezone import utcnow
from msgspec.structs import replace

from airflow_handoff._airflow import plugin_calls, traces
from airflow_handoff._request import (
    arguments,
    delayed,
    exclusions,
    opening,
    outcomes,
    policy,
    recording,
    recovery,
    superseding,
    suspend,
    telemetry,
    timers,
    uploads,
)
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff._request.notify import Notifications
from airflow_handoff._request.outcomes import (
    Decided,
    HumanTimeout,
    RequestLost,
    RequestWithdrawn,
    TooManyRefused,
)
from airflow_handoff._request.recovery import RecoveredAnswer
from airflow_handoff._schema import keys
from airflow_handoff._store import variables
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowSkipException
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import delegation, events, transitions
from airflow_handoff.hitl.fields import display
from airflow_handoff.hitl.question import APPROVE, APPROVED, REJECT, Answer, Question
from airflow_handoff.hitl.state import MAX_INVALID_ANSWERS, Delegation, InvalidAnswer, RequestState
from airflow_handoff.hitl.verdict import (
    Accepted,
    Approved,
    Corrected,
    Counted,
    Decision,
    Escalate,
    Refused,
    Rejected,
    Remind,
    RetryNotifications,
    Revised,
    TimedOut,
    after,
    decide,
    validate_defaults,
)
from airflow_handoff.hitl.votes import progress

if TYPE_CHECKING:
    from airflow.sdk import Context


@runtime_checkable
class QuestionChange(Protocol):
    """A partial question returned by ``revise``, such as ``decorators.Question``."""

    def changing(self, asked: Question) -> Question:
        """Apply the change to *asked*."""

    def said(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""


class RequestOperator(Protocol):
    """What a runner needs from its operator. The names are private, because users subclass the operators."""

    hitl_summary_extra: dict[str, Any]

    @property
    def log(self) -> Any:
        """The task's logger."""

    def _create_state(self, run: RequestRunner, *, may_approve: bool = False) -> RequestState:
        """Build the first request."""

    def _apply_revision(self, run: RequestRunner, state: RequestState, returned: Any) -> RequestState:
        """Return the state with the question and result that ``revise`` returned."""

    def _apply_corrections(
        self, run: RequestRunner, state: RequestState, values: Mapping[str, Any]
    ) -> RequestState:
        """Return the state with its result recalculated for these form values."""

    def _answer_errors(self, run: RequestRunner, state: RequestState, answer: Answer) -> Sequence[str]:
        """Run the checks that need Dag code."""

    def _outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return the outcome of an answer, and the error name if it fails the task."""

    def _release_value(
        self, run: RequestRunner, state: RequestState, answer: Answer, returned: dict[str, Any]
    ) -> Any:
        """Compute the task's return value from the standard result."""

    def _finish(self, context: Context, state: RequestState, answer: Answer, value: Any) -> None:
        """Act on the answer, for example by skipping tasks."""

    def _show(self, state: RequestState) -> Mapping[str, Any]:
        """Copy the current question to the task's attributes, and return Airflow's form for it."""

    def _replay(self, run: RequestRunner, state: RequestState, event: dict[str, Any]) -> Any:
        """Resume the task with a recovered answer, so that a subclass sees it too."""

    def _call_error_hook(self, event: Mapping[str, Any]) -> None:
        """Let a subclass raise a custom exception for an error event."""


class RequestRunner:
    """Runs a request for the lifetime of one task process.

    :param resumed: The state from the resume kwargs, if there is one.
    :param extra_kwargs: Additional resume kwargs to pass to ``execute_complete`` in the next process.
    """

    def __init__(
        self,
        given: RequestArguments,
        task: RequestOperator,
        context: Context,
        resumed: RequestState | None,
        extra_kwargs: Mapping[str, Any],
    ) -> None:
        self.arguments = given
        self.policy = given.written
        self.task = task
        self.log = task.log
        self.context = context
        self.resumed = resumed
        self.extra_kwargs = dict(extra_kwargs)
        self.notifications = Notifications(given, context, self.log, task._show)
        self._is_due_date = arguments.due_date(given.response_timeout) is not None
        #: Where ``@task.approval`` keeps its ``HeldResult`` for this process.
        self.held_result: Any = None

    # -- Start

    def state_for(self, given: RequestArguments, *, may_approve: bool = False) -> RequestState:
        """Build a request from the task's arguments, of which a decorated function may have replaced some.

        :param may_approve: Whether to evaluate ``approve_if``, which applies only before the request opens.
        """
        self._is_due_date = arguments.due_date(given.response_timeout) is not None
        return opening.create_state(given, self.context, may_approve=may_approve)

    def begin(self) -> Any:
        """Open the request, unless ``approve_if`` or recovered answers already decide it."""
        state = self.task._create_state(self, may_approve=True)
        if (self.arguments.notifiers or self.policy.called) and self._began_before:
            state = state.model_copy(update={"threads": plugin_calls.threads(self.context["ti"])})
        self.notifications.remember(state)
        self._skip_if_superseded(state)
        if state.policy is None:
            return self.ask_unless_answered(state)
        if self.context["ti"].try_number > 1:
            self.notifications.send(state, "cancelled")
        if state.policy is opening.BY_RULE:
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
            state = found.with_its_digest(state)
            self.log.info("Recovered an earlier vote: %s %s.", vote.counts_for.name, vote.verb)
            if isinstance(decided, Revised):
                state = self._run_revision(state, decided)
            elif isinstance(decided, (Approved, Rejected)):
                return self.finish(self._count_vote(state, decided))
            else:
                state = transitions.with_recovered_vote(state, decided, utcnow())
        if state.votes:
            self._push_votes(state)
        self.ask(state)

    def _skip_if_superseded(self, state: RequestState) -> None:
        """Skip the task if a newer run was approved. Each start and resume checks, so no race is lost."""
        if not self.policy.fields.get("supersede"):
            return
        if (run_id := superseding.newer_run(self.context["ti"], state.approval_key)) is not None:
            self.end(state, "superseded", None)
            raise AirflowSkipException(f"Request {state.approval_key!r} was superseded by run {run_id}.")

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
        if self.resumed is not None or not self._began_before:
            return ()
        return [recovery.read(item) for item in plugin_calls.answers(self.context, self.arguments.retries)]

    @property
    def _began_before(self) -> bool:
        """Whether the task was retried or rescheduled, and so may have an earlier request."""
        return self.context["ti"].try_number > 1 or bool(self.context.get("task_reschedule_count"))

    def _reassignments(self) -> tuple[Delegation, ...]:
        """Return the reassignments made on this task's earlier requests."""
        if self.resumed is not None:
            return self.resumed.reassignments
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
        reason = unverifiable or exclusions.undecided(self.arguments, self.context["ti"])
        return [reason] if reason else self.task._answer_errors(self, state, answer)

    def ask_unless_answered(self, state: RequestState) -> Any:
        """Resume with a recovered answer if there is one, and otherwise open the request."""
        for one in self.earlier():
            if one.stands and one.is_about(state):
                who = one.answer.respondent
                self.log.info("Recovered an earlier answer from %s.", who.name if who else "an unknown user")
                return self.task._replay(self, one.restore_state(state), one.event)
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
        if state.result is not None and state.result.is_outdated:
            state = self.task._apply_corrections(self, state, display.defaults(state.question.form))
        if state.question.assigned_users:
            known = delegation.read(variables.of_task(delegation.VARIABLE))
            delegations = delegation.concerning(known, state, utcnow())
            # The inbox finds delegates through the row. With the plugin, no answer arrives while this runs.
            write = write or (
                set(delegations) != set(state.delegations) and bool(plugin_calls.attempts(self.context["ti"]))
            )
            reassignments = state.reassignments or self._reassignments()
            state = state.model_copy(update={"delegations": delegations, "reassignments": reassignments})
        self.task._show(state)  # Notifiers read the question from the task.
        before = utcnow()
        selected = self.arguments.notifiers if notifiers is None else list(notifiers)
        if selected:
            state = telemetry.noted(
                self.notifications.send(state, "asked", selected), "notified", len(selected)
            )
        self.notifications.update(state)
        if not self._is_due_date:
            state = transitions.extended(state, utcnow() - before)
        resumes = False
        params = self.task._show(state)  # The deadline may have changed.
        if write:
            state, resumes = self._write_row(state, params)
            if traces.recording():
                state = telemetry.asked(self.context, state)
        suspend.wait(self.context, state, params, self.extra_kwargs, reopened=write, resumes=resumes)

    def _write_row(self, state: RequestState, params: Mapping[str, Any]) -> tuple[RequestState, bool]:
        return suspend.write_row(self.context, state, params, self.log)

    # -- Resuming

    def resume(self, event: Mapping[str, Any]) -> Decided:
        """Process an answer or a timer. Suspend the task again unless the request is decided.

        :param event: The resume event from the scheduler, API server or trigger.
        """
        state = self.resumed
        if state is None:  # The standard provider's operator suspended the task with the same question.
            state = self.task._create_state(self)
            ends = self.arguments.deadline(self.context["ti"].start_date)
            state = state.model_copy(update={"row_people": state.question.assigned_users, "deadline": ends})
        self.task._show(state)
        self.notifications.remember(state)
        self._skip_if_superseded(state)
        state = transitions.with_exclusions(state, exclusions.excluded_since(self.arguments, self.context))
        parsed = events.parse(event, state)
        now = events.time_of(parsed, state, utcnow())
        answer = parsed if isinstance(parsed, Answer) else None
        match decided := decide(state, parsed, now):
            case Refused():
                self.discard_answer(state, replace(decided, answer=answer))
            case Accepted() | Counted():
                if reasons := self._answer_errors(state, decided.answer):
                    self.discard_answer(state, Refused(tuple(reasons), answer=answer))
                return (
                    self._count_vote(state, decided)
                    if isinstance(decided, Counted)
                    else Decided(state, decided.answer)
                )
            case TimedOut():
                if postponed := delayed.postponed(state, self.context["ti"], self.log):
                    # Writing the row removes the defaults with which Airflow has answered.
                    self.ask(postponed, notifiers=(), write=isinstance(parsed, events.DefaultsApplied))
                return self._timed_out(after(state, decided, utcnow()), event)
            case events.Withdrawn(by=who, note=note):
                self.task.hitl_summary_extra["error_type"] = event["error_type"]
                withdrawal = Answer(chosen_options=(), respondent=who, comment=note)
                self.end(state, "withdrawn", RequestWithdrawn.__name__, withdrawal)
                raise RequestWithdrawn(state.approval_key, who.name)
            case events.Lost(error=error):
                self.task.hitl_summary_extra["error_type"] = event.get("error_type")
                self.task._call_error_hook(event)
                raise RequestLost(f"Failed while waiting for an answer to {state.approval_key!r}: {error}")
        self._keep_waiting(state, decided, now)

    def _keep_waiting(self, state: RequestState, decided: Decision, now: datetime) -> NoReturn:
        """Act on a timer or a change of assignees, without overwriting an answer that has just arrived."""
        self.log_progress(state)
        known = state.policy
        state = self.refresh_assignees(state.model_copy(update={"progress": ()}))
        notifiers: Sequence[Any] = ()
        match decided:
            case Escalate():
                state = timers.escalate(self.notifications, state, decided)
            case Remind():
                state = timers.remind(self.notifications, state, decided, now)
            case RetryNotifications() | events.AssigneesChanged():
                self.notifications.note = getattr(decided, "note", "")
                notifiers = self.notifications.for_steps(range(state.level))
        # The user who caused the lookup is waiting for the row to list them.
        write = isinstance(decided, events.RefreshAssignees) and state.policy != known
        self.ask(state, notifiers=notifiers, write=write)

    def _timed_out(self, state: RequestState, event: Mapping[str, Any]) -> Decided:
        """Apply ``on_timeout`` or the defaults."""
        action = state.policy and state.policy.on_timeout
        if "error" in event:
            self.task.hitl_summary_extra["error_type"] = "timeout"
        if action in ("reject", "auto_approve"):
            self.log.info("The request timed out. Applying on_timeout=%r.", action)
            option, outcome = (REJECT, None) if action == "reject" else (APPROVE, "auto_approved")
            return Decided(state, outcomes.automatic_answer(state, option), timedout=True, outcome=outcome)
        reasons: Sequence[str] = ("no decision was made.",)
        if uses_defaults := action in (None, "default"):
            verdict = validate_defaults(state)
            reasons = (
                verdict.reasons
                if isinstance(verdict, Refused)
                else self.task._answer_errors(self, state, verdict.answer)
            )
            if isinstance(verdict, Accepted) and not reasons:
                at = events.answer_from(event).responded_at or utcnow()
                self.log.info(
                    "The request timed out. Using the defaults %s.", list(verdict.answer.chosen_options)
                )
                return Decided(state, verdict.answer.model_copy(update={"responded_at": at}), timedout=True)
        self.task.hitl_summary_extra["error_type"] = "timeout"
        self.end(state, "timed_out", None if action == "skip" else HumanTimeout.__name__, timedout=True)
        if action == "skip":
            raise AirflowSkipException(f"Request {state.approval_key!r} timed out.")
        if uses_defaults and "error" in event:
            self.task._call_error_hook(event)
        raise HumanTimeout(state.approval_key, " ".join(reasons))

    def resume_without_kwargs(self, reason: str) -> NoReturn:
        """Reopen the request after an answer that Airflow could not deliver."""
        state = self.task._create_state(self)
        ti = self.context["ti"]
        # Without the index Airflow returns what all instances of a mapped task have pushed.
        known, votes = (
            ti.xcom_pull(key=key, task_ids=self.arguments.task_id, map_indexes=map_index(ti))
            for key in (keys.XCom.INVALID_ANSWERS, keys.XCom.VOTES)
        )
        voted = state
        digest = votes and comms.pull_plainly(ti, keys.XCom.VOTED_ON)
        for vote in votes or ():  # Without guard_airflow_api, the audit log does not have them.
            if isinstance(decided := self.evaluate_recovered(voted, recovery.read(vote)), Counted):
                voted = transitions.with_recovered_vote(voted, decided, utcnow())
        # A function may have computed another question, or a revision may have been lost with the kwargs.
        state = voted if digest and voted.is_about(digest) else state
        invalid_answers = tuple(InvalidAnswer.model_validate(item) for item in known or ())
        deadline = self.arguments.deadline(ti.start_date)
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
        state = decided.state
        answer = decided.answer
        timedout = decided.timedout
        outcome, code = self.task._outcome(state, answer)
        outcome = decided.outcome or outcome
        returned = outcomes.result(answer, timedout=timedout)
        if state.policy is not None:
            returned.update(outcomes.decided(state, outcome, code))
        at = answer.responded_at
        shown = {name: returned[name] for name in ("chosen_options", "params_input", "responded_by_user")}
        self.task.hitl_summary_extra.update(shown, responded_at=at.isoformat() if at else None)
        value = self.task._release_value(self, state, answer, returned)
        is_approved = APPROVE in answer.chosen_options
        final = answer.params_input if is_approved else display.defaults(state.question.form)
        self.end(self.task._apply_corrections(self, state, final), outcome, code, answer, timedout=timedout)
        self.task._finish(self.context, state, answer, value)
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
        recording.record_outcome(
            self.arguments, self.context, state, outcome, code, answer, timedout=timedout
        )
        if self.policy.fields.get("supersede") and outcome in APPROVED:
            superseding.cancel_older(self.context["ti"], state.approval_key)
        self.notifications.close(state, outcome, answer, timedout=timedout)

    # -- votes

    def _count_vote(self, state: RequestState, verdict: Counted) -> Decided:
        """Count a vote, then return the decision or reopen the request."""
        asked = state
        state = after(state, verdict, utcnow())
        self._push_votes(state)
        if isinstance(verdict, Revised):
            self.ask(self.refresh_assignees(self._run_revision(asked, verdict)))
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
        comms.push_plainly(self.context["ti"], keys.XCom.VOTED_ON, state.digest)

    def _run_revision(self, state: RequestState, verdict: Revised) -> RequestState:
        """Call ``revise`` and return the state for the next round.

        :raises InvalidQuestion: If it returns an invalid question.
        """
        returned = self.policy.called["revise"](self.context, verdict.vote.comment)
        if isinstance(returned, QuestionChange) and "attachments" in (given := returned.said()):
            attachments = uploads.attach(self.context["ti"], given["attachments"])
            state = state.model_copy(update={"attachments": attachments})
        revised = self.task._apply_revision(self, state, returned)
        changed = revised.question
        options = state.question.options
        users = state.question.assigned_users
        if changed.options != options or changed.multiple:
            raise InvalidQuestion(f'"revise" must not change the options {list(options)!r}.')
        question = changed.model_copy(update={"assigned_users": users})
        if problems := arguments.question_problems(question):
            raise InvalidQuestion(" ".join(problems))
        state = after(state, replace(verdict, question=question), utcnow())
        if revised.held is not None:
            update = {
                "result": revised.result,
                "result_round": state.round,
                "attachments": revised.attachments,
            }
            state = state.model_copy(update=update).asking(question, held=revised.held)
        self.log.info("Changes were requested. Starting round %d.", state.round)
        return state.model_copy(update={"deadline": self.arguments.deadline()})

    def refresh_assignees(self, state: RequestState) -> RequestState:
        """Call the resolver again and add any new users.

        Users are never removed, so existing votes stay valid and the quorum stays reachable.
        """
        known = state.policy
        if known is None or not self.policy.has_resolver:
            return state
        state = state.model_copy(update={"people_at": utcnow()})
        try:
            rules = known.joined_by(policy.read(self.policy, vars(self.arguments), known.excluded))
        except Exception as error:
            self.log.warning("Keeping the current assignees because the resolver failed: %s", error)
            return state
        if rules == known:
            return state
        before = {user.id for user in known.named}
        names = [user.name for user in rules.named if user.id not in before]
        self.log.info("Added assignees: %s.", ", ".join(names))
        return transitions.with_rules(state, rules)

    def log_progress(self, state: RequestState) -> None:
        """Log a callback's recent progress updates."""
        for at, message in state.progress:
            self.log.info("Progress at %s: %s", at, message or "no message")


def revised_question(state: RequestState, returned: Any) -> Question:
    """Convert what ``revise`` returned to a complete question.

    :raises InvalidQuestion: If it is not a question.
    """
    changed = returned.changing(state.question) if isinstance(returned, QuestionChange) else returned
    if not isinstance(changed, Question):
        raise InvalidQuestion(f'"revise" must return a Question, got {type(changed).__name__}.')
    return changed


def map_index(ti: Any) -> int:
    """Return the map index of a task instance, or -1 if it is not mapped."""
    return -1 if ti.map_index is None else int(ti.map_index)
