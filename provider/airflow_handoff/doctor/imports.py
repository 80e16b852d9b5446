"""Check that a new Airflow release still has every name that Handoff imports."""

from __future__ import annotations

import ast
import functools
import warnings
from collections.abc import Iterator
from pathlib import Path

from airflow_handoff.compat.versions import IS_LATEST_OR_NEWER
from airflow_handoff.doctor.finding import DoctorFinding

_PACKAGE_ROOT = Path(__file__).parents[1]


def check_imports() -> Iterator[DoctorFinding]:
    """Report each missing name. Older Airflow versions are skipped, because they lack newer features."""
    if not IS_LATEST_OR_NEWER:
        return
    for (module, name), importers in _collect_required_imports().items():
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                getattr(__import__(module, fromlist=[name]), name)
        except (ImportError, AttributeError):
            message = f"cannot be imported, but is required by {', '.join(sorted(importers))}"
            advice = "upgrade Handoff, or use a supported Airflow version"
            yield DoctorFinding("airflow-incompatible", "error", f"{module}.{name}", message, advice)


@functools.cache
def _collect_required_imports() -> dict[tuple[str, str], set[str]]:
    importers: dict[tuple[str, str], set[str]] = {}
    for path in sorted(_PACKAGE_ROOT.rglob("*.py")):
        source = path.read_bytes()
        if b"from airflow." in source:
            for module_and_name in _iter_unconditional_imports(ast.parse(source)):
                importers.setdefault(module_and_name, set()).add(str(path.relative_to(_PACKAGE_ROOT)))
    return importers


def _iter_unconditional_imports(node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield imports from Airflow, except for optional providers and alternatives in ``if`` or ``try``."""
    if isinstance(node, ast.ImportFrom) and node.module:
        if node.module.startswith("airflow.") and not node.module.startswith("airflow.providers."):
            yield from ((node.module, alias.name) for alias in node.names)
    elif not isinstance(node, (ast.If, ast.Try, ast.expr)):
        for child in ast.iter_child_nodes(node):
            yield from _iter_unconditional_imports(child)
