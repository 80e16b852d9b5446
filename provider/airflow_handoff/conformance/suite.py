"""Runs the conformance test suite under pytest, with one test for each case."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.report import format_case
from airflow_handoff.conformance.session import run_conformance_suite
from airflow_handoff.conformance.verdict import Report


class ConformanceSuite:
    """A base class for tests. All cases run once, in parallel, when the first result is needed.

    :cvar command: the target program and its arguments. Relative paths start at the working directory.
    :cvar manifest: the capability manifest. Without one, every failing case fails its test.
    :cvar bundle: the bundle, for the cases that inspect it.
    :cvar only: the areas, dimensions or cases to run. Defaults to all.
    :cvar env: additional environment variables for the target.
    :cvar patience: a multiplier for all timeouts, for slow machines.
    """

    command: ClassVar[Sequence[str]] = ()
    manifest: ClassVar[str | Path | None] = None
    bundle: ClassVar[str | Path | None] = None
    only: ClassVar[Sequence[str]] = ()
    env: ClassVar[Mapping[str, str]] = {}
    patience: ClassVar[float] = 1.0
    _cached_report: ClassVar[Report]

    def pytest_generate_tests(self, metafunc: Any) -> None:
        """Generate one test for each case."""
        if "conformance_case" in metafunc.fixturenames:
            metafunc.parametrize("conformance_case", [case.name for case in load_cases()])

    def test_case(self, conformance_case: str) -> None:
        """The result of the case agrees with the manifest."""
        for failure in self._get_report().failures:
            if failure.result.case.name == conformance_case:
                raise AssertionError("\n".join(format_case(failure)))

    def test_every_claim_is_proven(self) -> None:
        """At least one case ran for every claimed capability."""
        unproven = self._get_report().unproven
        if unproven:
            raise AssertionError(f"No case ran for these claimed capabilities: {', '.join(unproven)}")

    def _get_report(self) -> Report:
        suite = type(self)
        if "_cached_report" not in vars(suite):
            suite._cached_report = run_conformance_suite(
                suite.command,
                manifest=Path(suite.manifest) if suite.manifest else None,
                bundle=Path(suite.bundle) if suite.bundle else None,
                only=suite.only,
                env=suite.env,
                timeout_factor=suite.patience,
            )
        return suite._cached_report
