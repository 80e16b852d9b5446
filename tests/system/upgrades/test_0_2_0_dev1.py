"""Requests created by an earlier version can be completed."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from dev.stack import Stack
from tests.system.restored import FIXTURES, answer_by_link, database

pytestmark = pytest.mark.full

KEY = "throwaway-key-of-the-parked-data"
USERS = {"admin": "admin", "ada": "user", "grace": "user", "mira": "user"}


@pytest.mark.parametrize(
    ("recorded", "version"),
    [
        ("3.3", "3.4"),
        pytest.param("3.3-postgresql", "3.4", marks=[pytest.mark.full, pytest.mark.needs("postgresql")]),
        pytest.param("3.1", "3.4", marks=pytest.mark.full),
        pytest.param("3.3", "3.3", marks=[pytest.mark.full, pytest.mark.older]),
        pytest.param("3.2", "3.2", marks=[pytest.mark.full, pytest.mark.older]),
        pytest.param("3.1", "3.1.8", marks=[pytest.mark.full, pytest.mark.older]),
    ],
)
def test_requests_of_an_earlier_version_are_finished(recorded: str, version: str, tmp_path: Path) -> None:
    """The answers come from ``answers.json``. This also covers an Airflow upgrade."""
    env = {"AIRFLOW__HANDOFF__SECRET_KEY": KEY}
    with (
        database(f"769aa2f-{recorded}", tmp_path) as url,
        Stack(version, FIXTURES / "commit_769aa2f" / "dags", database=url, env=env, users=USERS) as stack,
    ):
        runs = json.loads((FIXTURES / "commit_769aa2f" / "answers.json").read_text())
        for place, requests in runs.items():
            dag_id, run_id = place.split("/")
            stack.wait_dag(dag_id)
            for task, facts in requests.items():
                give(stack, dag_id, run_id, task, facts)
        for place, requests in runs.items():
            dag_id, run_id = place.split("/")
            assert stack.wait_run(dag_id, run_id) == "success", stack.describe(dag_id, run_id)
            found = {task: left(stack, dag_id, run_id, task, facts) for task, facts in requests.items()}
            assert found == {task: expected(facts) for task, facts in requests.items()}


def give(stack: Stack, dag_id: str, run_id: str, task: str, facts: dict[str, Any]) -> None:
    """Answer one request."""
    task_id, map_index = split(task)
    if "post" in facts:
        address = f"/handoff/v1/dags/{dag_id}/runs/{run_id}/callbacks/payment"
        assert stack.client().post(address, json=facts["post"]).status_code == 200
        return
    if facts.get("by") == "link":
        sent = answer_by_link(stack, stack.xcom(dag_id, run_id, task_id, "link"), facts["options"][0])
        assert sent.status_code == 200, sent.text
        return
    if refused := facts.get("refused"):
        answer = stack.answer(dag_id, run_id, task_id, facts["options"], user=refused["who"])
        assert answer.status_code == refused["status"], answer.text
    inputs = {**facts.get("data", {}), **({"comment": facts["comment"]} if "comment" in facts else {})}
    answer = stack.answer(dag_id, run_id, task_id, facts["options"], inputs, map_index, facts["who"])
    assert answer.status_code == 200, f"{task}: {answer.text}"
    if "again" in facts:  # The answer opened another request.

        def asked() -> bool:
            found = {one["task_instance"]["task_id"]: one for one in stack.hitl(dag_id, run_id)}
            return not found[task_id]["response_received"]

        stack.until(f"{task} to ask {facts['again']}", asked)
        answer = stack.answer(dag_id, run_id, task_id, facts["options"], user=facts["again"])
        assert answer.status_code == 200, f"{task}: {answer.text}"


def left(stack: Stack, dag_id: str, run_id: str, task: str, facts: dict[str, Any]) -> dict[str, Any]:
    """Return the request's results for which there are expectations."""
    task_id, map_index = split(task)
    value = stack.xcom(dag_id, run_id, task_id, map_index=map_index)
    reported = stack.xcom(dag_id, run_id, task_id, "handoff", map_index=map_index)
    found = {
        "outcome": lambda: reported["outcome"],
        "votes": lambda: [vote["respondent"]["id"] for vote in reported["votes"]],
        "value": lambda: value,
        "params": lambda: value["params_input"],
        "then": lambda: {name: stack.xcom(dag_id, run_id, name) for name in facts["then"]},
        "states": lambda: {
            name: stack.task_instance(dag_id, run_id, name)["state"] for name in facts["states"]
        },
    }
    return {name: find() for name, find in found.items() if name in facts}


def expected(facts: dict[str, Any]) -> dict[str, Any]:
    """Return the expected results."""
    return {
        name: facts[name]
        for name in ("outcome", "votes", "value", "params", "then", "states")
        if name in facts
    }


def split(task: str) -> tuple[str, int]:
    """The task's id and map index."""
    task_id, _, index = task.rstrip("]").partition("[")
    return task_id, int(index or -1)
