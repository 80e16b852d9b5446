"""Combine a manifest, the list of dimensions and the evidence into a status per dimension."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any

from airflow_handoff.capabilities.dimensions import UNKNOWN, Dimension, DimensionList
from airflow_handoff.capabilities.evidence import Evidence, Proof
from airflow_handoff.capabilities.locate import BuildFile, LocatorError, locate_sdk_version
from airflow_handoff.capabilities.versions import find_newest_version, is_older

NO_PROOF = Proof()


class Status(Enum):
    """The status of a dimension for an SDK."""

    PROVEN = "proven"  # Claimed, and all cases passed for this release and schema.
    FAILING = "failing"  # Claimed, but a case failed.
    UNPROVEN = "unproven"  # Claimed, but not tested for this release and schema.
    UNSUPPORTED = "unsupported"  # Declared as unsupported.
    NOT_APPLICABLE = "not applicable"  # Requires native Dags, which are not supported.
    UNDECLARED = "undeclared"  # Not listed in the manifest.


@dataclass(frozen=True)
class Claim:
    """
    An SDK's support for one dimension.

    :param since: The first Airflow version on which it works.
    :param sdk_version: The SDK release that added it.
    :param note: The author's note, on one line.
    :param proof: The cases that passed and failed.
    :param declared: Whether the manifest lists the dimension.
    """

    dimension: Dimension
    status: Status
    since: str = ""
    sdk_version: str = ""
    note: str = ""
    proof: Proof = NO_PROOF
    declared: bool = True


@dataclass(frozen=True)
class Claims:
    """
    An SDK's support for all dimensions.

    :param sdk: The SDK name.
    :param min_airflow_version: The oldest supported Airflow version.
    :param supervisor_schema_version: The supported schema.
    :param claims: One claim per dimension, in display order.
    :param revision: The revision that introduced the manifest's format.
    :param evidence: The recorded conformance results, if any.
    :param outdated: Whether the evidence is ignored because it is for another SDK, schema or older release.
    """

    sdk: str
    min_airflow_version: str
    supervisor_schema_version: str
    claims: tuple[Claim, ...]
    revision: str
    evidence: Evidence | None = None
    outdated: bool = False

    @property
    def by_name(self) -> dict[str, Claim]:
        """The claims by the names of their dimensions."""
        return {claim.dimension.name: claim for claim in self.claims}


def build_claims(
    data: Mapping[str, Any],
    dimensions: DimensionList,
    evidence: Evidence | None = None,
    version: str | None = None,
) -> Claims:
    """
    Combine a manifest with the known dimensions and the evidence.

    :param data: Manifest data that has passed the structure rules.
    :param version: The current SDK version. If set, evidence for older versions is ignored.
    """
    schema = str(data["supervisor_schema_version"])
    is_evidence_current = (
        evidence is not None
        and evidence.sdk == data["sdk"]
        and evidence.supervisor_schema_version == schema
        and not (version and is_older(evidence.sdk_version, version))
    )
    entries = {**data["states"], **data["capabilities"]}
    supports_native_dags = entries.get(dimensions.gate.name, {}).get("supported", False)
    claims = []
    for dimension in dimensions.dimensions:
        proof = NO_PROOF
        if evidence and is_evidence_current:
            proof = evidence.proof(*dimension.names, *dimension.replaces)
        claims.append(_build_claim(dimension, entries.get(dimension.name), proof, supports_native_dags))
    outdated = evidence is not None and not is_evidence_current
    return Claims(
        data["sdk"],
        data["min_airflow_version"],
        schema,
        tuple(claims),
        dimensions.revision,
        evidence,
        outdated,
    )


def align_claims(
    sdks: Sequence[Claims], all_dimensions: DimensionList
) -> tuple[tuple[Claims, ...], DimensionList]:
    """
    Give all SDKs the same dimensions, named as in the newest of their formats, and return both.

    An opt-in or unknown dimension is included only if an SDK declares it.
    """
    revision = max(
        (sdk.revision for sdk in sdks), key=all_dimensions.revisions.index, default=all_dimensions.revision
    )
    newest_format = all_dimensions.get_format(revision)
    declared_dimensions = {
        claim.dimension.key: claim.dimension for sdk in sdks for claim in sdk.claims if claim.declared
    }
    row_dimensions = [
        dimension
        for dimension in newest_format.dimensions
        if dimension.key in declared_dimensions or not dimension.opt_in
    ]
    row_dimensions += [dimension for dimension in declared_dimensions.values() if dimension.group == UNKNOWN]
    aligned_sdks = []
    for sdk in sdks:
        claims_by_key = {claim.dimension.key: claim for claim in sdk.claims}
        claims = []
        for dimension in row_dimensions:
            claim = claims_by_key.get(dimension.key) or Claim(dimension, Status.UNDECLARED, declared=False)
            conditional = dimension.conditional
            if sdk.revision == revision:
                conditional = claim.dimension.conditional
            claims.append(replace(claim, dimension=replace(dimension, conditional=conditional)))
        aligned_sdks.append(replace(sdk, claims=tuple(claims)))
    groups = {**newest_format.groups, UNKNOWN: "Unknown to this version of Handoff"}
    return tuple(aligned_sdks), replace(newest_format, dimensions=tuple(row_dimensions), groups=groups)


def _build_claim(
    dimension: Dimension, entry: Mapping[str, Any] | None, proof: Proof, supports_native_dags: bool
) -> Claim:
    if dimension.conditional and not supports_native_dags:
        status = Status.NOT_APPLICABLE
    elif entry is None:
        status = Status.UNDECLARED
    elif not entry["supported"]:
        status = Status.UNSUPPORTED
    elif proof.failed:
        status = Status.FAILING
    elif proof.passed:
        status = Status.PROVEN
    else:
        status = Status.UNPROVEN
    fields = entry or {}
    return Claim(
        dimension,
        status,
        since=fields.get("since") or "",
        sdk_version=fields.get("sdk_version") or "",
        note=" ".join((fields.get("note") or "").split()),
        proof=proof,
        declared=entry is not None,
    )


def find_current_version(data: object, build_file: BuildFile | None) -> str | None:
    """
    Return the SDK version from the build file, or else the newest one in the manifest, if any.

    :param data: The manifest data, which does not have to be valid.
    """
    if build_file:
        with contextlib.suppress(LocatorError):
            build_value = locate_sdk_version(build_file.release or build_file.path)
            if build_value is not None:
                return build_value.value
    if not isinstance(data, dict):
        return None
    versions = []
    for section in ("states", "capabilities"):
        entries = data.get(section)
        if not isinstance(entries, dict):
            continue
        for fields in entries.values():
            if isinstance(fields, dict) and isinstance(fields.get("sdk_version"), str):
                versions.append(fields["sdk_version"])
    return find_newest_version(versions)
