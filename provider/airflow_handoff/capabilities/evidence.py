"""
Read and write ``capabilities.evidence.json``, the conformance results stored next to a manifest.

The file is generated and must not be edited. Readers accept ``format: 1`` and ignore unknown keys, and the
number is incremented if the meaning of a key changes. The date is updated only when the results change, so
identical runs produce identical files.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from airflow_handoff.capabilities.document import parse_json, read_bytes
from airflow_handoff.exceptions import CapabilitiesError

FORMAT = 1


@dataclass(frozen=True)
class Proof:
    """The cases that exercised one dimension.

    :param passed: names of the cases that passed, sorted.
    :param failed: names of the cases that failed, sorted.
    """

    passed: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()


@dataclass(frozen=True)
class Evidence:
    """
    The results of one conformance run for an SDK.

    :param sdk: The ``sdk`` value of the manifest.
    :param sdk_version: The SDK version that was tested.
    :param supervisor_schema_version: The schema that was used.
    :param supervisor: The supervisor, such as ``airflow-provider-handoff 0.2.0`` or ``airflow 3.3.2``.
    :param dimensions: The results for each tested dimension, whether or not it is claimed.
    :param date: The ISO 8601 date of the run, or an empty string.
    :param has_probe: Whether the target had the optional task ``probe``. Older evidence does not say.
    """

    sdk: str
    sdk_version: str
    supervisor_schema_version: str
    supervisor: str
    dimensions: Mapping[str, Proof]
    date: str = ""
    has_probe: bool | None = None

    def proof(self, *names: str) -> Proof:
        """Return the combined results that are recorded under any of the names."""
        proofs = [self.dimensions[name] for name in dict.fromkeys(names) if name in self.dimensions]
        passed = sorted(case for proof in proofs for case in proof.passed)
        failed = sorted(case for proof in proofs for case in proof.failed)
        return Proof(tuple(passed), tuple(failed))


def evidence_path(manifest: Path) -> Path:
    """Return the path of ``<stem>.evidence.json`` next to a manifest."""
    return manifest.with_name(f"{manifest.stem}.evidence.json")


def manifest_of(evidence: Path) -> Path | None:
    """Return the manifest that an ``.evidence.json`` file belongs to, if it exists."""
    stem = evidence.name.removesuffix(".evidence.json")
    candidates = (evidence.with_name(f"{stem}{suffix}") for suffix in (".yaml", ".yml", ".json"))
    return next((path for path in candidates if path.is_file()), None)


def read_evidence_beside(manifest: Path) -> Evidence | None:
    """
    Return the evidence for a manifest, or ``None`` if there is no evidence file.

    :raises CapabilitiesError: If the file is invalid.
    """
    path = evidence_path(manifest)
    if not path.is_file():
        return None
    return parse_evidence(read_bytes(path), str(path))


def parse_evidence(text: str | bytes, path: str) -> Evidence:
    """
    Parse the content of an evidence file.

    :param path: The file name to use in errors.
    :raises CapabilitiesError: If the content is invalid or has an unsupported format version.
    """
    data = parse_json(text, path)
    if not isinstance(data, dict) or data.get("format") != FORMAT:
        raise CapabilitiesError(
            path, f'expected `"format": {FORMAT}`; upgrade Handoff from its repository or run the cases again'
        )
    try:
        return Evidence(
            sdk=_require_string(data, "sdk"),
            sdk_version=_require_string(data, "sdk_version"),
            supervisor_schema_version=_require_string(data, "supervisor_schema_version"),
            supervisor=_require_string(data, "supervisor"),
            dimensions={str(name): _parse_proof(proof) for name, proof in data["dimensions"].items()},
            date=str(data.get("date", "")),
            has_probe=data["probe"] if isinstance(data.get("probe"), bool) else None,
        )
    except (KeyError, TypeError, AttributeError) as error:
        raise CapabilitiesError(
            path, f"invalid evidence file: {error} is missing or wrong; run the cases again"
        ) from None


def evidence_text(evidence: Evidence) -> str:
    """Serialize evidence in a deterministic order."""
    dimensions = {
        name: {"passed": sorted(proof.passed), "failed": sorted(proof.failed)}
        for name, proof in sorted(evidence.dimensions.items())
    }
    data: dict[str, object] = {
        "format": FORMAT,
        "sdk": evidence.sdk,
        "sdk_version": evidence.sdk_version,
        "supervisor_schema_version": evidence.supervisor_schema_version,
        "supervisor": evidence.supervisor,
    }
    if evidence.date:
        data["date"] = evidence.date
    if evidence.has_probe is not None:
        data["probe"] = evidence.has_probe
    data["dimensions"] = dimensions
    return json.dumps(data, indent=2, ensure_ascii=False) + "\n"


def write_evidence_beside(manifest: Path, evidence: Evidence) -> Path:
    """Write the evidence for a manifest and return its path. Unchanged results keep their date."""
    path = evidence_path(manifest)
    try:
        previous_evidence = read_evidence_beside(manifest)
    except CapabilitiesError:
        previous_evidence = None
    if previous_evidence is not None and replace(previous_evidence, date=evidence.date) == evidence:
        evidence = previous_evidence
    path.write_text(evidence_text(evidence), encoding="utf-8")
    return path


def _require_string(data: Mapping[str, Any], key: str) -> str:
    if not isinstance(data[key], str):
        raise TypeError(f"`{key}`")
    return str(data[key])


def _parse_proof(data: Mapping[str, Any]) -> Proof:
    case_names = {key: data.get(key, []) for key in ("passed", "failed")}
    for key, names in case_names.items():
        if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
            raise TypeError(f"`{key}`")
    return Proof(passed=tuple(sorted(case_names["passed"])), failed=tuple(sorted(case_names["failed"])))
