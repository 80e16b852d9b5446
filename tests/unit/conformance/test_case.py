"""Loading, selection and coverage of the conformance cases."""

from __future__ import annotations

import fnmatch
import re
from collections import Counter
from pathlib import Path

import pytest

from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.conformance.case import load_cases, parse_case, select_cases
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.exceptions import ConformanceError

AREAS = {
    "arguments", "assets", "bundle", "cancellation", "concurrency", "connections", "dags", "deadline",
    "errors", "framing", "handshake", "large", "logging", "messages", "probe", "resume", "retries", "states",
    "stores", "values", "variables", "xcom",
}  # fmt: skip
SOUND = {"why": "because it matters", "spec": "wire.md", "proves": "success", "task": "succeed"}


def test_every_area_has_cases_and_there_are_enough():
    """All areas, and more than 120 cases."""
    cases = load_cases()
    assert {case.area for case in cases} == AREAS
    assert len(cases) >= 120


def test_dimension_coverage():
    """Runtime dimensions have three cases, including a negative one. Native ones have at least one."""
    cases = load_cases()
    proven = Counter(case.proves for case in cases)
    negative = Counter(case.proves for case in cases if case.negative)
    shown = [
        d.name
        for d in load_known_dimensions().dimensions
        if d.group in ("states", "runtime") and not d.opt_in
    ]
    assert {name: proven[name] for name in shown if proven[name] < 3} == {}
    assert [name for name in shown if not negative[name]] == []
    native = {d.name for d in load_known_dimensions().dimensions if d.group == "native"}
    assert {*shown, *native} ^ set(proven) == {
        "task-test",
        "dag-result.dag-definition",
        "setup-teardown",
        "timetable",
        *("object-store", "trigger-dag-run", "dag-callbacks", "edge-labels", "task-loops"),
        *("asset-definition", "task-callbacks.dag-definition"),
    }


def test_each_request_that_a_case_expects_is_also_refused():
    """Otherwise an SDK could ignore the error."""
    cases = load_cases()
    expectations = [message for case in cases for message in (*case.expect.messages, case.expect.end)]
    expected = {
        message["type"]
        for message in expectations
        if isinstance(message, dict) and isinstance(message.get("type"), str)
    }
    refused = {fault.on for case in cases for fault in case.misbehave if fault.do == "error"}
    assert expected - refused == {"DagFileParsingResult"}  # No task is running.


def test_target_tasks_match_cases():
    """Every task that a case uses is described, and every described task is used."""
    used = {case.task for case in load_cases() if case.task and "dag_id" not in case.start} - {"no_such_task"}
    assert used == set(TASKS)


def test_a_case_takes_its_tier_from_its_dimension():
    """A case can override the tier."""
    assert parse_case("a/b", SOUND).tier == "MUST"
    assert parse_case("a/b", {**SOUND, "tier": "MAY"}).tier == "MAY"


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"proves": "flying"}, "unknown dimension"),
        ({"why": "short"}, "`why`"),
        ({"expect": {"message": []}}, "`expect.message`"),
        ({"misbehave": [{"on": "GetXCom", "do": "explode"}]}, "`misbehave.0.do`"),
    ],
)
def test_invalid_case_reports_location(change, says):
    """A typo in a case is an error."""
    with pytest.raises(ConformanceError, match=says):
        parse_case("a/b", {**SOUND, **change})


def test_filter_by_area_dimension_tier_or_name():
    """A filter that matches nothing raises an error that lists the areas."""
    cases = load_cases()
    assert {case.area for case in select_cases(cases, ["xcom"])} == {"xcom"}
    assert {case.proves for case in select_cases(cases, ["skipped"])} == {"skipped"}
    assert [case.name for case in select_cases(cases, ["xcom/text"])] == ["xcom/text"]
    assert {case.tier for case in select_cases(cases, ["MUST"])} == {"MUST"}
    with pytest.raises(ConformanceError, match="areas are: arguments, assets"):
        select_cases(cases, ["xcoms"])


def test_the_reference_states_a_rule_for_every_must_case():
    """Each rule names existing cases, and a new MUST case needs a rule."""
    page = (Path(__file__).parents[3] / "docs" / "reference/sdk-requirements.md").read_text()
    documented = set()
    for rule, cases in re.findall(r"^\| (.+\.) \| (.*) \|$", page, re.M):
        named = re.findall(r"`([a-z-]+/[a-z*-]+)`", cases)
        assert named, rule
        for pattern in named:
            matching = fnmatch.filter((case.name for case in load_cases()), pattern)
            assert matching, pattern
            documented.update(matching)
    assert {case.name for case in load_cases() if case.tier == "MUST"} - documented == set()


def test_timeout_factor_scales_only_timeouts():
    """Only the overall timeout and the exit timeout change."""
    case = next(case for case in load_cases() if case.name == "deadline/while-it-works")
    patient = case.scale_timeouts(4)
    assert (patient.limit, patient.expect.exits_within) == (4 * case.limit, 20)
    assert patient.then.exits_within is None
    assert patient.scale_timeouts(0.25) == case


def test_only_the_cases_about_an_omitted_argument_omit_one():
    """Airflow also sends defaults, so a target can bind its arguments by position."""
    cases = [case for case in load_cases() if case.task == "arguments"]
    omitting = {case.name for case in cases if len(case.start["arg_bindings"]) < 3}
    assert omitting == {"arguments/default", "arguments/missing"}
