"""Run the cases of this folder through ``decide``, the operator and the API server's answer service.

Each case defines a request as a Dag author does, followed by answers and timers with their expected results.
``decide`` computes each result from the stored state. The operator must store the same state, and the answer
service must accept or refuse the same answers.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from airflow.sdk import DAG, Param
from dev.harness import SUSPENDED, TIMEOUT, Driver, Outcome
from msgspec.structs import replace

from airflow_handoff.hitl import validation, verdict
from airflow_handoff.hitl.policy import EscalationStep, Group
from airflow_handoff.hitl.question import Answer, Question, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import compute_progress
from airflow_handoff.notifications.builder import find_recipients
from airflow_handoff.operators import hitl

OPERATORS = {
    "approval": hitl.ApprovalOperator,
    "choice": hitl.HITLOperator,
    "form": hitl.HITLEntryOperator,
}
#: The name of a step's result in a case, by the type of the decision.
WORDS = {
    validation.Accepted: "answered",
    validation.Refused: "refused",
    verdict.Counted: "counted",
    verdict.Approved: "approved",
    verdict.Rejected: "rejected",
    verdict.Revised: "revised",
    verdict.Corrected: "corrected",
    verdict.Remind: "reminded",
    verdict.Escalate: "escalated",
    verdict.TimedOut: "timed out",
    verdict.Wait: "nothing",
}
ENDS = ("answered", "approved", "rejected", "timed out")
PEOPLE = ("ada", "grace", "mira", "zoe")
_UNITS = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}


@dataclass(frozen=True)
class Step:
    """An answer, or a timer where nobody answers.

    :param at: how long after the question was asked.
    :param expected: ``is`` and what else has to come out.
    """

    at: timedelta
    who: str | None
    answer: Answer | None
    expected: Mapping[str, Any]


@dataclass(frozen=True)
class Turn:
    """A step, its decision, and the request's state before and after it."""

    step: Step
    state: RequestState
    answer: Answer | None
    decided: verdict.Decision
    becomes: RequestState


def cases() -> list[Any]:
    """Return all cases as parameters of a test, each called by its file and its reason."""
    found = []
    for file in sorted(Path(__file__).parent.glob("*.yaml")):
        for case in yaml.safe_load(file.read_text()):
            name = case.get("id") or case["why"].split(":")[0].split(";")[0].rstrip(".")
            found.append(pytest.param(case, id=f"{file.stem}: {name}"))
    return found


def steps(case: Mapping[str, Any]) -> Iterator[Step]:
    """Read what happens; a step without a time comes right after the one before."""
    at = timedelta()
    for written in case["then"]:
        more = dict(written)
        at = length(more.pop("at", at))
        who = next((name for name in PEOPLE if name in more), None)
        answer = None
        if who is not None:
            chosen = more.pop(who)
            options = (chosen,) if isinstance(chosen, str) else tuple(chosen)
            form = more.pop("form", {})
            answer = Answer(chosen_options=options, params_input=form, comment=more.pop("comment", None))
        yield Step(at, who, answer, more)


def length(value: Any) -> Any:
    """Read ``10m``, ``1h`` or ``2d``; all else stays as it is."""
    found = re.fullmatch(r"(\d+)([smhd])", value) if isinstance(value, str) else None
    return timedelta(**{_UNITS[found[2]]: int(found[1])}) if found else value


def operator(case: Mapping[str, Any], notified: list[str] | None = None) -> Any:
    """Return the task that asks.

    :param notified: Receives the names of the users that its notifiers address.
    """
    ask = {name: length(value) for name, value in case["ask"].items()}
    cls = OPERATORS[ask.pop("task", "approval")]
    if "groups" in ask:
        ask["groups"] = [Group(**group) for group in ask["groups"]]
    if "escalation" in ask:
        ask["escalation"] = [EscalationStep(**{**s, "after": length(s["after"])}) for s in ask["escalation"]]
    if ask.get("revise"):
        ask["revise"] = revise
    if "params" in ask:
        ask["params"] = {name: _param(dict(field)) for name, field in ask["params"].items()}
    if notified is not None and "tells" in case:
        names = ("notifiers", "answered_notifiers", "timeout_notifiers")
        ask |= dict.fromkeys(
            names, lambda context: notified.extend(one.name for one in find_recipients(context))
        )
    with DAG("d"):
        return cls(**{"task_id": "ask", "subject": "Go?", **ask})


def revise(context: Any, comment: str | None) -> Question:
    """Stand for an author's code that changes what is asked."""
    return Question(subject=f"Go, though {comment}?", options=("Approve", "Reject"))


def _param(field: dict[str, Any]) -> Param:
    return Param(field.pop("default"), **field) if "default" in field else Param(**field)


def start(driver: Driver, case: Mapping[str, Any], task: Any) -> Outcome:
    """Let the task ask, in a run that somebody may have started, with who stands in for whom."""
    driver.triggered_by = case.get("started_by")
    now = datetime.now(UTC)
    kept = [
        {"from": item["for"], "to": item["who"], "until": (now + length(item["until"])).isoformat()}
        for item in case.get("stands_in", ())
    ]
    driver.supervisor.variables["handoff_delegations"] = json.dumps(kept)
    return driver.start(task)


def turns(case: Mapping[str, Any], state: RequestState) -> Iterator[Turn]:
    """Run a case through ``decide`` alone, starting from the stored *state*."""
    passed = timedelta()
    for step in steps(case):
        state, passed, now = aged(state, step.at - passed), step.at, datetime.now(UTC)
        answer = None
        if step.answer is not None and step.who is not None:
            person = Respondent(id=step.who, name=step.who)
            answer = step.answer.model_copy(update={"respondent": person, "responded_at": now})
        if step.expected.get("by") == "api-server":
            yield Turn(step, state, answer, validation.Refused((), cause="person"), state)
            continue
        decided = verdict.evaluate_event(state, answer, now)
        assert word(state, decided) == step.expected["is"], decided
        if isinstance(decided, validation.Refused):
            decided = replace(decided, answer=answer)
            assert step.expected["says"] in " ".join(decided.reasons)
            assert decided.cause == step.expected.get("because", "answer")
        if answer is None:
            due = verdict.find_next_timer(state)
            assert isinstance(decided, verdict.Wait) is (due is None or due > now), due
        if isinstance(decided, verdict.Revised):
            asked = revise(None, decided.vote.comment).model_copy(
                update={"assigned_users": state.question.assigned_users}
            )
            decided = replace(decided, question=asked)
        becomes = verdict.apply_decision(state, decided, now)
        found = compute_progress(becomes, secret_fields=())
        if "progress" in step.expected:
            assert found is not None
            assert found.sentence == step.expected["progress"]
        if "waits_for" in step.expected:
            assert found is not None
            assert [person.name for person in found.waiting_for] == step.expected["waits_for"]
        yield Turn(step, state, answer, decided, becomes)
        state = becomes


def word(state: RequestState, decided: verdict.Decision) -> str:
    """Return what a case calls a decision; the one answer to an approval without a policy is its outcome."""
    if isinstance(decided, validation.Accepted) and state.kind == "approval":
        return "approved" if decided.answer.approved else "rejected"
    return WORDS[type(decided)]


def aged(state: RequestState, by: timedelta) -> RequestState:
    """Return the request as if it had been asked so much earlier."""
    times = ("asked_at", "deadline", "wakes_at")
    changed = {name: getattr(state, name) and getattr(state, name) - by for name in times}
    given = tuple(item.model_copy(update={"until": item.until - by}) for item in state.delegations)
    return state.model_copy(update={**changed, "delegations": given})


def play(case: Mapping[str, Any], driver: Driver) -> None:
    """Run a case through the operator, which must store the same states as ``decide`` computes."""
    notified = list[str]()
    task = operator(case, notified)
    suspended = start(driver, case, task)
    assert sorted(notified) == case.get("tells", [])
    if "ends" in case:
        check_end(case["ends"], suspended, driver)
        return
    for turn in turns(case, suspended_with(suspended)):
        if "by" in turn.step.expected or turn.step.expected["is"] == "nothing":
            continue  # Only an answer or a due timer resumes the task.
        rows, now = (
            len(driver.supervisor.list_messages("CreateHITLDetailPayload")),
            datetime.now(UTC),
        )
        notified.clear()
        # Only who tells knows who has heard.
        state = turn.state.model_copy(update={"notified": suspended_with(suspended).notified})
        state = state.model_copy(update={"wakes_at": verdict.find_next_timer(state)})
        suspended = driver.resume_with(task, {**suspended.kwargs, **state.to_kwargs(), "event": event(turn)})
        assert sorted(notified) == turn.step.expected.get("tells", [])
        if turn.step.expected["is"] in ENDS:
            check_end(turn.step.expected, suspended, driver)
            continue
        # Writing the row clears the answer that it has: never after a timer.
        written = len(driver.supervisor.list_messages("CreateHITLDetailPayload")) - rows
        assert written == (turn.answer is not None)
        again = suspended_with(suspended)
        for name in ("votes", "refused", "level", "reminders", "round", "question", "digest", "earlier"):
            assert getattr(again, name) == getattr(turn.becomes, name), name
        if not isinstance(turn.decided, verdict.Revised):  # only a changed question gets its time anew
            assert (again.deadline is None) is (turn.becomes.deadline is None)
            late = (again.deadline or now) - (turn.becomes.deadline or now)
            assert abs(late) < timedelta(minutes=1), late


def suspended_with(suspended: Outcome) -> RequestState:
    """Return the state of a task, which must be suspended."""
    assert suspended.state == SUSPENDED, (suspended.state, suspended.error)
    state = RequestState.from_kwargs(suspended.kwargs)
    assert state is not None
    return state


def event(turn: Turn) -> dict[str, Any]:
    """Return what Airflow resumes the task with."""
    given = turn.answer
    if given is None:
        return TIMEOUT
    comment = {} if given.comment is None else {"comment": given.comment}
    return {
        "chosen_options": list(given.chosen_options),
        "params_input": {**given.params_input, **comment},
        "responded_at": given.responded_at,
        "responded_by_user": given.respondent.model_dump() if given.respondent else None,
        "timedout": False,
    }


def check_end(expected: Mapping[str, Any], done: Outcome, driver: Driver) -> None:
    """Compare what the task leaves: its state, its outcome and its result."""
    assert done.state == expected.get("task", "success"), done.error
    kept, result = driver.supervisor.xcom("ask", "handoff"), driver.supervisor.xcom("ask")
    assert kept["outcome"] == expected.get("outcome", expected.get("is"))
    assert kept["timedout"] is (expected.get("is") == "timed out")
    if "rounds" in expected:
        assert kept["rounds"] == expected["rounds"]
    if "result" in expected:
        assert {name: result[name] for name in expected["result"]} == expected["result"]
