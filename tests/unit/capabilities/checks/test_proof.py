"""One test for each rule that ``--require-evidence`` adds."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from tests.unit.capabilities.samples import changed, evidence, found, line_of, sound, subject

from airflow_handoff.capabilities.checks import check_manifest
from airflow_handoff.capabilities.checks.proof import (
    PROOF_RULES,
    find_claims_without_evidence,
    find_failing_claims,
    find_outdated_evidence,
    find_stale_claims,
)
from airflow_handoff.capabilities.evidence import Proof
from airflow_handoff.capabilities.locate import BuildFile


def test_verified_manifest_passes() -> None:
    """There are no findings."""
    proven = subject(sound(), evidence=evidence())
    assert not [finding for rule in PROOF_RULES for finding in rule(proven)]


def test_claim_without_evidence() -> None:
    """Every claim needs a passing case."""
    (finding,) = found(find_claims_without_evidence, sound(), evidence=evidence(task_logging=Proof()))
    assert (finding.line, finding.rule) == (line_of(sound(), "task-logging"), "claim-without-evidence")
    assert "handoff conformance run --manifest FILE --bundle BUNDLE --write-evidence" in finding.fix
    assert len(found(find_claims_without_evidence, sound())) == 10


def test_claim_failing() -> None:
    """A claim whose case failed names the case."""
    proven = evidence(task_logging=Proof(passed=("logs/plain",), failed=("logs/early",)))
    (finding,) = found(find_failing_claims, sound(), evidence=proven)
    assert (finding.line, finding.rule) == (line_of(sound(), "task-logging"), "claim-failing")
    assert "logs/early" in finding.message


def test_stale_claim() -> None:
    """A capability that passes all cases but is not claimed is reported."""
    proven = evidence(skipped=Proof(passed=("states/skip",)))
    (finding,) = found(find_stale_claims, sound(), evidence=proven)
    assert (finding.line, finding.rule) == (line_of(sound(), "skipped"), "stale-claim")
    assert not found(find_stale_claims, sound(), evidence=evidence(skipped=Proof(("a",), ("b",))))


def test_evidence_outdated(tmp_path: Path) -> None:
    """Evidence of an older release, another schema or another SDK does not count, each for its own reason."""
    older = replace(evidence(), sdk_version="1.0.0-beta3")
    (finding,) = found(find_outdated_evidence, sound(), evidence=older)
    assert finding.rule == "evidence-outdated"
    assert "1.0.0-beta3, but the SDK is at 1.0.0" in finding.message
    other = replace(evidence(), sdk="ada", supervisor_schema_version="2026-10-30")
    assert len(found(find_outdated_evidence, sound(), evidence=other)) == 2
    build = tmp_path / "Cargo.toml"
    build.write_text('[package]\nversion = "1.1.0"\n')
    (finding,) = found(find_outdated_evidence, sound(), evidence=evidence(), build_file=BuildFile(build))
    assert "the SDK is at 1.1.0" in finding.message


def test_evidence_is_optional() -> None:
    """An unverified manifest fails only with the option."""
    assert not check_manifest(subject(sound()))
    assert check_manifest(subject(sound()), require_evidence=True)


def test_all_findings_are_reported() -> None:
    """Six errors produce six findings, sorted by line."""
    data = changed(
        min_airflow_version="latest",
        skipped={"supported": "no"},
        failed={"supported": False, "since": "3.3"},
        task_group={"supported": True},
    )
    data["states"]["removd"] = {"supported": False}
    findings = check_manifest(subject(data))
    assert {finding.rule for finding in findings} == {
        "malformed-version",
        "not-a-boolean",
        "since-on-unsupported",
        "must-not-met",
        "gate-contradiction",
        "unknown-dimension",
    }
    assert [finding.line for finding in findings] == sorted(finding.line for finding in findings)
    assert str(findings[0]).startswith(
        "zig/capabilities.yaml:2: [malformed-version] expected an Airflow version"
    )
