"""Asks Git which files of a project it ignores."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path


def find_git_ignored_files(project: Path, files: list[str]) -> list[str]:
    """Return those of *files* that Git ignores, or would once the project is a repository."""
    project = project.resolve()
    ignored = _list_ignored_paths(project)
    real_paths = {name: (project / name).resolve() for name in files}
    # A submodule, or a linked folder of another repository, has rules of its own.
    folders = {folder for path in real_paths.values() for folder in path.parents}
    has_outside_files = any(project not in path.parents for path in real_paths.values())
    for folder in folders - {project}:
        if (has_outside_files or project in folder.parents) and os.path.exists(folder / ".git"):
            ignored |= _list_ignored_paths(folder)

    def is_ignored(path: Path) -> bool:
        # Git lists a link or a repository, but not the files in it.
        return not ignored.isdisjoint({path, *path.parents} - {project, *project.parents})

    return [name for name in files if is_ignored(project / name) or is_ignored(real_paths[name])]


def _list_ignored_paths(folder: Path) -> set[Path]:
    command = ["ls-files", "-z", "--others", "--ignored", "--exclude-standard"]
    try:
        output = _run_git(folder, *command)
        if output is None and (folder / ".gitignore").is_file():
            with tempfile.TemporaryDirectory() as repository:
                _run_git(folder, f"--git-dir={repository}", "--work-tree=.", "init")
                output = _run_git(folder, f"--git-dir={repository}", "--work-tree=.", *command)
    except OSError:  # Git is not installed.
        return set()
    return {folder / name for name in os.fsdecode(output or b"").split("\0") if name}


def _run_git(folder: Path, *arguments: str) -> bytes | None:
    process = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=False)  # noqa: S603, S607
    return None if process.returncode else process.stdout
