"""``ask()`` and the three SDKs treat changed questions as ``sdks/questions.yaml`` says."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import yaml
from airflow.sdk import Param
from dev.harness import SUSPENDED, build_event, mock_supervisor
from tests.unit.operators.conversations import AskingRun, convert_to_first_format, drop_passed_digests
from tests.unit.sdks.programs import build

from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.runner import Target
from airflow_handoff.conformance.trial import Trial, run_single_task
from airflow_handoff.decorators import QuestionsChanged, ask

EXAMPLES = yaml.safe_load((Path(__file__).resolve().parents[3] / "sdks" / "questions.yaml").read_bytes())
DEFAULTS = {
    "strict": None,
    "catches": False,
    "chooses": "Approve",
    "upgraded": None,
    "error": None,
    "waits": None,
    "asked_again": 0,
}
NOTICE = "**Asked again. The question changed"


def complete_questions(questions):
    defaults = {
        "subject": "Pay?",
        "options": ["Approve", "Reject"],
        "value": 0,
        "description": "",
        "users": [],
    }
    return [defaults | ({"body": item} if isinstance(item, str) else item) for item in questions]


def build_answer(example):
    is_timeout = example.get("times_out", False)
    user = {"id": "ada", "name": "ada"}
    return build_event(example["chooses"], user=None if is_timeout else user, timedout=is_timeout)


def check_requests(example, requests):
    """Compare the body and the defaults of each request that all runs have opened."""
    defaults_after_notice = [defaults or None for body, defaults in requests if body.startswith(NOTICE)]
    expected_defaults = ["Approve"] if example.get("times_out") else None
    assert defaults_after_notice == [expected_defaults] * example["asked_again"]
    if example["waits"]:
        assert requests[-1][0].splitlines()[-1] == example["waits"]


def find_expected_state(example, waiting_state):
    if example["waits"]:
        return waiting_state
    return "failed" if example["error"] else "success"


@pytest.mark.parametrize("name", EXAMPLES)
def test_ask(name):
    example = DEFAULTS | EXAMPLES[name] | EXAMPLES[name].get("ask", {})
    remaining_runs = list(example["runs"])
    used = []

    def ask_questions():
        used.clear()
        for item in complete_questions(remaining_runs.pop(0)):
            try:
                form = {"value": Param(item.pop("value"), description=item.pop("description"))}
                users = item.pop("users") or None
                ask(**item, assigned_users=users, form=form, defaults=[example["chooses"]])
            except QuestionsChanged:
                if example["catches"]:
                    continue
                raise
            used.append(item["body"])

    with mock_supervisor() as driver:
        run = AskingRun(driver, ask_questions, strict=example["strict"])
        if example["upgraded"] == "none":
            run.change_stored_kwargs(convert_to_first_format)
        elif example["upgraded"]:
            run.change_stored_kwargs(drop_passed_digests)
        while remaining_runs:
            assert run.is_waiting, run.outcome.error
            kwargs = run.outcome.kwargs
            kwargs["handoff"]["admitted"] = ["ada"]  # As the API server admits a delegate.
            run.resume({**kwargs, "event": build_answer(example)})
        rows = driver.supervisor.list_messages("CreateHITLDetailPayload")

    assert used == example["used"]
    check_requests(example, [(row.body, row.defaults) for row in rows])
    assert run.outcome.state == find_expected_state(example, SUSPENDED)
    if example["error"]:
        assert example["error"] in str(run.outcome.error)
        assert "repeats every call of once()" in str(run.outcome.error)


@pytest.fixture(scope="module", params=["go", "python", "rust"])
def program(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("questions")
    return Target(command=tuple(build(request.param, "questions", folder)), environment=dict(os.environ))


def run_program(program, example, questions, previous_report=None):
    script = {"strict": example["strict"], "catches": example["catches"], "ending": example.get("ending")}
    script["questions"] = complete_questions(questions)
    changes = {"should_retry": True}
    if previous_report:
        changes["next_method"] = previous_report["next_method"]
        event = {"chosen_options": [example["chooses"]], "timedout": example.get("times_out", False)}
        event["responded_by_user"] = {"id": "ada", "name": "ada"}
        changes["next_kwargs"] = {**previous_report["next_kwargs"], "event": event}
    holdings = Holdings(xcoms={"script": {"return_value": script}})
    return run_single_task(program, "questions.ask", holdings=holdings, changes=changes).record


@pytest.mark.slow
@pytest.mark.parametrize("name", EXAMPLES)
def test_ask_human(program, name):
    example = DEFAULTS | EXAMPLES[name]
    first_questions, *later_runs = example["runs"]
    record = run_program(program, example, first_questions)
    if example["upgraded"] == "none":
        del record.report["next_kwargs"]["handoff_sdk_content"]
    elif example["upgraded"]:
        content = record.report["next_kwargs"]["handoff_sdk_content"]
        record.report["next_kwargs"]["handoff_sdk_content"] = {
            key: content[key] for key in ("digest", "options")
        }
    log = ""
    requests = list(record.requests)
    for questions in later_runs:
        record = run_program(program, example, questions, record.report)
        log += read_log(record)
        requests += record.requests

    assert [request["value"] for request in record.requests if request.get("key") == "used"] == example[
        "used"
    ]
    check_requests(example, [(row["body"], row.get("defaults")) for row in requests if "subject" in row])
    assert log.count("its answer [Approve] was not read") == example.get("unread", 0)
    assert Trial(record).outcome == find_expected_state(example, "awaiting_input")
    if example["error"]:
        assert example["error"] in log
        assert "task state store" in log


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "strict", "state"),
    [("reschedule", None, "failed"), ("reschedule", False, "up_for_reschedule"), ("skip", True, "skipped")],
)
def test_unread_answer_is_reported_if_the_function_does_not_return(program, ending, strict, state):
    example = DEFAULTS | {"strict": strict, "ending": ending}
    record = run_program(program, example, [], run_program(program, example, ["A"]).report)
    assert Trial(record).outcome == state
    assert "was not read" in read_log(record)


@pytest.mark.slow
def test_stored_digest_never_changes(program):
    """Pending requests have it. It is the SHA-256 of ``4:Pay?5:5 €7:Approve6:Reject``."""
    record = run_program(program, DEFAULTS, ["5 €"])
    digest = record.report["next_kwargs"]["handoff_sdk_content"]["digest"]
    assert digest == "v1:7bd0a683b29294b0eb892ce07dba9db0fb3ab569d7fd156c2edd1bf41abeef51"


def allow_only_reading(program, task):
    """Answer the question that each start shows, and return the last record with the tools that have run."""
    changes = {}
    used = set()
    for _ in range(6):
        record = run_single_task(program, task, holdings=Holdings(), changes=changes).record
        used |= {request["value"] for request in record.requests if request.get("key") == "used"}
        if record.report["type"] != "AwaitInputTask":
            break
        kwargs = record.report["next_kwargs"]
        shown = [request["subject"] for request in record.requests if "subject" in request]
        assert shown == [kwargs["handoff_sdk_subject"]]
        event = {"chosen_options": ["Yes" if shown == ["Allow read?"] else "No"]}
        changes = {"next_method": record.report["next_method"], "next_kwargs": {**kwargs, "event": event}}
    return record, used


def read_log(record):
    return "\n".join(entry["event"] for entry in record.list_log_records("logs"))


@pytest.mark.slow
def test_threads_ask_in_turn_or_fail_if_their_order_changes(program):
    record, used = allow_only_reading(program, "questions.race")
    assert "delete" not in used
    if Trial(record).outcome == "success":
        assert used == {"read"}
    else:
        assert "ask before you start them" in read_log(record)


@pytest.mark.slow
@pytest.mark.parametrize("program", ["python"], indirect=True)
def test_task_group_asks_in_turn(program):
    record, used = allow_only_reading(program, "questions.group")
    assert (record.report["state"], used) == ("success", {"read"})


@pytest.mark.slow
def test_function_that_returns_while_its_question_is_open_fails(program):
    changes = {"should_retry": True}
    record = run_single_task(program, "questions.forget", holdings=Holdings(), changes=changes).record
    assert record.report["state"] == "failed"
    assert "while its question was open" in read_log(record)
