"""Compares the results of the cases with the capabilities that an SDK claims."""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from pathlib import Path

from airflow_handoff._utils.textfile import read_user_text
from airflow_handoff.capabilities.dimensions import TIERS, load_known_dimensions
from airflow_handoff.capabilities.evidence import Evidence, Proof
from airflow_handoff.conformance.case import Case
from airflow_handoff.conformance.probe import PROBE_TASK
from airflow_handoff.conformance.runner import CaseResult
from airflow_handoff.exceptions import ConformanceError

#: The file that lists known failures, in the directory of the target or the manifest.
KNOWN_FAILURES_FILE = "known_failing.txt"


class Verdict(Enum):
    """The verdict on one case. The values appear in JSON reports."""

    PASS = "pass"  # noqa: S105  -- no password
    FAIL = "fail"
    STALE = "stale claim"
    UNPROVEN = "unproven"
    FAULT = "fault of the kit"
    KNOWN = "known failure"
    UNCLAIMED = "not claimed"
    NOT_APPLICABLE = "not applicable"


FAILING_VERDICTS = frozenset({Verdict.FAIL, Verdict.STALE, Verdict.UNPROVEN, Verdict.FAULT})


@dataclass(frozen=True)
class KnownFailure:
    """An entry in the list of known failures.

    :param pattern: the name of a case, in which ``*`` is a wildcard.
    :param reason: the comment after ``#``.
    """

    pattern: str
    reason: str = ""

    def matches_case(self, name: str) -> bool:
        """Return whether the pattern matches a case."""
        return fnmatch.fnmatchcase(name, self.pattern)


def read_known_failures(path: Path, cases: Sequence[Case]) -> tuple[KnownFailure, ...]:
    """Read a list of known failures: one case or pattern per line, with the reason after ``#``.

    :raises ConformanceError: if a line matches no case.
    """
    known_failures = []
    for line_number, line in enumerate(read_user_text(path).splitlines(), 1):
        pattern, _, reason = line.partition("#")
        if not pattern.strip():
            continue
        failure = KnownFailure(pattern.strip(), reason.strip())
        if not any(failure.matches_case(case.name) for case in cases):
            raise ConformanceError(
                f"{path}:{line_number}: no case matches {failure.pattern!r}; remove the line"
            )
        known_failures.append(failure)
    return tuple(known_failures)


@dataclass(frozen=True)
class CaseVerdict:
    """One case's verdict, with its reasons."""

    result: CaseResult
    verdict: Verdict
    reasons: tuple[str, ...] = ()


@dataclass(frozen=True)
class Report:
    """The verdicts of one run.

    :param sdk: the SDK's name from the manifest, or ``target`` without a manifest.
    :param sdk_version: the version that was tested.
    :param claims: whether each dimension is claimed, or ``None`` without a manifest.
    :param complete: whether all cases ran, which is required to detect unproven claims.
    :param seconds: the duration of the run.
    """

    sdk: str
    sdk_version: str
    schema: str
    claims: Mapping[str, bool] | None
    verdicts: tuple[CaseVerdict, ...]
    complete: bool
    seconds: float

    @property
    def unproven(self) -> tuple[str, ...]:
        """The claimed dimensions for which no case ran."""
        if not self.complete or self.claims is None:
            return ()
        return tuple(
            name for name, is_claimed in self.claims.items() if is_claimed and name not in self.dimensions
        )

    def explain_unproven(self, name: str) -> str:
        """Explain why no case ran for a claimed dimension."""
        reasons: set[str] = set()
        for case_verdict in self.verdicts:
            if case_verdict.result.case.proves == name:
                reasons.update(case_verdict.reasons)
        return "; ".join(sorted(reasons)) or "no case covers it, so leave it unclaimed in this manifest"

    @property
    def failures(self) -> tuple[CaseVerdict, ...]:
        """The verdicts that fail the run."""
        return tuple(
            case_verdict for case_verdict in self.verdicts if case_verdict.verdict in FAILING_VERDICTS
        )

    @property
    def exit_code(self) -> int:
        """0 for success, 1 if the target or its manifest is wrong, 3 for an error in the suite itself."""
        if any(case_verdict.verdict is Verdict.FAULT for case_verdict in self.verdicts):
            return 3
        return 1 if self.failures or self.unproven else 0

    @cached_property
    def tiers(self) -> dict[str, dict[str, int]]:
        """The number of cases by tier and verdict."""
        table = {tier: dict.fromkeys((verdict.value for verdict in Verdict), 0) for tier in TIERS}
        for case_verdict in self.verdicts:
            table[case_verdict.result.case.tier][case_verdict.verdict.value] += 1
        return table

    @cached_property
    def dimensions(self) -> dict[str, Proof]:
        """The cases that passed and failed, by dimension."""
        return collect_proofs(case_verdict.result for case_verdict in self.verdicts)

    def build_evidence(self, supervisor: str, date: str) -> Evidence:
        """Return the evidence that is stored next to the manifest.

        :param supervisor: the name and version of the supervisor.
        :param date: the date in ISO 8601 format.
        """
        results = [case_verdict.result for case_verdict in self.verdicts]
        has_probe = any(
            result.case.task == PROBE_TASK and result.outcome in ("passed", "failed") for result in results
        )
        return Evidence(self.sdk, self.sdk_version, self.schema, supervisor, self.dimensions, date, has_probe)


def collect_proofs(results: Iterable[CaseResult]) -> dict[str, Proof]:
    """Return the cases that passed and failed, by dimension."""
    case_names: dict[str, tuple[list[str], list[str]]] = {}
    for result in results:
        if result.outcome in ("passed", "failed"):
            passed, failed = case_names.setdefault(result.case.proves, ([], []))
            if result.outcome == "passed":
                passed.append(result.case.name)
            else:
                failed.append(result.case.name)
    return {
        name: Proof(tuple(sorted(passed)), tuple(sorted(failed)))
        for name, (passed, failed) in case_names.items()
    }


def build_report(
    results: Sequence[CaseResult],
    *,
    claims: Mapping[str, bool] | None = None,
    known_failures: Sequence[KnownFailure] = (),
    sdk: str = "target",
    sdk_version: str = "",
    schema: str = "",
    complete: bool = True,
    seconds: float = 0.0,
) -> Report:
    """Compare the results with the claims.

    :param claims: whether each dimension is claimed. Without it, cases only pass or fail.
    :param known_failures: the known failures, each of which must still fail.
    :param complete: whether all cases ran.
    """
    stale_claims: frozenset[str] = frozenset()
    if complete and claims is not None:
        stale_claims = _find_stale_claims(results, claims)
    verdicts = tuple(_evaluate_case(result, claims, known_failures, stale_claims) for result in results)
    return Report(sdk, sdk_version, schema, claims, verdicts, complete, seconds)


def _find_stale_claims(results: Sequence[CaseResult], claims: Mapping[str, bool]) -> frozenset[str]:
    """Return what passes but is not claimed. A manifest does not have to mention opt-in dimensions."""
    proofs_by_dimension = collect_proofs(results)
    dimensions = load_known_dimensions().by_any_name
    passing_dimensions = {
        result.case.proves for result in results if result.outcome == "passed" and not result.case.negative
    }
    return frozenset(
        name
        for name, proof in proofs_by_dimension.items()
        if name in passing_dimensions and not proof.failed and not claims.get(name, dimensions[name].opt_in)
    )


def _evaluate_case(
    result: CaseResult,
    claims: Mapping[str, bool] | None,
    known_failures: Sequence[KnownFailure],
    stale_claims: frozenset[str],
) -> CaseVerdict:
    known_failure = next(
        (failure for failure in known_failures if failure.matches_case(result.case.name)), None
    )
    name = result.case.proves
    if result.outcome == "fault":
        return CaseVerdict(result, Verdict.FAULT, result.problems)
    if result.outcome in ("absent", "out of schema"):
        return CaseVerdict(result, Verdict.NOT_APPLICABLE, result.problems)
    if known_failure is not None:
        if result.outcome == "failed":
            return CaseVerdict(result, Verdict.KNOWN, (known_failure.reason or "listed", *result.problems))
        return CaseVerdict(
            result, Verdict.FAIL, (f"this known failure now passes: remove {known_failure.pattern!r}",)
        )
    if result.outcome == "failed":
        if claims is None or claims.get(name, False):
            return CaseVerdict(result, Verdict.FAIL, result.problems)
        return CaseVerdict(result, Verdict.UNCLAIMED, result.problems)
    if name in stale_claims:
        dimension = load_known_dimensions().by_any_name[name]
        reason = (
            f"`{name}` is not claimed, but all its cases pass: set `supported: true` in {dimension.section}"
        )
        return CaseVerdict(result, Verdict.STALE, (reason,))
    return CaseVerdict(result, Verdict.PASS)
