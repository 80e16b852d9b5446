"""Finds what the entry file of a project refers to, without running it."""

from __future__ import annotations

import ast
import os

#: The folders of a project from which it can import.
_IMPORT_FOLDERS = ("", "src/")


def imports_own_modules(entry: ast.Module, entry_name: str, files: list[str]) -> bool:
    """Return whether the entry file may import another of the project's modules, also inside a function."""
    own_names = _list_top_level_modules([name for name in files if name != entry_name])
    for node in ast.walk(entry):
        names = _list_imported_names(node)
        if names is None:  # The name is computed. The starter's Dag file and tests are not candidates.
            names = [
                name for name in own_names if name not in ("dag", "conftest") and not name.startswith("test")
            ]
        if any(name.partition(".")[0] in own_names for name in names):
            return True
    return False


def _list_top_level_modules(files: list[str]) -> set[str]:
    modules = [name for name in files if name.endswith((".py", ".so"))]
    return {
        name[len(folder) :].partition("/")[0].partition(".")[0]
        for folder in _IMPORT_FOLDERS
        for name in modules
        if name.startswith(folder)
    }


def _list_imported_names(node: ast.AST) -> list[str] | None:
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    if isinstance(node, ast.ImportFrom):
        return [node.module] if node.module and not node.level else None
    if not isinstance(node, ast.Call):
        return []
    if (getattr(node.func, "attr", None) or getattr(node.func, "id", None)) not in (
        "import_module",
        "__import__",
    ):
        return []
    return [str(node.args[0].value)] if node.args and isinstance(node.args[0], ast.Constant) else None


def find_mentioned_files(entry: ast.Module, files: list[str]) -> list[str]:
    """Return the files whose names are among the strings of the entry file."""
    strings = {node.value for node in ast.walk(entry) if isinstance(node, ast.Constant)}
    names = {os.path.basename(string) for string in strings if isinstance(string, str)}
    return [name for name in files if "." in name and os.path.basename(name) in names]
