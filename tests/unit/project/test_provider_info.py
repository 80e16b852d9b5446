"""The provider metadata."""

from __future__ import annotations

import ast
import importlib
import inspect
import json
import os
import subprocess
import sys
from importlib.metadata import entry_points
from pathlib import Path

import airflow
import jsonschema
import pytest

from airflow_handoff import get_provider_info as module
from airflow_handoff.get_provider_info import get_provider_info

SCHEMA = json.loads((Path(airflow.__path__[0]) / "provider_info.schema.json").read_text())
INFO = get_provider_info()
ROOT = Path(__file__).resolve().parents[3]


def test_the_installed_airflow_accepts_it():
    """Discovery checks the metadata against this schema."""
    jsonschema.validate(INFO, SCHEMA)
    # Airflow 3.1 passes over the commands that later versions take.
    known = set(SCHEMA["properties"]) | {"config", "cli"}
    assert set(INFO) <= known


def test_it_is_one_literal():
    """Airflow discovers providers before it has finished importing, so the metadata is not computed."""
    (function,) = (
        node for node in ast.walk(ast.parse(inspect.getsource(module))) if isinstance(node, ast.Return)
    )
    assert ast.literal_eval(function.value) == INFO


@pytest.mark.parametrize("kind", ["operators", "triggers"])
def test_declared_modules_exist(kind):
    """Every module can be imported, and every integration is declared."""
    declared = {integration["integration-name"] for integration in INFO["integrations"]}
    for entry in INFO[kind]:
        assert entry["integration-name"] in declared
        for name in entry["python-modules"]:
            assert importlib.import_module(name)


def test_every_option_is_documented_and_read_somewhere():
    """Each option has a description and is used."""
    sources = "".join(
        path.read_text() for path in (ROOT / "provider").rglob("*.py") if path.name != "get_provider_info.py"
    )
    for name, option in INFO["config"]["handoff"]["options"].items():
        assert option["description"], name
        assert f'"{name}"' in sources, name


@pytest.mark.slow
def test_each_option_is_fully_described():
    """Each option has what Airflow's own listing shows of any provider's: default, version, type, example."""
    options = INFO["config"]["handoff"]["options"]
    for name, option in options.items():
        assert {"description", "version_added", "type", "example", "default"} <= set(option), name
    program = Path(sys.executable).parent / "airflow"
    bare = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    listed = [program, "config", "list", "--section", "handoff", "--defaults"]
    # From 3.2 on Airflow shows no values unless it is asked to.
    flag = ["--show-values"] if airflow.__version__ >= "3.2" else []
    shown = subprocess.run([*listed, *flag], env=bare, capture_output=True, text=True, check=True).stdout
    for name, option in options.items():
        assert f"# {name} = {option['default']}" in shown
        assert f"# Example: {name} = {option['example']}" in shown
    get = [program, "config", "get-value", "handoff", "settle_seconds"]
    one = subprocess.run(get, env=bare, capture_output=True, text=True, check=True)
    assert one.stdout.strip().endswith(options["settle_seconds"]["default"])


def test_airflow_finds_it_through_the_entry_point():
    """Airflow discovers providers by this entry point."""
    (entry,) = (
        e for e in entry_points(group="apache_airflow_provider") if e.value.startswith("airflow_handoff")
    )
    assert entry.load()() == INFO


def test_declared_poll_default_matches_code():
    """Airflow always uses the declared default."""
    from airflow_handoff.triggers.polling import Pace

    options = INFO["config"]["handoff"]["options"]
    declared = [float(options[n]["default"]) for n in ("poke_interval", "poke_interval_max", "poke_rate")]
    assert declared == [Pace().shortest, Pace().longest, Pace().per_second]
