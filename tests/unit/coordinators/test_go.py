"""The coordinator for Go."""

from __future__ import annotations

from tests.unit.bundles.artifacts import metadata

from airflow_handoff import coordinators
from airflow_handoff.bundles.readers import pack_executable


def test_the_coordinator_is_found_by_its_public_name(tmp_path):
    """The coordinator finds the bundle for a Dag in ``executables_root``."""
    made = coordinators.GoCoordinator(executables_root=[str(tmp_path)])
    script = tmp_path / "script"
    script.write_text("#!/bin/sh\n")
    bundle = pack_executable(script, tmp_path / "bundle", metadata("sales"))
    assert made.problems == ()
    assert made.find("sales", "one").command == [str(bundle.path)]
