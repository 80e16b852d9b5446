"""Validation rules for capability manifests. All rules run, so all errors are reported together."""

from __future__ import annotations

from airflow_handoff.capabilities.checks.finding import ManifestContext, ManifestFinding
from airflow_handoff.capabilities.checks.proof import PROOF_RULES
from airflow_handoff.capabilities.checks.schema import SCHEMA_RULES
from airflow_handoff.capabilities.checks.shape import SHAPE_RULES
from airflow_handoff.capabilities.checks.tiers import TIER_RULES

RULES = (*SHAPE_RULES, *TIER_RULES, *SCHEMA_RULES)


def check_manifest(
    subject: ManifestContext, *, require_evidence: bool = False
) -> tuple[ManifestFinding, ...]:
    """
    Run every rule and return the findings in file order.

    :param subject: The manifest and its context.
    :param require_evidence: Also require passing evidence for each claim, for this SDK version and schema.
    """
    rules = (*RULES, *PROOF_RULES) if require_evidence else RULES
    findings = {finding for run_rule in rules for finding in run_rule(subject)}
    return tuple(sorted(findings))


__all__ = ["RULES", "ManifestContext", "ManifestFinding", "check_manifest"]
