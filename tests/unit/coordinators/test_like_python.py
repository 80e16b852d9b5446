"""Edge cases of the behavior that ``tests/system/programs/test_parity.py`` compares with a Python task."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import attrs
import pytest
from tests.unit.sdks import programs

from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_TEAM_SECRETS
from airflow_handoff.coordinators.base import SubprocessCoordinator
from airflow_handoff.coordinators.launch import Launch

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")


@pytest.mark.parametrize(("retry", "state"), [(False, "failed"), (True, "up_for_retry")])
def test_unknown_task_fails(stage: Any, retry: bool, state: str) -> None:
    """A retry gives a deployment time to deliver the program."""
    stage.api.should_retry = retry
    result = stage.script('ask("TaskState", state="removed", end_date=NOW)', launch={"tasks": ["t1", "pay"]})
    assert result.api.states == [state]
    assert any("'t1'" in line for line in result.lines("error"))


def test_worker_environment_precedes_the_api_server(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The password is masked, although it does not come from the API server."""
    monkeypatch.setenv("AIRFLOW_VAR_TARGET", "worker")
    monkeypatch.setenv("AIRFLOW_CONN_VAULT", "postgres://ada:only-on-the-worker@db.example/app")
    stage.api.variables["target"] = "database"
    result = stage.script("""
        password = ask("GetConnection", conn_id="vault")[0]["password"]
        say(f"using {password}")
        set_xcom([ask("GetVariable", key="target")[0]["value"], password])
        succeed()
    """)
    assert result.api.xcoms["return_value"] == ["worker", "only-on-the-worker"]
    assert "only-on-the-worker" not in result.text


@pytest.mark.compat
@pytest.mark.parametrize("team", ["finance", "sales", None])
def test_team_secrets_precede_shared_ones(stage: Any, monkeypatch: pytest.MonkeyPatch, team: Any) -> None:
    """Before Airflow 3.4.1, a Python task does not get the team's either."""
    monkeypatch.setenv("AIRFLOW_CONN_WAREHOUSE", "postgres://shared")
    monkeypatch.setenv("AIRFLOW_CONN__FINANCE___WAREHOUSE", "postgres://finance")
    monkeypatch.setenv("AIRFLOW_VAR__FINANCE___LEDGER", "finance")
    stage.api.variables["ledger"] = "shared"
    stage.api.team_name = team
    result = stage.script("""
        host = ask("GetConnection", conn_id="warehouse")[0]["host"]
        set_xcom([host, ask("GetVariable", key="ledger")[0]["value"]])
        succeed()
    """)
    owner = "finance" if team == "finance" and HAS_TEAM_SECRETS else "shared"
    assert result.api.xcoms["return_value"] == [owner, owner]


def test_masked_names_are_airflows(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow 3.4.1 added names that are sensitive only as a whole."""
    from airflow.sdk._shared.secrets_masker import secrets_masker

    names = sorted(getattr(secrets_masker, "DEFAULT_SENSITIVE_FIELD_NAMES", ["password"]))
    for name in names:
        monkeypatch.setenv(f"AIRFLOW_VAR_{name.upper()}", f"hidden-{name}")
    result = stage.script(f"""
        for name in {names}:
            say("read " + ask("GetVariable", key=name)[0]["value"])
        succeed()
    """)
    assert result.lines().count("read ***") == len(names)


@pytest.mark.parametrize(
    ("source", "map_index", "lengths"),
    [
        ("set_xcom([1, 2]); set_xcom({'a': 1}); set_xcom([])", -1, [2, 1, 0]),
        ("set_xcom('ab'); set_xcom([1], 'rows'); set_xcom({'__classname__': 'shop.Order'})", -1, [None] * 3),
        ("set_xcom([1, 2])", 0, [None]),
        ("set_xcom([1, 2, 3])", -1, [3, None]),
        ("ask('SetXCom', mapped_length=3, **result); ask('SetXCom', **result)", -1, [3, None]),
    ],
    ids=["collections", "other-values", "mapped", "too-long", "too-long-for-an-sdk"],
)
def test_result_gets_its_length(stage: Any, source: str, map_index: int, lengths: list[Any]) -> None:
    """Airflow's SDKs omit it, and no task could expand over the result."""
    stage.map_index = map_index
    stage.api.max_map_length = 2
    fields = {"dag_id": "d", "run_id": "r", "task_id": "t", "key": "return_value", "value": [1, 2, 3]}
    result = stage.script(f"result = {fields}; {source}; succeed()")
    assert (result.state, result.api.lengths) == ("success", lengths)
    assert "return_value" in result.api.xcoms


@pytest.mark.parametrize(
    ("source", "dependents", "reason"),
    [
        ("set_xcom([1, 2, 3])", ["load"], "3 items exceed [core] max_map_length"),
        ("set_xcom('ab')", ["load"], "not a list"),
        ("pass", ["load"], "there is none"),
        ("set_xcom([1, 2])", ["load"], None),
        ("set_xcom([1, 2, 3])", [], None),
    ],
)
def test_log_explains_a_result_that_cannot_be_expanded(stage, source, dependents, reason):
    """It says nothing unless a task expands over the result."""
    stage.api.max_map_length = 2
    stage.api.mapped_dependents = dependents
    errors = stage.script(f"{source}; succeed()").lines("error")
    assert len(errors) == bool(reason)
    assert all(reason in error and "load" in error for error in errors)


def test_startup_details_that_cannot_be_encoded(stage: Any) -> None:
    """PostgreSQL returns a conf of 1e20 as an integer."""
    stage.api.conf = {"limit": 10**20}
    result = stage.script("succeed()")
    assert result.state == "failed"
    assert "Cannot send the startup details" in result.lines("error")[-1]


@pytest.mark.slow
def test_success_after_the_timeout_does_not_count(stage: Any) -> None:
    """The cleanup's other requests are served."""
    source = """
        import signal
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        signal.sigwait({signal.SIGTERM})
        set_xcom(True, "cleaned")
        succeed()
    """
    result = stage.script(source, execution_timeout=1.5)
    assert (result.api.states, result.api.xcoms) == (["failed"], {"cleaned": True})


@attrs.define(kw_only=True)
class WrittenForAirflow(SubprocessCoordinator):
    """A coordinator in the style of Airflow's, with only its base class replaced."""

    script: str = attrs.field(converter=str)

    def _build_execute_task_command(self, *, what: Any) -> tuple[list[str], str | None]:
        (root,) = self._get_scan_roots()
        return [sys.executable, str(root / self.script), what.task_id], None


def test_coordinator_written_for_airflow(stage: Any) -> None:
    """It accepts its own fields and the arguments of the base class."""
    (stage.folder / "task.py").write_text(f"{stage.runtime}\nset_xcom(sys.argv[1]); succeed()")
    coordinator = WrittenForAirflow(script="task.py", task_startup_timeout=30, bundles_root=stage.folder)
    result = stage.run(coordinator)
    assert (result.state, result.api.xcoms) == ("success", {"return_value": "t"})
    assert coordinator.settings.startup_timeout == 30


@pytest.mark.parametrize(
    ("strict", "options", "state", "logged"),
    [
        (False, [None, "on_failure_callback"], "success", "on_failure_callback"),
        (True, [None, "on_failure_callback"], "failed", "on_failure_callback"),
        (True, [None, "outlets"], "success", "outlets"),
        (True, None, "failed", "not installed on the API server"),
    ],
)
def test_strict_options(stage: Any, strict: bool, options: Any, state: str, logged: str) -> None:
    """A task that fails because of its options does not run its code."""
    stage.api.limit = options
    result = stage.script("set_xcom(True); succeed()", strict_options=strict)
    assert (result.state, bool(result.api.xcoms)) == (state, state == "success")
    assert logged in "".join(result.lines("error" if state == "failed" else "warning"))


@pytest.mark.slow
@pytest.mark.parametrize(("language", "form"), [("go", "go"), ("rust", "rust"), ("python", "sdk")])
def test_param_without_the_plugin(stage: Any, tmp_path: Path, language: str, form: str) -> None:
    """Every SDK explains a missing default. The Python task survives, because it calls ``params.get``."""
    command = programs.build(language, "differential", tmp_path)

    class Coordinator(SubprocessCoordinator):
        def launch(self, what: Any, **kwargs: Any) -> Launch:
            return Launch(command=command, schema_version="2026-06-16")

    result = stage.run(Coordinator(), dag_id="differential", task_id=f"{form}_params")
    assert "without Handoff on the API server" in "".join(result.lines("warning", "error"))
    assert result.state == ("success" if language == "python" else "failed")
