"""Asks Git which files of a project it ignores."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

_LIST_IGNORED = ("ls-files", "-z", "--others", "--ignored", "--exclude-standard")


def find_ignored_files(project: Path, files: list[str]) -> set[str]:
    """Return those of *files* that Git ignores, or would once the project is a repository."""
    project = project.resolve()
    real_paths = {name: (project / name).resolve() for name in files}
    ignored: set[Path] = set()
    for folder in (project, *_find_other_repositories(project, list(real_paths.values()))):
        output = _run_git(folder, *_LIST_IGNORED)
        if output is None:
            output = _list_ignored_without_repository(folder)
        ignored.update(folder / name for name in os.fsdecode(output or b"").split("\0") if name)

    names = set()
    for name, real_path in real_paths.items():
        # Git lists a link or a repository, but not the files in it.
        paths = {project / name, *(project / name).parents, real_path, *real_path.parents}
        if ignored & (paths - {project, *project.parents}):
            names.add(name)
    return names


def has_unread_rules(project: Path, files: list[str]) -> bool:
    """Return whether a ``.gitignore`` may apply to *files*, but Git is not installed."""
    if shutil.which("git") is not None:
        return False
    folders = {folder for name in files for folder in (project.resolve() / name).parents}
    return any(os.path.isfile(folder / ".gitignore") for folder in folders)


def _find_other_repositories(project: Path, real_paths: list[Path]) -> list[Path]:
    """Return the submodules and the repositories of linked folders, which have rules of their own."""
    folders = {folder for path in real_paths for folder in path.parents}
    has_outside_files = any(project not in path.parents for path in real_paths)
    return [
        folder
        for folder in folders - {project}
        if (has_outside_files or project in folder.parents) and os.path.exists(folder / ".git")
    ]


def _list_ignored_without_repository(folder: Path) -> bytes | None:
    if not (folder / ".gitignore").is_file():
        return None
    try:
        with tempfile.TemporaryDirectory() as repository:
            _run_git(folder, f"--git-dir={repository}", "--work-tree=.", "init")
            return _run_git(folder, f"--git-dir={repository}", "--work-tree=.", *_LIST_IGNORED)
    except OSError:  # There is no temporary directory.
        return None


def _run_git(folder: Path, *arguments: str) -> bytes | None:
    try:
        process = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=False)  # noqa: S603, S607
    except OSError:  # Git is not installed.
        return None
    return None if process.returncode else process.stdout
