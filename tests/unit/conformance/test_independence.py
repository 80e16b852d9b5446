"""A case uses only what its own claim requires."""

from __future__ import annotations

import re
import sys

import pytest
import yaml
from tests.unit.conformance.miniatures import REFERENCE, manifest_line, write

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.session import run_conformance_suite
from airflow_handoff.conformance.target import TASKS

#: The tasks that an SDK can implement without any optional feature.
BASIC_TASKS = r"succeed|fail|identity|sleep|arguments|(xcom|return|variable|connection|log)\w*"
#: The other tasks, and the parts of messages, that need a feature.
FEATURES = {
    "skipped": ("skip", "'state': 'skipped'"),
    "removed": ("no_such_task", "'removed'"),
    "deferred": ("defer", "DeferTask"),
    "up_for_reschedule": ("reschedule", "RescheduleTask"),
    "awaiting_input": ("ask", "AwaitInputTask|HITL"),
    "retry-policy": ("retry_later|retry_policy|fail_for_good", "retry_delay_seconds"),
    "task-state-store": ("task_store.*", "TaskStateStore"),
    "asset-state-store": ("asset_store.*", "AssetStateStore"),
    "asset-event-emit": ("asset_emit", "dest_asset_key|GetAssetBy"),
    "asset-event-read": ("asset_read", "GetAssetEvent"),
    "branching": ("choose|route", "SkipDownstreamTasks|_can_skip_downstream|'small': 'skipped'"),
    "dynamic-task-mapping": ("scale|pair", r"_is_mapped|expand_input|scale\["),
    "task-group": ("", "task_group"),
    "asset-inlets-outlets": ("end.close", "'outlets'"),
    "asset-scheduling": ("", "asset_condition"),
}
#: The features that are part of another.
PARTS = {
    "human-in-the-loop": {"awaiting_input", "branching"},
    "if-else-branching": {"branching"},
    "switch-case-branching": {"branching"},
}
PLAIN_DAGS = """
from airflow_handoff_sdk import dag, task

@dag(schedule="@daily", start_date="2026-01-01", tags=["kit"], params={"limit": 3})
def conformance_dag():
    first_task = task(task_id="extract", retries=2, pool="kit")
    extract = first_task(lambda ctx: list(range(1, ctx.params["limit"] + 1)))()
    scale = extract >> task(task_id="scale")(lambda factor: [2, 4, 6])(factor=2)
    total = task(task_id="total")(lambda rows: sum(rows))(scale)
    names = ("choose", "large", "small", "end.close")
    choose, large, small, close = [task(task_id=name)(lambda: None)() for name in names]
    total >> choose >> [large, small]
    large >> close

@dag()
def conformance_assets():
    task(task_id="read")(lambda: [5, 6, 7])() >> task(task_id="pair")(lambda: None)()

conformance_dag()
conformance_assets()
"""


def list_needed_features(case):
    """Return the optional features without which a case fails. An optional case does not need its task."""
    expected = [(part.messages, part.end, part.count, part.holdings) for part in (case.expect, case.then)]
    text = repr([expected, [fault.on for fault in case.misbehave]])
    needed = {name for name, (_, message) in FEATURES.items() if re.search(message, text)}
    if case.optional or not case.task or re.fullmatch(BASIC_TASKS, case.task):
        return needed
    owners = {name for name, (tasks, _) in FEATURES.items() if re.fullmatch(tasks, case.task)}
    assert owners or case.task not in TASKS, f"add {case.task} to BASIC_TASKS or FEATURES"
    return needed | owners


def test_no_case_needs_an_unrelated_optional_feature():
    """That holds for its task, and for the messages that it expects or disturbs."""
    unrelated = {
        case.name: list_needed_features(case) - {case.proves, *PARTS.get(case.proves, ())}
        for case in load_cases()
    }
    assert {name: features for name, features in unrelated.items() if features} == {}


@pytest.mark.full
def test_a_target_with_only_the_must_tier_passes(tmp_path):
    """It does not even report an unknown task as removed."""
    text = REFERENCE.read_text(encoding="utf-8").replace('state="removed"', 'state="failed"')
    text = text.replace("\nlogs = None\n", "\nTASKS = {name: TASKS[name] for name in BASIC}\nlogs = None\n")
    basic = [name for name in TASKS if re.fullmatch(BASIC_TASKS, name)]
    header = re.sub(r"\[.*\]", str(basic).replace("'", '"'), manifest_line(text))
    target = write(tmp_path, header, text.replace("in BASIC}", f"in {basic}}}"))
    claims = {"sdk": "basic"}
    for dimension in load_known_dimensions().dimensions:
        if dimension.tier == "MUST" and dimension.group != "native":
            claims.setdefault(dimension.section, {})[dimension.name] = {"supported": True}
    manifest = tmp_path / "capabilities.yaml"
    manifest.write_text(yaml.safe_dump(claims))
    report = run_conformance_suite(
        [sys.executable, str(target)], manifest=manifest, bundle=target, schema="2026-10-30", timeout_factor=6
    )
    assert {failure.result.case.name: failure.reasons for failure in report.failures} == {}
    assert report.exit_code == 0
    assert report.claims["up_for_retry"]


@pytest.mark.slow
def test_native_dags_with_only_plain_tasks_pass_the_must_tier(tmp_path):
    """They have no mapping, branch, group or asset."""
    target = tmp_path / "target.py"
    target.write_text(PLAIN_DAGS)
    names = [case.name for case in load_cases() if case.area == "dags" and case.tier == "MUST"]
    report = run_conformance_suite(
        [sys.executable, "-m", "airflow_handoff_sdk.run", str(target)],
        only=["dags/defines", *names],
        env={"PYTHONPATH": str(python_sdk_path())},
        schema="2026-10-30",
        timeout_factor=6,
    )
    assert {(verdict.result.outcome, verdict.reasons) for verdict in report.verdicts} == {("passed", ())}
