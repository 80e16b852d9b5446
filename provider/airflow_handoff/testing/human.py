"""Runs Dags in a test, with scripted people."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import dagtest, inprocess
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl.people import open_to, turns
from airflow_handoff.hitl.question import COMMENT, Answer, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Refused, decide
from airflow_handoff.testing.native import defines_dags, native_dags
from airflow_handoff.testing.programs import host_stubs
from airflow_handoff.testing.script import (
    SOMEBODY,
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
    """The time of this process: goes on as it does, and jumps where only time has to pass."""

    def __init__(self) -> None:
        self._jumped: Any = None

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Let the clock jump in this context; afterwards the real time is back."""
        try:
            import time_machine
        except ImportError:
            raise EnvironmentUnfit(
                "airflow_handoff.testing needs time-machine: run `pip install time-machine`."
            ) from None
        with contextlib.ExitStack() as stack:
            self._jumped = stack.enter_context(time_machine.travel(self.now(), tick=True))
            try:
                yield self
            finally:
                self._jumped = None

    @staticmethod
    def now() -> datetime:
        """Return the time by this clock, in UTC."""
        return datetime.now(timezone.utc)

    def move_to(self, when: datetime) -> None:
        """Jump to just after *when*, unless it has passed."""
        if when >= self.now():
            self._jumped.move_to(when + timedelta(milliseconds=1), tick=True)


class RealClock(VirtualClock):
    """The real time, for runs that others take part in."""

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Change nothing."""
        yield self

    def move_to(self, when: datetime) -> None:
        """Wait until just after *when*."""
        time.sleep(max(0.0, (when - self.now()).total_seconds()) + 0.001)


@dataclass
class FinishedRun:
    """A run that has ended: what was asked, the states, the XComs, the errors."""

    end: dagtest.RunEnd
    asked: list[AskedRequest] = field(default_factory=list)

    @property
    def state(self) -> str:
        """``success`` or ``failed``."""
        return self.end.state

    @property
    def run_id(self) -> str:
        """The run's id."""
        return self.end.run_id

    @property
    def states(self) -> dict[TaskKey, str | None]:
        """The state of each task instance: by task id, mapped ones by task id and index.

        Of a loop that of the latest iteration.
        """
        return {_key(task): task.state for task in self.end.tasks}

    @property
    def errors(self) -> dict[TaskKey, BaseException]:
        """What failed tasks have raised, by the same keys."""
        return {_key(task): task.error for task in self.end.tasks if task.error is not None}

    def tries(self, task_id: str, map_index: int = -1) -> int:
        """Return how many times a task was tried."""
        found = [task for task in self.end.tasks if (task.task_id, task.map_index) == (task_id, map_index)]
        if not found:
            raise KeyError(
                f"the run has no task {task_id!r} at map index {map_index}: {sorted(map(str, self.states))}"
            )
        return found[-1].try_number

    def xcom(
        self, task_id: str, key: str = "return_value", map_index: int = -1, iteration: int | None = None
    ) -> Any:
        """Return what a task has pushed; ``None`` where it has pushed nothing under that key.

        :param iteration: of a loop; the latest where it is left out.
        """
        return dagtest.read_xcom(self.end, task_id, key, map_index, iteration)

    def asked_by(self, task: str, map_index: int | None = None) -> list[AskedRequest]:
        """Return what a task has asked, in order.

        :param task: its id, or the approval key.
        """
        wanted = ScriptedAnswer(task, map_index=map_index)
        return [request for request in self.asked if request.is_for(wanted)]

    @property
    def order(self) -> list[str]:
        """The ids of the tasks that asked, in the order of asking."""
        return [request.task_id for request in self.asked]


def _key(task: dagtest.TaskEnd) -> TaskKey:
    return task.task_id if task.map_index < 0 else (task.task_id, task.map_index)


class Human:
    """The people of a test.

    ::

        def test_a_reject_stops_the_payment(human):
            human.will("approve", "Reject", by="ada", comment="Too much.")
            run = human.run(expense, conf={"amount": 420})
            assert run.states["pay"] == "skipped"
    """

    def __init__(self) -> None:
        self._script = Script()

    def will(
        self,
        task: str,
        *options: str,
        by: str | Mapping[str, str] | None = None,
        form: Mapping[str, Any] | None = None,
        comment: str | None = None,
        map_index: int | None = None,
        after: timedelta = timedelta(0),
        refused: bool = False,
    ) -> ScriptedAnswer:
        """Let a person answer the next request of a task; said again, the one after it.

        :param task: the task's id, or the approval key.
        :param options: what is chosen.
        :param by: the id of who answers; the first assignee, else ``somebody``, where left out.
        :param form: values of the form's fields; those that are left out keep their defaults.
        :param comment: free text beside the form.
        :param map_index: of a mapped task.
        :param after: how long after the request was asked; reminders and escalations before it take place.
        :param refused: the answer has to be refused, and the request stays open for the next one.
        """
        if not options:
            raise ValueError(f"say what is chosen at {task!r}, or use will_time_out({task!r})")
        answer = ScriptedAnswer(task, options, by, dict(form or {}), comment, map_index, after, refused)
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
        """Let another system post to an ``ExternalCallbackOperator``.

        :param payload: any JSON value.
        :param status: ``success`` or ``fatal``.
        :param refused: the payload has to break the schema.
        """
        answer = called_back(task, payload, status=status, map_index=map_index, after=after, refused=refused)
        self._script.answers.append(answer)
        return answer

    def will_time_out(self, task: str, *, map_index: int | None = None) -> None:
        """Let nobody answer the next request of a task: the clock jumps to its deadline.

        Reminders and escalations take place on the way. Where the test has more for the same request, that
        comes after the first of them.
        """
        self._script.answers.append(ScriptedAnswer(task, map_index=map_index))

    def will_answer_in_order(self, answers: Sequence[ScriptedAnswer | tuple[Any, ...]]) -> None:
        """Let requests come in this order only.

        :param answers: each ``(task, option)``, ``(task, option, form)``, or an :meth:`answer`.
        """
        for item in answers:
            if not isinstance(item, ScriptedAnswer):
                task, option, *form = item
                item = self.answer(task, option, form=form[0] if form else None)
            self._script.in_order.append(item)

    @staticmethod
    def answer(
        task: str,
        *options: str,
        by: str | Mapping[str, str] | None = None,
        form: Mapping[str, Any] | None = None,
        comment: str | None = None,
        map_index: int | None = None,
    ) -> ScriptedAnswer:
        """Return an answer for :meth:`will_answer_in_order`; without options nobody answers."""
        return ScriptedAnswer(task, options, by, dict(form or {}), comment, map_index)

    def run(
        self,
        dag: Any,
        conf: Mapping[str, Any] | None = None,
        *,
        dag_id: str | None = None,
        instead: Mapping[str, Any] | None = None,
        started_by: str | None = None,
    ) -> FinishedRun:
        """Run a Dag to its end, with these people.

        :param dag: a Dag, a function decorated with ``@dag``, or the path of a Dag file.
        :param conf: the run's configuration.
        :param dag_id: which Dag of the file; needed only if it has several.
        :param instead: tasks that are not to run here, with the value that each has instead: the call of a
            service, or a ``@task.stub`` in another language.
        :param started_by: who starts the run, as for ``allow_self_approval=False``.
        :raises UnansweredRequest: if a request has no answer, with the question.
        :raises AnswerNotAccepted: if an answer breaks the rules of its question, with the reasons.
        """
        people = People(self._script)
        return play(dag_of(dag, dag_id), conf, people, VirtualClock(), instead, started_by)

    def check_all_asked(self) -> None:
        """Check that every answer was asked for; the fixture does so when the test has passed.

        :raises UnusedAnswers: with those that were not.
        """
        self._script.check_used()


def dag_of(dag: Any, dag_id: str | None) -> DAG:
    """Return the Dag that *dag* stands for."""
    if isinstance(dag, (str, Path)):
        path = Path(dag)
        found = native_dags(path) if path.is_file() and defines_dags(path) else inprocess.load_dags(path)
        if dag_id is None and len(found) == 1:
            return next(iter(found.values()))
        if dag_id in found:
            return found[dag_id]
        asked_for = "say which with dag_id" if dag_id is None else f"none is called {dag_id!r}"
        raise inprocess.DagFileUnreadable(f"{dag} has the Dags {', '.join(sorted(found))}: {asked_for}.")
    made: DAG = dag() if callable(dag) and not hasattr(dag, "task_dict") else dag
    return made


def play(
    dag: DAG,
    conf: Mapping[str, Any] | None,
    people: People,
    clock: VirtualClock,
    instead: Mapping[str, Any] | None = None,
    started_by: str | None = None,
) -> FinishedRun:
    """Run *dag* once, with *people* and by *clock*; see :meth:`Human.run`."""
    host_stubs(dag)
    with clock.running():
        people.clock = clock
        end = dagtest.run_dag(
            dag,
            conf=conf,
            decide=people.decide,
            move_to=clock.move_to,
            now=clock.now,
            instead=instead,
            started_by=started_by,
        )
    return FinishedRun(end, people.asked)


class People:
    """Decides what becomes of waiting tasks, by a script."""

    def __init__(self, script: Script) -> None:
        self.script = script
        self.clock = VirtualClock()
        self.asked: list[AskedRequest] = []
        self._seen: dict[str, Any] = {}
        self._began: dict[str, datetime] = {}

    def decide(self, waiting: list[dagtest.Waiting]) -> tuple[dagtest.Waiting, dagtest.Response] | None:
        """Take the next answer of the script; see :data:`airflow_handoff._airflow.dagtest.Decide`."""
        requests = [self.request(one) for one in waiting]
        request, answer = self.script.next_for(requests)
        one = waiting[requests.index(request)]
        if answer.times_out:
            return self._let_time_pass(one, request, answer)
        due = self._began[one.ti_id] + answer.after
        if one.deadline is not None and answer.after and due > one.deadline:
            return self._let_time_pass(one, request, None)
        if answer.after:
            self.clock.move_to(due)
        response, refused = response_of(one, request, answer)
        if bool(refused) is not answer.refused:
            what = "was to be refused and is accepted: leave out refused=True."
            if refused:
                what = f"was refused: {' '.join(refused)} What fits is {request.example}."
            raise AnswerNotAccepted(f"The answer {answer} {what}\n  {request}")
        self.script.use(answer)
        return None if refused else (one, response)

    def _let_time_pass(
        self, one: dagtest.Waiting, request: AskedRequest, used: ScriptedAnswer | None
    ) -> tuple[dagtest.Waiting, dagtest.Response]:
        if one.deadline is None:
            raise AnswerNotAccepted(
                "Nobody is to answer, but the request has no response_timeout and waits for ever: give it "
                f"one, or let somebody answer with {request.example}.\n  {request}"
            )
        self.clock.move_to(one.deadline)
        state = state_of(one)
        ends = state.deadline if state else None
        if used is not None and (ends is None or one.deadline >= ends or self.script.has_more(request)):
            self.script.use(used)
        return one, dagtest.Response(None)

    def request(self, one: dagtest.Waiting) -> AskedRequest:
        """Return the request as its reader sees it, and note it the first time."""
        state = state_of(one)
        known = self._seen.get(one.ti_id)
        mark = (one.row["created_at"], one.try_number, state.digest if state else None, str(one.next_kwargs))
        if known is not None and known[0] == mark:
            return known[1]  # type: ignore[no-any-return]
        rounds = 0 if known is None else known[1].round + 1
        request = asked_request(one, state, rounds)
        self._seen[one.ti_id] = (mark, request)
        self._began.setdefault(one.ti_id, self.clock.now())
        self.asked.append(request)
        self.noticed(request)
        return request

    def noticed(self, request: AskedRequest) -> None:
        """See a request for the first time; for those who tell of it."""


def state_of(one: dagtest.Waiting) -> RequestState | None:
    """Return what one of our operators parked with; ``None`` for others."""
    return RequestState.from_kwargs(one.next_kwargs)


def asked_request(one: dagtest.Waiting, state: RequestState | None, rounds: int) -> AskedRequest:
    """Read a request: of the resume kwargs, else as Airflow's row has it."""
    row = one.row
    if state is not None:
        question = state.question
        form: dict[str, dict[str, Any]] = {
            name: {
                "schema": item.schema,
                "description": item.description,
                **({"default": item.value} if item.has_default else {}),
            }
            for name, item in question.form.items()
        }
        return AskedRequest(
            task_id=one.task_id,
            map_index=one.map_index,
            iteration=one.iteration,
            approval_key=state.approval_key,
            subject=question.subject,
            body=question.body,
            options=question.options,
            form=form,
            assigned_users=tuple(person.id for person in question.assigned_users),
            try_number=one.try_number,
            round=rounds,
            answers_next=_answers_next(state) if question.assigned_users else None,
        )
    fields = {
        name: {
            "schema": value.get("schema") or {},
            "description": value.get("description"),
            "default": value.get("value"),
        }
        for name, value in (row["params"] or {}).items()
    }
    return AskedRequest(
        task_id=one.task_id,
        map_index=one.map_index,
        iteration=one.iteration,
        approval_key=one.task_id,
        subject=row["subject"],
        body=row["body"],
        options=tuple(row["options"]),
        form=fields,
        assigned_users=tuple(str(person["id"]) for person in row["assigned_users"]),
        try_number=one.try_number,
        round=rounds,
    )


def _answers_next(state: RequestState) -> str | None:
    """Return who may answer now and has not."""
    able = turns(state, datetime.now(timezone.utc))
    return next((one.id for one, giver in able.items() if state.vote_of(giver or one) is None), None)


def response_of(
    one: dagtest.Waiting, request: AskedRequest, answer: ScriptedAnswer
) -> tuple[dagtest.Response, tuple[str, ...]]:
    """Return what is written to the row, and what the answer service has against it."""
    if isinstance(answer.by, Mapping):
        person = Respondent.of(answer.by)
    else:
        person = Respondent.of(answer.by or next(iter(request.assigned_users), SOMEBODY))
    defaults = {name: item["default"] for name, item in request.form.items() if "default" in item}
    values = {**defaults, **answer.form, **({COMMENT: answer.comment} if answer.comment else {})}
    response = dagtest.Response(answer.options, values, person.model_dump())
    state = state_of(one)
    if state is None:
        return response, ()
    given = Answer(chosen_options=answer.options, params_input=values, respondent=person)
    now = datetime.now(timezone.utc)
    people = open_to(state, now)
    verdict = decide(state, given, now, admitted=not people or person.is_one_of(people))
    return response, verdict.reasons if isinstance(verdict, Refused) else ()
