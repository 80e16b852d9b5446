"""The recipe "Erase a run", with a real scheduler."""

from __future__ import annotations

import re

import pytest
import sqlalchemy
from dev.stack import NEWEST, ROOT, Stack

MANUAL = ROOT / "docs/operations/data-protection.md"
DAG = """
import pendulum
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG

start, end = pendulum.datetime(2020, 1, 1), pendulum.datetime(2020, 2, 1)
with DAG("payroll", schedule="@monthly", start_date=start, end_date=end, catchup=True):
    EmptyOperator(task_id="pay")
"""


@pytest.fixture(scope="module")
def payroll(tmp_path_factory):
    """An Airflow with a Dag that is scheduled twice."""
    folder = tmp_path_factory.mktemp("dags")
    (folder / "payroll.py").write_text(DAG)
    env = {"AIRFLOW__DAG_PROCESSOR__MIN_FILE_PROCESS_INTERVAL": "5"}
    with Stack(NEWEST, folder, database="postgresql", env=env) as stack:
        stack.wait_dag("payroll")
        stack.unpause_all()
        yield stack


def list_scheduled_runs(stack):
    """Return the IDs of the finished scheduled runs, oldest first."""
    runs = stack.get("dags/payroll/dagRuns", run_type="scheduled", state="success")["dag_runs"]
    return sorted(run["dag_run_id"] for run in runs)


def delete_run(stack, run_id):
    """Delete a run, as the Airflow UI does."""
    stack.client().delete(f"/api/v2/dags/payroll/dagRuns/{run_id}").raise_for_status()


def test_only_the_latest_scheduled_run_is_created_again(payroll):
    """That is why the recipe waits for a later run."""
    payroll.until("both runs", lambda: len(list_scheduled_runs(payroll)) == 2)
    earlier, latest = list_scheduled_runs(payroll)
    delete_run(payroll, latest)
    payroll.until("the latest run again", lambda: latest in list_scheduled_runs(payroll))

    delete_run(payroll, earlier)
    for _ in range(2):  # The first parse may have begun before the deletion.
        parsed_at = payroll.get("dags/payroll")["last_parsed_time"]
        payroll.until("a parse", lambda at=parsed_at: payroll.get("dags/payroll")["last_parsed_time"] != at)
    assert payroll.get("dags/payroll")["next_dagrun_run_after"] is None
    assert list_scheduled_runs(payroll) == [latest]


def test_the_recipe_erases_the_configuration_of_a_run_with_a_generated_id(payroll):
    """Its first statement leaves the entry of the trigger."""
    erase_run, find_trigger, erase_trigger = re.findall(r"^(?:DELETE|SELECT) .*;", MANUAL.read_text(), re.M)
    run_id = payroll.trigger("payroll", {"employee": "Mira Holm"})
    payroll.until("the run's end", lambda: payroll.run("payroll", run_id)["state"] == "success")
    delete_run(payroll, run_id)
    engine = sqlalchemy.create_engine(payroll.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"])
    with engine.begin() as connection:
        connection.exec_driver_sql(erase_run.replace("RUN_ID", run_id))
        (entry,) = [row for row in connection.exec_driver_sql(find_trigger) if "Mira Holm" in row.extra]
        connection.exec_driver_sql(erase_trigger.replace("ENTRY_ID", str(entry.id)))
        assert "Mira Holm" not in str([tuple(row) for row in connection.exec_driver_sql("SELECT * FROM log")])
    engine.dispose()
