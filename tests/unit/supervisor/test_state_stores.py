"""Stub tasks with common.io's state store backend, and the manual's list of settings."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from airflow.configuration import conf
from airflow.sdk.execution_time import context

from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:This process .* is multi-threaded"),
    pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on"),
]

BACKEND = "airflow.providers.common.io.state_store.backend.StateStoreObjectStorageBackend"
MANUAL = Path(__file__).resolve().parents[3] / "docs" / "reference" / "coordinators.md"
STORES = {
    "d/r/t/-1": ("TaskStateStore", "dict(ti_id=ti['id'])"),
    "assets/orders": ("AssetStateStoreByName", "dict(name='orders')"),
    "assets/s3%3A%2F%2Forders": ("AssetStateStoreByUri", "dict(uri='s3://orders')"),
}


@pytest.fixture
def files(stage, monkeypatch):
    """The folder in which the backend stores every value."""
    folder = stage.folder / "state"
    monkeypatch.setenv("AIRFLOW__WORKERS__STATE_STORE_BACKEND", BACKEND)
    monkeypatch.setenv("AIRFLOW__COMMON_IO__STATE_STORE_OBJECTSTORAGE_PATH", f"file://{folder}")
    context._get_worker_state_store_backend.cache_clear()
    return folder


def run_with_store(stage, *statements, path="d/r/t/-1"):
    """Run a program in which ``store("Get", key=...)`` returns the body and the error of the reply."""
    suffix, owner = STORES[path]
    definition = (
        f"store = lambda verb, **fields: ask(verb + {suffix!r}, expires_at=None, **{owner}, **fields)"
    )
    return stage.script("\n".join([definition, *statements]))


@pytest.mark.compat
@pytest.mark.parametrize("path", STORES)
def test_values_are_in_the_backend(stage, files, path):
    """They have the same paths as those of a Python task, and the database has only references."""
    result = run_with_store(
        stage,
        "store('Set', key='cleared', value=1); store('Clear')",
        "store('Set', key='deleted', value=2); store('Delete', key='deleted')",
        "store('Set', key='mark', value={'last_id': 4100})",
        "set_xcom(store('Get', key='mark')[0]['value']); succeed()",
        path=path,
    )
    assert result.api.xcoms.get("return_value") == {"last_id": 4100}, result.text
    assert list((files / path).iterdir()) == [files / path / "mark"]
    assert json.loads((files / path / "mark").read_text()) == {"last_id": 4100}
    assert result.api.state == {"mark": context._wrap_external_ref(f"file://{files / path}/mark")}


def test_earlier_values_are_read_and_lost_ones_are_missing(stage, files):
    """A value from before the backend is returned, and one whose file is lost is reported as not found."""
    stage.api.state = {"earlier": {"last_id": 7}, "lost": context._wrap_external_ref(f"file://{files}/lost")}
    reads = "set_xcom([store('Get', key=key)[0] for key in ('earlier', 'lost', 'never')]); succeed()"
    earlier, lost, never = run_with_store(stage, reads).api.xcoms["return_value"]
    assert earlier["value"] == {"last_id": 7}
    assert lost["error"] == never["error"] == "TASK_STORE_NOT_FOUND"


@pytest.mark.parametrize("path", ["d/r/t/-1", "assets/orders"])
def test_value_without_a_reference_is_stored_in_the_database(stage, files, monkeypatch, path):
    """Since common.io 1.11.3, a backend can decline a value."""
    for owner in ("task", "asset"):
        monkeypatch.setattr(f"{BACKEND}.serialize_{owner}_state_store_to_ref", lambda *_, **__: None)
    read = "set_xcom(store('Get', key='mark')[0]['value']); succeed()"
    result = run_with_store(stage, "store('Set', key='mark', value=41)", read, path=path)
    assert (result.api.xcoms["return_value"], result.api.state) == (41, {"mark": 41})


def test_error_of_the_backend_fails_the_request(stage, files):
    """The log names the backend, and nothing is stored."""
    files.write_text("not a directory")
    result = run_with_store(stage, "set_xcom(store('Set', key='mark', value=1)[1]['error']); succeed()")
    assert (result.api.xcoms["return_value"], result.api.state) == ("API_SERVER_ERROR", {})
    assert BACKEND in result.lines("error")[0]


@pytest.mark.parametrize(("ending", "is_kept"), [("succeed()", False), ("raise SystemExit(1)", True)])
def test_clear_on_success_removes_the_values(stage, files, monkeypatch, ending, is_kept):
    """The values are kept while the task can still be retried."""
    monkeypatch.setenv("AIRFLOW__STATE_STORE__CLEAR_ON_SUCCESS", "True")
    run_with_store(stage, "store('Set', key='mark', value=1)", ending)
    assert [path.name for path in (files / "d/r/t/-1").iterdir()] == (["mark"] if is_kept else [])


@pytest.mark.compat
def test_manual_lists_every_setting_of_a_worker():
    """For a new setting, make it apply to programs or document the difference."""
    settings = {("workers", name) for name in conf.configuration_description["workers"]["options"]}
    read_call = re.compile(r'conf\.get\w*\(\s*(?:section=)?"(\w+)",\s*(?:key=)?"(\w+)"')
    runner = Path(context.__file__).parent
    for source in (*runner.rglob("*.py"), runner.parent / "serde" / "__init__.py"):
        if source.name != "callback_supervisor.py":  # It runs no tasks.
            settings.update(read_call.findall(source.read_text(encoding="utf-8")))
    assert ("core", "xcom_backend") in settings

    table = MANUAL.read_text(encoding="utf-8").partition("### Worker settings")[2].partition("\n## ")[0]
    listed = set()
    for section, names in re.findall(r"`\[(\w+)\] (\w+`(?:, `\w+`)*)", table):
        listed.update((section, name) for name in re.findall(r"\w+", names))
    assert settings - listed == set()
