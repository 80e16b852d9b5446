"""Selects the files of a project that belong in its bundle."""

from __future__ import annotations

import ast
import os
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple
from zipfile import BadZipFile, ZipFile

from airflow_handoff_sdk.loading import IMPORT_FOLDERS, MAGIC

ARCHIVE_MANIFEST = "airflow-metadata.yaml"
#: The files that can register a project's tasks, in the order of precedence.
ENTRY_FILES = ("tasks.py", "main.py")
_VERSION_CONTROL = (".git", ".hg", ".svn", ".bzr", ".jj")
_CACHES = ("__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache", ".hypothesis", ".tox", ".nox")
#: A folder with one of these is a virtual environment or a cache.
_MARKERS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")


class Selection(NamedTuple):
    """The paths in a project, relative to its folder. A folder that is left out ends with a slash."""

    files: list[str]
    left_out: list[str]


def select_files(project: Path, output: Path) -> Selection:
    """Return the readable files but ``.env*``, version control, virtual environments, caches and bundles."""
    selection = Selection([], [])

    def add_folder(folder: Path, ancestors: tuple[Path, ...]) -> None:
        for path in sorted(folder.iterdir()):
            name = path.relative_to(project).as_posix()
            is_candidate = os.access(path, os.R_OK) and not _is_private(path)
            if is_candidate and path.is_file() and not _is_bundle(path, output):
                selection.files.append(name)
            elif is_candidate and path.is_dir() and _is_project_folder(path, ancestors):
                add_folder(path, (*ancestors, path.resolve()))
            elif path.name != "__pycache__":
                selection.left_out.append(name + "/" * os.path.isdir(path))

    add_folder(project, (project.resolve(),))
    return selection


def _is_private(path: Path) -> bool:
    names = (path.name, path.resolve().name)  # It may be a link.
    return any(name.lower().startswith(".env") or name in _VERSION_CONTROL for name in names)


def _is_project_folder(path: Path, ancestors: tuple[Path, ...]) -> bool:
    if path.name in _CACHES or any((path / marker).exists() for marker in _MARKERS):
        return False
    if not path.is_symlink():
        return True
    # A link to a package or within the project is part of the program, unlike one to a volume with data.
    target = path.resolve()
    if target in ancestors:
        return False
    if ancestors[0] in target.parents:
        folders = [folder for folder in (target, *target.parents) if ancestors[0] in folder.parents]
        return all(not _is_private(folder) and _is_project_folder(folder, ancestors) for folder in folders)
    return any(path.glob("*.py"))


def _is_bundle(path: Path, output: Path) -> bool:
    if path.resolve() == output.resolve():
        return True
    if path.suffix == ".pyz":
        try:
            with ZipFile(path) as archive:
                return ARCHIVE_MANIFEST in archive.namelist()
        except BadZipFile:
            return False
    with path.open("rb") as file:
        if path.suffix == ".py":  # Elsewhere, a packed script can be one of the project's modules.
            return path.parent.name == "bundles" and b"# airflowMetadata=" in file.read(4096)
        file.seek(max(0, path.stat().st_size - len(MAGIC)))
        return file.read() == MAGIC


def find_git_ignored_files(project: Path, files: list[str]) -> list[str]:
    """Return those of *files* that Git ignores, or would once the project is a repository."""
    command = ["ls-files", "-z", "--others", "--ignored", "--exclude-standard"]
    try:
        output = _run_git(project, *command)
        if output is None and (project / ".gitignore").is_file():
            with tempfile.TemporaryDirectory() as repository:
                _run_git(project, f"--git-dir={repository}", "--work-tree=.", "init")
                output = _run_git(project, f"--git-dir={repository}", "--work-tree=.", *command)
    except OSError:  # Git is not installed.
        return []
    ignored = set(os.fsdecode(output or b"").split("\0"))
    return [name for name in files if name in ignored]


def _run_git(folder: Path, *arguments: str) -> bytes | None:
    process = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=False)  # noqa: S603, S607
    return None if process.returncode else process.stdout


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
        for folder in IMPORT_FOLDERS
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
