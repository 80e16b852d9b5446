"""Dags that change while a request is pending, and programs that are versioned with their Dags."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from dev.stack import Stack
from tests.system.conftest import Run

pytestmark = pytest.mark.since("3.3")

GATE = """
from datetime import datetime, timezone
from airflow.sdk import DAG, task
from airflow_handoff.operators.hitl import ApprovalOperator

START = datetime(2026, 3, 1, tzinfo=timezone.utc)
with DAG({dag_id!r}, schedule={schedule!r}, catchup=False, start_date=START, end_date={end},
         default_args={{"depends_on_past": {past}}}):
    @task
    def after():
        return "done"
    ApprovalOperator(task_id="gate", subject="Go?") >> after()
"""
COMMITTED = """
from airflow.sdk import dag, task
from airflow_handoff.operators.runtime import ExternalRuntimeOperator

@dag(schedule=None)
def committed():
    @task.stub(queue="committed")
    def stub(): ...
    stub()
    ExternalRuntimeOperator(task_id="inside", runtime="committed")
    ExternalRuntimeOperator(task_id="named", runtime="named")

committed()
# the program says {word}
"""
PROGRAM = """# airflowMetadata={manifest}
from airflow_handoff_sdk import task

def word():
    return "{word}"

for name in ("stub", "inside", "named"):
    task(dag_id="committed", task_id=name)(word)
"""
#: These Dags and their program are in different bundles. The program reads a file twice.
READING = """
from airflow.sdk import dag, task
from airflow_handoff.operators.runtime import ExternalRuntimeOperator

@dag(schedule=None)
def reading():
    @task.stub(queue="named")
    def stub(): ...
    stub()
    ExternalRuntimeOperator(task_id="inside", runtime="named")

reading()
"""
READER = """# airflowMetadata={manifest}
import time
from pathlib import Path
from airflow_handoff_sdk import current_context, task

def words():
    beside, marker = Path(__file__).with_name("word"), Path({marker!r})
    before = beside.read_text()
    (marker / current_context().task_id).touch()
    while not (marker / "go on").exists():
        time.sleep(0.1)
    return [before, beside.read_text()]

for name in ("stub", "inside"):
    task(dag_id="reading", task_id=name)(words)
"""
PRICING = """
from airflow.sdk import dag, task

@dag(schedule=None)
def pricing():
    @task.runtime("airflow_handoff.coordinators.JavaCoordinator", runtime_kwargs={"takes_arguments": False})
    def price(rows, limit): ...
    price([{"item": "chair", "cost": 1.0}], 5)

pricing()
"""
MANIFEST = {
    "sdk": {"language": "python", "version": "1", "supervisor_schema_version": "2026-06-16"},
    "dags": {"committed": {"tasks": ["stub", "inside", "named"]}},
}


def git(repository: Path, *words: str) -> str:
    """Run git with an invented author."""
    who = ["-c", "user.name=Ada Example", "-c", "user.email=ada@example.org"]
    done = subprocess.run(
        ["git", *who, *words], cwd=repository, capture_output=True, text=True, check=True, timeout=60
    )
    return done.stdout.strip()


def commit(repository: Path, word: str) -> str:
    """Commit a Dag and a program that returns a word; return the commit."""
    (repository / "programs").mkdir(exist_ok=True)
    (repository / ".airflowignore").write_text("programs/\n")
    (repository / "dag.py").write_text(COMMITTED.replace("{word}", word))
    program = PROGRAM.format(manifest=json.dumps(MANIFEST), word=word)
    (repository / "programs" / "words.py").write_text(program)
    git(repository, "add", "-A")
    git(repository, "commit", "-qm", f"Say {word}")
    return git(repository, "rev-parse", "HEAD")


def write(folder: Path, name: str, *, schedule: str | None = None, past: bool = False) -> None:
    """Write a Dag with one approval."""
    # A past end date prevents scheduled runs.
    end = "datetime(2026, 3, 10, tzinfo=timezone.utc)" if schedule else None
    (folder / f"{name}.py").write_text(GATE.format(dag_id=name, schedule=schedule, past=past, end=end))


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository with a first commit."""
    made = tmp_path_factory.mktemp("repository")
    git(made, "init", "-qb", "main")
    commit(made, "none")
    return made


@pytest.fixture(scope="module")
def changing(
    airflow_version: str, repository: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Stack]:
    """An Airflow that frequently refreshes a local bundle and a Git bundle."""
    folder = tmp_path_factory.mktemp("moving")
    for name in ("moving_removed", "moving_paused"):
        write(folder, name)
    write(folder, "moving_past", past=True)
    write(folder, "moving_back", schedule="@daily")
    bundles: list[dict[str, Any]] = [
        {
            "name": "dags-folder",
            "classpath": "airflow.dag_processing.bundles.local.LocalDagBundle",
            "kwargs": {"refresh_interval": 2},
        },
        {
            "name": "programs",
            "classpath": "airflow.providers.git.bundles.git.GitDagBundle",
            "kwargs": {"repo_url": str(repository), "tracking_ref": "main", "refresh_interval": 2},
        },
    ]
    python = "airflow_handoff.coordinators.PythonCoordinator"
    coordinators = {
        "committed": {"classpath": python, "kwargs": {}},
        "named": {"classpath": python, "kwargs": {"dag_bundle_name": "programs"}},
    }
    environment = {
        "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST": json.dumps(bundles),
        "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_STORAGE_PATH": str(tmp_path_factory.mktemp("bundles")),
        "AIRFLOW__SDK__COORDINATORS": json.dumps(coordinators),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({name: name for name in coordinators}),
        # So that a Dag file that is gone is noticed in seconds; Airflow's defaults are minutes.
        "AIRFLOW__DAG_PROCESSOR__STALE_DAG_THRESHOLD": "5",
        "AIRFLOW__SCHEDULER__PARSING_CLEANUP_INTERVAL": "5",
    }
    with Stack(airflow_version, folder, env=environment) as running:
        yield running


def words(run: Run) -> dict[str, str]:
    """Wait for a run and return what its three tasks returned."""
    assert run.wait_run() == "success", run.describe()
    return {name: run.xcom(name) for name in ("stub", "inside", "named")}


def test_a_run_executes_the_program_of_its_own_version(changing: Stack, repository: Path) -> None:
    """A commit changes what the next run executes; a rerun of the old run executes the old program."""

    def committed(word: str) -> str:
        """Commit, and wait until Airflow has read it."""
        new = commit(repository, word)

        def seen() -> bool:
            found = changing.get("dags/committed/dagVersions")["dag_versions"]
            return any(version["bundle_version"] == new for version in found)

        changing.wait_dag("committed")
        changing.until(f"the commit {word}", seen)
        return new

    first = committed("one")
    one = Run(changing, "committed", changing.trigger("committed"))
    assert words(one) == {"stub": "one", "inside": "one", "named": "one"}
    assert f"the Dag bundle 'programs' at {first[:12]}" in one.task_log("stub")
    committed("two")
    two = Run(changing, "committed", changing.trigger("committed"))
    assert words(two) == {"stub": "two", "inside": "two", "named": "two"}
    one.clear(["stub", "inside", "named"])
    assert words(one) == {"stub": "one", "inside": "one", "named": "one"}
    assert f"the Dag bundle 'programs' at {first[:12]}" in one.task_log("inside", 2)


def test_a_new_commit_does_not_affect_a_running_program(
    changing: Stack, repository: Path, tmp_path: Path
) -> None:
    """A new commit does not affect a running program."""
    manifest = {**MANIFEST, "dags": {"reading": {"tasks": ["stub", "inside"]}}}
    program = READER.format(manifest=json.dumps(manifest), marker=str(tmp_path))
    (repository / "programs" / "reader.py").write_text(program)

    def say(word: str) -> None:
        (repository / "programs" / "word").write_text(word)
        git(repository, "add", "-A")
        git(repository, "commit", "-qm", word)

    say("before")
    (changing.dags_folders[0] / "reading.py").write_text(READING)
    run = Run(changing, "reading", changing.trigger("reading"))
    changing.until("both programs to read", lambda: len(list(tmp_path.iterdir())) == 2)
    say("after")
    bundles = Path(changing.env["AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_STORAGE_PATH"])
    newest = bundles / "programs" / "tracking_repo" / "programs" / "word"
    changing.until("Airflow to fetch the commit", lambda: newest.read_text() == "after")
    (tmp_path / "go on").touch()
    assert run.wait_run() == "success", run.describe()
    assert [run.xcom("stub"), run.xcom("inside")] == [["before", "before"]] * 2


def test_undeliverable_arguments_are_a_dag_error(changing: Stack) -> None:
    """Arguments that cannot reach the program are a Dag error."""
    (changing.dags_folders[0] / "pricing.py").write_text(PRICING)
    marker = "but got rows, limit"

    def refused() -> bool:
        return any(marker in error["stack_trace"] for error in changing.get("importErrors")["import_errors"])

    changing.until("the import error", refused)


def approve(run: Run) -> httpx.Response:
    """Approve through Handoff's REST API."""
    return run.stack.client().post(f"{run.route}/approve/gate", json={"approved": True})


def test_no_answer_is_lost_whatever_becomes_of_the_dag(changing: Stack) -> None:
    """Covers a backfill, a run that waits for the previous one, a paused Dag and a deleted Dag file."""
    client, folder = changing.client(), changing.dags_folders[0]
    removed, paused = (
        Run(changing, name, changing.trigger(name)) for name in ("moving_removed", "moving_paused")
    )
    second, third = (Run(changing, "moving_past", f"day{day}") for day in (2, 3))
    changing.wait_dag("moving_past")
    for run in (second, third):
        body = {"dag_run_id": run.run_id, "logical_date": f"2026-03-0{run.run_id[-1]}T00:00:00Z"}
        client.post("/api/v2/dags/moving_past/dagRuns", json=body).raise_for_status()
    changing.wait_dag("moving_back")
    span = {"from_date": "2026-03-02T00:00:00Z", "to_date": "2026-03-03T00:00:00Z"}
    asked = {"dag_id": "moving_back", "max_active_runs": 5, "dag_run_conf": {}, **span}
    # On SQLite, Airflow returns 503 during another write.
    changing.until("Airflow to take it", lambda: client.post("/api/v2/backfills", json=asked).is_success)
    backfill = [Run(changing, "moving_back", f"backfill__2026-03-0{day}T00:00:00+00:00") for day in (2, 3)]
    changing.until("the backfill", lambda: all(client.get(run.api).status_code == 200 for run in backfill))
    suspended = {"gate": changing.suspended_state}
    for run in (removed, paused, second, *backfill):
        run.wait_tasks(suspended)

    def is_stale() -> bool:
        return bool(client.get("/api/v2/dags/moving_removed").json().get("is_stale"))

    kept = (folder / "moving_removed.py").read_text()
    (folder / "moving_removed.py").unlink()
    client.patch("/api/v2/dags/moving_paused", json={"is_paused": True}).raise_for_status()
    changing.until("the Dag to be gone", is_stale)
    # An accepted answer would be lost, because Airflow restarts the task when the file returns.
    refused = approve(removed)
    assert refused.status_code == 409, refused.text
    assert "moving_removed was not found" in refused.json()["detail"]
    for run in (paused, second, *backfill):
        assert approve(run).status_code == 200
    for run in (second, *backfill):
        assert run.wait_run() == "success"
    # The second run starts after the first and creates its own request.
    third.wait_tasks(suspended)

    (folder / "moving_removed.py").write_text(kept)
    client.patch("/api/v2/dags/moving_paused", json={"is_paused": False}).raise_for_status()
    assert paused.wait_run() == "success", "answered while it was paused"
    changing.until("the Dag to be back", lambda: not is_stale())
    for run in (removed, third):
        assert approve(run).status_code == 200
        assert run.wait_run() == "success"
