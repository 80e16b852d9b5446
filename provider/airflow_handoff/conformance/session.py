"""Run the conformance suite, compare the results with a manifest, and save the evidence."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from airflow_handoff import __version__
from airflow_handoff.capabilities.claims import find_current_version
from airflow_handoff.capabilities.config import find_config
from airflow_handoff.capabilities.dimensions import TIERS, DimensionList
from airflow_handoff.capabilities.evidence import write_evidence_beside
from airflow_handoff.capabilities.project import read_subject, select_sdk_sources
from airflow_handoff.conformance.artifact import read_bundle_summary
from airflow_handoff.conformance.case import load_cases, select_cases
from airflow_handoff.conformance.optional import OptionalFeatures
from airflow_handoff.conformance.runner import CaseResult, make_target, run_cases
from airflow_handoff.conformance.verdict import (
    KNOWN_FAILURES_FILE,
    KnownFailure,
    Report,
    build_report,
    read_known_failures,
)
from airflow_handoff.exceptions import BundleError, ConformanceError

#: The schema version to use if no manifest specifies one.
DEFAULT_SCHEMA = "2026-06-16"
#: The supervisor name recorded in evidence. It omits the development suffix so that evidence does not go
#: stale with every commit.
SUPERVISOR_NAME = f"airflow-provider-handoff {__version__.partition('.dev')[0]}"


@dataclass(frozen=True)
class ManifestSummary:
    """The parts of a capability manifest that the suite needs."""

    sdk: str
    version: str
    schema: str
    claims: Mapping[str, bool]
    dimensions: DimensionList


def read_manifest(path: Path) -> ManifestSummary:
    """
    Read a manifest, using the build files configured in the nearest ``handoff.toml``.

    :raises CapabilitiesError: If the manifest cannot be read.
    """
    (source,) = select_sdk_sources((path,), find_config(path.resolve().parent))
    subject = read_subject(source)
    claims = {
        dimension.name: bool(subject.is_supported(dimension.name))
        for dimension in subject.dimensions.dimensions
        if not dimension.opt_in or subject.is_supported(dimension.name) is not None
    }
    version = find_current_version(subject.document.data, source.build_file) or ""
    return ManifestSummary(
        subject.get_string("sdk") or path.stem,
        version,
        subject.get_string("supervisor_schema_version") or DEFAULT_SCHEMA,
        claims,
        subject.dimensions,
    )


def find_known_failures_file(manifest: Path | None) -> Path | None:
    """Find the list of known failures next to a manifest or in its ``conformance`` directory."""
    if manifest is None:
        return None
    candidates = (
        manifest.parent / "conformance" / KNOWN_FAILURES_FILE,
        manifest.parent / KNOWN_FAILURES_FILE,
    )
    return next((path for path in candidates if path.is_file()), None)


def run_conformance_suite(
    command: Sequence[str],
    *,
    manifest: Path | None = None,
    only: Iterable[str] = (),
    known_failures_file: Path | None = None,
    bundle: Path | None = None,
    env: Mapping[str, str] | None = None,
    pass_env: Iterable[str] = (),
    schema: str | None = None,
    jobs: int | None = None,
    timeout_factor: float = 1.0,
    on_result: Callable[[CaseResult], None] = lambda _: None,
) -> Report:
    """
    Run the cases against a target and compare the results with its manifest.

    :param command: The target program and its arguments.
    :param manifest: The path of ``capabilities.yaml``. If omitted, no claims are checked.
    :param only: The areas, dimensions or cases to run. Defaults to all.
    :param known_failures_file: The list of known failures. Defaults to the one next to the manifest.
    :param bundle: The bundle, for cases that inspect it.
    :param schema: Overrides the schema version in the manifest.
    :param timeout_factor: A multiplier for all timeouts.
    :param on_result: Called with each result as it becomes available.
    :raises ConformanceError: If a command, file or case selection is invalid.
    :raises CapabilitiesError: If the manifest cannot be read.
    """
    cases = load_cases()
    only = tuple(only)
    selected_cases = select_cases(cases, only)
    summary = read_manifest(manifest) if manifest else None
    if summary:  # The report and the evidence use the manifest's names.
        selected_cases = tuple(case.convert_to_format(summary.dimensions) for case in selected_cases)
    known_failures: tuple[KnownFailure, ...] = ()
    known_failures_path = known_failures_file or find_known_failures_file(manifest)
    if known_failures_path is not None:
        if not known_failures_path.is_file():
            raise ConformanceError(f"{known_failures_path}: list of known failures not found")
        known_failures = read_known_failures(known_failures_path, cases)
    default_schema = summary.schema if summary else DEFAULT_SCHEMA
    schema_version = schema or default_schema
    target = make_target(command, bundle=bundle, env=env, pass_env=pass_env, schema=schema_version)
    started_at = time.monotonic()
    results = run_cases(
        [case.scale_timeouts(timeout_factor) for case in selected_cases],
        target,
        jobs=jobs,
        on_result=on_result,
    )
    if summary:
        required_cases = selected_cases
        claims = summary.claims
        sdk = summary.sdk
        sdk_version = summary.version or _read_bundled_sdk_version(bundle)
    else:
        name_selectors = [selector for selector in only if selector not in TIERS]
        required_cases = select_cases(cases, name_selectors) if name_selectors else ()
        claims = None
        sdk = "target"
        sdk_version = ""
    optional_features = OptionalFeatures(target, required_cases, timeout_factor)
    return build_report(
        [optional_features.excuse_optional_failure(result) for result in results],
        claims=claims,
        known_failures=known_failures,
        sdk=sdk,
        sdk_version=sdk_version,
        schema=schema_version,
        complete=len(selected_cases) == len(cases),
        seconds=time.monotonic() - started_at,
    )


def _read_bundled_sdk_version(bundle: Path | None) -> str:
    """Return the SDK version from the bundle, for SDKs whose build files do not specify one."""
    if bundle is None:
        return ""
    try:
        return read_bundle_summary(bundle)["version"] or ""
    except BundleError:  # A conformance case reports this error.
        return ""


def write_evidence(report: Report, manifest: Path) -> Path:
    """
    Save the results of a complete run next to the manifest and return the path.

    :raises ConformanceError: If the run was partial or had an internal error.
    """
    if not report.complete:
        raise ConformanceError("Cannot write evidence: only some cases ran; omit --only")
    if report.exit_code == 3:
        raise ConformanceError("Cannot write evidence: the suite had an internal error")
    today = datetime.now(UTC).date().isoformat()
    return write_evidence_beside(manifest, report.build_evidence(SUPERVISOR_NAME, today))
