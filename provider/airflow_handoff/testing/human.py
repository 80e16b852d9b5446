"""Run Dags in a test, with scripted answers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import dagtest, inprocess
from airflow_handoff._checks.checks import DagFinding
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl.approvers import list_assignees_and_delegates, map_voters_to_delegators
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.presentation.result import render_full_body
from airflow_handoff.hitl.question import COMMENT, FINAL_KEY, Answer, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.review import CHANGES, EXCLUDED, Patch, TableReview
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import evaluate_event
from airflow_handoff.testing import uploads
from airflow_handoff.testing.native import is_sdk_program, load_native_dags
from airflow_handoff.testing.notifiers import tolerate_missing_connections
from airflow_handoff.testing.programs import patch_stub_tasks
from airflow_handoff.testing.report import collect_findings
from airflow_handoff.testing.script import (
    DEFAULT_USER,
    AnswerNotAccepted,
    AskedRequest,
    Script,
    ScriptedAnswer,
    called_back,
)

if TYPE_CHECKING:
    from airflow.sdk import DAG

TaskKey = str | tuple[str, int]


class VirtualClock:
    """A process-wide clock that runs normally but can jump forward."""

    def __init__(self) -> None:
        self._traveller: Any = None

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Activate the clock, and restore real time on exit."""
        try:
            import time_machine
        except ImportError:
            raise EnvironmentUnfit(
                "airflow_handoff.testing requires time-machine. Run `pip install time-machine`."
            ) from None
        with contextlib.ExitStack() as stack:
            self._traveller = stack.enter_context(time_machine.travel(self.now(), tick=True))
            try:
                yield self
            finally:
                self._traveller = None

    @staticmethod
    def now() -> datetime:
        """Return the current time in UTC."""
        return datetime.now(UTC)

    def move_to(self, when: datetime) -> None:
        """Jump to just after *when*, unless it has passed."""
        if when >= self.now():
            self._traveller.move_to(when + timedelta(milliseconds=1), tick=True)


class RealClock(VirtualClock):
    """A real-time clock, for runs that involve other processes."""

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Yield the clock without patching time."""
        yield self

    def move_to(self, when: datetime) -> None:
        """Wait until just after *when*."""
        time.sleep(max(0.0, (when - self.now()).total_seconds()) + 0.001)


@dataclass
class FinishedRun:
    """The requests, task states, XComs and errors of a finished Dag run."""

    end: dagtest.RunEnd
    asked: list[AskedRequest] = field(default_factory=list)
    #: What ``handoff check`` reports for the Dag.
    findings: list[DagFinding] = field(default_factory=list)

    @property
    def state(self) -> str:
        """``success`` or ``failed``."""
        return self.end.state

    @property
    def run_id(self) -> str:
        """The run ID."""
        return self.end.run_id

    @property
    def states(self) -> dict[TaskKey, str | None]:
        """The task states, keyed by task ID or, for mapped tasks, by ``(task_id, map_index)``.

        In a loop, the latest iteration is reported.
        """
        return {_get_task_key(task): task.state for task in self.end.tasks}

    @property
    def errors(self) -> dict[TaskKey, BaseException]:
        """The exceptions of failed tasks, with the same keys as :attr:`states`."""
        return {_get_task_key(task): task.error for task in self.end.tasks if task.error is not None}

    def tries(self, task_id: str, map_index: int = -1) -> int:
        """Return the number of attempts of a task."""
        matches = [task for task in self.end.tasks if (task.task_id, task.map_index) == (task_id, map_index)]
        if not matches:
            raise KeyError(
                f"No task {task_id!r} with map index {map_index}. Tasks: {sorted(map(str, self.states))}"
            )
        return matches[-1].try_number

    def xcom(
        self, task_id: str, key: str = "return_value", map_index: int = -1, iteration: int | None = None
    ) -> Any:
        """Return an XCom value, or ``None`` if it does not exist.

        :param iteration: The loop iteration. Defaults to the latest.
        """
        return dagtest.read_xcom(self.end, task_id, key, map_index, iteration)

    def asked_by(self, task: str, map_index: int | None = None) -> list[AskedRequest]:
        """Return the requests of a task, in order.

        :param task: A task ID or approval key.
        """
        pattern = ScriptedAnswer(task, map_index=map_index)
        return [request for request in self.asked if request.is_for(pattern)]

    @property
    def order(self) -> list[str]:
        """The task ID of each request, in the order in which the requests opened."""
        return [request.task_id for request in self.asked]


def _get_task_key(task: dagtest.TaskEnd) -> TaskKey:
    if task.map_index < 0:
        return task.task_id
    return task.task_id, task.map_index


class Human:
    """Declares answers and runs Dags. The ``human`` fixture returns an instance.

    ::

        def test_a_reject_stops_the_payment(human):
            human.will("approve", "Reject", by="ada", comment="Too much.")
            run = human.run(expense, conf={"amount": 420})
            assert run.states["pay"] == "skipped"
    """

    def __init__(self) -> None:
        self._script = Script()
        #: The findings of all Dags that were run, which pytest lists after the tests.
        self.findings: list[DagFinding] = []

    def will(
        self,
        task: str,
        *options: str | Sequence[str],
        by: str | Mapping[str, str] | None = None,
        form: Mapping[str, Any] | None = None,
        comment: str | None = None,
        final: bool = False,
        map_index: int | None = None,
        after: timedelta = timedelta(0),
        refused: bool = False,
        changes: Mapping[Any, Mapping[str, Any]] | None = None,
        exclude: Mapping[Any, str | None] | None = None,
    ) -> ScriptedAnswer:
        """Declare the answer to a task's next request. Call it again for each further request.

        :param task: A task ID or approval key.
        :param options: The options to select, one by one or as a list.
        :param by: The respondent's user ID. Defaults to the first assignee, or ``"somebody"``.
        :param form: The form values. Omitted fields keep their defaults. A file field takes a path.
        :param comment: A comment to submit with the answer.
        :param final: Whether a rejection ends the review instead of starting another round.
        :param map_index: Restricts the answer to one mapped task instance.
        :param after: The delay after the request opens. Earlier reminders and escalations happen first.
        :param refused: Asserts that the answer is not accepted and the request stays open.
        :param changes: New values for cells of a table, as ``{key: {column: value}}``. Earlier approvers'
            changes are kept.
        :param exclude: The reason for each row to exclude, by key. ``None`` includes a row again.
        """
        selected = _flatten_options(task, options)
        if not selected:
            raise ValueError(f"Specify an option for {task!r}, or use will_time_out({task!r}).")
        answer = ScriptedAnswer(
            task,
            selected,
            by,
            dict(form or {}),
            comment,
            map_index,
            after,
            refused,
            changes or {},
            exclude or {},
            final,
        )
        self._script.answers.append(answer)
        return answer

    def will_call_back(
        self,
        task: str,
        payload: Any = None,
        *,
        status: str = "success",
        map_index: int | None = None,
        after: timedelta = timedelta(0),
        refused: bool = False,
    ) -> ScriptedAnswer:
        """Declare a callback for an ``ExternalCallbackOperator``.

        :param payload: Any JSON value.
        :param status: ``success`` or ``fatal``.
        :param refused: Asserts that the payload does not match the schema.
        """
        answer = called_back(task, payload, status=status, map_index=map_index, after=after, refused=refused)
        self._script.answers.append(answer)
        return answer

    def will_time_out(self, task: str, *, map_index: int | None = None) -> None:
        """Let a task's next request time out, after any reminders and escalations.

        If another answer is declared for the request, time advances only to the next reminder or escalation.
        """
        self._script.answers.append(ScriptedAnswer(task, map_index=map_index))

    def will_answer_in_order(self, answers: Sequence[ScriptedAnswer | tuple[Any, ...]]) -> None:
        """Declare answers and assert that their requests open in this order.

        :param answers: Items of the form ``(task, option)``, ``(task, option, form)`` or :meth:`answer`.
        """
        for item in answers:
            if not isinstance(item, ScriptedAnswer):
                task, option, *form = item
                item = self.answer(task, option, form=form[0] if form else None)
            self._script.in_order.append(item)

    @staticmethod
    def answer(
        task: str,
        *options: str | Sequence[str],
        by: str | Mapping[str, str] | None = None,
        form: Mapping[str, Any] | None = None,
        comment: str | None = None,
        final: bool = False,
        map_index: int | None = None,
    ) -> ScriptedAnswer:
        """Create an item for :meth:`will_answer_in_order`. Without options, the request times out."""
        selected = _flatten_options(task, options)
        return ScriptedAnswer(task, selected, by, dict(form or {}), comment, map_index, final=final)

    def run(
        self,
        dag: Any,
        conf: Mapping[str, Any] | None = None,
        *,
        dag_id: str | None = None,
        instead: Mapping[str, Any] | None = None,
        started_by: str | None = None,
    ) -> FinishedRun:
        """Run a Dag to completion with the declared answers.

        :param dag: A Dag, a function decorated with ``@dag``, or the path of a Dag file.
        :param conf: The Dag run configuration.
        :param dag_id: Required if the file defines several Dags.
        :param instead: Return values by task ID, for tasks to mock instead of running.
        :param started_by: The user who triggers the run, for testing ``allow_self_approval=False``.
        :raises UnansweredRequest: If a request has no declared answer.
        :raises AnswerNotAccepted: If an answer is invalid or denied.
        """
        responder = Responder(self._script)
        loaded_dag = dag_of(dag, dag_id)
        findings = collect_findings(loaded_dag)
        self.findings += findings
        run = run_scripted(loaded_dag, conf, responder, VirtualClock(), instead, started_by)
        return replace(run, findings=findings)

    def check_all_asked(self) -> None:
        """Assert that every declared answer was used. The fixture calls this after a passing test.

        :raises UnusedAnswers: If any answer was not used.
        """
        self._script.check_used()


def _flatten_options(task: str, options: Sequence[object]) -> tuple[str, ...]:
    selected = []
    for item in options:
        for option in item if isinstance(item, list | tuple | set) else [item]:
            if not isinstance(option, str):
                raise TypeError(f"An option for {task!r} must be a string, got {option!r}.")
            selected.append(option)
    return tuple(selected)


def dag_of(dag: Any, dag_id: str | None) -> DAG:
    """Resolve a Dag, a ``@dag`` function or a file path to a Dag."""
    if isinstance(dag, (str, Path)):
        path = Path(dag)
        is_program = path.is_file() and is_sdk_program(path)
        dags = load_native_dags(path, dag_id) if is_program else inprocess.load_dags(path)
        if dag_id is None and len(dags) == 1:
            return next(iter(dags.values()))
        if dag_id in dags:
            return dags[dag_id]
        problem = "Specify a dag_id" if dag_id is None else f"Dag {dag_id!r} was not found"
        raise inprocess.DagFileUnreadable(f"{problem}. {dag} defines {', '.join(sorted(dags))}.")
    if callable(dag) and not hasattr(dag, "task_dict"):  # A function that is decorated with @dag.
        dag = dag()
    return cast("DAG", dag)


def run_scripted(
    dag: DAG,
    conf: Mapping[str, Any] | None,
    responder: Responder,
    clock: VirtualClock,
    instead: Mapping[str, Any] | None = None,
    started_by: str | None = None,
) -> FinishedRun:
    """Run *dag* with the given responder and clock; see :meth:`Human.run`."""
    patch_stub_tasks(dag)
    with clock.running(), tolerate_missing_connections():
        responder.clock = clock
        end = dagtest.run_dag(
            dag,
            conf=conf,
            choose_response=responder.decide,
            advance_clock=clock.move_to,
            now=clock.now,
            mocked_results=instead,
            started_by=started_by,
        )
    return FinishedRun(end, responder.asked)


class Responder:
    """Answers pending requests from a script, and passes the text of each new one to *report*."""

    def __init__(self, script: Script, report: Callable[[str], None] | None = None) -> None:
        self.script = script
        self.report = report or (lambda text: None)
        self.clock = VirtualClock()
        self.asked: list[AskedRequest] = []
        #: By attempt ID, the latest request and the values that identify it.
        self._latest_requests: dict[str, tuple[object, AskedRequest]] = {}
        self._opened_at: dict[str, datetime] = {}

    def decide(
        self, waiting: list[dagtest.WaitingTask]
    ) -> tuple[dagtest.WaitingTask, dagtest.Response] | None:
        """Return the next scripted response; see :data:`airflow_handoff._airflow.dagtest.ResponseChooser`."""
        requests = [self.request(task) for task in waiting]
        request, answer = self.script.next_for(requests)
        task = waiting[requests.index(request)]
        if answer.times_out:
            return self._let_time_pass(task, request, answer)
        due_at = self._opened_at[task.ti_id] + answer.after
        if task.deadline is not None and answer.after and due_at > task.deadline:
            return self._let_time_pass(task, request, answer=None)
        if answer.after:
            self.clock.move_to(due_at)
        response, errors = response_of(task, request, answer)
        if bool(errors) is not answer.refused:
            problem = "was accepted, but the test declared it with refused=True."
            if errors:
                reasons = " ".join(errors)
                problem = f"was not accepted: {reasons} Example of a valid answer: {request.example}."
            raise AnswerNotAccepted(f"The answer {answer} {problem}\n  {request}")
        self.script.use(answer)
        if errors:
            return None
        return task, response

    def _let_time_pass(
        self, task: dagtest.WaitingTask, request: AskedRequest, answer: ScriptedAnswer | None
    ) -> tuple[dagtest.WaitingTask, dagtest.Response]:
        if task.deadline is None:
            raise AnswerNotAccepted(
                "The request cannot time out because it has no response_timeout. "
                f"Set one, or answer with {request.example}.\n  {request}"
            )
        self.clock.move_to(task.deadline)
        state = RequestState.from_kwargs(task.next_kwargs)
        final_deadline = state.deadline if state else None
        if answer is not None and (
            final_deadline is None or task.deadline >= final_deadline or self.script.has_more(request)
        ):
            self.script.use(answer)
        return task, dagtest.Response(chosen_options=None)

    def request(self, one: dagtest.WaitingTask) -> AskedRequest:
        """Return a task's current request, and record it if it is new."""
        state = RequestState.from_kwargs(one.next_kwargs)
        digest = state.digest if state else None
        fingerprint = (one.row["created_at"], one.try_number, digest, str(one.next_kwargs))
        rounds = 0
        if one.ti_id in self._latest_requests:
            previous_fingerprint, previous_request = self._latest_requests[one.ti_id]
            if previous_fingerprint == fingerprint:
                return previous_request
            rounds = previous_request.round + 1
        # Another provider's operator stores no state.
        request = (
            _build_request_from_state(one, state, rounds) if state else _build_request_from_row(one, rounds)
        )
        self._latest_requests[one.ti_id] = (fingerprint, request)
        self._opened_at.setdefault(one.ti_id, self.clock.now())
        self.asked.append(request)
        self.report(str(request))
        return request


def _build_request_from_state(task: dagtest.WaitingTask, state: RequestState, rounds: int) -> AskedRequest:
    question = state.question
    form: dict[str, dict[str, Any]] = {}
    for name, form_field in question.form.items():
        form[name] = {"schema": form_field.schema, "description": form_field.description}
        if form_field.has_default:
            form[name]["default"] = form_field.value
    review = _load_review(task, state)
    attachments = {file.name: dagtest.read_request_file(task, file) or b"" for file in state.attachments}
    return AskedRequest(
        task_id=task.task_id,
        map_index=task.map_index,
        iteration=task.iteration,
        approval_key=state.approval_key,
        subject=question.subject,
        body=question.body,
        content=render_full_body(state),
        attachments=uploads.read_uploads(state) | attachments,
        rows=list(review.released.values()) if review else (),
        options=question.options,
        form=form,
        assigned_users=tuple(user.id for user in question.assigned_users),
        try_number=task.try_number,
        round=rounds,
        answers_next=_find_next_voter(state) if question.assigned_users else None,
    )


def _build_request_from_row(task: dagtest.WaitingTask, rounds: int) -> AskedRequest:
    row = task.row
    fields = {}
    for name, param in (row["params"] or {}).items():
        if not (isinstance(param, dict) and "value" in param):
            param = {"value": param}  # Before Airflow 3.1.3, the standard operators store plain values.
        fields[name] = {
            "schema": param.get("schema") or {},
            "description": param.get("description"),
            "default": param.get("value"),
        }
    return AskedRequest(
        task_id=task.task_id,
        map_index=task.map_index,
        iteration=task.iteration,
        approval_key=task.task_id,
        subject=row["subject"],
        body=row["body"],
        options=tuple(row["options"]),
        form=fields,
        assigned_users=tuple(str(user["id"]) for user in row["assigned_users"]),
        try_number=task.try_number,
        round=rounds,
    )


def _load_review(task: dagtest.WaitingTask, state: RequestState) -> TableReview | None:
    if not state.table:
        return None
    return TableReview.load(state.table, lambda file: dagtest.read_request_file(task, file))


def _merge_patch_values(values: Mapping[str, Any], answer: ScriptedAnswer) -> dict[str, Any]:
    """Add an answer's changes and exclusions to the patch in *values*."""
    patch = Patch.from_form_values(values)
    changes = dict(patch.changes)
    for key, cells in answer.changes.items():
        key = to_text(to_jsonable_python(key))
        changes[key] = {**changes.get(key, {}), **to_jsonable_python(cells)}
    reasons = {to_text(to_jsonable_python(key)): reason for key, reason in answer.exclude.items()}
    excluded = {key: reason for key, reason in {**patch.excluded, **reasons}.items() if reason is not None}
    scripted_fields = {CHANGES: answer.changes, EXCLUDED: answer.exclude}
    return Patch(changes, excluded).to_form_values([name for name, value in scripted_fields.items() if value])


def _convert_form_values(answer: ScriptedAnswer) -> dict[str, Any]:
    """Return the form values as JSON values, which is how a page sends a date or a decimal."""
    values = {}
    for name, value in answer.form.items():
        try:
            values[name] = to_jsonable_python(value)
        except ValueError as error:
            raise AnswerNotAccepted(f"The answer {answer} has no JSON value for {name!r}: {error}") from None
    return values


def _find_next_voter(state: RequestState) -> str | None:
    """Return an eligible user who has not voted yet."""
    for user, delegator in map_voters_to_delegators(state, datetime.now(UTC)).items():
        if state.find_vote(delegator or user) is None:
            return user.id
    return None


def response_of(
    one: dagtest.WaitingTask, request: AskedRequest, answer: ScriptedAnswer
) -> tuple[dagtest.Response, tuple[str, ...]]:
    """Return the response to store and its validation errors."""
    if isinstance(answer.by, Mapping):
        user = Respondent.from_value(answer.by)
    else:
        user = Respondent.from_value(answer.by or next(iter(request.assigned_users), DEFAULT_USER))
    defaults = {name: spec["default"] for name, spec in request.form.items() if "default" in spec}
    values = {**defaults, **_convert_form_values(answer)}
    state = RequestState.from_kwargs(one.next_kwargs)
    if state is not None:
        try:
            values = uploads.upload_paths(one.ti_id, state, values)
        except OSError as error:
            raise AnswerNotAccepted(
                f"The answer {answer} names a file that cannot be read: {error}"
            ) from None
    if answer.comment:
        values[COMMENT] = answer.comment
    if answer.final:
        values[FINAL_KEY] = True
    values |= _merge_patch_values(values, answer)
    response = dagtest.Response(answer.options, values, user.model_dump())
    if state is None:
        return response, ()
    submitted_answer = Answer(chosen_options=answer.options, params_input=values, respondent=user)
    review = _load_review(one, state)
    normalized_answer: Answer | Refused = submitted_answer
    if review:
        normalized_answer = review.normalize_answer(state.question.form, submitted_answer)
    if isinstance(normalized_answer, Refused):
        return response, normalized_answer.reasons
    response = replace(response, params_input=normalized_answer.params_input)
    now = datetime.now(UTC)
    eligible_users = list_assignees_and_delegates(state, now)
    verdict = evaluate_event(
        state, normalized_answer, now, admitted=not eligible_users or user.is_one_of(eligible_users)
    )
    if isinstance(verdict, Refused):
        return response, verdict.reasons
    return response, ()
