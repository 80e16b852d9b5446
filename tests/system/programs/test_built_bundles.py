"""Projects from ``handoff init`` and ``handoff bundle build``, on an Airflow with a state store backend."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest
from dev.stack import NEWEST, Stack
from tests.system.coordinator_settings import CACHE, SOURCES
from tests.system.languages import build_java

from airflow_handoff._utils.platforms import get_host_platform

pytestmark = [pytest.mark.full, pytest.mark.needs("go", "cargo")]

BACKEND = "airflow.providers.common.io.state_store.backend.StateStoreObjectStorageBackend"
OTHER_PLATFORM = "linux/amd64" if get_host_platform() == "linux/arm64" else "linux/arm64"
JAVA_DAG = """
from airflow.sdk import DAG, task

with DAG("stock_java"):
    @task
    def numbers():
        return [1, 2]

    @task.stub(queue="stock-java")
    def double(): ...

    numbers() >> double()
"""


@pytest.fixture(scope="module")
def airflow(tmp_path_factory):
    """A deployment with a queue for each language."""
    home = tmp_path_factory.mktemp("built")
    (home / "dags").mkdir()
    coordinators = {
        queue: {
            "classpath": f"airflow_handoff.coordinators.{name}Coordinator",
            "kwargs": {"bundles_root": str(home / "bundles")},
        }
        for queue, name in {"go": "Go", "rust": "Executable", "python": "Python"}.items()
    }
    coordinators["stock-java"] = {"classpath": "airflow.sdk.coordinators.java.JavaCoordinator", "kwargs": {}}
    env = {
        "AIRFLOW__SDK__COORDINATORS": json.dumps(coordinators),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({queue: queue for queue in coordinators}),
        "AIRFLOW__WORKERS__STATE_STORE_BACKEND": BACKEND,
        "AIRFLOW__COMMON_IO__STATE_STORE_OBJECTSTORAGE_PATH": f"file://{home}/state",
    }
    with Stack(NEWEST, home / "dags", database="postgresql", env=env, home=home) as stack:
        yield stack


def run_shell(airflow, script):
    """Run commands in Airflow's home."""
    subprocess.run(["bash", "-ec", script], cwd=airflow.home, env=airflow.env, check=True)


def run_dag(airflow, dag_id, state="success"):
    """Return the ID of a run that has ended in this state."""
    airflow.wait_dag(dag_id)
    run_id = airflow.trigger(dag_id)
    assert airflow.wait_run(dag_id, run_id) == state, airflow.describe(dag_id, run_id)
    return run_id


@pytest.mark.parametrize(
    ("language", "file", "doubling"),
    [("go", "main.go", "*= 2"), ("rust", "src/main.rs", "2 * "), ("python", "tasks.py", "2 * ")],
)
def test_three_commands_deploy_a_task_and_one_updates_it(airflow, language, file, doubling):
    """The edit triples the numbers."""
    name = f"numbers_{language}"
    build = f"handoff bundle build {name} -o bundles/"
    run_shell(airflow, f"handoff init {language} {name}; {build}; cp {name}/dag.py dags/{name}.py")
    assert airflow.xcom(name, run_dag(airflow, name), "double") == [2, 4, 6]
    source = airflow.home / name / file
    source.write_text(source.read_text().replace(doubling, doubling.replace("2", "3")))
    run_shell(airflow, build)
    assert airflow.xcom(name, run_dag(airflow, name), "double") == [3, 6, 9]


def test_slow_imports_do_not_fail_the_tasks_next_to_an_approval(airflow):
    """They take longer than ``task_startup_timeout``."""
    slow_down = "echo 'import time; time.sleep(11)' >> slow/main.py; sed -i /@daily/d slow/main.py"
    run_shell(airflow, f"handoff init python slow --dag; {slow_down}; handoff bundle build slow -o dags/")
    run_id = airflow.trigger("slow")
    airflow.until(
        "the approval", lambda: airflow.states("slow", run_id)["approve"] == airflow.suspended_state
    )
    assert airflow.answer("slow", run_id, "approve", "Approve").status_code == 200
    assert airflow.wait_run("slow", run_id) == "success", airflow.describe("slow", run_id)


@pytest.mark.needs("javac")
def test_the_java_program_also_runs_under_airflows_coordinator(airflow):
    """``test_languages.py`` runs it under Handoff's, which accepts more."""
    build_java()
    shutil.copytree(CACHE / "java" / "root", airflow.home / "dags" / "jars")
    (airflow.home / "dags" / ".airflowignore").write_text("jars")  # It defines no native Dags.
    (airflow.home / "dags" / "stock_java.py").write_text(JAVA_DAG)
    assert airflow.xcom("stock_java", run_dag(airflow, "stock_java"), "double") == [2, 4]


def test_worker_names_both_platforms(airflow):
    """The bundle is valid, but cannot run here."""
    build = f"handoff bundle build foreign --platform {OTHER_PLATFORM} -o bundles/"
    run_shell(
        airflow, f"handoff init go foreign; {build}; sed s/retries=2// foreign/dag.py > dags/foreign.py"
    )
    log = airflow.task_log("foreign", run_dag(airflow, "foreign", "failed"), "double")
    assert f"built for {OTHER_PLATFORM}, but this machine is {get_host_platform()}" in log


@pytest.fixture(scope="module")
def watermark(airflow):
    """Deploy the project of that name."""
    run_shell(airflow, "handoff init go watermark")
    shutil.copytree(SOURCES / "watermark", airflow.home / "watermark", dirs_exist_ok=True)
    run_shell(airflow, "handoff bundle build watermark -o bundles/; cp watermark/dag.py dags/watermark.py")


def test_python_and_programs_share_asset_state(airflow, watermark):
    """Each task reads what the previous one stored in the backend."""
    run_id = run_dag(airflow, "watermark")
    assert [airflow.xcom("watermark", run_id, name) for name in ("stub", "hosted", "read")] == [
        4100,
        4101,
        4102,
    ]
    assert json.loads((airflow.home / "state/assets/orders/mark").read_text()) == {"last_id": 4102}
    assert len(list(airflow.home.glob("state/watermark/*/*/-1/seen"))) == 2


def test_log_says_why_no_task_can_expand(airflow, watermark):
    """The mapped tasks have no log."""
    run_id = run_dag(airflow, "unmappable", "failed")
    assert "2,000 items exceed [core] max_map_length" in airflow.task_log("unmappable", run_id, "rows")
    assert "cannot expand load__1" in airflow.task_log("unmappable", run_id, "text")
