"""Find the copies of the Go and Rust SDKs that projects use, and say if they conflict or are outdated."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from packaging.version import InvalidVersion, Version  # noqa: TID251 - these are versions of SDKs

from airflow_handoff._utils.sdk_path import sdk_sources
from airflow_handoff.bundles.toolchains import Program

#: The file in which a project names its SDK, and the pattern of that folder.
_DEPENDENCIES = {
    "go": (
        "go.mod",
        re.compile(
            r'^(?:replace)?\s*airflowhandoff(?: v\S+)? => "?([./][^"\n]*?)"?\s*(?://.*)?$', re.MULTILINE
        ),
    ),
    "rust": (
        "Cargo.toml",
        re.compile(
            r"""(?:^airflow-handoff-sdk\s*=\s*\{[^}]*?|dependencies\.airflow-handoff-sdk\][^\[]*?)\bpath\s*=\s*["']([^"']+)""",
            re.MULTILINE,
        ),
    ),
}
_VERSIONS = {
    "go": ("version.go", re.compile(r'^const Version = "(.+)"', re.MULTILINE)),
    "rust": ("Cargo.toml", re.compile(r'^version = "(.+)"', re.MULTILINE)),
}
_SKIPPED_FOLDERS = ("target", "vendor", "node_modules")


def read_sdk_version(language: str) -> str:
    """Return the version of the Go or Rust SDK that Handoff includes."""
    name, pattern = _VERSIONS[language]
    return str(pattern.findall((sdk_sources(language) / name).read_text(encoding="utf-8"))[0])


def find_workspace(language: str, folder: Path) -> Path | None:
    """Return the ``go.work``, or the ``Cargo.toml`` of a workspace, in or above a folder."""
    for parent in (folder.resolve(), *folder.resolve().parents):
        if language == "go" and (parent / "go.work").is_file():
            return parent / "go.work"
        manifest = parent / "Cargo.toml"
        if language == "rust" and re.search(r"^\[workspace[].]", _read_text(manifest), re.MULTILINE):
            return manifest
    return None


def find_used_copies(language: str, workspace: Path) -> dict[Path, Path]:
    """Return each SDK that the projects of a workspace use, with a file that names it.

    This reads the files, because the tools refuse a workspace that has conflicts or lacks a member.
    """
    name, pattern = _DEPENDENCIES[language]
    copies: dict[Path, Path] = {}
    for file in _find_files(workspace.parent, name):
        for location in pattern.findall(_read_text(file)):
            if (file.parent / location).is_dir():
                copies.setdefault((file.parent / location).resolve(), file)
    return copies


def _find_files(root: Path, name: str) -> Iterator[Path]:
    for parent, folders, names in os.walk(root):
        folders[:] = sorted(
            folder for folder in folders if folder[0] != "." and folder not in _SKIPPED_FOLDERS
        )
        if name in names:
            yield Path(parent, name)


def _read_text(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace") if file.is_file() else ""


def describe_conflict(language: str, project: Path) -> str | None:
    """Explain how to share one copy, if the workspace of a project has several."""
    workspace = find_workspace(language, project)
    copies = find_used_copies(language, workspace) if workspace else {}
    if len(copies) < 2:
        return None
    shared, *others = copies
    files = [copies[other] for other in others]
    steps = (
        f"in {os.path.relpath(file)}, change its path to {os.path.relpath(shared, file.parent)}"
        for file in files
    )
    return f"A workspace can have only one copy of the SDK: {'; '.join(steps)}"


def describe_outdated_copy(language: str, version: str, program: Program) -> str | None:
    """Explain how to upgrade the SDK of a program, if its *version* is older than Handoff's."""
    current = read_sdk_version(language)
    if not _is_older(version, current):
        return None
    problem = f"Warning: the program has version {version} of the SDK, but Handoff has {current}"
    folder = program.find_sdk_folder()
    if folder is None:
        return f"{problem}; depend on a later commit, as in docs/language-sdks/bundles.md"
    path = shlex.quote(os.path.relpath(folder))
    if (folder / "capabilities.yaml").exists():  # A copy has no such file.
        return f"{problem}; update the checkout that contains {path}"
    commands = [
        f"rm -r {path}",
        f"handoff init {language} {path} --only-sdk",
        *program.list_upgrade_commands(),
    ]
    return f"{problem}; to replace the copy, run `{' && '.join(commands)}`"


def _is_older(version: str, current: str) -> bool:
    try:
        return Version(version) < Version(current)
    except InvalidVersion:
        return False
