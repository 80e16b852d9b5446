"""Check that a new Airflow release still has every name that Handoff imports."""

from __future__ import annotations

import ast
import functools
import warnings
from collections.abc import Iterator
from pathlib import Path

from airflow_handoff.compat.versions import IS_LATEST_OR_NEWER
from airflow_handoff.doctor.finding import Finding

_PACKAGE = Path(__file__).parents[1]


def check_imports() -> Iterator[Finding]:
    """Report each missing name. Older Airflow versions are skipped, because they lack newer features."""
    for (module, name), users in _required_imports().items() if IS_LATEST_OR_NEWER else ():
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                getattr(__import__(module, fromlist=[name]), name)
        except (ImportError, AttributeError):
            message = f"cannot be imported, but is required by {', '.join(sorted(users))}"
            advice = "upgrade Handoff, or use a supported Airflow version"
            yield Finding("airflow-incompatible", "error", f"{module}.{name}", message, advice)


@functools.cache
def _required_imports() -> dict[tuple[str, str], set[str]]:
    found: dict[tuple[str, str], set[str]] = {}
    for path in sorted(_PACKAGE.rglob("*.py")):
        if b"from airflow." in (source := path.read_bytes()):
            for imported in _unconditional_imports(ast.parse(source)):
                found.setdefault(imported, set()).add(str(path.relative_to(_PACKAGE)))
    return found


def _unconditional_imports(node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield imports from Airflow, except for optional providers and alternatives in ``if`` or ``try``."""
    if isinstance(node, ast.ImportFrom) and node.module:
        if node.module.startswith("airflow.") and not node.module.startswith("airflow.providers."):
            yield from ((node.module, alias.name) for alias in node.names)
    elif not isinstance(node, (ast.If, ast.Try, ast.expr)):
        for child in ast.iter_child_nodes(node):
            yield from _unconditional_imports(child)
