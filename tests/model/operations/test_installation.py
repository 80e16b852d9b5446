"""One journey through the main features. ``make patch-releases`` runs it on every release of Airflow."""

from __future__ import annotations

import io
import re
import sys
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Param, task
from dev.payments import Payments, add_step, pay
from tests.model.run import Run
from tests.model.scenarios import APPROVAL

from airflow_handoff.doctor.examination import run_all_checks
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators import hitl

pytestmark = pytest.mark.compat

QUICK_START = Path(__file__).parents[3] / "docs/getting-started/quickstart.md"
PROGRAM = """
from airflow_handoff_sdk import task

@task("{dag_id}", "double")
def double(amount):
    return 2 * amount
"""


def get_page(airflow, path):
    response = airflow.call("admin", "GET", f"/handoff/{path}")
    assert response.status_code == 200, response.text
    return response


def test_quick_start_dag_releases_and_exports_a_correction(airflow):
    examples = re.findall(r"```python\n(.*?)```", QUICK_START.read_text(encoding="utf-8"), re.DOTALL)
    (source,) = [example for example in examples if "def payment_run" in example]
    namespace = {"__name__": "quick_start"}
    exec(compile(source, QUICK_START, "exec", dont_inherit=True), namespace)
    amounts = []

    def build_dag():
        dag = namespace["payment_run"]()
        dag.get_task("pay").python_callable = lambda invoices: amounts.extend(invoices["amount"])
        return dag

    airflow.deploy(build_dag)
    new_run = {"dag_run_id": "R", "logical_date": None}
    airflow.call("rita", "POST", "/api/v2/dags/payment_run/dagRuns", json=new_run)
    airflow.advance("payment_run")
    assert "INV-4101" in get_page(airflow, "answer?dag_id=payment_run&run_id=R&task_id=review").text
    for user, data in {"ada": {"row_changes": {"INV-4100": {"amount": 1200.25}}}, "bob": {}}.items():
        assert amounts == []
        path = "/handoff/v1/dags/payment_run/runs/R/answer/review"
        response = airflow.call(user, "POST", path, json={"options": ["Approve"], "data": data})
        assert response.status_code == 200, response.text
        airflow.advance("payment_run")
    assert amounts == [1200.25, 748.82]
    export = get_page(airflow, "history/export?dag=payment_run")
    with zipfile.ZipFile(io.BytesIO(export.content)) as workbook:
        assert any(b"1200.25" in workbook.read(name) for name in workbook.namelist())


def test_four_operators_take_their_answers(airflow):
    def build():
        choice = hitl.HITLOperator(task_id="choice", subject="Which bank?", options=["North", "South"])
        form = hitl.HITLEntryOperator(
            task_id="form", subject="Days?", params={"days": Param(1, type="integer")}
        )
        branch = hitl.HITLBranchOperator(task_id="branch", subject="How?", options=["wire", "cheque"])
        approval = hitl.ApprovalOperator(task_id="approval", subject="Pay?")
        branch >> [add_step("wire"), add_step("cheque")]
        approval >> pay([choice.output, form.output])

    run = Payments(airflow, build)
    run.answer("choice", "South")
    run.answer("form", "OK", days=30)
    run.answer("branch", "wire")
    run.answer("approval", "Approve")
    ((choice, form),) = run.paid
    assert (choice["chosen_options"], form["params_input"]) == (["South"], {"days": 30})
    assert (run.state("wire"), run.state("cheque")) == ("success", "skipped")


def test_request_of_the_standard_provider_is_shown_and_answered(airflow):
    """Older versions store the values of a form without their schemas."""

    def build():
        pay(standard.HITLEntryOperator(task_id="ask", subject="Days?", params={"days": 14}).output)

    run = Payments(airflow, build)
    assert 'value="14"' in get_page(airflow, f"answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    run.answer("ask", "OK", days=30)
    assert run.paid[0]["params_input"] == {"days": 30}


def test_emailed_link_approves(airflow):
    run = Run(airflow, APPROVAL, assigned_users=["ada"], notifiers=RequestMail())
    run.advance()
    assert run.links("ada")
    response = run.answer("ada", channel="link")
    assert response.status_code == 200, response.text
    run.advance()
    assert run.state("pay") == "success"


@pytest.mark.parametrize("page", ["inbox", "history"])
def test_search_takes_wildcards_as_text(airflow, page):
    run = Payments(airflow, lambda: hitl.ApprovalOperator(task_id="ask", subject="Refund 5% to a/b Müller"))
    if page == "history":
        run.answer("ask", "Approve")
    searches = {"REFUND": True, "5%25": True, "a/b": True, "müller": True, "R%25d": False, "R_fund": False}
    for text, matches in searches.items():
        results = get_page(airflow, f"{page}?dag={run.dag_id.upper()}&text={text}").text
        assert ("Refund 5%" in results) == matches, text


def test_runtime_task_runs_a_program(airflow, tmp_path):
    program = tmp_path / "program.py"

    def build():
        @task.runtime(
            runtime="airflow_handoff.coordinators.PythonCoordinator",
            runtime_kwargs={"module": str(program), "python_executable": sys.executable},
        )
        def double(amount): ...

        result = double(10.25)
        program.write_text(PROGRAM.format(dag_id=result.operator.dag_id))
        pay(result)

    assert Payments(airflow, build).paid == [20.5], airflow.last_error


def test_backfill_of_another_dag_creates_its_runs(airflow):
    with DAG("unrelated", schedule="@daily", start_date=datetime(2025, 1, 1, tzinfo=UTC)) as dag:
        EmptyOperator(task_id="nothing")
    airflow.deploy(dag)
    backfill = {"dag_id": "unrelated", "from_date": "2025-03-01T00:00:00Z", "to_date": "2025-03-03T00:00:00Z"}
    response = airflow.call("admin", "POST", "/api/v2/backfills", json=backfill)
    assert response.status_code == 200, response.text
    assert airflow.call("admin", "GET", "/api/v2/dags/unrelated/dagRuns").json()["total_entries"] == 3


def test_doctor_finds_every_feature_working(airflow):
    findings = run_all_checks(probing=False)
    incompatible = ("airflow-incompatible", "feature-broken", "provider-broken", "unreviewed-route")
    assert [finding for finding in findings if finding.check in incompatible] == []
    working = {finding.subject for finding in findings if finding.check == "feature-works"}
    assert working == {"masking", "notifications", "inbox", "history", "export"}
    (versions,) = [finding.said for finding in findings if finding.check == "versions"]
    for name in ("Python", "SQLAlchemy", "apache-airflow-providers-fab"):
        assert re.search(rf"{name} \d", versions)
