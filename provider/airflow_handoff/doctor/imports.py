"""Check that a new Airflow release still has every name that Handoff imports, and each private one."""

from __future__ import annotations

import ast
import functools
import importlib.util
import warnings
from collections.abc import Iterator
from pathlib import Path
from types import CodeType
from typing import Any

from airflow_handoff._utils.textfile import load_yaml
from airflow_handoff.compat.versions import IS_LATEST_OR_NEWER
from airflow_handoff.doctor.finding import UPGRADE_ADVICE, DoctorFinding

_PACKAGE_ROOT = Path(__file__).parents[1]


def check_imports() -> Iterator[DoctorFinding]:
    """Report each missing name. Older Airflow versions are skipped, because they lack newer features."""
    if not IS_LATEST_OR_NEWER:
        return
    for module, names in load_private_names().items():
        for name in sorted(set(names) - _read_module_names(module)):
            message = "no longer exists, but Handoff depends on it"
            yield DoctorFinding("airflow-incompatible", "error", f"{module}.{name}", message, UPGRADE_ADVICE)
    for (module, name), importers in _collect_required_imports().items():
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                getattr(__import__(module, fromlist=[name]), name)
        except (ImportError, AttributeError):
            message = f"cannot be imported, but is required by {', '.join(sorted(importers))}"
            yield DoctorFinding("airflow-incompatible", "error", f"{module}.{name}", message, UPGRADE_ADVICE)


def load_private_names() -> dict[str, list[str]]:
    """Return the private names that Handoff uses, by Airflow's module."""
    return dict(load_yaml((_PACKAGE_ROOT / "_airflow" / "private_names.yaml").read_text(encoding="utf-8")))


def _read_module_names(module: str) -> set[object]:
    """Return the names and constants in a module's code, which include instance attributes and keys."""
    try:
        spec: Any = importlib.util.find_spec(module)
        pending = [spec.loader.get_code(module)]
    except (ImportError, AttributeError):
        return set()
    names = set()
    while pending:
        item = pending.pop()
        if isinstance(item, CodeType):
            pending += [*item.co_names, *item.co_consts]
        elif isinstance(item, tuple | frozenset):
            pending += item
        else:
            names.add(item)
    return names


@functools.cache
def _collect_required_imports() -> dict[tuple[str, str], set[str]]:
    importers: dict[tuple[str, str], set[str]] = {}
    for path in sorted(_PACKAGE_ROOT.rglob("*.py")):
        source = path.read_bytes()
        if b"from airflow" in source:
            for module_and_name in _iter_current_imports(ast.parse(source)):
                importers.setdefault(module_and_name, set()).add(str(path.relative_to(_PACKAGE_ROOT)))
    return importers


def _iter_current_imports(node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield imports from Airflow, except for optional providers, types and fallbacks for older versions."""
    if isinstance(node, ast.ImportFrom) and node.module:
        if node.module.partition(".")[0] == "airflow" and not node.module.startswith("airflow.providers."):
            yield from ((node.module, alias.name) for alias in node.names)
    elif isinstance(node, ast.If):
        if getattr(node.test, "id", "") != "TYPE_CHECKING":
            for statement in node.body:
                yield from _iter_current_imports(statement)
    elif not isinstance(node, (ast.ExceptHandler, ast.expr)):
        for child in ast.iter_child_nodes(node):
            yield from _iter_current_imports(child)
