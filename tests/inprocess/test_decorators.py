"""The decorators, run by ``DAG.test`` with scripted answers."""

from __future__ import annotations

import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from airflow.sdk import dag, task, task_group
from pydantic import BaseModel, Field

from airflow_handoff._airflow.inprocess import load_dags
from airflow_handoff.decorators import Question, QuestionsChanged, ask, once
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import HumanTimeout
from airflow_handoff.testing.human import Human

TIMES: dict[str, int] = {}


class Expense(BaseModel):
    """A form."""

    amount: int = Field(ge=1, le=1000, description="In euros.")
    purpose: str = "chairs"
    note: str | None = None


def test_an_approved_result_is_released(human: Human) -> None:
    """The function runs once; what it returned is the task's value after the approval."""
    TIMES.clear()

    @dag(schedule=None)
    def flow():
        @task.approval
        def draft(amount: int):
            """Pay this?"""
            TIMES["draft"] = TIMES.get("draft", 0) + 1
            return {"amount": amount, "currency": "EUR"}

        @task
        def pay(expense: dict):
            return expense["amount"]

        pay(draft(420))

    human.will("draft", "Approve", by="ada")
    run = human.run(flow)
    assert run.states == {"draft": "success", "pay": "success"}
    assert run.xcom("pay") == 420
    assert TIMES == {"draft": 1}
    (asked,) = run.asked
    assert (asked.subject, asked.options) == ("Pay this?", ("Approve", "Reject"))
    assert "| **Amount** | 420 |" in (asked.body or "")
    assert run.xcom("draft", "handoff")["answer"]["respondent"] == {"id": "ada", "name": "ada"}


def test_a_rejected_result_is_not_released(human: Human) -> None:
    """Downstream tasks are skipped, and there is no return value."""

    @dag(schedule=None)
    def flow():
        @task.approval(subject="Send it?")
        def draft():
            return "Dear Ada"

        @task
        def send(text: str): ...

        send(draft())

    human.will("draft", "Reject", comment="No.")
    run = human.run(flow)
    assert run.states == {"draft": "success", "send": "skipped"}
    assert run.xcom("draft") is None
    assert run.asked[0].body == "Dear Ada"


def test_edit_and_approve(human: Human) -> None:
    """The reviewer corrects one value and approves in one step; the next tasks get both."""

    @dag(schedule=None)
    def flow():
        @task.approval(edit=["amount"])
        def draft():
            return {"amount": 420, "to": "ada"}

        @task
        def pay(expense: dict, diff: dict):
            return [expense, diff]

        drafted = draft()
        pay(drafted, drafted["diff"])

    human.will("draft", "Approve", form={"amount": "much"}, refused=True)
    human.will("draft", "Approve", form={"amount": 399.5})
    run = human.run(flow)
    assert run.asked[0].form == {
        "amount": {"schema": {"type": "number"}, "description": None, "default": 420}
    }
    assert run.xcom("pay") == [{"amount": 399.5, "to": "ada"}, {"amount": {"before": 420, "after": 399.5}}]


@pytest.mark.full
def test_edit_a_model(human: Human) -> None:
    """A result that is a model is corrected under its own rules and comes back as the model."""

    @dag(schedule=None)
    def flow():
        @task.approval(edit=True)
        def draft() -> Expense:
            return Expense(amount=420, note="soon")

        @task
        def pay(expense: Expense):
            return [type(expense).__name__, expense.amount, expense.purpose, expense.note]

        pay(draft())

    human.will("draft", "Approve", form={"amount": 4000}, refused=True)
    human.will("draft", "Approve", form={"amount": 400, "note": None})
    run = human.run(flow)
    assert run.xcom("pay") == ["Expense", 400, "chairs", None]
    assert set(run.xcom("draft", "diff")) == {"amount", "note"}


def test_a_model_is_the_form_and_comes_back(human: Human) -> None:
    """Types, defaults, descriptions and constraints become form fields; the value is the model."""

    @dag(schedule=None)
    def flow():
        @task.hitl_entry(form=Expense)
        def fill_in(reason: str):
            return f"Because {reason}"

        @task
        def pay(expense: Expense):
            return [type(expense).__name__, expense.model_dump()]

        pay(fill_in("of chairs"))

    human.will("fill_in", "OK", form={"amount": 0}, refused=True)
    human.will("fill_in", "OK", form={"amount": 7})
    run = human.run(flow)
    asked = run.asked[0]
    assert asked.body == "Because of chairs"
    assert asked.form["amount"]["description"] == "In euros."
    assert asked.form["amount"]["schema"] == {
        "type": "integer",
        "minimum": 1,
        "maximum": 1000,
        "title": "Amount",
    }
    assert "default" not in asked.form["amount"]
    assert asked.form["note"]["schema"]["type"] == ["string", "null"]
    assert run.xcom("pay") == ["Expense", {"amount": 7, "purpose": "chairs", "note": None}]


def test_a_computed_question(human: Human) -> None:
    """Options, form, assignees and subject are computed from the value of another task."""

    @dag(schedule=None)
    def flow():
        @task
        def offers():
            return ["blue", "green"]

        @task.hitl
        def choose(colours: list, ti=None):
            return Question(
                subject=f"Which of {len(colours)}, try {ti.try_number}?",
                options=colours,
                form={"how_many": 3},
                assigned_users=["grace"],
            )

        choose(offers())

    human.will("choose", "green", form={"how_many": 5})
    run = human.run(flow)
    (asked,) = run.asked
    assert (asked.subject, asked.options, asked.assigned_users) == (
        "Which of 2, try 1?",
        ("blue", "green"),
        ("grace",),
    )
    value = run.xcom("choose")
    assert (value["chosen_options"], value["params_input"]) == (["green"], {"how_many": 5})
    assert value["responded_by_user"] == {"id": "grace", "name": "grace"}


@pytest.mark.full
def test_dag_params_are_not_form_fields(human: Human) -> None:
    """The function can still read them."""

    @dag(schedule=None, params={"team": "data"})
    def flow():
        @task.hitl_entry(form=Expense)
        def fill_in(params=None):
            return f"For {params['team']}"

        @task.approval(edit=True)
        def check(expense: Expense) -> Expense:
            return expense

        @task.asking
        def talk(params=None):
            return [ask("Which?", form={"n": 1}).form, params["team"]]

        check(fill_in())
        talk()

    human.will("fill_in", "OK", form={"amount": 7})
    human.will("check", "Approve")
    human.will("talk", "OK")
    run = human.run(flow, conf={"team": "sales"})
    assert run.asked_by("fill_in")[0].body == "For sales"
    assert set(run.asked_by("check")[0].form) == set(Expense.model_fields)
    assert run.xcom("talk") == [{"n": 1}, "sales"]


@pytest.mark.full
def test_missing_options_fail_before_the_request_opens(human: Human) -> None:
    """The task fails if neither the decorator nor the function provides options."""

    @dag(schedule=None)
    def flow():
        @task.hitl
        def choose():
            return "Which?"

        choose()

    run = human.run(flow)
    assert run.asked == []
    assert isinstance(run.errors["choose"], InvalidQuestion)


def test_a_branch(human: Human) -> None:
    """Only the chosen task runs."""

    @dag(schedule=None)
    def flow():
        @task.hitl_branch(options=["fast", "slow"])
        def how():
            """How is it to go on?"""

        @task
        def fast(): ...

        @task
        def slow(): ...

        how() >> [fast(), slow()]

    human.will("how", "slow")
    run = human.run(flow)
    assert run.states == {"how": "success", "fast": "skipped", "slow": "success"}


def test_mapped_and_in_a_group(human: Human) -> None:
    """Each instance asks its own question and has its own value."""

    @dag(schedule=None)
    def flow():
        @task_group
        def review(amount: int):
            @task.approval(subject="{{ task_instance.map_index }}?")
            def check(value: int):
                return value * 2

            @task
            def pay(value: int):
                return value

            pay(check(amount))

        review.expand(amount=[1, 2, 3])

        @task.approval
        def single(n: int):
            return n

        single.partial().expand(n=[10, 20])

    human.will("review.check", "Reject", map_index=1)
    human.will("review.check", "Approve", map_index=0)
    human.will("review.check", "Approve", map_index=2)
    human.will("single", "Approve")
    human.will("single", "Approve")
    run = human.run(flow)
    assert [run.states["review.pay", index] for index in range(3)] == ["success", "skipped", "success"]
    assert run.xcom("review.pay", map_index=2) == 6
    assert [run.xcom("single", map_index=index) for index in (0, 1)] == [10, 20]


def test_model_is_restored_after_the_dag_file_moves(
    human: Human, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A later process can still deserialize it."""
    text = (
        "from airflow.sdk import DAG, task\n"
        "from pydantic import BaseModel\n\n"
        "class Expense(BaseModel):\n    amount: int\n\n"
        "with DAG('moves'):\n"
        "    @task.hitl_entry(form=Expense)\n"
        "    def fill_in():\n        return 'How much?'\n\n"
        "    fill_in()\n"
    )
    old, new = tmp_path / "old" / "staff.py", tmp_path / "new" / "staff.py"
    for path in (old, new):
        path.parent.mkdir()
        path.write_text(text)
    human.will("fill_in", "OK", form={"amount": 9})
    run = human.run(old)
    for name in [name for name in sys.modules if name.endswith("_staff")]:
        monkeypatch.delitem(sys.modules, name)
    load_dags(new)
    assert run.xcom("fill_in").amount == 9


def test_asking_two_questions(human: Human) -> None:
    """The function replays its answers, and ``once()`` calls are not repeated."""
    TIMES.clear()

    def charge() -> datetime:
        TIMES["charged"] = TIMES.get("charged", 0) + 1
        return datetime(2026, 3, TIMES["charged"], tzinfo=UTC)

    @dag(schedule=None)
    def flow():
        @task.asking
        def talk(ti=None):
            TIMES["talk"] = TIMES.get("talk", 0) + 1
            charged = once("charge", charge)
            first = ask("Which?", options=["a", "b"])
            second = ask(
                "How much?", name="amount", form=Expense, assigned_users=["grace"], body=first.choice
            )
            assert charged == datetime(2026, 3, 1, tzinfo=UTC)
            return [first.choice, second.form.amount, second.respondent.id, second.form.purpose]

        talk()

    human.will("talk", "b")
    human.will("talk", "OK", form={"amount": 9})
    run = human.run(flow)
    assert run.state == "success"
    assert run.xcom("talk") == ["b", 9, "grace", "chairs"]
    assert TIMES == {"talk": 3, "charged": 1}
    assert [request.subject for request in run.asked] == ["Which?", "How much?"]
    assert run.asked[1].body == "b"


def test_changed_sequence_reports_the_difference(human: Human) -> None:
    """An answer is never used for a different question."""
    TIMES.clear()

    @dag(schedule=None)
    def flow():
        @task.asking(retries=2)
        def talk():
            TIMES["talk"] = TIMES.get("talk", 0) + 1
            ask(f"Question {TIMES['talk']}?")

        talk()

    human.will("talk", "OK")
    human.will("talk", "OK")
    run = human.run(flow)
    error = run.errors["talk"]
    assert isinstance(error, QuestionsChanged)
    assert "'Question 2?' to 'Question 3?'" in str(error)
    assert run.tries("talk") == 1


def test_a_timeout_is_raised_where_it_was_asked(human: Human) -> None:
    """The function may catch it and go on."""

    @dag(schedule=None)
    def flow():
        @task.asking
        def talk():
            try:
                ask("Anybody?", response_timeout=timedelta(hours=3))
            except HumanTimeout:
                return ask("Really nobody?", options=["here"]).choice

        talk()

    human.will_time_out("talk")
    human.will("talk", "here")
    run = human.run(flow)
    assert run.xcom("talk") == "here"
