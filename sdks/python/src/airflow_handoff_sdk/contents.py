"""Tells an author what a bundle has, and what it lacks."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from pathlib import PurePosixPath

from airflow_handoff_sdk.project import Patterns, Selection, matches_patterns

_MAX_LEFT_OUT_NAMES = 10
_MAX_LARGEST_FOLDERS = 5
#: The settings of development tools, which are hidden but not private, unless Git ignores them.
_SETTINGS_NAMES = (
    *(".gitignore", ".gitattributes", ".gitkeep", ".gitmodules", ".python-version", ".editorconfig"),
    *(".dockerignore", ".airflowignore", ".pre-commit-config.yaml", ".flake8", ".pylintrc", ".coveragerc"),
    *(".ruff.toml", ".gitlab-ci.yml", ".github"),
)
#: What tools write into every project, and Git usually ignores.
_GENERATED_NAMES = ("*.egg-info", ".python-version")
#: Files that a task is unlikely to read, in lowercase.
_NOT_DATA = (
    *("*.py", "*.pyi", ".*", "*/.*", "tests", "*.egg-info", "readme*", "license", "license.*", "changelog*"),
    *("pyproject.toml", "setup.cfg", "requirements*.txt", "*.lock", "makefile", "dockerfile"),
)


def describe_project_bundle(selection: Selection) -> Iterator[str]:
    """Yield the messages for a bundle that has all selected files."""
    if selection.left_out:
        rest = len(selection.left_out) - _MAX_LEFT_OUT_NAMES
        names = ", ".join(selection.left_out[:_MAX_LEFT_OUT_NAMES])
        yield f"left out: {names}" + (f" and {rest} more" if rest > 0 else "")
    yield from _describe_credentials(selection.credentials)


def describe_undecided_files(selection: Selection) -> str | None:
    """Return the error for files that may be private or needed, such as local settings or generated code."""
    if selection.has_unread_rules and not set(selection.included).issuperset(selection.files):
        return (
            "Git is not installed, so the private files that .gitignore lists cannot be recognized\n"
            "install Git, or add --include . if the project has none, as in a fresh checkout"
        )
    unknown = {name for name in selection.hidden if not _is_inside(name, _SETTINGS_NAMES)}
    ignored = {name for name in selection.ignored if not _is_inside(name, _GENERATED_NAMES)}
    undecided = (unknown | ignored) - set(selection.included)
    if not undecided:
        return None
    paths = _merge_into_folders(undecided, set(selection.files) - undecided)
    return (
        f"these files are hidden or ignored by Git, so they may be private: {', '.join(paths)}\n"
        f"to leave them out, add {_format_options('--exclude', paths)}\n"
        "to pack one that the tasks need, use --include for it instead"
    )


def _is_inside(name: str, patterns: tuple[str, ...]) -> bool:
    return any(matches_patterns(part, patterns) for part in name.split("/"))


def _merge_into_folders(files: set[str], other_files: set[str]) -> list[str]:
    """Replace each file with its highest folder that has none of the other files."""
    shared = {folder for name in other_files for folder in PurePosixPath(name).parents}
    paths = set()
    for name in files:
        folders = [folder for folder in PurePosixPath(name).parents if folder.name and folder not in shared]
        paths.add(f"{folders[-1]}/" if folders else name)
    return sorted(paths)


def describe_module_bundle(selection: Selection, entry: str, mentioned: list[str]) -> Iterator[str]:
    """Yield the messages for a bundle that has only the entry file and what ``--include`` asks for.

    :param mentioned: the files that the entry file names.
    """
    omitted = set(selection.files) - {entry, *selection.included}
    yield from _describe_credentials(selection.credentials)
    data_files = [
        name for name in sorted(omitted) if name in mentioned or not matches_patterns(name.lower(), _NOT_DATA)
    ]
    if data_files:
        yield (
            f"warning: {entry} imports none of the project's modules, so the bundle lacks "
            f"{_summarize_files(data_files)}; if the tasks read them, add "
            f"{_format_options('--include', list(_group_by_folder(data_files)))}"
        )


def describe_unused_patterns(selection: Selection, patterns: Patterns) -> Iterator[str]:
    """Yield a warning for each pattern that has no effect, as after a typing error."""
    for option, values, names in (
        ("--include", patterns.include, selection.included),
        ("--exclude", patterns.exclude, selection.left_out + selection.included),
    ):
        for pattern in values:
            if not any(matches_patterns(name, (pattern,)) for name in names):
                yield f"warning: {_format_options(option, [pattern])} matches no file that would be packed"


def describe_largest_folders(sizes: dict[str, int]) -> str:
    """Return the folders and top-level files that take the most space, given the size of each file."""
    groups = _group_by_folder(list(sizes))
    totals = {group: sum(sizes[name] for name in names) for group, names in groups.items()}
    largest = sorted(totals, key=lambda group: -totals[group])[:_MAX_LARGEST_FOLDERS]
    return ", ".join(f"{group} ({totals[group]:,} bytes)" for group in largest)


def _describe_credentials(names: list[str]) -> Iterator[str]:
    for name in names:
        yield f"left out as credentials: {name}; to pack it, add {_format_options('--include', [name])}"


def _group_by_folder(files: list[str]) -> dict[str, list[str]]:
    """Group the files of each top-level folder under the deepest folder that has them all."""
    by_top_level: dict[str, list[str]] = {}
    for name in files:
        by_top_level.setdefault(name.partition("/")[0], []).append(name)
    groups = {}
    for top_level, names in by_top_level.items():
        folder = os.path.commonpath([os.path.dirname(name) for name in names])
        groups[f"{folder}/" if folder else top_level] = names
    return groups


def _summarize_files(files: list[str]) -> str:
    groups = _group_by_folder(files).items()
    return ", ".join(
        names[0] if len(names) == 1 else f"{len(names):,} files in {group}" for group, names in groups
    )


def _format_options(option: str, values: list[str]) -> str:
    return " ".join(f"{option} {shlex.quote(value)}" for value in values)
