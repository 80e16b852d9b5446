"""Test the table of features by Airflow version."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.system.recorder import runs_text

from airflow_handoff.capabilities.document import parse_document
from airflow_handoff.capabilities.features import (
    FeatureRun,
    FeatureStatus,
    build_features,
    parse_runs,
    read_features,
)
from airflow_handoff.capabilities.render import render_blocks
from airflow_handoff.capabilities.render.tables import build_feature_blocks
from airflow_handoff.exceptions import CapabilitiesError

LIST = """
versions: ["3.1", "3.3"]
features:
  - name: waiting
    title: A waiting task
    airflow: {"3.1": defers, "3.3": awaits}
  - name: coordinators
    title: Coordinators
    airflow: {"3.1": {absent: Airflow has none}, "3.3": by queue}
"""
RUNS = {
    ("waiting", "3.3"): FeatureRun("3.3.2", ("tests/a.py::test_b", "tests/a.py::test_a")),
    ("coordinators", "3.3"): FeatureRun("3.3.2", (), ("tests/c.py::test_c",)),
}


def test_status_comes_from_test_results() -> None:
    """Verified, failing, unverified and unavailable features are distinguished."""
    features = build_features(parse_document(LIST.encode(), "features.yaml"), RUNS)
    waiting, coordinators = features.features
    assert [waiting.support[v].status for v in features.versions] == [
        FeatureStatus.UNPROVEN,
        FeatureStatus.PROVEN,
    ]
    assert [coordinators.support[v].status for v in features.versions] == [
        FeatureStatus.ABSENT,
        FeatureStatus.FAILING,
    ]
    assert render_blocks(build_feature_blocks(features), "md").split("\n")[:4] == [
        "| Feature | Airflow 3.1 | Airflow 3.3 |",
        "| --- | --- | --- |",
        "| A waiting task | defers (unproven) | ✓ awaits |",
        "| Coordinators | no: Airflow has none | ✗ by queue (failing) |",
    ]


def test_evidence_round_trip(tmp_path: Path) -> None:
    """The file is next to the feature list, sorted and without a timestamp."""
    (tmp_path / "features.yaml").write_text(LIST)
    (tmp_path / "features.evidence.json").write_text(runs_text(RUNS))
    read = read_features(tmp_path / "features.yaml")
    assert read.features[0].support["3.3"].passed == ("tests/a.py::test_a", "tests/a.py::test_b")
    assert runs_text(parse_runs(runs_text(RUNS), "x")) == runs_text(dict(reversed(RUNS.items())))


def test_invalid_input() -> None:
    """Covers an unknown feature, a malformed list and an unknown evidence format."""
    with pytest.raises(CapabilitiesError, match="unknown features: magic"):
        build_features(
            parse_document(LIST.encode(), "f.yaml"), {("magic", "3.3"): FeatureRun("3.3.2", ("a",))}
        )
    with pytest.raises(CapabilitiesError, match=r"'3\.3'"):
        build_features(parse_document(LIST.replace('"3.3": by queue', "").encode(), "f.yaml"), {})
    with pytest.raises(CapabilitiesError, match="format 2"):
        parse_runs('{"format": 2, "features": {}}', "f.evidence.json")


def test_deeply_nested_evidence() -> None:
    """It produces a readable error."""
    with pytest.raises(CapabilitiesError, match="record the system tests again"):
        parse_runs("[" * 100_000, "features.json")
