"""Rules that compare claims with conformance evidence. ``--without-evidence`` skips them."""

from __future__ import annotations

from collections.abc import Iterator

from airflow_handoff.capabilities.checks.finding import ManifestContext, ManifestFinding, Rule
from airflow_handoff.capabilities.claims import find_current_version
from airflow_handoff.capabilities.evidence import Proof
from airflow_handoff.capabilities.versions import is_older

_RECORD_EVIDENCE_ADVICE = (
    "Run `handoff conformance run --manifest FILE --bundle BUNDLE --write-evidence -- TARGET` and commit "
    "the evidence file."
)


def find_claims_without_evidence(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report claimed dimensions that no case has tested."""
    for section, name in _iter_claimed_dimensions(subject):
        if not _get_proof(subject, name).passed and not _get_proof(subject, name).failed:
            yield subject.build_finding(
                "claim-without-evidence",
                (section, name),
                f"`{name}` is claimed, but no case proves it",
                _RECORD_EVIDENCE_ADVICE,
            )


def find_failing_claims(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report claimed dimensions with failing cases."""
    for section, name in _iter_claimed_dimensions(subject):
        failed_cases = _get_proof(subject, name).failed
        if failed_cases:
            yield subject.build_finding(
                "claim-failing",
                (section, name),
                f"`{name}` is claimed, but these cases failed: {', '.join(failed_cases)}",
                "Fix the SDK, or write `supported: false`.",
            )


def find_stale_claims(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report dimensions that pass all their cases but are not claimed."""
    for name, dimension in subject.dimensions.by_name.items():
        if dimension.opt_in and subject.is_supported(name) is None:
            continue
        proof = _get_proof(subject, name)
        if proof.passed and not proof.failed and not subject.is_supported(name):
            yield subject.build_finding(
                "stale-claim",
                (dimension.section, name),
                f"`{name}` is not claimed, but all its cases pass ({', '.join(proof.passed)})",
                f"Write `{name}: {{supported: true}}`, with its `since`.",
            )


def find_outdated_evidence(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report evidence that was recorded for a different SDK, release or schema."""
    evidence = subject.evidence
    if evidence is None:
        return
    version = find_current_version(subject.document.data, subject.build_file)
    schema = subject.get_string("supervisor_schema_version")
    differences = []
    if evidence.sdk != subject.get_string("sdk"):
        differences.append(f"it was recorded for the SDK {evidence.sdk}")
    if version and is_older(evidence.sdk_version, version):
        differences.append(f"it was recorded for version {evidence.sdk_version}, but the SDK is at {version}")
    if evidence.supervisor_schema_version != schema:
        differences.append(f"it was recorded with schema {evidence.supervisor_schema_version}")
    for difference in differences:
        yield subject.build_finding(
            "evidence-outdated",
            ("sdk",),
            f"the evidence does not match the manifest: {difference}",
            _RECORD_EVIDENCE_ADVICE,
        )


def _iter_claimed_dimensions(subject: ManifestContext) -> Iterator[tuple[str, str]]:
    for dimension in subject.dimensions.dimensions:
        if subject.is_supported(dimension.name):
            yield dimension.section, dimension.name


def _get_proof(subject: ManifestContext, name: str) -> Proof:
    dimension = subject.dimensions.by_name[name]
    if subject.evidence is None:
        return Proof()
    return subject.evidence.proof(*dimension.names, *dimension.replaces)


PROOF_RULES: tuple[Rule, ...] = (
    find_claims_without_evidence,
    find_failing_claims,
    find_stale_claims,
    find_outdated_evidence,
)
