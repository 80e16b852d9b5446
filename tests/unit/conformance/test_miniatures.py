"""Mutation tests of the conformance suite."""

from __future__ import annotations

import os
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from tests.unit.conformance.miniatures import MINIATURES, Miniature, write_reference
from tests.unit.conformance.running import CASES, OMITTED, SCHEMA, TIMEOUT_FACTOR, run_patiently, target_of

from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.conformance.runner import make_target, run_cases

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow"),
]

#: How many cases of other dimensions each miniature must pass; all of them with HANDOFF_MINIATURES=all.
OTHERS = 2


def test_the_reference_target_passes_every_case(tmp_path):
    """A correct target passes in every area."""
    target = target_of(write_reference(tmp_path))
    results = run_cases([case.scale_timeouts(TIMEOUT_FACTOR) for case in CASES.values()], target)
    wrong = {result.case.name: result.problems for result in results if result.outcome != "passed"}
    assert wrong == {}


#: Like JavaScript, this reads every number as a double, and writes the safe whole ones as integers.
DOUBLES = """
def to_doubles(value):
    if isinstance(value, dict):
        return {key: to_doubles(item) for key, item in value.items()}
    if isinstance(value, list):
        return [to_doubles(item) for item in value]
    if type(value) not in (int, float):
        return value
    return int(value) if float(value).is_integer() and abs(value) < 2**53 else float(value)


def write(content):
    content = to_doubles(content)
"""


@pytest.mark.full
def test_a_language_with_only_doubles_passes_the_required_cases(tmp_path):
    """It cannot tell 1 from 1.0, and rounds integers beyond 53 bits."""
    target = target_of(Miniature("doubles", "", "def write(content):\n", DOUBLES).write(tmp_path))
    cases = [case.scale_timeouts(TIMEOUT_FACTOR) for case in CASES.values() if case.tier == "MUST"]
    assert {result.case.name: result.problems for result in run_cases(cases, target) if result.problems} == {}


def test_optional_cases_apply_only_if_the_task_exists(tmp_path):
    """They are skipped for a target without the task, and fail for one that does not decode or clean up."""
    target = target_of(write_reference(tmp_path))
    substitutes = {
        "values/dataclass": "xcom_roundtrip",
        "values/null-for-integer": "xcom_roundtrip",
        "cancellation/cleans-up": "sleep",
    }
    for name, task in substitutes.items():
        (case,) = (case for case in OMITTED if case.name == name)
        assert run_patiently(case, target).outcome == "absent"
        assert run_patiently(case.model_copy(update={"task": task}), target).outcome == "failed"


def test_a_non_zero_exit_code_after_a_failure_is_caught(tmp_path):
    """Airflow 3.3 would override the reported state."""
    command = ["sh", "-c", '"$@"; exit 1', "sh", sys.executable, str(write_reference(tmp_path))]
    (problem,) = run_patiently(CASES["states/failed"], make_target(command, schema=SCHEMA)).problems
    assert "exit code" in problem


@pytest.fixture(scope="module")
def tried(request, tmp_path_factory):
    """Run the chosen miniatures at once: its own case and cases of other dimensions for each, by number."""
    jobs = []
    calls = [getattr(item, "callspec", None) for item in request.session.items]
    chosen = {call.params.get("number") for call in calls if call}
    for number, miniature in enumerate(MINIATURES):
        if number not in chosen:
            continue
        target = target_of(miniature.write(tmp_path_factory.mktemp("miniature")))
        named = CASES[miniature.caught_by]
        others = [case for case in CASES.values() if case.proves != named.proves]
        if os.environ.get("HANDOFF_MINIATURES") != "all":
            # Each mutant gets a different sample, to cover more cases overall.
            others = [others[(number * OTHERS + n) % len(others)] for n in range(OTHERS)]
        jobs.append((number, partial(run_patiently, named, target, hangs=miniature.hangs)))
        jobs.extend((number, partial(run_patiently, case, target)) for case in others)
    found = defaultdict(list)
    with ThreadPoolExecutor(2 * (os.cpu_count() or 1)) as pool:
        results = pool.map(lambda job: job[1](), jobs)
        for (number, _), result in zip(jobs, results, strict=True):
            found[number].append(result)
    return found


@pytest.mark.parametrize("number", range(len(MINIATURES)), ids=lambda n: MINIATURES[n].what.replace(" ", "-"))
def test_mutant_fails_only_its_dimension(number, tried):
    """The expected case detects the defect, and cases of other dimensions pass."""
    caught, *others = tried[number]
    assert caught.outcome == "failed", MINIATURES[number].what
    wrong = {result.case.name: result.problems for result in others if result.outcome != "passed"}
    assert wrong == {}


def test_every_area_and_dimension_has_a_mutant():
    """For each area and dimension, a case detects at least one defect."""
    assert len(MINIATURES) >= 40
    assert len({miniature.what for miniature in MINIATURES}) == len(MINIATURES)
    killed = [CASES[miniature.caught_by] for miniature in MINIATURES]
    shown = {
        d.name
        for d in load_known_dimensions().dimensions
        if d.group in ("states", "runtime") and not d.opt_in
    }
    assert shown - {case.proves for case in killed} == set()
    assert {case.area for case in CASES.values()} - {case.area for case in killed} == set()
