"""Select the SDKs whose check can have another result after a commit."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from airflow_handoff.capabilities.config import Config, SdkSource
from airflow_handoff.capabilities.evidence import evidence_path, manifest_of

_MANIFEST_NAME = re.compile(r"capabilities\.(ya?ml|json)")
#: These files select the configuration, or the hook's version and arguments.
_SETTINGS_NAME = re.compile(r"handoff\.toml|pyproject\.toml|prek\.toml|\.pre-commit-config\.ya?ml")


def find_affected_manifests(
    files: Iterable[Path], config: Config | None, build_file: Path | None = None
) -> tuple[Path, ...]:
    """
    Return the manifests that changed, or whose evidence, build files or configuration did.

    :param files: The changed paths, which may be deleted files or submodules.
    :param build_file: A build file that replaces the configured one.
    """
    files = list(files)
    sources = config.sdks if config else ()
    changed_paths = {path.resolve() for path in files}
    changed_folders = {folder for path in changed_paths for folder in path.parents}
    have_settings_changed = any(_SETTINGS_NAME.fullmatch(path.name) for path in files)

    def has_changed(path: Path) -> bool:
        path = path.resolve()
        return path in changed_paths or path in changed_folders or not changed_paths.isdisjoint(path.parents)

    shared_inputs = [path for path in (config and config.path, build_file) if path]
    affects_all = have_settings_changed or any(map(has_changed, shared_inputs))
    manifests = {
        source.manifest.resolve(): source.manifest
        for source in sources
        if affects_all or any(map(has_changed, _list_inputs(source)))
    }
    for manifest in _iter_changed_manifests(files):
        manifests.setdefault(manifest.resolve(), manifest)
    return tuple(manifests.values())


def _iter_changed_manifests(files: Iterable[Path]) -> Iterator[Path]:
    """Yield the existing manifests that are among *files*, or whose evidence is."""
    for path in files:
        manifest = manifest_of(path) if path.name.endswith(".evidence.json") else path
        if manifest and _MANIFEST_NAME.fullmatch(manifest.name) and manifest.is_file():
            yield manifest


def complete_changed_files(
    files: tuple[Path, ...], config: Config | None, *, needs_single_sdk: bool
) -> tuple[Path, ...]:
    """
    Add the changes that are missing from a hook's arguments.

    A hook without files may have ``pass_filenames: false``, so its configuration counts as changed.

    :param needs_single_sdk: Whether the hook's options cannot apply to several SDKs.
    """
    if not files and config and (len(config.sdks) == 1 or not needs_single_sdk):
        files = (config.path,)
    return (*files, *_list_unreported_changes())


def _list_unreported_changes() -> list[Path]:
    """Return the changes that prek and pre-commit do not pass to a hook: deletions, links and submodules."""
    old_revision = os.environ.get("PRE_COMMIT_FROM_REF")
    new_revision = os.environ.get("PRE_COMMIT_TO_REF")
    revisions = f"{old_revision}...{new_revision}" if old_revision and new_revision else "--cached"
    command = ["git", "diff", "--name-only", "--no-renames", "--relative", "-z", revisions, "--"]
    output = subprocess.run(command, capture_output=True, check=True).stdout  # noqa: S603 - no shell
    paths = [Path(os.fsdecode(name)) for name in output.split(b"\0") if name]
    return [path for path in paths if path.is_symlink() or not path.is_file()]


def _list_inputs(source: SdkSource) -> list[Path]:
    paths = [source.manifest, evidence_path(source.manifest)]
    if source.build_file:
        paths += [source.build_file.path, source.build_file.release or source.build_file.path]
    return paths
