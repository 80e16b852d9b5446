"""A native Dag equals the same Dag in Airflow's Python SDK, and is an import error if that one is."""

from __future__ import annotations

import functools
import json
import subprocess
from typing import Any

import pytest
from tests.unit.sdks import programs
from tests.unit.sdks.descriptions import DAG_OPTIONS, TASK_OPTIONS, Generator, with_airflow

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff.compat.versions import HAS_NATIVE_DAGS
from airflow_handoff.testing.native import load_native_dags

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:Dag .* depend on each other in a cycle"),
    pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="requires native Dags"),
]

DAG_FIELDS = {*DAG_OPTIONS, "dag_display_name", "owner"} - {"display_name"}
TASK_FIELDS = {
    *TASK_OPTIONS, "task_display_name", "label", "downstream_task_ids", "is_mapped", "is_setup",
    "is_teardown", "on_failure_fail_dagrun", "inlets", "outlets", "start_date", "end_date",
} - {"display_name"}  # fmt: skip


def facts(serialized: dict[str, Any]) -> dict[str, Any]:
    """Return what the scheduler and the UI read from a serialized Dag, as a flat mapping."""
    from airflow.serialization.serialized_objects import DagSerialization

    serialized = json.loads(json.dumps(serialized))
    DagSerialization.fill_config_defaults(serialized)
    dag, raw = DagSerialization.validate_serialized_dag(serialized), serialized["dag"]
    found = {name: getattr(dag, name) for name in DAG_FIELDS}
    found |= {
        "owner": sorted(dag.owner.split(", ")),
        "timezone": dag.timezone.name,
        "timetable": (type(dag.timetable).__name__, dag.timetable.serialize()),
        "params": [(name, dag.params.get_param(name).dump()) for name in dag.params],
        "dependencies": sorted(json.dumps(edge, sort_keys=True) for edge in raw["dag_dependencies"]),
        "groups": {
            name: (group.label, sorted(group.children))
            for name, group in dag.task_group.get_task_group_dict().items()
        },
    }
    if found["timetable"][1].get("asset_condition", {}).get("objects") == []:
        del found["timetable"][1]["batch_asset_events"]  # it has no effect without assets
    for each in (each["__var"] for each in raw["tasks"]):
        task = dag.get_task(each["task_id"])
        found |= {f"{task.task_id} {name}": getattr(task, name, None) for name in TASK_FIELDS}
        found[f"{task.task_id} expand"] = each.get("op_kwargs_expand_input")
    return found


@functools.cache
def reference(count: int) -> list[tuple[dict[str, Any], dict[str, Any] | Exception]]:
    """Return descriptions with Airflow's result for each."""
    generator, results = Generator(count), []
    for spec in map(generator.dag, range(count)):
        try:
            serialized = with_airflow(spec)
        except Exception as error:
            results.append((spec, error))
        else:
            results.append((spec, facts(serialized)))
    return results


@pytest.mark.parametrize("count", [200, pytest.param(1000, marks=pytest.mark.full)])
@pytest.mark.parametrize("language", ["python", "go", "rust"])
def test_native_dags_match_python_dags(tmp_path, monkeypatch, language, count):
    """All Dags are in one program, so the invalid ones must not hide the others."""
    from airflow_handoff._native.dags import finalize_result

    monkeypatch.setenv("AIRFLOW_HANDOFF_QUEUE", "default")
    command = [*programs.build(language, "described", tmp_path), "--airflow-dags"]
    specs = json.dumps([spec for spec, _ in reference(count)])
    output = subprocess.run(command, input=specs, stdout=subprocess.PIPE, text=True, check=False).stdout
    result = finalize_result(json.loads(output), "described")
    dags = {each["data"]["dag"]["dag_id"]: each["data"] for each in result["serialized_dags"]}
    errors, differences = "\n".join(result["import_errors"].values()), []
    for spec, expected in reference(count):
        name = spec["id"]
        if isinstance(expected, Exception):
            if name in dags or name not in errors:
                differences.append(f"{name}: no import error for {expected!r}")
        elif name not in dags:
            differences.append(f"{name}: {[line for line in errors.splitlines() if name in line]}")
        else:
            actual = facts(dags[name])
            differences += [
                f"{name}: {key}: expected {value!r}, got {actual.get(key)!r}"
                for key, value in expected.items()
                if actual.get(key) != value
            ]
    assert not differences, "\n".join(differences)
    assert 0.3 < len(dags) / count < 0.8


#: The facts that affect a single run.
RUN_FACTS = {
    "params", "fail_fast", "trigger_rule", "retries", "retry_delay", "max_retry_delay", "execution_timeout",
    "downstream_task_ids", "is_mapped", "expand", "is_setup", "is_teardown", "on_failure_fail_dagrun",
}  # fmt: skip


def test_local_dags_match_python_dags(tmp_path):
    """``handoff test`` refuses the same Dags, and runs the others with the same options."""
    from airflow.serialization.serialized_objects import DagSerialization

    command = [*programs.build("python", "described", tmp_path), "--airflow-dags"]
    specs = json.dumps([spec for spec, _ in reference(200)])
    output = subprocess.run(command, input=specs, stdout=subprocess.PIPE, text=True, check=False).stdout
    expectations, differences = {spec["id"]: expected for spec, expected in reference(200)}, []
    for entry in json.loads(output)["serialized_dags"]:
        name = entry["data"]["dag"]["dag_id"]
        expected = expectations[name]
        try:
            dag = load_native_dags(programs.reporting(tmp_path / "described", entry))[name]
        except DagFileUnreadable as error:
            differences += [] if isinstance(expected, Exception) else [f"{name}: {error}"]
            continue
        if isinstance(expected, Exception):
            differences.append(f"{name}: no error for {expected!r}")
            continue
        actual = facts(DagSerialization.to_dict(dag))
        differences += [
            f"{name}: {key}: expected {value!r}, got {actual.get(key)!r}"
            for key, value in expected.items()
            if key.split()[-1] in RUN_FACTS and actual.get(key) != value
        ]
    assert not differences, "\n".join(differences)
