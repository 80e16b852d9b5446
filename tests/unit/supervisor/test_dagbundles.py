"""Test running programs from Dag bundles."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("airflow.providers.git", reason="programs in a Git bundle need Airflow's Git provider")

from airflow.dag_processing.bundles import manager

from airflow_handoff._supervisor.dagbundles import open_dag_bundle

pytestmark = [pytest.mark.compat, pytest.mark.slow]


def commit(repository: Path, word: str) -> str:
    """Commit a file with one word and return the commit."""
    (repository / "word").write_text(word)
    who = ("-c", "user.name=Ada Example", "-c", "user.email=ada@example.org")
    for words in (("add", "word"), (*who, "commit", "-qm", word)):
        subprocess.run(["git", *words], cwd=repository, check=True)
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=repository, text=True).strip()


@pytest.mark.parametrize(("own", "named"), [("dags-folder", "programs"), ("programs", None)])
def test_running_program_keeps_its_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: str, named: str | None
) -> None:
    """A newly fetched commit affects only later programs."""
    repository = tmp_path / "repository"
    subprocess.run(["git", "init", "-qb", "main", str(repository)], check=True)
    first = commit(repository, "one")
    bundle = {
        "name": "programs",
        "classpath": "airflow.providers.git.bundles.git.GitDagBundle",
        "kwargs": {"repo_url": str(repository), "tracking_ref": "main"},
    }
    monkeypatch.setenv("AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST", json.dumps([bundle]))
    if read := getattr(manager, "_load_bundle_config_snapshot", None):  # cached per process since Airflow 3.4
        monkeypatch.setattr(manager, "_load_bundle_config_snapshot", read.__wrapped__)
    monkeypatch.setenv("AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_STORAGE_PATH", str(tmp_path / "bundles"))
    # A bundle that is named, and the task's own where [dag_processor] disable_bundle_versioning is set.
    folder = tmp_path / "bundles" / "programs" / "tracking_repo"
    task = SimpleNamespace(name=own, version=None, path=folder, supports_versioning=True)
    with open_dag_bundle(task, named) as running:
        second = commit(repository, "two")
        with open_dag_bundle(task, named) as later:
            assert (later.version, (later.path / "word").read_text()) == (second, "two")
        assert (running.version, (running.path / "word").read_text()) == (first, "one")
        assert running.description == f"the Dag bundle 'programs' at {first[:12]}"
