"""Every name that Handoff imports from Airflow exists in the releases on which it is used."""

from __future__ import annotations

import ast
import warnings
from pathlib import Path

import pytest
import yaml

import airflow_handoff
from airflow_handoff.compat.versions import get_airflow_version

pytestmark = [pytest.mark.compat, pytest.mark.slow]


def list_imports():
    """Return each module and name that is imported from Airflow, also in functions and under conditions."""
    imports = set()
    for path in Path(airflow_handoff.__file__).parent.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.ImportFrom):
                imports.update((node.module or "", alias.name) for alias in node.names)
            elif isinstance(node, ast.Import):
                imports.update((alias.name, "__name__") for alias in node.names)
    return sorted((module, name) for module, name in imports if module.partition(".")[0] == "airflow")


def can_import(module, name):
    """Return whether ``from module import name`` works."""
    try:
        with warnings.catch_warnings(action="ignore"):
            getattr(__import__(module, fromlist=[name]), name)
    except (ImportError, AttributeError):
        return False
    return True


def test_imported_names_exist():
    """An exception applies to a whole minor version, so a name that only some patch releases have fails."""
    minor = "{}.{}".format(*get_airflow_version())
    unused = yaml.safe_load(Path(__file__).with_name("unused_names.yaml").read_text())
    missing = []
    for module, name in list_imports():
        if minor not in unused.get(f"{module}.{name}", ()) and not can_import(module, name):
            missing.append(f"{module}.{name}")
    assert missing == []
