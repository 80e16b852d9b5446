"""Tells an author what a bundle has, and what it lacks."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator

from airflow_handoff_sdk.project import Patterns, Selection, matches_patterns

_MAX_LEFT_OUT_NAMES = 10
_MAX_LARGEST_FOLDERS = 5
_USUAL_HIDDEN_FILES = (".gitignore", ".gitattributes", ".gitkeep", ".python-version")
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
    unasked = sorted(set(selection.files) - set(selection.included))
    hidden = [name for name in unasked if "/." in f"/{name}" and not name.endswith(_USUAL_HIDDEN_FILES)]
    if hidden:
        yield f"warning: the bundle has hidden files: {_summarize_files(hidden)}"
    ignored = sorted(set(selection.ignored) - set(selection.included))
    if ignored:
        yield f"warning: the bundle has files that Git ignores: {_summarize_files(ignored)}"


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
