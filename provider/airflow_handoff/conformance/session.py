"""Run the conformance suite, compare the results with a manifest, and save the evidence."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path

from airflow_handoff import __version__
from airflow_handoff.capabilities.claims import current_version
from airflow_handoff.capabilities.config import find_config
from airflow_handoff.capabilities.dimensions import TIERS, DimensionList
from airflow_handoff.capabilities.evidence import write_evidence_beside
from airflow_handoff.capabilities.project import read_subject, sources_of
from airflow_handoff.conformance.artifact import described
from airflow_handoff.conformance.case import choose, load_cases
from airflow_handoff.conformance.optional import OptionalFeatures
from airflow_handoff.conformance.runner import CaseResult, Target, make_target, run_cases
from airflow_handoff.conformance.verdict import KNOWN, Known, Report, build_report, read_known
from airflow_handoff.exceptions import BundleError, ConformanceError

#: The schema version to use if no manifest specifies one.
SCHEMA = "2026-06-16"
#: The supervisor name recorded in evidence. It omits the development suffix so that evidence does not go
#: stale with every commit.
SUPERVISOR = f"airflow-provider-handoff {__version__.partition('.dev')[0]}"


@dataclass(frozen=True)
class Claimed:
    """The parts of a capability manifest that the suite needs."""

    sdk: str
    version: str
    schema: str
    claims: Mapping[str, bool]
    dimensions: DimensionList


def read_manifest(path: Path) -> Claimed:
    """
    Read a manifest, using the build files configured in the nearest ``handoff.toml``.

    :raises CapabilitiesError: If the manifest cannot be read.
    """
    (source,) = sources_of((path,), find_config(path.resolve().parent))
    subject = read_subject(source)
    claims = {
        dimension.name: bool(subject.supported(dimension.name))
        for dimension in subject.dimensions.dimensions
        if not dimension.opt_in or subject.supported(dimension.name) is not None
    }
    version = current_version(subject.document.data, source.build_file) or ""
    return Claimed(
        subject.text("sdk") or path.stem,
        version,
        subject.text("supervisor_schema_version") or SCHEMA,
        claims,
        subject.dimensions,
    )


def find_known(manifest: Path | None) -> Path | None:
    """Find the list of known failures next to a manifest or in its ``conformance`` directory."""
    if manifest is None:
        return None
    candidates = (manifest.parent / "conformance" / KNOWN, manifest.parent / KNOWN)
    return next((path for path in candidates if path.is_file()), None)


def conform(
    command: Sequence[str],
    *,
    manifest: Path | None = None,
    only: Iterable[str] = (),
    known: Path | None = None,
    bundle: Path | None = None,
    env: Mapping[str, str] | None = None,
    pass_env: Iterable[str] = (),
    directory: str | None = None,
    schema: str | None = None,
    jobs: int | None = None,
    timeout_factor: float = 1.0,
    done: Callable[[CaseResult], None] = lambda _: None,
) -> Report:
    """
    Run the cases against a target and compare the results with its manifest.

    :param command: The target program and its arguments.
    :param manifest: The path of ``capabilities.yaml``. If omitted, no claims are checked.
    :param only: The areas, dimensions or cases to run. Defaults to all.
    :param known: The list of known failures. Defaults to the one next to the manifest.
    :param bundle: The bundle, for cases that inspect it.
    :param schema: Overrides the schema version in the manifest.
    :param timeout_factor: A multiplier for all timeouts.
    :param done: Called with each result as it becomes available.
    :raises ConformanceError: If a command, file or case selection is invalid.
    :raises CapabilitiesError: If the manifest cannot be read.
    """
    cases = load_cases()
    only = tuple(only)
    chosen = choose(cases, only)
    claimed = read_manifest(manifest) if manifest else None
    if claimed:  # The report and the evidence use the manifest's names.
        chosen = tuple(case.in_format(claimed.dimensions) for case in chosen)
    listed: tuple[Known, ...] = ()
    where = known or find_known(manifest)
    if where is not None:
        if not where.is_file():
            raise ConformanceError(f"{where}: list of known failures not found")
        listed = read_known(where, cases)
    schema_version = schema or (claimed.schema if claimed else SCHEMA)
    target: Target = make_target(
        command, bundle=bundle, env=env, pass_env=pass_env, directory=directory, schema=schema_version
    )
    began = time.monotonic()
    results = run_cases(
        [case.with_timeout_factor(timeout_factor) for case in chosen], target, jobs=jobs, done=done
    )
    named = [choice for choice in only if choice not in TIERS]
    selected_by_name = choose(cases, named) if named else ()
    optional = OptionalFeatures(target, chosen if claimed else selected_by_name, timeout_factor)
    return build_report(
        [optional.excuse(result) for result in results],
        claims=claimed.claims if claimed else None,
        known=listed,
        sdk=claimed.sdk if claimed else "target",
        sdk_version=claimed.version or _packed_version(bundle) if claimed else "",
        schema=schema_version,
        complete=len(chosen) == len(cases),
        seconds=time.monotonic() - began,
    )


def _packed_version(bundle: Path | None) -> str:
    """Return the SDK version from the bundle, for SDKs whose build files do not specify one."""
    try:
        return (bundle and described(bundle)["version"]) or ""
    except BundleError:  # A conformance case reports this error.
        return ""


def write_evidence(report: Report, manifest: Path) -> Path:
    """
    Save the results of a complete run next to the manifest and return the path.

    :raises ConformanceError: If the run was partial or had an internal error.
    """
    if not report.complete or report.exit_code == 3:
        what = (
            "only some cases ran; omit --only" if not report.complete else "the suite had an internal error"
        )
        raise ConformanceError(f"Cannot write evidence: {what}")
    today = datetime.now(timezone.utc).date().isoformat()
    return write_evidence_beside(manifest, report.evidence(SUPERVISOR, today))
