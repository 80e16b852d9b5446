"""A non-Python task has the same outcome as a Python task, or its log reports a documented difference."""

from __future__ import annotations

import re
from typing import Any

import pytest
from tests.system.parity_programs import build

EXTRA = '{"sslmode": "require"}'
#: The outcome of the Python task in each scenario. It succeeds unless a state is given.
EXPECTED: dict[str, dict[str, Any]] = {
    "worker_secrets": {"return_value": ["worker", ["worker.example", 5433, "books", EXTRA]]},
    "environment": {"return_value": ["environment", ["environment.example", None, "books", None]]},
    "database": {"return_value": ["database", ["database.example", 5432, None, None]]},
    "mapped": {"return_value": [[4, 9]]},
    "sibling": {"return_value": [5]},
    "absent": {"return_value": [None]},
    "params": {"return_value": [3, "us", None]},
    "run": {"return_value": [{"region": "us"}, None, True]},
    "backend": {"return_value": [20, "19.99", "2027-01-15", None]},
    "backend_argument": {"return_value": [["a" * 60, "b" * 60]]},
    "backend_mapped": {"return_value": [["a" * 120, "b" * 120]]},
    "timeout": {"state": "failed", "first": True, "second": True},
    "retry": {"return_value": [2, None]},
    "callback": {"callback": True},
    "template": {"return_value": ["us"]},
    "group_argument": {"return_value": [[5]]},
    "outputs": {"count": 2},
    "check_limit": {"state": "failed", "downstream": "upstream_failed"},
    "no_program": {"state": "failed", "downstream": "upstream_failed"},
}
#: The differences that ``docs/reference/coordinators.md`` lists for stubs: the state, and the log's text.
STUB_DIFFERENCES = {
    "callback": ("success", "on_success_callback"),
    "template": ("failed", "does not render the templates"),
}
#: Airflow 3.3 passes no arguments to a stub.
WITHOUT_ARGUMENTS = {
    "backend_argument": ("failed", "argument is missing|missing field|passes no arguments"),
    "template": ("failed", "does not pass the arguments"),
    "group_argument": ("failed", "argument is missing|missing field|passes no arguments"),
}
#: Airflow 3.2 and 3.3 pass the result of a group with one instance as a value instead of a list.
WITH_SINGLE_VALUE = {"group_argument": {"return_value": [5]}}


def fill_database(stack: Any) -> None:
    """Store a Variable and a connection under each name. The other sources take precedence over them."""
    for name in ("differential_worker", "differential_environment", "differential_database"):
        connection = {
            "connection_id": name,
            "conn_type": "postgres",
            "host": "database.example",
            "port": 5432,
        }
        for path, body in (("variables", {"key": name, "value": "database"}), ("connections", connection)):
            assert stack.client().post(f"/api/v2/{path}", json=body).status_code in (201, 409)


def differences(run: Any, form: str) -> dict[str, Any]:
    """Return the outcome of each scenario that is neither expected nor a reported difference."""
    states, found = run.states(), {}
    allowed = {} if form.startswith(("python", "runtime")) else STUB_DIFFERENCES
    if allowed and run.stack.version < "3.4":
        allowed = allowed | WITHOUT_ARGUMENTS
    table = EXPECTED | (WITH_SINGLE_VALUE if run.stack.version in ("3.2", "3.3") else {})
    for name, expected in table.items():
        task_id, index = f"{form}_{name}", 0 if name == "sibling" else -1
        known = {
            "state": states.get((task_id, index)) or states[task_id],
            "downstream": states.get(f"{task_id}_downstream"),
        }
        if name in allowed:
            state, text = allowed[name]
            if known["state"] != state or not re.search(text, run.task_log(task_id)):
                found[task_id] = f"{known['state']}; expected {state} with {text!r} in the log"
            continue
        expected = {"state": "success", **expected}
        outcome = {key: known.get(key) or run.xcom(task_id, key, index) for key in expected}
        if outcome != expected:
            found[task_id] = outcome
    if form != "python" and f"did you mean '{form}_check_limits'" not in run.task_log(f"{form}_check_limit"):
        found.setdefault(f"{form}_check_limit", "the log does not name the closest task")
    return found


def scenarios(dag_id: str, forms: str, *marks: Any) -> Any:
    """The run of one Dag, and the forms of its tasks."""
    run = pytest.mark.run(dag_id, conf={"region": "us"}, build=build, prepare=fill_database, until={})
    return pytest.param(forms.split(), marks=(run, *marks), id=dag_id)


@pytest.mark.parametrize(
    "forms",
    [
        scenarios("differential", "python go rust sdk runtime_go"),
        scenarios("differential_runtimes", "python runtime_rust runtime_sdk", pytest.mark.full),
    ],
)
def test_same_outcome_as_a_python_task(run: Any, forms: list[str]) -> None:
    """The Python task is checked against the table too, so the table cannot drift from Airflow."""
    run.wait_run(timeout=600)
    present = [form for form in forms if run.stack.version >= "3.3" or form not in ("go", "rust", "sdk")]
    found = [f"{task}: {outcome}" for form in present for task, outcome in differences(run, form).items()]
    assert not found, "\n".join(found)
