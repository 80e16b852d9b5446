"""Handoff's feature support per Airflow version, as verified by the system tests."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any

from airflow_handoff.capabilities.document import Document, read_bytes, read_document
from airflow_handoff.capabilities.evidence import FORMAT, evidence_path
from airflow_handoff.exceptions import CapabilitiesError


class FeatureStatus(Enum):
    """The status of a feature on one Airflow version."""

    PROVEN = "proven"
    FAILING = "failing"
    UNPROVEN = "unproven"
    ABSENT = "absent"


@dataclass(frozen=True)
class Support:
    """
    Support for a feature on one Airflow version.

    :param description: How the feature is implemented on this version, or why it is unavailable.
    :param airflow: The full Airflow version that was tested.
    :param passed: The tests that passed.
    """

    status: FeatureStatus
    description: str
    airflow: str = ""
    passed: tuple[str, ...] = ()


@dataclass(frozen=True)
class Feature:
    """
    A feature.

    :param name: The identifier that tests refer to.
    :param title: The display name.
    :param support: The support details by Airflow version.
    """

    name: str
    title: str
    support: Mapping[str, Support]


@dataclass(frozen=True)
class Features:
    """Every feature, in display order.

    :param versions: the Airflow versions, in the order of the columns.
    :param features: in the order of the rows.
    """

    versions: tuple[str, ...]
    features: tuple[Feature, ...]


@dataclass(frozen=True)
class FeatureRun:
    """
    The system test results for one feature on one Airflow version.

    :param airflow: The full version, such as ``3.3.2``.
    :param passed: The sorted IDs of the tests that passed.
    :param failed: The sorted IDs of the tests that failed.
    """

    airflow: str
    passed: tuple[str, ...] = field(default=())
    failed: tuple[str, ...] = field(default=())


Runs = Mapping[tuple[str, str], FeatureRun]


def read_features(path: Path) -> Features:
    """
    Read a features file and its evidence.

    :param path: A YAML file with ``versions`` and ``features``. Each feature has ``name``, ``title`` and
        ``airflow``, which maps each version to a description or to ``{absent: reason}``.
    :raises CapabilitiesError: If either file is invalid.
    """
    document = read_document(path)
    evidence_file = evidence_path(path)
    runs: Runs = {}
    if evidence_file.is_file():
        runs = parse_runs(read_bytes(evidence_file), str(evidence_file))
    return build_features(document, runs)


def build_features(document: Document, runs: Runs) -> Features:
    """
    Combine a features file with system test results.

    :raises CapabilitiesError: If the file is invalid or the results refer to an unknown feature.
    """
    try:
        versions = tuple(document.data["versions"])
        features = tuple(_build_feature(entry, versions, runs) for entry in document.data["features"])
    except (KeyError, TypeError) as error:
        raise CapabilitiesError(
            document.path,
            f"expected `versions` and `features` with name, title and `airflow`; missing or invalid: {error}",
        ) from None
    unknown_names = {name for name, _ in runs} - {feature.name for feature in features}
    if unknown_names:
        raise CapabilitiesError(
            document.path, f"the tests refer to unknown features: {', '.join(sorted(unknown_names))}"
        )
    return Features(versions, features)


def _build_feature(entry: Mapping[str, Any], versions: tuple[str, ...], runs: Runs) -> Feature:
    name = entry["name"]
    title = entry["title"]
    support = {
        version: _build_support(entry["airflow"][version], runs.get((name, version))) for version in versions
    }
    return Feature(name, title, support)


def parse_runs(text: str | bytes, path: str) -> dict[tuple[str, str], FeatureRun]:
    """
    Parse the JSON evidence for features.

    :param path: The file name to use in errors.
    :raises CapabilitiesError: If the content is invalid.
    """
    try:
        data = json.loads(text)
        if data["format"] != FORMAT:
            raise ValueError(f"format {data['format']}")
        return {
            (name, version): FeatureRun(run["airflow"], tuple(run["passed"]), tuple(run["failed"]))
            for name, by_version in data["features"].items()
            for version, run in by_version.items()
        }
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise CapabilitiesError(
            path, f"expected evidence in format {FORMAT}, got {error}; record the system tests again"
        ) from None


def _build_support(description: object, run: FeatureRun | None) -> Support:
    if isinstance(description, dict):
        return Support(FeatureStatus.ABSENT, str(description["absent"]))
    if run is None or not (run.passed or run.failed):
        return Support(FeatureStatus.UNPROVEN, str(description))
    status = FeatureStatus.FAILING if run.failed else FeatureStatus.PROVEN
    return Support(status, str(description), run.airflow, run.passed)
