"""The History, the CSV, the workbook and the audit API have the same decisions."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from random import Random

import pytest
from airflow.api_fastapi.app import get_auth_manager
from airflow.configuration import conf
from airflow.models.dagbundle import DagBundleModel
from airflow.models.team import Team
from airflow.providers.standard.operators import hitl as standard
from airflow.utils.session import create_session
from dev.payments import Payments
from sqlalchemy import delete
from tests.model.audit_downloads import download_csv, download_decisions
from tests.model.history_pages import read_list_rows
from tests.model.reviews import Review
from tests.model.roles import add_user

from airflow_handoff._airflow import apiserver
from airflow_handoff.compat.versions import HAS_ANSWER_HISTORY
from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep

_SUBJECTS = ("Alpha?", "Beta?", "Gamma?")


def compare_channels(run, user):
    """Return the subject and the option of each decision, which must be the same in all four."""
    listed = list_history(run, user)
    in_csv = [(row["subject"], row["chosen_options"]) for row in download_csv(run, user)[0]]
    in_workbook = [(row["Subject"] or "", row["Option"]) for row in download_decisions(run, user)[0]]
    in_api = [(entry["subject"] or "", *entry["chosen_options"]) for entry in read_audit(run, user)]
    assert listed == sorted(in_csv) == sorted(in_workbook) == sorted(in_api), user
    return listed


def read_audit(run, user):
    """Unlike ``dag_id``, this filter does not refuse a user without access."""
    query, entries = {"dag_id_contains": run.dag_id, "full": True, "limit": 5}, []
    while query.get("cursor", "") is not None:
        page = run.airflow.call(user, "GET", "/handoff/v1/audit", params=query).json()
        entries += page["entries"]
        query["cursor"] = page["next_cursor"]
    return entries


def list_history(run, user):
    """An answer that is not confirmed has no subject."""
    decisions = []
    for row in read_list_rows(run, user=user):
        subject = next((subject for subject in _SUBJECTS if subject in row), "")
        assert ("Sent, not confirmed" in row) == (not subject), row
        decisions.append((subject, re.search("Approve|Reject", row)[0]))
    return sorted(decisions)


def add_auditors(run, other, seed):
    """Return an auditor of all Dags, of the run's Dag, and of another one."""
    scopes = {"all": "DAGs", "local": f"DAG:{run.dag_id}", "foreign": f"DAG:{other.dag_id}"}
    for name, dags in scopes.items():
        add_user(run.airflow, f"{name}_{seed}", "Auditor", dags=dags)
    return [f"{name}_{seed}" for name in scopes]


def build_requests():
    ApprovalOperator(task_id="a", subject="Alpha?")
    ApprovalOperator(task_id="b", subject="Beta?", defaults="Reject", response_timeout=timedelta(hours=1))
    standard.ApprovalOperator(task_id="c", subject="Gamma?")


class Story:
    """Acts on a run, and says which decisions its Dag should have."""

    def __init__(self, run, random):
        self.run, self.random = run, random
        #: The decisions as they are listed, and as they will be once the run is deleted.
        self.decisions, self.lasting = [], []

    def list_steps(self):
        steps = [
            self.time_out,
            lambda: self.answer_twice("a", "Alpha?"),
            lambda: self.answer_twice("c", "Gamma?"),
        ]
        return self.random.sample(steps, len(steps))

    def time_out(self):
        self.run.airflow.clock.shift(timedelta(hours=2))
        self.run.airflow.advance(self.run.dag_id)
        self.decisions.append(("Beta?", "Reject"))
        self.lasting.append(("Beta?", "Reject"))

    def answer_twice(self, task_id, subject):
        self.answer(task_id, subject)
        assert self.run.clear(task_id).is_success
        if not HAS_ANSWER_HISTORY:
            self.decisions[-1] = self.lasting[-1]
        self.answer(task_id, subject)

    def answer(self, task_id, subject):
        run, option, user = (
            self.run,
            self.random.choice(("Approve", "Reject")),
            self.random.choice(("ada", "bob")),
        )
        is_through_airflow = self.random.random() < 0.7
        if is_through_airflow:
            run.answer(task_id, option, user=user)
        else:
            path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/{task_id}"
            assert run.call(user, "POST", path, options=[option]).is_success
        self.decisions.append((subject, option))
        self.lasting.append(("" if is_through_airflow and task_id == "c" else subject, option))


def list_cases():
    """Return the seeds, with and without teams."""
    needs_teams = pytest.mark.skipif(not conf.has_option("core", "multi_team"), reason="Airflow has no teams")
    return [
        pytest.param(seed, seed % 2 == 1, marks=[needs_teams] * (seed % 2) + [pytest.mark.full] * (seed > 1))
        for seed in range(8)
    ]


@pytest.mark.compat
@pytest.mark.parametrize(("seed", "has_teams"), list_cases())
def test_generated_histories_agree(airflow, give_dags_to_team, seed, has_teams):
    random = Random(seed)
    run = Payments(airflow, build_requests)
    auditor, local, foreign = add_auditors(run, Payments(airflow, build_requests), seed)
    add_user(airflow, approver := f"approver_{seed}", "Approver", dags=f"DAG:{run.dag_id}")
    if has_teams:
        give_dags_to_team(outside_sales=auditor)

    def check(living, deleted):
        """With teams, only the admin may read the audit log of every team."""
        assert compare_channels(run, "admin") == sorted(living + deleted)
        assert compare_channels(run, auditor) == sorted(living + deleted * (not has_teams))
        assert compare_channels(run, local) == list_history(run, approver) == sorted(living)

    first = Story(run, random)
    for step in first.list_steps():
        step()
        assert compare_channels(run, local) == sorted(first.decisions)
    check(first.decisions, [])
    assert {row["requester"] for row in download_csv(run, "admin")[0] if row["subject"]} == {"rita"}
    if all(subject for subject, _ in first.decisions):  # An answer that is not confirmed has no requester.
        history = airflow.call("rita", "GET", f"/handoff/history?dag={run.dag_id}").text
        assert ", all requested by <bdi>you" in history
    own_rows, response = download_csv(run, "ada")
    assert {row["who"] for row in own_rows} <= {"ada"}
    assert "my-answers" in response.headers["content-disposition"]
    if random.randrange(2):
        assert airflow.call("admin", "DELETE", run.path).is_success
        check(first.lasting, [])
    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
    check([], first.lasting)
    record = f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=a"
    assert ["Alpha?" in airflow.call(user, "GET", record).text for user in ("admin", "ada")] == [True, False]

    run.deploy(build_requests)  # A new Dag and a new run, with the same IDs.
    assert run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="R", logical_date=None).is_success
    assert compare_channels(run, "ada") == []
    second = Story(run, random)
    second.answer("a", "Alpha?")
    second.answer("c", "Gamma?")
    check(second.decisions, first.lasting)
    assert compare_channels(run, foreign) == []


@pytest.fixture
def give_dags_to_team(airflow, monkeypatch):
    """Return a function that gives all Dags to finance. FAB has no teams, so it adds that check to it."""

    def give(outside_sales):
        manager = get_auth_manager()
        has_role = manager.is_authorized_dag

        def is_authorized(*, user, details=None, **arguments):
            is_outsider = (user.get_name(), details and details.team_name) == (outside_sales, "sales")
            return not is_outsider and has_role(user=user, details=details, **arguments)

        monkeypatch.setenv("AIRFLOW__CORE__MULTI_TEAM", "True")
        monkeypatch.setattr(manager, "is_authorized_dag", is_authorized)
        # Only the teams decide, as before Airflow 3.4.
        monkeypatch.setattr(apiserver, "HAS_AUDIT_LOGS_ALL", False)
        with create_session() as session:
            bundle = session.get(DagBundleModel, "dags-folder")
            bundle.teams.append(Team(name="finance"))
            session.add(Team(name="sales"))

    yield give
    with create_session() as session:
        bundle = session.get(DagBundleModel, "dags-folder")
        bundle.teams = []
        session.flush()
        session.execute(delete(Team))


def delegate(run, user, receiver):
    until = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    assert run.call(user, "POST", "/handoff/v1/delegations", to=receiver, until=until).is_success


def test_a_delegator_is_found_by_any_name_and_exported_with_it(airflow):
    revised = Question(result="A new draft")
    run = Review(airflow, "A draft", assigned_users=["ada"], revise=lambda *_: revised, max_rounds=2)
    delegate(run, "ada", "bob")
    assert run.send("bob", "Reject").is_success
    run.approve("bob")
    for name in ("ada", "Ada Example", "ada@example.org"):
        assert len(read_list_rows(run, approver=name)) == 1, name
    first, _ = download_csv(run, "admin")[0]
    columns = ("who", "who_name", "for_whom_name", "requester_name", "chosen_options", "summary")
    assert [first[name] for name in columns] == [
        "bob",
        "Bob Example",
        "Ada Example",
        "Rita Example",
        "Reject",
        "requested changes",
    ]


def test_a_delegate_in_a_later_step_cannot_reassign(airflow):
    run = Review(
        airflow, 5, assigned_users=["ada"], escalation=EscalationStep(after=timedelta(days=1), users=["bob"])
    )
    delegate(run, "ada", "bob")
    assert run.call("bob", "POST", f"{run.api}/requests/review/hand-over", to="cleo").status_code == 403


def test_an_amount_is_found_as_it_is_displayed(airflow):
    run = Review(airflow, {"amount": 1250.5})
    for page in ("inbox", "history"):
        for text in ("1,250.50", "1.250,50", "1,250.51"):
            assert len(read_list_rows(run, page, text=text)) == (text != "1,250.51"), (page, text)
        run.send("ada")
