"""Verdicts from case results and claims."""

from __future__ import annotations

import json
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.report import (
    format_case,
    format_failures,
    format_summary,
    render_html,
    render_json,
    render_junit,
)
from airflow_handoff.conformance.runner import CaseResult
from airflow_handoff.conformance.verdict import KnownFailure, Verdict, build_report, read_known_failures
from airflow_handoff.exceptions import ConformanceError

CASES = [case for case in load_cases() if case.proves in ("skipped", "failed")]


def results(**outcomes):
    """Return a result of each case; a keyword gives all cases of a dimension another outcome."""
    return [
        CaseResult(
            case, outcomes.get(case.proves, "passed"), () if outcomes.get(case.proves) is None else ("why",)
        )
        for case in CASES
    ]


def verdicts(report, dimension):
    """Return the verdicts of a dimension's cases."""
    return {one.verdict for one in report.verdicts if one.result.case.proves == dimension}


def test_claimed_and_passing_is_a_pass():
    """The exit code is 0."""
    report = build_report(results(), claims={"skipped": True, "failed": True})
    assert {one.verdict for one in report.verdicts} == {Verdict.PASS}
    assert report.exit_code == 0


def test_an_opt_in_dimension_is_stale_only_if_it_is_declared_unsupported():
    """A manifest that predates the dimension keeps passing."""
    passed = [CaseResult(case, "passed", ()) for case in load_cases() if case.proves == "dag-args"]
    assert build_report(passed, claims={}).exit_code == 0
    assert verdicts(build_report(passed, claims={"dag-args": False}), "dag-args") == {Verdict.STALE}


def test_claimed_and_failing_is_a_failure():
    """A false claim fails the run."""
    report = build_report(results(skipped="failed"), claims={"skipped": True, "failed": True})
    assert verdicts(report, "skipped") == {Verdict.FAIL}
    assert report.exit_code == 1


def test_unclaimed_and_failing_is_allowed():
    """Cases of an unclaimed dimension may fail."""
    report = build_report(results(skipped="failed"), claims={"skipped": False, "failed": True})
    assert verdicts(report, "skipped") == {Verdict.UNCLAIMED}
    assert report.exit_code == 0


def test_unclaimed_and_passing_is_a_stale_claim():
    """A manifest must claim what passes."""
    report = build_report(results(), claims={"skipped": False, "failed": True})
    assert verdicts(report, "skipped") == {Verdict.STALE}
    assert report.exit_code == 1


def test_claimed_and_not_shown_is_unproven():
    """A claim for which no case ran is reported by name."""
    report = build_report(results(skipped="absent"), claims={"skipped": True, "failed": True})
    assert report.unproven == ("skipped",)
    assert report.exit_code == 1
    (reported,) = (line for line in format_summary(report) if "UNPROVEN  `skipped`" in line)
    assert reported.endswith(": why")


def test_unproven_claim_has_a_reason():
    """The reason is a missing bundle, another schema, or a dimension without cases."""
    report = build_report(
        results(skipped="absent"), claims={"skipped": True, "failed": True, "native-dag-authoring": True}
    )
    reported = "\n".join(format_summary(report))
    assert "`native-dag-authoring` is claimed but no case verified it: no case covers it" in reported


def test_claims_are_not_checked_without_manifest():
    """Cases only pass or fail."""
    last = list(format_summary(build_report(results(), schema="2026-06-16")))[-1]
    assert "7 passed. No manifest" in last
    last = list(format_summary(build_report(results(skipped="failed"), schema="2026-06-16")))[-1]
    assert "3 passed, 4 failed. No manifest" in last
    assert "conform" not in last


def test_partial_run_skips_claim_checks():
    """With --only nothing is stale or unproven."""
    report = build_report(
        results(skipped="absent"), claims={"skipped": True, "failed": False}, complete=False
    )
    assert report.unproven == ()
    assert report.exit_code == 0


def test_internal_error_has_own_exit_code():
    """The report includes the traceback."""
    report = build_report(results(skipped="fault"), claims={"skipped": True, "failed": True})
    assert verdicts(report, "skipped") == {Verdict.FAULT}
    assert report.exit_code == 3


def test_a_known_failure_must_fail():
    """An outdated entry fails the run."""
    known = [KnownFailure("states/skipped*", "not yet")]
    report = build_report(
        results(skipped="failed"), claims={"skipped": True, "failed": True}, known_failures=known
    )
    assert verdicts(report, "skipped") == {Verdict.KNOWN}
    report = build_report(results(), claims={"skipped": True, "failed": True}, known_failures=known)
    assert verdicts(report, "skipped") == {Verdict.FAIL}
    assert "remove 'states/skipped*'" in report.failures[0].reasons[0]


def test_a_known_failure_must_name_a_case(tmp_path):
    """A typo in the list is reported with its line number."""
    path = tmp_path / "known_failing.txt"
    path.write_text("# the list\nstates/skipped  # no skip yet\n")
    assert read_known_failures(path, CASES) == (KnownFailure("states/skipped", "no skip yet"),)
    path.write_bytes("states/skipped\N{NO-BREAK SPACE}# no skip yet\r\n".encode("utf-8-sig"))
    assert read_known_failures(path, CASES) == (KnownFailure("states/skipped", "no skip yet"),)
    path.write_bytes(b"# caf\xe9")
    with pytest.raises(OSError, match="byte 5"):
        read_known_failures(path, CASES)
    path.write_text("states/skiped\n")
    with pytest.raises(ConformanceError, match=r"known_failing.txt:1: no case matches 'states/skiped'"):
        read_known_failures(path, CASES)


def test_missing_tasks_are_listed():
    """Each task gets one line, and known failures are unaffected."""
    lacking = [replace(one, lacks_task=one.case.task == "skip") for one in results(skipped="failed")]
    reported = list(format_failures(build_report(lacking)))
    assert reported == ["FAIL  4 cases: the target does not have the task `skip`. Skips itself."]
    known = list(
        format_failures(build_report(lacking, known_failures=[KnownFailure("states/skipped*", "later")]))
    )
    assert len([line for line in known if line.startswith("KNOWN FAILURE  states/skipped")]) == 1
    assert known[-1].startswith("    and 3 more for this reason: states/skipped")


def test_wrong_values_of_different_dimensions_are_separate_failures():
    """The same words do not mean the same cause."""
    failed = [CaseResult(case, "failed", (f"{case.name}: expected 3, got null",)) for case in CASES]
    headings = [line for line in format_failures(build_report(failed)) if line.startswith("FAIL")]
    assert sorted(line.partition("(")[2].partition(",")[0] for line in headings) == ["failed", "skipped"]


def test_the_report_in_four_forms():
    """The text, JSON, JUnit and HTML reports agree."""
    report = build_report(
        results(skipped="failed"),
        claims={"skipped": True, "failed": True},
        sdk="odd <sdk>",
        schema="2026-06-16",
    )
    data = json.loads(render_json(report))
    assert data["tiers"]["SHOULD"]["fail"] == 4
    assert {case["verdict"] for case in data["cases"] if case["proves"] == "skipped"} == {"fail"}
    suite = ElementTree.fromstring(render_junit(report))
    assert (suite.get("tests"), suite.get("failures"), suite.get("errors")) == ("7", "4", "0")
    page = render_html(report)
    assert "odd &lt;sdk&gt;" in page
    assert page.count('<tr class="red">') == 4
    text = "\n".join(line for one in report.failures for line in format_case(one))
    assert "FAIL  states/skipped  (skipped, SHOULD" in text
    assert "handoff conformance explain states/skipped" in text
    assert "does not conform" in "\n".join(format_summary(report))


def test_junit_escapes_control_characters():
    """The report stays readable for any program output."""
    odd = [
        replace(
            one, outcome="failed", problems=("bell \a, none \uffff, half \ud83d, whole \U0001f600, <tab>\t",)
        )
        for one in results()
    ]
    suite = ElementTree.fromstring(render_junit(build_report(odd, sdk="odd\x00")).encode())
    assert suite.get("name") == r"conformance of odd\u0000"
    shown = r"bell \u0007, none \uffff, half \ud83d, whole 😀, <tab>" + "\t"
    assert suite[0][0].get("message") == shown
    assert shown in suite[0][0].text
