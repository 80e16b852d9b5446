"""Rules that compare claims with conformance evidence. ``--without-evidence`` skips them."""

from __future__ import annotations

from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import Finding, Rule, Subject
from airflow_handoff.capabilities.claims import current_version
from airflow_handoff.capabilities.evidence import Proof
from airflow_handoff.capabilities.versions import is_older

_RUN = "Run `handoff conformance run --write-evidence` against this SDK and commit the evidence file."


def claim_without_evidence(subject: Subject) -> Iterator[Finding]:
    """Report claimed dimensions that no case has tested."""
    for section, name in _claimed(subject):
        if not _proof(subject, name).passed and not _proof(subject, name).failed:
            yield subject.finding(
                "claim-without-evidence",
                (section, name),
                f"`{name}` is claimed, but no case proves it",
                _RUN,
            )


def claim_failing(subject: Subject) -> Iterator[Finding]:
    """Report claimed dimensions with failing cases."""
    for section, name in _claimed(subject):
        failed_cases = _proof(subject, name).failed
        if failed_cases:
            yield subject.finding(
                "claim-failing",
                (section, name),
                f"`{name}` is claimed, but these cases failed: {', '.join(failed_cases)}",
                "Fix the SDK, or write `supported: false`.",
            )


def stale_claim(subject: Subject) -> Iterator[Finding]:
    """Report dimensions that pass all their cases but are not claimed."""
    for name, dimension in subject.dimensions.by_name.items():
        if dimension.opt_in and subject.supported(name) is None:
            continue
        proof = _proof(subject, name)
        if proof.passed and not proof.failed and not subject.supported(name):
            yield subject.finding(
                "stale-claim",
                (dimension.section, name),
                f"`{name}` is not claimed, but all its cases pass ({', '.join(proof.passed)})",
                f"Write `{name}: {{supported: true}}`, with its `since`.",
            )


def evidence_outdated(subject: Subject) -> Iterator[Finding]:
    """Report evidence that was recorded for a different SDK, release or schema."""
    evidence = subject.evidence
    if evidence is None:
        return
    version = current_version(subject.document.data, subject.build_file)
    schema = subject.text("supervisor_schema_version")
    differences = []
    if evidence.sdk != subject.text("sdk"):
        differences.append(f"it was recorded for the SDK {evidence.sdk}")
    if version and is_older(evidence.sdk_version, version):
        differences.append(f"it was recorded for version {evidence.sdk_version}, but the SDK is at {version}")
    if evidence.supervisor_schema_version != schema:
        differences.append(f"it was recorded with schema {evidence.supervisor_schema_version}")
    for difference in differences:
        yield subject.finding(
            "evidence-outdated", ("sdk",), f"the evidence does not match the manifest: {difference}", _RUN
        )


def _claimed(subject: Subject) -> Iterator[tuple[str, str]]:
    for dimension in subject.dimensions.dimensions:
        if subject.supported(dimension.name):
            yield dimension.section, dimension.name


def _proof(subject: Subject, name: str) -> Proof:
    dimension = subject.dimensions.by_name[name]
    if subject.evidence is None:
        return Proof()
    return subject.evidence.proof(*dimension.names, *dimension.replaces)


PROOF_RULES: tuple[Rule, ...] = (
    claim_without_evidence,
    claim_failing,
    stale_claim,
    evidence_outdated,
)
