"""The History, the CSV and the workbook have the same decisions."""

from __future__ import annotations

import csv
import io
from datetime import UTC, datetime, timedelta
from random import Random

import pytest
from airflow.providers.standard.operators import hitl as standard
from dev.payments import Payments
from tests.model.audit_downloads import download_decisions
from tests.model.history_pages import read_list_rows
from tests.model.reviews import Review
from tests.model.roles import add_user

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep

_SUBJECTS = ("Alpha?", "Beta?", "Gamma?")


def download_csv(run, user):
    response = run.airflow.call(user, "GET", "/handoff/history/export.csv", params={"dag": run.dag_id})
    return list(csv.DictReader(io.StringIO(response.text.removeprefix("\ufeff")))), response


def compare_channels(run, user):
    """Return the subject and the option of each decision, which must be the same in all three."""
    listed = [
        (subject, option)
        for row in read_list_rows(run, user=user)
        for subject in _SUBJECTS
        for word, option in (("Approved", "Approve"), ("Rejected", "Reject"))
        if subject in row and word in row
    ]
    in_csv = [(row["subject"], row["chosen_options"]) for row in download_csv(run, user)[0]]
    in_workbook = [(row["Subject"], row["Option"]) for row in download_decisions(run, user)[0]]
    assert sorted(listed) == sorted(in_csv) == sorted(in_workbook), user
    return sorted(in_csv)


def add_auditors(run, other, seed):
    """Return an auditor of all Dags, of the run's Dag, and of another one."""
    scopes = {"all": "DAGs", "local": f"DAG:{run.dag_id}", "foreign": f"DAG:{other.dag_id}"}
    for name, dags in scopes.items():
        add_user(run.airflow, f"{name}_{seed}", "Auditor", dags=dags)
    return [f"{name}_{seed}" for name in scopes]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(1, 8))])
def test_generated_histories_agree(airflow, seed):
    random = Random(seed)

    def build():
        ApprovalOperator(task_id="a", subject="Alpha?")
        ApprovalOperator(task_id="b", subject="Beta?", defaults="Reject", response_timeout=timedelta(hours=1))
        standard.ApprovalOperator(task_id="c", subject="Gamma?")

    run = Payments(airflow, build)
    expected = []
    auditor, local, foreign = add_auditors(run, Payments(airflow, build), seed)

    def answer(task_id, subject):
        option = random.choice(("Approve", "Reject"))
        run.answer(task_id, option, user=random.choice(("ada", "bob")))
        expected.append((subject, option))

    def time_out():
        airflow.clock.shift(timedelta(hours=2))
        airflow.advance(run.dag_id)
        expected.append(("Beta?", "Reject"))

    def answer_twice():
        answer("a", "Alpha?")
        assert run.clear("a").is_success
        answer("a", "Alpha?")

    for step in random.sample([answer_twice, time_out, lambda: answer("c", "Gamma?")], 3):
        step()
        for user in ("admin", auditor, local):
            assert compare_channels(run, user) == sorted(expected)
    assert {row["requester"] for row in download_csv(run, "admin")[0]} == {"rita"}
    assert (
        ", all requested by <bdi>you"
        in airflow.call("rita", "GET", f"/handoff/history?dag={run.dag_id}").text
    )
    own_rows, response = download_csv(run, "ada")
    assert {row["who"] for row in own_rows} <= {"ada"}
    assert "my-answers" in response.headers["content-disposition"]
    logged = sorted(decision for decision in expected if decision[0] != "Gamma?")
    for path in (run.path, f"/api/v2/dags/{run.dag_id}")[random.randrange(2) :]:
        assert airflow.call("admin", "DELETE", path).is_success
        for user in ("admin", auditor):
            assert compare_channels(run, user) == logged
    for user in ("ada", local, foreign):
        assert compare_channels(run, user) == []
    record = f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=a"
    assert ["Alpha?" in airflow.call(user, "GET", record).text for user in ("admin", "ada")] == [True, False]
    run.deploy(build)  # A new Dag with the same ID.
    assert compare_channels(run, foreign) == []
    assert {row["who"] for row in download_csv(run, "ada")[0]} <= {"ada"}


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
