"""Run the recipes that span several runs or processes on a real Airflow."""

from __future__ import annotations

import re
import runpy
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from dev.stack import NEWEST, ROOT, Stack
from tests.recipes import write_recipe

from airflow_handoff.client import HandoffClient

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """An Airflow with FAB and a triggerer."""
    dags = tmp_path_factory.mktemp("recipes")
    for name in ("shared.py", "agent_action.py"):
        write_recipe(name, dags)
    users = {"admin": "admin", "ada": "user"}
    with Stack(NEWEST, dags, database="postgresql", auth_manager="fab", users=users) as stack:
        stack.start("triggerer")
        yield stack


def wait_for_request(site, dag_id):
    """Return the run ID of the Dag's only pending request."""

    def list_requests():
        return site.client().get("/handoff/v1/pending", params={"dag_id": dag_id}).json()["hitl_details"]

    (request,) = site.until(f"a request of {dag_id}", list_requests)
    return request["task_instance"]["dag_run_id"]


def log_in(site, user):
    """Return a client with the user's token."""
    return HandoffClient(site.url, site.client(user).headers["Authorization"].removeprefix("Bearer "))


@pytest.mark.parametrize(("option", "state"), [("Approve", "success"), ("Reject", "upstream_failed")])
def test_parent_waits_for_the_shared_dag(site, option, state):
    """Only an approval lets the parent continue."""
    site.wait_dag("sign_off")
    run_id = site.trigger("report")
    log_in(site, "ada").answer(f"sign_off/{wait_for_request(site, 'sign_off')}/approve", option)
    site.wait_run("report", run_id)
    assert site.states("report", run_id)["publish"] == state


def test_agent_asks_with_the_documented_role(site, tmp_path):
    """The role is created with the manual's commands, and limited to one Dag."""
    site.wait_dag("agent_action")
    page = (ROOT / "docs/operations/accounts.md").read_text()
    for command in re.findall(r"^airflow (roles \S+ Requester.*)", page, re.MULTILINE):
        site.airflow(*shlex.split(command.replace("DAGs", "DAG:agent_action")))
    password = site.passwords["agent"] = site.passwords["ada"]
    account = "--username agent --firstname An --lastname Agent --email agent@example.org --role Requester"
    site.airflow("users", "create", *account.split(), f"--password={password}")
    request_approval = runpy.run_path(str(write_recipe("agent.py", tmp_path)))["request_approval"]
    with log_in(site, "agent") as client, ThreadPoolExecutor() as pool:
        decision = pool.submit(request_approval, client, {"tool": "drop_table", "table": "orders_2019"})
        try:
            request = f"agent_action/{wait_for_request(site, 'agent_action')}/review"
            log_in(site, "ada").answer(request, "Approve", comment="It is archived.")
            assert decision.result(timeout=120) == (True, "It is archived.")
        finally:
            client.close()  # This ends the polling if the test has failed.
