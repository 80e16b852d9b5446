"""Answer the pending requests of a test from its script."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime

from airflow_handoff._airflow import testworker
from airflow_handoff._airflow.testruns import RunKey, RunStuck, WaitingTask
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.testing.asked import build_request
from airflow_handoff.testing.clock import VirtualClock
from airflow_handoff.testing.script import AnswerNotAccepted, AskedRequest, Script, ScriptedAnswer
from airflow_handoff.testing.submission import AnswerDelayed, AnswerRefused, get_respondent, submit_answer

_AT_ONCE = datetime.min.replace(tzinfo=UTC)
_NEVER = datetime.max.replace(tzinfo=UTC)
#: How often an answer is sent again after the API server has delayed it.
_MAX_DELAYS = 10


class Responder:
    """Answers pending requests from a script, and passes each request and answer to *report*, as text."""

    def __init__(
        self, script: Script, clock: VirtualClock, report: Callable[[str], None] | None = None
    ) -> None:
        self.script = script
        self.clock = clock
        self.report = report or (lambda text: None)
        self.asked: dict[RunKey, list[AskedRequest]] = {}
        #: Whether a request may stay without an answer while others get theirs.
        self.skips_unanswered = False
        #: By attempt ID, the latest request and the values that identify it.
        self._latest_requests: dict[str, tuple[object, AskedRequest]] = {}
        self._opened_at: dict[str, datetime] = {}
        self._delay_counts = Counter[str]()

    def respond(self, waiting: list[WaitingTask], next_event: datetime | None) -> None:
        """Do what is due first: send an answer, time out a request, or move the clock to *next_event*.

        :raises UnansweredRequest: If a request has no answer.
        """
        requests = [self.request(task) for task in waiting]
        # Two requests can be equal.
        tasks = {id(request): task for request, task in zip(requests, waiting, strict=True)}
        request, answer = self.script.next_for(
            requests,
            lambda request, answer: self._get_due_time(tasks[id(request)], answer),
            skip_unanswered=self.skips_unanswered,
        )
        task = tasks[id(request)]
        due_at = self._get_due_time(task, answer)
        if next_event is not None and next_event < due_at:
            self.clock.move_to(next_event)
        elif answer.times_out:
            self._use_timeout(task, answer)
        elif due_at == task.deadline:
            self.time_out(task)
        else:
            self.clock.move_to(due_at)
            self._use_answer(task, answer)

    def _get_due_time(self, task: WaitingTask, answer: ScriptedAnswer) -> datetime:
        """Return when an answer is due, or the request's next timer if that is earlier."""
        deadline = task.deadline or _NEVER
        if answer.times_out:
            return deadline
        if not answer.after:
            return _AT_ONCE
        return min(deadline, self._opened_at[task.ti_id] + answer.after)

    def _use_answer(self, task: WaitingTask, answer: ScriptedAnswer) -> None:
        request = self.request(task)
        try:
            self.send(task, answer)
        except AnswerDelayed as delay:
            self._delay_counts[task.ti_id] += 1
            if self._delay_counts[task.ti_id] > _MAX_DELAYS:
                raise RunStuck(f"The answer {answer} is never saved: {delay}") from None
            return
        except AnswerRefused as refusal:
            if not answer.refused:
                raise AnswerNotAccepted(
                    f"The answer {answer} was not accepted: {refusal} "
                    f"Example of a valid answer: {request.example}.\n  {request}"
                ) from None
        else:
            if answer.refused:
                raise AnswerNotAccepted(
                    f"The answer {answer} was accepted, but the test declared it with refused=True."
                    f"\n  {request}"
                )
        del self._delay_counts[task.ti_id]
        self.script.use(answer)

    def send(self, task: WaitingTask, answer: ScriptedAnswer) -> None:
        """Send an answer.

        :raises AnswerRefused: If it was not saved.
        """
        request = self.request(task)
        submit_answer(task, request, answer)
        name = get_respondent(request, answer).name
        self.report(f"{task.task_id}: {name} answered {' | '.join(answer.options)}")

    def _use_timeout(self, task: WaitingTask, answer: ScriptedAnswer) -> None:
        request = self.request(task)
        if task.deadline is None:
            raise AnswerNotAccepted(
                "The request cannot time out because it has no response_timeout. "
                f"Set one, or answer with {request.example}.\n  {request}"
            )
        state = RequestState.from_kwargs(task.next_kwargs)
        final_deadline = state.deadline if state else None
        if final_deadline is None or task.deadline >= final_deadline or self.script.has_more(request):
            self.script.use(answer)
        self.time_out(task)

    def time_out(self, task: WaitingTask) -> None:
        """Move the clock to a request's next reminder, escalation or deadline, and resume its task."""
        self.clock.move_to(task.deadline or _AT_ONCE)
        testworker.time_out(task)
        self.report(f"{task.task_id}: timed out")

    def request(self, task: WaitingTask) -> AskedRequest:
        """Return a task's current request, and record it if it is new."""
        fingerprint = (task.row["created_at"], task.try_number, task.next_kwargs)
        rounds = 0
        if task.ti_id in self._latest_requests:
            previous_fingerprint, previous_request = self._latest_requests[task.ti_id]
            if previous_fingerprint == fingerprint:
                return previous_request
            rounds = previous_request.round + 1
        request = build_request(task, rounds)
        self._latest_requests[task.ti_id] = (fingerprint, request)
        self._opened_at.setdefault(task.ti_id, self.clock.now())
        self.asked.setdefault(task.run, []).append(request)
        self.report(str(request))
        return request
