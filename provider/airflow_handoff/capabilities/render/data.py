"""Render capabilities as JSON."""

from __future__ import annotations

import json

from airflow_handoff.capabilities.claims import Claim, Claims


def render_json(sdks: tuple[Claims, ...]) -> str:
    """Return the capabilities of the SDKs as JSON."""
    document = {
        "generated_by": "handoff capabilities matrix",
        "format": 1,
        "sdks": [_dump_sdk(claims) for claims in sdks],
    }
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _dump_evidence(claims: Claims) -> dict[str, object] | None:
    if claims.evidence is None:
        return None
    return {
        "outdated": claims.outdated,
        "sdk_version": claims.evidence.sdk_version,
        "supervisor_schema_version": claims.evidence.supervisor_schema_version,
        "supervisor": claims.evidence.supervisor,
    }


def _dump_sdk(claims: Claims) -> dict[str, object]:
    return {
        "sdk": claims.sdk,
        "min_airflow_version": claims.min_airflow_version,
        "supervisor_schema_version": claims.supervisor_schema_version,
        "evidence": _dump_evidence(claims),
        "dimensions": {claim.dimension.name: _dump_claim(claim) for claim in claims.claims},
    }


def _dump_claim(claim: Claim) -> dict[str, object]:
    return {
        "group": claim.dimension.group,
        "tier": claim.dimension.tier,
        "conditional": claim.dimension.conditional,
        "status": claim.status.value,
        "since": claim.since or None,
        "sdk_version": claim.sdk_version or None,
        "note": claim.note,
        "passed": list(claim.proof.passed),
        "failed": list(claim.proof.failed),
    }
