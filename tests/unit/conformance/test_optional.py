"""Optional features do not fail an SDK that lacks them, unless the user expects them."""

from __future__ import annotations

import sys

import pytest
from tests.unit.conformance.miniatures import REFERENCE, manifest_line, write

from airflow_handoff.capabilities.evidence import evidence_text, parse_evidence
from airflow_handoff.conformance import probe, session
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.report import format_summary

NO_SKIP = ('    "skip": end("TaskState", state="skipped"),\n', "")
NO_NUMBER = ('    "return_number": lambda: 5,\n', "")
NEVER_REMOVED = ('End("TaskState", state="removed")', 'End("TaskState", state="failed")')
WRONG_DAGS = (
    "details = read()[1]\n",
    'details = read()[1]\nrequest("DagFileParsingResult", fileloc="x", serialized_dags=[{"data": {}}])\n',
)


@pytest.fixture
def conform(tmp_path, monkeypatch):
    """Return a function that runs one case against a variant of the reference target."""

    def run(name, change=("", ""), *, bundled=False, **options):
        monkeypatch.setattr(session, "load_cases", lambda: [c for c in load_cases() if c.name == name])
        text = REFERENCE.read_text(encoding="utf-8")
        assert change[0] in text
        text = text.replace(*change)
        target = write(tmp_path, manifest_line(text), text)
        bundle = target if bundled else None
        command = [sys.executable, str(target)]
        return session.run_conformance_suite(
            command, schema="2026-10-30", bundle=bundle, timeout_factor=6, **options
        )

    return run


def verdict(report):
    """Return the verdict of the only case."""
    (only,) = report.verdicts
    return only.verdict.value


@pytest.mark.parametrize("name", ["dags/declares-params", "dags/reads-a-param"])
def test_must_does_not_require_native_dags(conform, name):
    """The summary says why the case did not apply."""
    report = conform(name, only=["MUST"])
    assert (report.exit_code, verdict(report)) == (0, "not applicable")
    assert "native Dags are optional" in "\n".join(format_summary(report))


def test_wrong_native_dags_still_fail(conform):
    """A target that defines Dags must define them correctly."""
    assert verdict(conform("dags/declares-params", WRONG_DAGS, only=["MUST"])) == "fail"


def test_a_feature_that_is_selected_by_name_is_expected(conform):
    """Otherwise, an author who works on it would see no failure."""
    assert verdict(conform("dags/declares-params", only=["dags"])) == "fail"
    assert verdict(conform("states/skipped", NO_SKIP, only=["skipped"])) == "fail"


def test_a_claimed_feature_is_expected(conform, tmp_path):
    """The manifest decides, not the target."""
    manifest = tmp_path / "capabilities.yaml"
    manifest.write_text("sdk: x\nstates: {skipped: {supported: true}}\n")
    assert verdict(conform("states/skipped", NO_SKIP, manifest=manifest)) == "fail"


def test_only_optional_tasks_can_be_missing(conform):
    """A missing MUST task fails."""
    assert verdict(conform("states/skipped", NO_SKIP)) == "not applicable"
    assert verdict(conform("xcom/own-place", NO_NUMBER)) == "fail"


def test_the_bundle_shows_that_an_optional_task_is_missing(conform):
    """The state `removed` is optional too, so the suite cannot rely on it."""
    assert verdict(conform("values/date", NEVER_REMOVED, bundled=True)) == "not applicable"


NO_PROBE = ('    "probe": probe,\n', "")
#: The target fails every task that it does not know.
NO_PROBE_AND_NEVER_REMOVED = (
    "report(run())",
    'report(End("TaskState", state="failed") if ti["task_id"] == "probe" else run())',
)
NO_DATES = ('    "run_dates": read_run_dates,\n', "")


@pytest.mark.parametrize(
    ("change", "expected_verdict", "has_probe"),
    [
        (("", ""), "pass", True),
        (NO_PROBE, "not applicable", False),
        (NO_PROBE_AND_NEVER_REMOVED, "not applicable", False),
        (NO_DATES, "not applicable", False),
    ],
)
def test_probe_is_optional(conform, change, expected_verdict, has_probe):
    """Even a MUST case that is selected by name needs the task and its instruction."""
    report = conform("probe/dates", change, only=["probe/dates"])
    assert (verdict(report), report.exit_code) == (expected_verdict, 0)
    text = evidence_text(report.build_evidence("suite", "2026-12-31"))
    assert parse_evidence(text, "evidence.json").has_probe is has_probe


def test_every_instruction_has_a_case():
    """Conversely, the cases use only instructions that the task's description defines."""
    cases = [case for case in load_cases() if case.task == probe.PROBE_TASK]
    used = {case.has.xcoms[probe.INSTRUCTION_TASK]["return_value"]["do"] for case in cases}
    assert used == set(probe.INSTRUCTIONS)
