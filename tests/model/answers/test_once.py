"""``once()`` never repeats a side effect silently."""

from __future__ import annotations

from datetime import timedelta
from functools import partial
from types import SimpleNamespace

import pytest
from airflow.sdk import DAG, task
from cryptography.fernet import Fernet
from tests.model.run import Run
from tests.model.scenarios import APPROVAL

from airflow_handoff._store import attempts, audit_log, records
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT as HAS_STATE_STORE
from airflow_handoff.decorators import ask, once
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import ApprovalPolicy


def charging_run(airflow):
    run, charges = Run(airflow, APPROVAL), []

    def charge():
        charges.append(f"receipt-{len(charges)}")
        return charges[-1]

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=1, retry_delay=timedelta(0))
        def settle():
            ask(f"Send {once('charge', charge)}?", options=["Approve"])

        settle()
    airflow.deploy(dag)
    run.advance()
    return run, charges


def test_result_survives_a_retry_but_not_a_clear_or_its_run(airflow):
    run, charges = charging_run(airflow)
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert (run.state(), len(charges)) == ("success", 1)
    entries = run.ok("admin", "GET", f"/api/v2/eventLogs?event=handoff_once&dag_id={run.dag_id}")
    assert entries["total_entries"] == (0 if HAS_STATE_STORE else 1)
    assert "receipt" not in str(entries)
    run.recreate()
    run.advance(kill_after=1)
    run.clear()
    run.advance()
    assert len(charges) == 3


@pytest.mark.parametrize(
    ("history", "tries", "calls"),
    [
        pytest.param("clear clear", 1, 3, marks=pytest.mark.full),
        ("retry clear", 1, 2),
        ("clear retry", 2, 2),
        pytest.param("retry recreate", 1, 2, marks=pytest.mark.full),
    ],
)
def test_definitions_of_the_last_clear_agree(airflow, history, tries, calls):
    """The API server reads the attempts, a worker computes their number, and ``once()`` stores a scope."""
    run, charges = charging_run(airflow)
    for action in history.split():
        {"retry": lambda: run.answer("ada"), "clear": run.clear, "recreate": run.recreate}[action]()
        run.advance(kill_after=1 if action == "retry" else None)
    ti = airflow.task_instance(run.dag_id, "ask")
    on_server = len(attempts.read_attempts(records.read_attempt(str(ti.id))).current)
    on_worker = ti.try_number - (ti.max_tries - airflow.dags[run.dag_id].get_task("ask").retries)
    assert (on_server, on_worker, len(charges)) == (tries, tries, calls)


@pytest.fixture
def raise_max_tries(monkeypatch):
    """A function that installs a ``task_instance_mutation_hook``, which computes ``max_tries`` with it."""

    def install(compute_max_tries):
        def hook(task_instance, dag_run=None):
            task_instance.max_tries = compute_max_tries(task_instance)

        for module in ("settings", "models.taskinstance"):
            monkeypatch.setattr(f"airflow.{module}.task_instance_mutation_hook", hook)

    return install


@pytest.mark.parametrize(
    "compute_max_tries",
    [lambda ti: 7, pytest.param(lambda ti: 7 + (ti.try_number or 0), marks=pytest.mark.full)],
    ids=["fixed", "growing"],
)
def test_retry_keeps_the_answer_if_a_hook_raises_max_tries(airflow, raise_max_tries, compute_max_tries):
    raise_max_tries(compute_max_tries)
    run, charges = charging_run(airflow)
    assert airflow.task_instance(run.dag_id, "ask").max_tries >= 7
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert (run.state(), len(charges)) == ("success", 1)
    run.clear()
    run.advance()
    assert (run.state(), len(charges)) == ("pending", 2)


@pytest.mark.parametrize("rule", [{"approve_if": True}, {"policy": ApprovalPolicy(on_timeout="default")}])
def test_asking_names_the_arguments_that_it_does_not_support(rule):
    with pytest.raises(InvalidQuestion, match="does not support"), DAG("unsupported"):
        task.asking(task_id="ask", **rule)(lambda: None)()


@pytest.mark.parametrize("problem", ["separate_execution_api", "cleaned_log"])
def test_retry_uses_the_state_store_or_fails(airflow, request, problem):
    if problem == "separate_execution_api":
        request.getfixturevalue(problem)
    run, charges = charging_run(airflow)
    run.answer("ada")
    if problem == "cleaned_log":
        run.delete_audit_log()
    assert run.advance(kill_after=1)
    assert len(charges) == 1
    assert (run.state() != "failed") == HAS_STATE_STORE


@pytest.mark.compat
@pytest.mark.parametrize("had_key", [False, True])
def test_retry_after_a_fernet_key_is_set_or_replaced(airflow, monkeypatch, had_key):
    """Before Airflow 3.3, the audit log has the result, which is plain text without a key."""
    earlier_fernet = Fernet(Fernet.generate_key()) if had_key else SimpleNamespace(encrypt=bytes)
    with monkeypatch.context() as patch:
        patch.setattr(audit_log, "get_fernet", lambda: earlier_fernet)
        run, charges = charging_run(airflow)
    run.answer("ada")
    assert run.advance(kill_after=1)
    assert len(charges) == 1
    assert run.state() == ("failed" if had_key and not HAS_STATE_STORE else "success")


class Unprintable:
    def __str__(self):
        raise RuntimeError("no text")


def build_awkward_results():
    """Return values that Pydantic, Airflow's serializer or a database refuses."""
    cycle = {"id": 17}
    cycle["self"] = cycle
    deep = []
    for _ in range(5_000):
        deep = [deep]
    texts = ["nul \0", "half \ud800", float("inf"), 1e22, 2**70, {"__classname__": "a"}, {"__type": "b"}]
    return [cycle, deep, 10**5_000, Unprintable(), (1 / 0 for _ in "x"), texts]


@pytest.mark.compat
@pytest.mark.sql
def test_any_result_is_stored_in_some_form(airflow):
    run, calls, results = Run(airflow, APPROVAL), [], []

    def pay(number):
        calls.append(number)
        return build_awkward_results()[number]

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=2, retry_delay=timedelta(0))
        def settle():
            results.append([once(f"pay {number}", partial(pay, number)) for number in range(6)])
            ask("Done?", options=["Approve"])
            if len(results) == 2:
                raise ConnectionError

        settle()
    airflow.deploy(dag)
    run.advance()
    run.answer("ada")
    run.advance()
    assert (run.state(), calls) == ("success", list(range(6)))
    assert results == [results[0]] * 3
    assert (results[0][0]["id"], results[0][5]) == (17, build_awkward_results()[5])


@pytest.mark.compat
def test_retry_does_not_give_the_answer_of_a_finished_once_to_the_next(airflow):
    run = Run(airflow, APPROVAL)
    choices = []

    def refund():
        choices.append(ask("Refund?", options=["Approve", "Reject"]).choice)

    with DAG(run.dag_id) as dag:

        @task.asking(task_id="ask", retries=2, retry_delay=timedelta(0), strict=True)
        def settle(ti):
            for number in (1, 2, 3):
                if number > ti.try_number:
                    raise ConnectionError
                once(f"order {number}", refund)

        settle()
    run.replace_dag(dag)
    run.advance()
    for option in ("Approve", "Reject", "Approve"):
        assert run.answer("ada", option).status_code == 200
        run.advance()
    assert (run.state(), choices) == ("success", ["Approve", "Reject", "Approve"])
