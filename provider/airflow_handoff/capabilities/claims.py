"""Combine a manifest, the list of dimensions and the evidence into a status per dimension."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any

from airflow_handoff.capabilities.dimensions import UNKNOWN, Dimension, DimensionList
from airflow_handoff.capabilities.evidence import Evidence, Proof
from airflow_handoff.capabilities.locate import BuildFile, LocatorError, locate_sdk_version
from airflow_handoff.capabilities.versions import is_older, newest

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


def join_claims(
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
    fits = (
        evidence is not None
        and evidence.sdk == data["sdk"]
        and evidence.supervisor_schema_version == schema
        and not (version and is_older(evidence.sdk_version, version))
    )
    entries = {**data["states"], **data["capabilities"]}
    gate_open = entries.get(dimensions.gate.name, {}).get("supported", False)
    claims = []
    for dimension in dimensions.dimensions:
        proof = evidence.proof(*dimension.names, *dimension.replaces) if evidence and fits else NO_PROOF
        claims.append(_claim(dimension, entries.get(dimension.name), proof, gate_open))
    outdated = evidence is not None and not fits
    return Claims(
        data["sdk"],
        data["min_airflow_version"],
        schema,
        tuple(claims),
        dimensions.revision,
        evidence,
        outdated,
    )


def align(sdks: Sequence[Claims], known: DimensionList) -> tuple[tuple[Claims, ...], DimensionList]:
    """
    Give all SDKs the same dimensions, named as in the newest of their formats, and return both.

    An opt-in or unknown dimension is included only if an SDK declares it.
    """
    revision = max((sdk.revision for sdk in sdks), key=known.revisions.index, default=known.revision)
    listed = known.in_format(revision)
    declared = {c.dimension.key: c.dimension for sdk in sdks for c in sdk.claims if c.declared}
    shown = [one for one in listed.dimensions if one.key in declared or not one.opt_in]
    shown += [one for one in declared.values() if one.group == UNKNOWN]
    aligned = []
    for sdk in sdks:
        own = {claim.dimension.key: claim for claim in sdk.claims}
        claims = []
        for one in shown:
            claim = own.get(one.key) or Claim(one, Status.UNDECLARED, declared=False)
            conditional = claim.dimension.conditional if sdk.revision == revision else one.conditional
            claims.append(replace(claim, dimension=replace(one, conditional=conditional)))
        aligned.append(replace(sdk, claims=tuple(claims)))
    groups = {**listed.groups, UNKNOWN: "Unknown to this version of Handoff"}
    return tuple(aligned), replace(listed, dimensions=tuple(shown), groups=groups)


def _claim(dimension: Dimension, entry: Mapping[str, Any] | None, proof: Proof, gate_open: bool) -> Claim:
    if dimension.conditional and not gate_open:
        status = Status.NOT_APPLICABLE
    elif entry is None:
        status = Status.UNDECLARED
    elif not entry["supported"]:
        status = Status.UNSUPPORTED
    elif proof.failed:
        status = Status.FAILING
    else:
        status = Status.PROVEN if proof.passed else Status.UNPROVEN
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


def current_version(data: Any, build_file: BuildFile | None) -> str | None:
    """
    Return the SDK version from the build file, or else the newest one in the manifest, if any.

    :param data: The manifest data, which does not have to be valid.
    """
    try:
        located = locate_sdk_version(build_file.release or build_file.path) if build_file else None
    except LocatorError:
        located = None
    if located is not None:
        return located.value
    found = []
    for section in ("states", "capabilities"):
        entries = data.get(section) if isinstance(data, dict) else None
        for fields in entries.values() if isinstance(entries, dict) else ():
            if isinstance(fields, dict) and isinstance(fields.get("sdk_version"), str):
                found.append(fields["sdk_version"])
    return newest(found)
