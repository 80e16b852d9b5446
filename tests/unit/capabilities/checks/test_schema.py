"""One test for each rule on the schema version."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.unit.capabilities.samples import changed, found, sound

from airflow_handoff.capabilities.checks.schema import (
    check_airflow_accepts_schema,
    check_build_file_has_schema,
    check_schema_matches_build_file,
)
from airflow_handoff.capabilities.locate import BuildFile


def test_schema_unknown_to_airflow() -> None:
    """The claimed Airflow version must accept the schema. Both fixes are suggested."""
    (finding,) = found(check_airflow_accepts_schema, changed(supervisor_schema_version="2026-10-30"))
    assert (finding.line, finding.rule) == (3, "schema-unknown-to-airflow")
    assert all(fact in finding.message for fact in ("3.3", "2026-10-30", "2026-06-16"))
    assert (
        finding.fix == "Write `supervisor_schema_version: '2026-06-16'`, or `min_airflow_version: '3.4'`."
        " If the SDK supports both schemas, add `oldest_schema_version: '2026-06-16'` instead."
    )


@pytest.mark.parametrize(
    ("airflow", "schema"),
    [("3.3", "2026-06-16"), ("3.3.2", "2026-06-16"), ("3.4", "2026-10-30"), ("3.4.0rc1", "2026-06-16")],
)
def test_supported_schema_passes(airflow: str, schema: str) -> None:
    """Patch releases and pre-releases count as their minor release."""
    assert not found(
        check_airflow_accepts_schema, changed(min_airflow_version=airflow, supervisor_schema_version=schema)
    )


def test_schema_of_a_patch_release() -> None:
    """Airflow 3.4.0 would refuse such a bundle."""
    manifest = changed(min_airflow_version="3.4", supervisor_schema_version="2026-12-01")
    (finding,) = found(check_airflow_accepts_schema, manifest)
    assert "`min_airflow_version: '3.4.1'`" in finding.fix
    for airflow in ("3.4.1", "3.4.2rc1"):
        assert not found(check_airflow_accepts_schema, manifest | {"min_airflow_version": airflow})


def test_airflow_must_support_oldest_schema() -> None:
    """An SDK that supports both schemas runs on Airflow 3.3."""
    both = changed(supervisor_schema_version="2026-10-30") | {"oldest_schema_version": "2026-06-16"}
    assert not found(check_airflow_accepts_schema, both)
    (finding,) = found(check_airflow_accepts_schema, both | {"oldest_schema_version": "2026-10-30"})
    assert finding.fix.startswith("Write `oldest_schema_version: '2026-06-16'`")


def test_unknown_airflow_version_passes() -> None:
    """Versions newer than this package are not checked."""
    assert not found(
        check_airflow_accepts_schema,
        changed(min_airflow_version="9.0", supervisor_schema_version="2031-01-01"),
    )


def test_airflow_without_supervisor() -> None:
    """Airflow before 3.1 runs no task in another language."""
    (finding,) = found(check_airflow_accepts_schema, changed(min_airflow_version="2.10"))
    assert (finding.line, finding.rule) == (2, "airflow-without-supervisor")
    assert finding.fix == "Write `min_airflow_version: '3.1'` or a later one."


def test_schema_differs_from_build(tmp_path: Path) -> None:
    """The finding names the build file and its key."""
    build = tmp_path / "gradle.properties"
    build.write_text("airflowSupervisorSchemaVersion=2026-10-30\n")
    (finding,) = found(check_schema_matches_build_file, sound(), build_file=BuildFile(build))
    assert (finding.line, finding.rule) == (3, "schema-differs-from-build")
    assert f"{build} has airflowSupervisorSchemaVersion = 2026-10-30" in finding.message
    assert finding.fix == "Write `supervisor_schema_version: '2026-10-30'`, or change the build file."
    build.write_text("airflowSupervisorSchemaVersion=2026-06-16\n")
    assert not found(check_schema_matches_build_file, sound(), build_file=BuildFile(build))


def test_schema_not_located(tmp_path: Path) -> None:
    """The finding points to the build file and is not reported as a mismatch."""
    build = tmp_path / "Cargo.toml"
    build.write_text('[package]\nname = "zig"\n')
    (finding,) = found(check_build_file_has_schema, sound(), build_file=BuildFile(build))
    assert (finding.path, finding.rule) == (str(build), "schema-not-located")
    assert "build_file" in finding.fix
    assert not found(check_schema_matches_build_file, sound(), build_file=BuildFile(build))


@pytest.mark.parametrize(("schema", "is_warning"), [("2027-02-28", True), ("2026-10-03", False)])
def test_schema_newer_than_all_known_is_a_warning(schema: str, is_warning: bool) -> None:
    """A patch release of Airflow can add a schema, but not an earlier one."""
    manifest = changed(min_airflow_version="3.4.1", supervisor_schema_version=schema)
    (finding,) = found(check_airflow_accepts_schema, manifest)
    assert finding.warning is is_warning
