"""Test the manifest models and their JSON Schema."""

from __future__ import annotations

import json
from pathlib import Path

import jsonschema
import pytest
import yaml
from tests.unit.capabilities.samples import DATA, MANIFESTS, changed, sound, subject

from airflow_handoff.capabilities.checks import check_manifest
from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.capabilities.document import read_document
from airflow_handoff.capabilities.manifest import SCHEMA_FILE, Manifest, build_json_schema
from airflow_handoff.capabilities.modes import flatten_modes


def read_manifest(path: Path) -> Manifest:
    """Validate a manifest file with the model."""
    return Manifest.model_validate(flatten_modes(read_document(path)).data)


@pytest.mark.parametrize("name", MANIFESTS)
def test_airflows_own_manifests_validate(name: str) -> None:
    """Go's, Java's and TypeScript's, in both generations, as YAML and as JSON."""
    manifest = read_manifest(DATA / name)
    assert manifest.sdk == name.split(".")[0].split("-")[0]
    assert manifest.states["failed"].supported
    jsonschema.validate(yaml.safe_load((DATA / name).read_text()), build_json_schema())


def test_each_generation_is_read_as_it_is() -> None:
    """The first has null `since`, empty notes and no later dimensions; the next may have `sdk_version`."""
    names = ("java-first-generation.json", "java.yaml", "ts.yaml")
    first, java, ts = (read_manifest(DATA / name) for name in names)
    assert first.states["skipped"].since is None
    assert first.states["skipped"].note == ""
    assert "taskflow-binding" not in first.capabilities
    assert "retry-policy" not in first.capabilities
    assert java.capabilities["task-logging"].sdk_version == "1.0.0-beta1"
    assert ts.capabilities["task-logging"].sdk_version is None


def rules(name: str) -> dict[str, list[str]]:
    """Return what the checks find in one of Airflow's manifests: the subjects of each rule."""
    findings = check_manifest(subject((DATA / name).read_text(), path=name))
    found: dict[str, list[str]] = {}
    for finding in findings:
        found.setdefault(finding.rule, []).append(
            finding.message.split("`")[1] if "`" in finding.message else ""
        )
    return found


def test_go_claims_an_unsupported_schema() -> None:
    """Airflow 3.3 with schema 2026-10-30: 3.3.2 accepts 2026-06-16 only."""
    findings = check_manifest(subject((DATA / "go.yaml").read_text(), path="go.yaml"))
    (finding,) = [finding for finding in findings if finding.rule == "schema-unknown-to-airflow"]
    assert (finding.path, finding.line) == ("go.yaml", 3)
    assert all(fact in finding.message for fact in ("3.3", "2026-10-30", "2026-06-16"))


def test_none_of_the_three_meets_its_own_must_tier() -> None:
    """Go lacks two required dimensions, and Java and TypeScript one each."""
    assert rules("go.yaml")["must-not-met"] == ["taskflow-binding", "variable-read-write"]
    assert rules("java.yaml") == {"must-not-met": ["taskflow-binding"]}
    assert rules("ts.yaml") == {"must-not-met": ["taskflow-binding"]}
    assert rules("java-first-generation.json") == {"must-not-met": ["variable-read-write"]}


def test_the_published_schema_is_the_generated_one() -> None:
    """If this fails, run ``scripts/generate.py``."""
    assert json.loads(SCHEMA_FILE.read_bytes()) == build_json_schema()


def test_published_schema_completes_dimensions() -> None:
    """An editor offers every dimension with its meaning, and underlines a misspelt one."""
    schema = build_json_schema()
    offered = {
        **schema["properties"]["states"]["properties"],
        **schema["properties"]["capabilities"]["properties"],
    }
    assert set(offered) == {
        *load_known_dimensions().by_any_name,
        "mapped-tasks",
        "task-callbacks",
        "dag-result",
    }
    assert offered["task-logging"]["description"].startswith("MUST: ")
    jsonschema.validate({**sound(), "$schema": "x.json"}, schema)
    for wrong in ({"task-loging": {"supported": True}}, {"task-logging": {"supported": "yes"}}):
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate(changed(capabilities=wrong), schema)
