"""The answers of ``handoff run``."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from airflow_handoff.cli import handoff
from airflow_handoff.conformance.answers import AnswerRefused, ProgramAnswer
from airflow_handoff.exceptions import ConformanceError

SDK = Path(__file__).parents[3] / "sdks" / "python" / "src"
PROGRAM = """
from airflow_handoff_sdk import ask_human, dag, task

@dag
def sales():
    @task
    def pay():
        first = ask_human("Pay?", ["Approve", "Reject"], params={"amount": 420})
        ask_human("Booked?")
        return [first.choice, first.params_input["amount"], first.responded_by["name"]]

    pay()

sales()
"""
QUESTION = {
    "options": ["Approve", "Reject"],
    "params": {"amount": {"value": 420, "schema": {"type": "integer", "maximum": 500}}},
    "assigned_users": [{"id": "1", "name": "ada"}],
}


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a task with two questions."""
    program = tmp_path / "sales.py"
    program.write_text(PROGRAM)
    command = [
        "--env",
        f"PYTHONPATH={SDK}",
        "--",
        sys.executable,
        "-m",
        "airflow_handoff_sdk.run",
        str(program),
    ]
    return lambda *options: CliRunner().invoke(handoff, ["run", "--task", "sales.pay", *options, *command])


def test_program_continues_after_each_answer(run):
    """The result has the questions."""
    first = '{"choose": "Approve", "by": "grace", "form": {"amount": 400}}'
    done = run("--answer", first, "--answer", "OK", "--json")
    assert done.exit_code == 0, done.output
    shown = json.loads(done.output)
    assert shown["holdings"]["xcoms"]["return_value"] == ["Approve", 400, "grace"]
    assert [question["subject"] for question in shown["asked"]] == ["Pay?", "Booked?"]


@pytest.mark.parametrize(
    ("answers", "exit_code", "expected"),
    [
        ([], 0, "To answer 'Pay?', add, for example, --answer Approve."),
        (["Yes"], 1, "the answer to 'Pay?' is not accepted"),
        (["Approve", "OK", "OK"], 1, "answer 3 was not used"),
    ],
)
def test_missing_refused_or_unused_answer_is_reported(run, answers, exit_code, expected):
    """Waiting is a valid state."""
    done = run(*(f"--answer={answer}" for answer in answers))
    assert (done.exit_code, expected in done.output) == (exit_code, True), done.output


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        ({"choose": ["Approve", "Reject"]}, "the choice is one of"),
        ({"choose": "Approve", "by": "eve"}, "'eve' is not an assignee"),
        ({"choose": "Approve", "form": {"amuont": 1}}, "no field 'amuont'"),
        ({"choose": "Approve", "form": {"amount": 501}}, "500"),
        ({"time_out": True}, "no timeout"),
    ],
)
def test_invalid_answer_is_refused(answer, expected):
    """Airflow would never resume the program with it."""
    with pytest.raises(AnswerRefused, match=expected):
        ProgramAnswer(**answer).build_event(QUESTION, timeout=None)


def test_timeout_applies_the_defaults_or_is_an_error():
    """The form keeps its initial values."""
    answer = ProgramAnswer(time_out=True)
    event = answer.build_event(QUESTION | {"defaults": ["Reject"]}, "PT1H")
    assert (event["chosen_options"], event["params_input"], event["timedout"]) == (
        ["Reject"],
        {"amount": 420},
        True,
    )
    assert answer.build_event(QUESTION, "PT1H")["error_type"] == "timeout"


@pytest.mark.parametrize("text", ["{", "{}", '{"chose": "OK"}', '{"choose": "OK", "time_out": true}'])
def test_malformed_answer_is_an_error(text):
    """It is not taken for an option."""
    with pytest.raises(ConformanceError, match="--answer"):
        ProgramAnswer.parse(text)
