"""Test the evidence file, whose format is public."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.unit.capabilities.samples import evidence

from airflow_handoff.capabilities.evidence import (
    Evidence,
    Proof,
    evidence_path,
    evidence_text,
    manifest_of,
    parse_evidence,
    read_evidence_beside,
    write_evidence_beside,
)
from airflow_handoff.exceptions import CapabilitiesError


def test_format_is_pinned() -> None:
    """The output is sorted and has no timestamp, so it is reproducible."""
    one = Evidence(
        "zig",
        "1.0.0",
        "2026-06-16",
        "airflow 3.3.2",
        {"skipped": Proof(("b", "a"), ("c",)), "failed": Proof()},
    )
    assert json.loads(evidence_text(one)) == {
        "format": 1,
        "sdk": "zig",
        "sdk_version": "1.0.0",
        "supervisor_schema_version": "2026-06-16",
        "supervisor": "airflow 3.3.2",
        "dimensions": {
            "failed": {"passed": [], "failed": []},
            "skipped": {"passed": ["a", "b"], "failed": ["c"]},
        },
    }
    other = Evidence(*list(vars(one).values())[:4], dict(reversed(one.dimensions.items())))
    assert evidence_text(one) == evidence_text(other)


def test_evidence_is_next_to_manifest(tmp_path: Path) -> None:
    """Its path is derived from the manifest's, in any format."""
    manifest = tmp_path / "capabilities.yml"
    assert read_evidence_beside(manifest) is None
    manifest.write_text("sdk: zig\n")
    written = write_evidence_beside(manifest, evidence())
    assert written == evidence_path(manifest) == tmp_path / "capabilities.evidence.json"
    assert read_evidence_beside(manifest) == evidence()
    assert manifest_of(written) == manifest
    assert manifest_of(tmp_path / "other.evidence.json") is None


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("{", "expected JSON"),
        ("[]", '`"format": 1`'),
        ('{"format": 2}', "upgrade Handoff"),
        ('{"format": 1}', "'sdk' is missing or wrong"),
        ('{"format": 1, "sdk": 3}', "`sdk` is missing or wrong"),
    ],
)
def test_invalid_file_is_rejected(text: str, reason: str) -> None:
    """The error includes a fix."""
    with pytest.raises(CapabilitiesError, match=reason):
        parse_evidence(text, "capabilities.evidence.json")


@pytest.mark.parametrize("proof", ['{"passed": "a"}', '{"failed": [1]}', "[]", "null"])
def test_invalid_entry_is_rejected(proof: str) -> None:
    """A string must not be treated as a list of cases."""
    text = evidence_text(evidence(task_logging=Proof())).replace(
        '{\n      "passed": [],\n      "failed": []\n    }', proof
    )
    assert proof in text
    with pytest.raises(CapabilitiesError, match="run the cases again"):
        parse_evidence(text, "capabilities.evidence.json")


def test_unknown_keys_are_ignored() -> None:
    """Newer versions may add keys."""
    data = {**json.loads(evidence_text(evidence())), "host": "x"}
    assert parse_evidence(json.dumps(data), "x") == evidence()
