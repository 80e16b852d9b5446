"""Test the list of capability dimensions."""

from __future__ import annotations

import importlib.util
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
from tests.unit.capabilities.samples import DATA, subject

from airflow_handoff._utils.textfile import load_yaml
from airflow_handoff.capabilities import dimensions as module
from airflow_handoff.capabilities.checks import check_manifest
from airflow_handoff.capabilities.claims import Status, build_claims
from airflow_handoff.capabilities.dimensions import (
    load_known_dimensions,
    load_known_schemas,
    parse_dimensions,
)
from airflow_handoff.capabilities.document import read_document
from airflow_handoff.capabilities.versions import parse_release
from airflow_handoff.exceptions import CapabilitiesError

LIST = Path(module.__file__).with_name("dimensions.yaml")


def listed() -> dict[str, Any]:
    """Return the shipped list as plain data."""
    data: dict[str, Any] = load_yaml(LIST.read_text())
    return data


def test_tiers_are_those_of_airflows_specification() -> None:
    """A dimension that changes its tier changes what every SDK must do."""
    found = load_known_dimensions()
    musts = [
        dimension.name
        for dimension in found.dimensions
        if dimension.tier == "MUST" and not dimension.conditional
    ]
    assert musts == [
        *("success", "failed", "up_for_retry", "mixed-lang-stub-target", "taskflow-binding", "task-logging"),
        *("xcom-read-write", "connection-read", "variable-read-write", "self-contained-bundle"),
    ]
    assert found.gate.name == "native-dag-authoring"
    assert len(found.list_group_dimensions("states")) == 8
    assert len(found.list_group_dimensions("runtime")) == 18
    assert [d.name for d in found.list_group_dimensions("native") if not d.conditional] == [
        "native-dag-authoring"
    ]
    assert [d.name for d in found.dimensions if d.since == "main"] == ["taskflow-binding", "retry-policy"]
    assert all(dimension.description for dimension in found.dimensions)


def test_dimension_that_is_added_breaks_no_manifest() -> None:
    """Older manifests show it as undeclared, and no check complains, though it is a MUST."""
    data = listed()
    data["runtime"]["time-travel"] = {"tier": "MUST", "since": "main", "means": "goes back"}
    longer = parse_dimensions(data, "dimensions.yaml")
    document = read_document(DATA / "java.yaml")
    claims = build_claims(document.data, longer)
    assert claims.by_name["time-travel"].status is Status.UNDECLARED
    before = check_manifest(subject((DATA / "java.yaml").read_text()))
    after = check_manifest(type(subject("a: b"))(document, longer, load_known_schemas()))
    assert [finding.rule for finding in after] == [finding.rule for finding in before]


@pytest.mark.parametrize(
    ("change", "reported"),
    [
        ({"tier": "COULD"}, "MUST, SHOULD, MAY, got COULD"),
        ({"tier": "MAY", "since": "9"}, "got 9"),
        ({"tier": "MAY", "gate": True}, "exactly one dimension"),
    ],
)
def test_invalid_list_is_rejected(change: dict[str, Any], reported: str) -> None:
    """The error names the entry."""
    data = deepcopy(listed())
    data["runtime"]["new"] = change
    with pytest.raises(CapabilitiesError, match=reported):
        parse_dimensions(data, "dimensions.yaml")


def test_dimension_names_are_unique() -> None:
    """States and capabilities share a namespace."""
    data = listed()
    data["runtime"]["skipped"] = {"tier": "MAY"}
    with pytest.raises(CapabilitiesError, match="skipped is listed twice"):
        parse_dimensions(data, "dimensions.yaml")


@pytest.mark.skipif(
    importlib.util.find_spec("airflow.sdk.execution_time.schema") is None
    if importlib.util.find_spec("airflow.sdk.execution_time")
    else True,
    reason="this Airflow has no supervisor schema: the package's operator is the supervisor",
)
def test_installed_airflow_accepts_exactly_the_schemas_that_are_listed() -> None:
    """schemas.yaml matches the installed Airflow."""
    from airflow.sdk.execution_time.schema.versions import get_bundle
    from airflow.version import version

    schemas = load_known_schemas()
    listed_release = max(release for release in schemas if release <= parse_release(version))
    accepted = {entry.value for entry in get_bundle().versions}
    assert accepted == set(schemas[listed_release])
