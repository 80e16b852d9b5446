"""Dags for the standard provider give the same requests, states and XComs after the import is changed."""

from __future__ import annotations

import pytest

#: The answers to each Dag, in order: the task, its map index, the options and the form values.
ANSWERS = {
    "review_text": [("ask", -1, "Approve", {"comment": "Reads well."})],
    "reason": [("ask", -1, "Send", {"why": "On time", "comment": None})],
    "reject": [("ask", -1, "Reject", {"comment": "Wrong rows"})],
    "either_answer": [("ask", -1, "Reject", {})],
    "required_param": [("ask", -1, "Approve", {})],
    "own_page": [("ask", -1, "Approve", {"note": "no"})],
    "timeout": [],
    "no_default": [],
    "branch": [("ask", -1, ["First", "Third"], {})],
    "indirect_branch": [("ask", -1, "retrain", {})],
    "own_form": [("ask", -1, "OK", {"limit": None})],
    "default_args": [("ask", -1, "Approve", {"ticket": "FIN-7"})],
    "native": [("ask", -1, "3", {"tags": ["b"], "urgent": True})],
    "mapped": [("ask", 0, "Approve", {}), ("ask", 1, "Approve", {})],
    "stages": [("intake.form", -1, "OK", {"amount": 12.5}), ("ask", -1, "Reject", {})],
}
#: The oldest standard provider fails the task if an answer omits a Dag param.
ANSWERS_ON_OLDEST = ANSWERS | {"required_param": [("ask", -1, "Approve", {"table": "orders"})]}
IN_CI = {"either_answer"}
#: The keys that Handoff adds to the return value. The migration page lists these differences.
ADDED = {"timedout", "outcome", "comment"}
#: The Dag params that the standard provider adds to the form on Airflow 3.1.
DAG_PARAMS = {"required_param": "table", "own_page": "note", "default_args": "ticket"}


def without_listed_differences(standard, handoff):
    """Remove the return value of a rejection or branch, which is the answer only in Handoff."""
    for key, value in list(handoff["xcoms"].items()):
        if key[2] == "return_value" and isinstance(value, dict) and "chosen_options" in value:
            theirs = standard["xcoms"].get(key)
            if isinstance(theirs, dict):
                handoff["xcoms"][key] = {name: value[name] for name in value.keys() - ADDED}
            else:
                assert value["chosen_options"] != ["Approve"]
                standard["xcoms"].pop(key, None)
                del handoff["xcoms"][key]


def remove_differences_of_oldest_provider(name, standard, handoff):
    """It shows Dag params, stores only the values of fields, and leaves ``task.params`` unchanged."""
    if name in DAG_PARAMS:
        del standard["requests"]["ask", -1]["params"][DAG_PARAMS[name]]
    for request in (*standard["requests"].values(), *handoff["requests"].values()):
        request["params"] = {field: value for field, (value, _, _) in request["params"].items()}
    if name == "default_args":
        assert standard["xcoms"].pop(("ask", -1, "seen")) == {"ticket": ""}
        assert handoff["xcoms"].pop(("ask", -1, "seen")) == {"ticket": "FIN-7"}


def answer(run, task_id, index, options, values):
    """Answer as a client of Airflow's API does, and return the status."""
    run.wait_tasks({task_id if index < 0 else (task_id, index): ("deferred", "awaiting_input")})
    return run.answer(task_id, options, values, index).status_code


def observe(run):
    """Return what Dag code and Airflow's API show of a finished run."""
    state, xcoms = run.wait_run(), {}
    for instance in run.task_instances():
        task_id, index = instance["task_id"], instance["map_index"]
        for key in ("return_value", "seen"):
            if (value := run.xcom(task_id, key, index)) is not None:
                is_answer = isinstance(value, dict) and "responded_at" in value
                xcoms[task_id, index, key] = {**value, "responded_at": "a time"} if is_answer else value
    requests = {
        (one["task_instance"]["task_id"], one["task_instance"]["map_index"]): {
            **{name: one[name] for name in ("subject", "body", "options", "defaults", "multiple")},
            "params": {
                name: (field["value"], field["description"], field["schema"])
                for name, field in one["params"].items()
            },
        }
        for one in run.hitl()
    }
    return {"run": state, "states": run.states(), "xcoms": xcoms, "requests": requests}


def case(name):
    """Run one Dag with each import."""
    conf = {"table": "orders"} if name == "required_param" else None
    runs = [pytest.mark.run(f"dropin_{name}_{side}", conf=conf) for side in ("standard", "handoff")]
    return pytest.param(name, marks=[*runs, *([] if name in IN_CI else [pytest.mark.full])])


@pytest.mark.parametrize("name", [case(name) for name in ANSWERS])
def test_same_result_with_either_import(runs, name):
    """The standard provider runs in the same Airflow, as the reference."""
    by_side = {run.dag_id.rpartition("_")[2]: run for run in runs}
    is_oldest = runs[0].stack.version == "3.1"
    answers = ANSWERS_ON_OLDEST[name] if is_oldest else ANSWERS[name]
    statuses = {side: [answer(run, *arguments) for arguments in answers] for side, run in by_side.items()}
    assert statuses["handoff"] == statuses["standard"] == [200] * len(answers)
    standard, handoff = observe(by_side["standard"]), observe(by_side["handoff"])
    assert standard["requests"]
    without_listed_differences(standard, handoff)
    if is_oldest:
        remove_differences_of_oldest_provider(name, standard, handoff)
    for part in standard:
        assert handoff[part] == standard[part], part
