"""One test for each rule on the list of dimensions."""

from __future__ import annotations

import pytest
from tests.unit.capabilities.samples import changed, found, line_of, sound, subject

from airflow_handoff.capabilities.checks.tiers import (
    TIER_RULES,
    find_gate_contradictions,
    find_since_on_unsupported,
    find_stale_unmet_entries,
    find_unacknowledged_musts,
    find_unknown_dimensions,
)


def test_valid_manifest_passes() -> None:
    """There are no findings."""
    assert not [finding for rule in TIER_RULES for finding in rule(subject(sound()))]


@pytest.mark.parametrize(
    ("section", "name", "write"),
    [
        ("states", "up_for_retries", "Write `up_for_retry:`."),
        ("capabilities", "xcom-readwrite", "Write `xcom-read-write:`."),
        ("capabilities", "Task_Logging", "Write `task-logging:`."),
        ("capabilities", "skipped", "Move it below `states:`."),
    ],
)
def test_unknown_dimension(section: str, name: str, write: str) -> None:
    """The finding suggests the correct name or section."""
    data = sound()
    data["states"].pop("skipped")
    data[section][name] = {"supported": False}
    (finding,) = found(find_unknown_dimensions, data)
    assert (finding.line, finding.rule, finding.fix.partition(" If it is new")[0]) == (
        line_of(data, f"{name}:"),
        "unknown-dimension",
        write,
    )


def test_since_on_unsupported() -> None:
    """An unsupported capability cannot have ``since``."""
    data = changed(skipped={"supported": False, "since": "3.4"})
    (finding,) = found(find_since_on_unsupported, data)
    assert (finding.line, finding.rule) == (line_of(data, "'3.4'"), "since-on-unsupported")
    assert finding.fix == "Remove `since`, or write `supported: true` if skipped works."


@pytest.mark.parametrize("gate", [{"supported": False}, ...])
def test_gate_contradiction(gate: object) -> None:
    """Task groups require native Dags to be declared as supported."""
    data = changed(native_dag_authoring=gate, task_group={"supported": True})
    (finding,) = found(find_gate_contradictions, data)
    assert (finding.line, finding.rule) == (line_of(data, "task-group"), "gate-contradiction")
    assert finding.fix == "Write `supported: true` for native-dag-authoring, or `supported: false` here."


def test_must_not_met() -> None:
    """Unsupported and omitted MUSTs are reported, with instructions for declaring a known gap."""
    data = changed(up_for_retry={"supported": False}, connection_read=...)
    denied, left_out = found(find_unacknowledged_musts, data)
    assert (denied.line, denied.message) == (
        line_of(data, "up_for_retry"),
        "`up_for_retry` is a MUST, but is not supported",
    )
    assert (left_out.line, left_out.message) == (
        line_of(data, "capabilities:"),
        "`connection-read` is a MUST, but is not declared",
    )
    assert "add 'connection-read' to `unmet`" in left_out.fix


def test_newer_must_may_be_omitted() -> None:
    """A dimension that is added to the list breaks no manifest."""
    assert not found(find_unacknowledged_musts, changed(taskflow_binding=..., retry_policy=...))
    assert found(find_unacknowledged_musts, changed(taskflow_binding={"supported": False}))


def test_conditional_must() -> None:
    """Task arguments are required only for SDKs with native Dags."""
    assert not found(find_unacknowledged_musts, changed(native_dag_authoring={"supported": False}))
    opened = found(find_unacknowledged_musts, changed(native_dag_authoring={"supported": True}))
    names = [finding.message.split("`")[1] for finding in opened]
    assert names == ["task-args", "dag-params", "taskflow-dependencies", "dag-args", "explicit-dependencies"]


def test_known_gap_passes() -> None:
    """A gap that is listed in the configuration is not reported."""
    assert not found(
        find_unacknowledged_musts, changed(connection_read={"supported": False}), unmet=("connection-read",)
    )


def test_stale_gap() -> None:
    """A listed gap that does not exist is reported."""
    (finding,) = found(find_stale_unmet_entries, sound(), unmet=("connection-read",))
    assert (finding.rule, finding.fix) == (
        "stale-gap",
        "Remove 'connection-read' from `unmet` for this SDK in handoff.toml.",
    )
