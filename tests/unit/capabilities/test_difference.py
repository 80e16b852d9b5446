"""Test the differences between two versions of a manifest."""

from __future__ import annotations

from tests.unit.capabilities.samples import DATA, changed, claims, evidence, sound

from airflow_handoff.capabilities.config import SdkSource
from airflow_handoff.capabilities.difference import list_changes, render_release_notes
from airflow_handoff.capabilities.evidence import Proof
from airflow_handoff.capabilities.project import read_claims


def test_release_notes_of_java() -> None:
    """The second version of the manifest gains one capability and declares two more."""
    old, new = (read_claims(SdkSource(DATA / name)) for name in ("java-first-generation.json", "java.yaml"))
    assert render_release_notes(old, new).splitlines() == [
        *("### Now supported", "", "- `variable-read-write` (since Airflow 3.3), unproven", ""),
        *("### Newly declared", "", "- `taskflow-binding` is unsupported", "- `retry-policy` is unsupported"),
    ]


def test_each_kind_of_change() -> None:
    """Changes are ordered by importance."""
    new = changed(
        min_airflow_version="3.4",
        skipped={"supported": True, "since": "3.4"},
        failed={"supported": False},
        task_logging={"supported": True, "since": "3.4"},
    )
    found = list_changes(
        claims(sound(), evidence()), claims(new, evidence(skipped=Proof(("s",)), connection_read=Proof()))
    )
    assert [(change.kind, change.text) for change in found] == [
        ("gained", "`skipped` (since Airflow 3.4)"),
        ("lost", "`failed` is unsupported"),
        ("requires", "oldest Airflow: 3.3 → 3.4"),
        ("changed", "`task-logging`: since Airflow 3.3 → 3.4"),
        ("changed", "`connection-read`: proven → unproven"),
    ]


def test_no_changes() -> None:
    """The output says so instead of being empty."""
    assert render_release_notes(claims(), claims()).startswith("No change")
