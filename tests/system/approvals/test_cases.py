"""Combinations of features that once released an unapproved task or lost an answer, on a real Airflow.

``test_unapproved.py`` has the ones that run in CI. The cases are independent, so they run concurrently.
"""

from __future__ import annotations

import json
import runpy
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import pytest
import sqlalchemy
from dev import fab
from dev.cluster import Cluster
from tests.runtimes import native
from tests.system.conftest import Run
from tests.system.keys import LINK_KEY

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]

DAG_FILE = Path(__file__).parents[1] / "dags" / "cases_payments.py"
USERS = {"admin": "admin", "olaf": "op"}
USERS |= dict.fromkeys(["ada", "bob", "dan", "dora", "erin", "finn", "gone"], "user")
DAY = "2021-01-01T00:00:00Z"


class Case(Run):
    """A run whose request is ``ask`` and whose last task is ``pay``."""

    def start(self, **body):
        """Trigger the run."""
        self.stack.wait_dag(self.dag_id, timeout=600)
        self.call(
            "admin", "POST", self.api.rpartition("/")[0], **{"dag_run_id": "R", "logical_date": None} | body
        )

    def call(self, user, method, path, status=(200, 204), headers=None, **body):
        """Send a request and check its status."""
        response = self.stack.client(user).request(method, path, json=body or None, headers=headers)
        assert response.status_code in status, response.text
        return response

    def wait(self, task_id="ask", state=None, **expected):
        """Wait until a task is pending or in another state, and return it."""

        def reached():
            found = [one for one in self.task_instances() if one["task_id"] == task_id]
            wanted = {"state": state or self.stack.suspended_state, **expected}
            return next((one for one in found if wanted.items() <= one.items()), None)

        return self.stack.until(f"{self.dag_id}.{task_id} to be {state or 'pending'}", reached, timeout=600)

    def approve(self, user, task_id="ask", option="Approve"):
        """Answer once the request is pending, and return the status."""
        self.stack.until(
            f"a request of {self.dag_id}.{task_id}",
            lambda: self.wait(task_id) and self.hitl(task_id=task_id, response_received=False),
        )
        return self.answer(task_id, option, user=user).status_code

    def delegate(self, user, to):
        """Delegate all votes of a user."""
        until = datetime.now(UTC) + timedelta(days=1)
        self.call(user, "POST", "/handoff/v1/delegations", to=to, until=until.isoformat())

    def callback(self):
        """Send the same callback each time."""
        self.call("olaf", "POST", f"{self.route}/callbacks/ask", headers={"Idempotency-Key": "7"}, payload=7)

    def lines(self):
        """Return what the Dag's notifier has written."""
        file = self.stack.home / self.dag_id
        return file.read_text().split() if file.exists() else []


def distinct_from(run):
    """One user cannot pass both steps by repeating the first."""
    assert run.approve("ada", "review") == 200
    run.wait()
    clear = {"dag_run_id": "R", "task_ids": ["review"], "only_failed": False, "dry_run": False}
    run.call("bob", "POST", f"/api/v2/dags/{run.dag_id}/clearTaskInstances", (409,), **clear)
    run.clear(["review"])
    assert run.approve("bob", "review") == 200
    run.wait("review", "success")
    run.approve("bob")
    assert run.approve("dan") == 200
    run.wait("pay", "success")
    assert run.hitl(task_id="ask")[0]["responded_by_user"]["name"].startswith("dan")


def backfill(run):
    """The user who supplies a run's configuration cannot approve it."""
    assert run.approve("bob") == 200
    assert run.wait_run(timeout=600) == "success"
    dates = {"from_date": DAY, "to_date": DAY, "reprocess_behavior": "completed"}
    run.call("olaf", "POST", "/api/v2/backfills", dag_id=run.dag_id, dag_run_conf={"amount": 9}, **dates)
    # Airflow 3.1 never replaces the configuration, so the requester stays the same.
    assert run.approve("olaf" if run.run()["conf"] else "admin") == 403
    assert run.approve("bob") == 200


def reassign(run):
    """Only an Op can take over the slot of a deactivated user."""
    run.wait()
    engine = sqlalchemy.create_engine(run.stack.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"])
    with engine.begin() as connection:
        connection.execute(sqlalchemy.text("UPDATE ab_user SET active = false WHERE username = 'gone'"))
    engine.dispose()
    for user, status in (("dan", 403), ("olaf", 200)):
        run.call(user, "POST", f"{run.route}/requests/ask/hand-over", (status,), to="dan", **{"from": "gone"})


def empty_assignees(run):
    """A template that renders empty does not open the request for everyone."""
    run.wait("ask", "failed")
    assert "assigned_users" in run.task_log("ask")


def bulk_mark(run):
    """A denied bulk mark leaves the run unchanged."""
    run.wait()
    actions = [
        {"action": "update", "entities": [{"dag_id": run.dag_id, "dag_run_id": "R", "state": "success"}]}
    ]
    response = run.call("bob", "PATCH", "/api/v2/dags/~/dagRuns", actions=actions)
    assert [error["status_code"] for error in response.json()["update"]["errors"]] == [403]
    assert run.approve("ada") == 200
    run.wait("pay", "success")


def listed_twice(run):
    """One account is one assignee."""
    assert [run.approve(user) for user in ("olaf", "ada")] == [200, 200]
    run.wait("pay", "success")


def delegate_for_two(run):
    """A delegate's vote counts for the group that lacks one."""
    for user in ("erin", "finn"):
        run.delegate(user, "dan")
    assert [run.approve(user) for user in ("ada", "dan")] == [200, 200]
    run.wait("pay", "success")


def inbox(run):
    """Lists omit a request whose escalation step has not started."""
    assert run.approve("bob") == 403
    for user, is_listed in (("ada", True), ("bob", False)):
        page = run.call(user, "GET", f"/handoff/inbox?dag={run.dag_id}").text
        (pending,) = run.call(user, "GET", f"/handoff/v1/pending?dag_id={run.dag_id}").json()["hitl_details"]
        assert (f"answer?dag_id={run.dag_id}&" in page, pending["mine"]) == (is_listed, is_listed)


def new_account(run):
    """A new account inherits no link or delegation from a deleted one with its name."""
    stack = run.stack
    run.wait()
    link = run.lines()[0]
    assert httpx.get(link, trust_env=False, timeout=60).status_code == 200
    run.delegate("dora", "bob")
    stack.airflow("users", "delete", "--username", "dora")
    fab.create_users(stack.venv, stack.env, {"dora": "user"}, stack.passwords)
    assert httpx.get(link, trust_env=False, timeout=60).status_code in (403, 410)
    assert run.approve("bob") == 403


def questions(run):
    """The second question does not inherit the assignees of the first."""
    assert [run.approve(user, option="OK") for user in ("bob", "bob", "ada")] == [200, 403, 200]
    run.wait("pay", "success")


def mark_summary(run):
    """Marking a summary does not start the payment."""
    run.wait()
    run.call("bob", "PATCH", f"{run.api}/taskInstances/summary", new_state="success")
    assert "Handoff did not start" in run.wait("pay", "failed")["note"]


def mark_gate(run):
    """Marking the gate of a loop does not start the payment."""
    run.wait("rounds.ask")
    gate = run.task_instance("rounds.accepted")
    region = f"region_id={gate['region_id']}&region_index={gate['region_index']}"
    run.call("bob", "PATCH", f"{run.api}/taskInstances/rounds.accepted?{region}", new_state="success")
    assert "Handoff did not start" in run.wait("pay", "failed")["note"]


def repeated_callback(run):
    """A callback is delivered again after a clear."""
    run.wait()
    run.callback()
    run.wait("pay", "success")
    run.clear(["ask", "pay"])
    run.wait()
    run.callback()
    run.wait("pay", "success", try_number=2)


def callback_reminder(run):
    """A callback task sends one reminder."""
    run.stack.until("the reminder", lambda: "reminded" in run.lines(), timeout=600)
    run.wait()
    run.callback()
    run.wait("pay", "success")
    assert run.lines() == ["None", "reminded"]


_EVERYWHERE = (distinct_from, backfill, reassign, empty_assignees, listed_twice, delegate_for_two, inbox)
_ONLY_PYTHON = (new_account, questions, mark_summary, repeated_callback, callback_reminder)
#: Each case, by the ID of its Dag, with the first Airflow version that it applies to.
CASES = {f"python_{case.__name__}": (case, "3.1") for case in (*_EVERYWHERE, *_ONLY_PYTHON)}
CASES |= {"python_bulk_mark": (bulk_mark, "3.3"), "python_mark_gate": (mark_gate, "3.4")}
CASES |= {f"native_{case.__name__}": (case, "3.4") for case in (*_EVERYWHERE, bulk_mark)}


def pack_native_dags(folder):
    """Write a program that describes the same approvals."""
    from airflow.sdk import DAG, BaseOperator, chain

    entries, python = [], runpy.run_path(str(DAG_FILE))
    for name, approvals in python["APPROVALS"].items():
        schedule = python["YEARLY"] if name == "backfill" else {}
        with DAG(f"native_{name}", default_args={"queue": "native"}, **schedule) as dag:
            chain(*(BaseOperator(task_id=task_id) for task_id in (*approvals, "pay")))
        policies = {task_id: {"subject": "Pay?", **policy} for task_id, policy in approvals.items()}
        entries.append(native.entry(dag, approvals=policies))
    native.pack(folder.with_suffix(".py"), folder / "program", entries)


@pytest.fixture(scope="module")
def cluster(airflow_version, tmp_path_factory):
    """An Airflow with FAB and PostgreSQL, whose workers call a second API server."""
    programs = tmp_path_factory.mktemp("programs")
    env = {"AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY, "AIRFLOW__FAB__CACHE_TTL": "0"}
    if airflow_version >= "3.4":
        pack_native_dags(programs)
        coordinator = {"classpath": "airflow_handoff.coordinators.ExecutableCoordinator"}
        env["AIRFLOW__SDK__COORDINATORS"] = json.dumps({"native": coordinator})
        env["AIRFLOW__SDK__QUEUE_TO_COORDINATOR"] = json.dumps({"native": "native"})
    options = {"database": "postgresql", "auth_manager": "fab", "users": USERS, "env": env}
    with Cluster(
        airflow_version, (DAG_FILE.parent, programs), dag_files=[DAG_FILE.name], **options
    ) as running:
        for user in USERS:
            running.client(user)
        yield running


@pytest.fixture(scope="module")
def results(cluster, request):
    """The future result of each selected case."""

    def play(dag_id):
        run, (case, _) = Case(cluster, dag_id, "R"), CASES[dag_id]
        run.start(logical_date=DAY if case is backfill else None)
        case(run)

    selected = [
        item.callspec.params for item in request.session.items if getattr(item, "function", None) is test_case
    ]
    with ThreadPoolExecutor(8) as pool:
        yield {
            one["dag_id"]: pool.submit(play, one["dag_id"])
            for one in selected
            if one["airflow_version"] == cluster.version
        }


@pytest.mark.parametrize(
    "dag_id", [pytest.param(name, marks=pytest.mark.since(since)) for name, (_, since) in CASES.items()]
)
def test_case(results, dag_id):
    """Each case has its expected result on a real Airflow."""
    results[dag_id].result()


def test_without_the_plugin_on_the_execution_api(cluster):
    """The doctor reports it, and an early callback of a deleted run is not used."""

    def start_check():
        command = [cluster.venv / "bin" / "handoff", "doctor", "--json"]
        output = subprocess.run(command, env=cluster.env, capture_output=True, check=False).stdout
        return [one["check"] for one in json.loads(output)["findings"] if "execution_api" in one["subject"]]

    def is_up():
        try:
            return httpx.get(f"{cluster.second_url}/execution/health", trust_env=False).is_success
        except httpx.HTTPError:
            return False

    assert start_check() == ["start-check-active"]
    cluster.stop("second-api-server")
    cluster.second_apps = "execution"
    cluster.start("second-api-server")
    cluster.until("the execution API", is_up, timeout=600)
    assert start_check() == ["guard-off"]
    run = Case(cluster, "python_early_callback", "R")
    cluster.pause_all([run.dag_id])
    run.start()
    run.call("olaf", "POST", f"{run.route}/callbacks/ask", (202, 200), payload="deleted")
    run.call("admin", "PATCH", run.api, state="failed")
    run.call("admin", "DELETE", run.api)
    run.start()
    cluster.unpause_all()
    run.wait()
    run.callback()
    run.wait("pay", "success")
    assert run.xcom("ask") == 7
