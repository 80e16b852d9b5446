"""Only an Op can change the XComs of a Dag with a request, and the results of ``once()``."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest
from airflow.models import Log
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, add_step, pay, review
from sqlalchemy import select
from tests.model.generated import endpoints

from airflow_handoff.compat.versions import HAS_TASK_STATE_STORE
from airflow_handoff.decorators import ask, once
from airflow_handoff.operators.hitl import ApprovalOperator

needs_state_store = pytest.mark.skipif(not HAS_TASK_STATE_STORE, reason="no task state store")


@pytest.fixture(autouse=True)
def _simple_auth_manager(airflow):
    with airflow.use_auth_manager("simple"):
        yield


def read_denials(run):
    """Return the user, task, method and key of each audited denial."""
    query = select(Log).filter_by(dag_id=run.dag_id, event="handoff_edit_denied").order_by(Log.id)
    with create_session() as session:
        entries = [(log.owner, log.task_id, json.loads(log.extra)) for log in session.scalars(query)]
    return [(owner, task_id, details["method"], details["key"]) for owner, task_id, details in entries]


def write_xcom(run, user, task_id, key, value):
    """Create the XCom and then update it, and return the two statuses."""
    path = f"{run.path}/taskInstances/{task_id}/xcomEntries"
    created = run.airflow.call(user, "POST", path, json={"key": key, "value": value})
    updated = run.airflow.call(user, "PATCH", f"{path}/{key}", json={"value": value})
    return created.status_code, updated.status_code


@pytest.mark.compat
def test_user_cannot_change_a_released_result(airflow):
    run = Payments(airflow, lambda: pay(review({"amount": 42})))
    run.answer("review", "Approve")
    path = f"{run.path}/taskInstances/review/xcomEntries/return_value"
    response = run.call("bob", "PATCH", path, value={"amount": 4200})
    assert (response.status_code, "permission to edit Variables" in response.json()["detail"]) == (403, True)
    assert run.call("bob", "DELETE", path).status_code == 403
    # Those whom Airflow refuses learn nothing, and cannot fill the audit log.
    assert run.call("viewer", "DELETE", path).json() == {"detail": "Forbidden"}
    assert run.call(None, "DELETE", path).status_code == 401
    run.clear("pay")
    assert run.paid == [{"amount": 42}] * 2
    assert read_denials(run) == [("bob", "review", method, "return_value") for method in ("PATCH", "DELETE")]
    assert run.call("olaf", "PATCH", path, value={"amount": 43}).status_code == 200


def test_user_cannot_undo_a_rejection(airflow):
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?") >> pay("A"))
    run.answer("ask", "Reject")
    for key in ("skipmixin_key", "handoff_routing"):
        assert write_xcom(run, "bob", "ask", key, {"skipped": []}) == (403, 403)
    run.clear("pay")
    assert (run.paid, run.state("pay")) == ([], "skipped")


@pytest.mark.full
def test_setting_turns_the_guard_off(airflow, configure):
    configure("guards", "False")
    run = Payments(airflow, lambda: pay(review("A")))
    assert write_xcom(run, "bob", "review", "remark", 1) == (201, 200)


def test_user_cannot_change_any_xcom_of_a_dag_with_a_request(airflow):
    def build():
        total = task(task_id="total")(lambda: 42)()
        total >> ApprovalOperator(task_id="ask", subject="Pay?") >> pay(total)
        add_step("unrelated")

    run = Payments(airflow, build)
    run.answer("ask", "Approve")
    for task_id, key in (("total", "return_value"), ("unrelated", "remark"), ("pay", "handoff")):
        assert write_xcom(run, "bob", task_id, key, 4200) == (403, 403), (task_id, key)
    run.clear("pay")
    assert run.paid == [42, 42]
    assert write_xcom(run, "olaf", "unrelated", "remark", 1) == (201, 200)
    assert write_xcom(run, "bob", "missing", "handoff", 1) == (404, 404)


def test_dag_without_handoff_is_not_affected(airflow):
    run = Payments(airflow, lambda: standard.ApprovalOperator(task_id="ask", subject="Pay?") >> pay("A"))
    assert write_xcom(run, "bob", "ask", "handoff", 1) == (201, 200)
    if HAS_TASK_STATE_STORE:
        store = f"{run.path}/taskInstances/ask/state-store"
        assert run.call("bob", "PUT", f"{store}/handoff_once_1", value=1).status_code == 204
        assert run.call("bob", "DELETE", store).status_code == 204


@needs_state_store
def test_user_cannot_make_once_run_again(airflow):
    charges = []

    def build():
        @task.asking(retries=1, retry_delay=timedelta(hours=1))
        def settle(ti=None):
            ask("Pay?", options=["Approve"])
            once("pay", lambda: charges.append(ti.try_number))
            if ti.try_number == 1:
                raise ConnectionError

        settle()

    run = Payments(airflow, build)
    store = f"{run.path}/taskInstances/settle/state-store"
    assert run.call("bob", "DELETE", store).status_code == 204
    run.answer("settle", "Approve")
    (entry,) = airflow.call("bob", "GET", store).json()["task_state_store"]
    for method, path in [
        ("DELETE", store),
        *((name, f"{store}/{entry['key']}") for name in ("PUT", "PATCH", "DELETE")),
    ]:
        response = run.call("bob", method, path, value=1)
        assert (response.status_code, "once()" in response.json()["detail"]) == (403, True)
    for method in ("PUT", "PATCH", "DELETE"):
        assert run.call("bob", method, f"{store}/cursor", value=1).is_success
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (charges, run.state("settle"), len(read_denials(run))) == ([1], "success", 4)
    assert run.call("olaf", "DELETE", store).status_code == 204


@pytest.mark.parametrize("auth_manager", ["fab", "simple"])
def test_routes_that_are_left_to_the_op_role_need_it(airflow, auth_manager):
    """``_airflow/routes.py`` leaves these unguarded."""
    with airflow.use_auth_manager(auth_manager):
        offered = endpoints.offered_to_users(airflow)
    paths = {endpoints.operations(airflow)[name][1] for name in offered}
    assert not [path for path in paths if path.split("/")[3] in ("connections", "pools", "variables")]
