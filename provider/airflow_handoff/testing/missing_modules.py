"""Decide whether a Dag file that cannot be imported only lacks a module that is unrelated to its requests."""

from __future__ import annotations

import difflib
import re
import sysconfig
from pathlib import Path

from airflow_handoff._airflow.dagfiles import ImportFailure

_MISSING_MODULE = re.compile(r"^ModuleNotFoundError: No module named '([\w.]+)'", re.MULTILINE)
#: A module is missing, or a provider reports that itself.
_MISSING_CAUSE = re.compile(r"ModuleNotFoundError\b|[\w.]*AirflowOptionalProviderFeatureException\b")
_MISSING_DECORATOR = re.compile(r"AttributeError: task decorator '(\w+)' not found")
#: A name that resembles one of these is a typo, and does not belong to a missing provider.
_USUAL_DECORATORS = (
    *("approval", "approve", "ask", "asking", "hitl", "hitl_branch", "hitl_entry", "runtime"),
    *("bash", "branch", "external_python", "python", "sensor", "short_circuit", "virtualenv"),
)
#: ``from google.cloud import bigquery``, if only other packages of that namespace are installed.
_MISSING_IN_NAMESPACE = re.compile(
    r"ImportError: cannot import name '\w+' from '([\w.]+)' \(unknown location\)"
)
#: A Dag that uses only the decorators imports nothing from Handoff. "hitl" is also part of "whitlist".
_MENTION = re.compile(r"(?i:handoff)|HITL|Hitl|(?<![A-Za-z])hitl|\btask\.(approval|asking)\b")
_FRAME_PATH = re.compile(r'^  File ".+", line', re.MULTILINE)


def lacks_unrelated_module(failure: ImportFailure) -> bool:
    """Return whether a module is missing, and nothing suggests that the file has a request."""
    is_reraised = failure.cause.startswith("ImportError") and _MISSING_MODULE.search(failure.traceback)
    lacks_module = _MISSING_CAUSE.match(failure.cause) or _MISSING_IN_NAMESPACE.match(failure.cause)
    if not (lacks_module or is_reraised or _lacks_provider_decorator(failure)):
        return False
    # The name of the repository's folder says nothing about a file.
    if _MENTION.search(_FRAME_PATH.sub("", failure.traceback)):
        return False
    if any("airflow_handoff" in file.parts for file in failure.frame_files):
        return False
    files = {failure.file, *filter(_is_project_file, failure.frame_files)}
    return not any(map(_mentions_requests, files)) and _find_own_package(failure) is None


def _lacks_provider_decorator(failure: ImportFailure) -> bool:
    match = _MISSING_DECORATOR.match(failure.cause)
    return match is not None and not difflib.get_close_matches(match[1], _USUAL_DECORATORS, cutoff=0.8)


def find_import_folder(failure: ImportFailure) -> Path | None:
    """Return the repository's folder that has the missing module, if that module may create requests."""
    match = _MISSING_MODULE.match(failure.cause)
    return _find_own_package(failure) if match and "." not in match[1] else None


def _find_own_package(failure: ImportFailure) -> Path | None:
    """Return the repository's folder with the missing module's package, if that mentions requests."""
    match = _MISSING_MODULE.match(failure.cause) or _MISSING_IN_NAMESPACE.match(failure.cause)
    if match is None:
        return None
    name = match[1].partition(".")[0]
    root = failure.dags_folder.parent
    for folder in (failure.dags_folder, root, root / "plugins", root / "include", root / "config"):
        # A repository may have its Airflow project in a folder of that name.
        files = [] if name == "airflow" else [folder / f"{name}.py", *(folder / name).rglob("*.py")]
        if any(map(_mentions_requests, files)):
            return folder
    return None


def _is_project_file(file: Path) -> bool:
    is_installed = not {"site-packages", "dist-packages"}.isdisjoint(file.parts)
    return not is_installed and not file.is_relative_to(sysconfig.get_path("stdlib"))


def _mentions_requests(file: Path) -> bool:
    return file.is_file() and bool(_MENTION.search(file.read_text(encoding="utf-8", errors="replace")))
