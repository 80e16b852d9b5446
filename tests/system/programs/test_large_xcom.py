"""A 50 MB value passes from Python to Go to Rust to Python through common.io's XCom backend."""

from __future__ import annotations

import pytest
from dev.stack import NEWEST, Stack
from tests.system.coordinator_settings import COORDINATOR_ENV
from tests.system.languages import available
from tests.system.parity_programs import build

pytestmark = pytest.mark.full

#: The programs of the parity test return their argument in a list. They read the dataclass as a record.
DAG = """
from dataclasses import dataclass

from airflow.sdk import DAG, task


@dataclass
class Batch:
    lines: list


def lines():
    return [f"{number:01000}" for number in range(50_000)]


with DAG("differential", schedule=None):

    @task
    def produce():
        return [Batch(lines())]

    @task.stub(queue="differential-go")
    def go_backend_argument(value): ...

    @task.stub(queue="differential-rust")
    def rust_backend_argument(value): ...

    @task
    def compare(value):
        return value == [[[{"lines": lines()}]]]

    compare(rust_backend_argument(go_backend_argument(produce())))
"""


def test_database_holds_only_references(tmp_path):
    """The REST API returns what the database holds."""
    available(build)
    dags, files = tmp_path / "dags", tmp_path / "xcoms"
    dags.mkdir()
    (dags / "large.py").write_text(DAG)
    settings = {
        **COORDINATOR_ENV,
        "AIRFLOW__CORE__XCOM_BACKEND": "airflow.providers.common.io.xcom.backend.XComObjectStorageBackend",
        "AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_PATH": f"file://{files}",
        "AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_THRESHOLD": "4000",
    }
    with Stack(NEWEST, dags, database="postgresql", env=settings) as stack:
        stack.wait_dag("differential")
        run = "differential", stack.trigger("differential")
        assert stack.wait_run(*run, timeout=300) == "success", stack.describe(*run)
        assert stack.xcom(*run, "compare") is True
        stored = set()
        for task in ("produce", "go_backend_argument", "rust_backend_argument"):
            path = f"/api/v2/dags/{run[0]}/dagRuns/{run[1]}/taskInstances/{task}/xcomEntries/return_value"
            stored.add(stack.client().get(path).json()["value"])
    large = [path for path in files.rglob("*") if path.stat().st_size > 50_000_000]
    assert len(large) == 3
    assert stored == {f"file://{path}" for path in large}
