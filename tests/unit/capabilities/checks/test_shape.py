"""One test for each rule on the structure of a manifest."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import ValidationError
from tests.unit.capabilities.samples import changed, found, line_of, sound, subject

from airflow_handoff.capabilities.checks import ManifestFinding
from airflow_handoff.capabilities.checks.shape import SHAPE_RULES, find_repeated_keys, find_structure_errors
from airflow_handoff.capabilities.manifest import Manifest


def findings(rule: str, data: object) -> list[ManifestFinding]:
    """Return the findings of one rule."""
    return [finding for finding in found(find_structure_errors, data) if finding.rule == rule]


def test_valid_manifest_passes() -> None:
    """There are no findings."""
    assert not [finding for rule in SHAPE_RULES for finding in rule(subject(sound()))]


@pytest.mark.parametrize("text", ["- a\n", "just text\n", "", "42\n"])
def test_not_a_manifest(text: str) -> None:
    """The finding lists the required keys."""
    (finding,) = findings("not-a-manifest", text)
    assert (finding.line, finding.rule) == (1, "not-a-manifest")
    assert "`min_airflow_version:`" in finding.fix


def test_repeated_key() -> None:
    """The second of two equal keys is named with its line."""
    (finding,) = found(
        find_repeated_keys, "sdk: zig\nstates:\n  failed: {supported: true}\n  failed: {supported: false}\n"
    )
    assert (finding.line, finding.rule) == (4, "repeated-key")
    assert "`states.failed`" in finding.message


def test_missing_key() -> None:
    """Missing top-level keys and empty entries are reported with a fix."""
    data = changed(sdk=..., skipped={"note": "soon"})
    top, entry = findings("missing-key", data)
    assert (top.rule, top.fix) == ("missing-key", "Write `sdk: 'rust'`.")
    assert entry.line == line_of(data, "skipped:")
    assert entry.fix == "Write `supported: true` or `supported: false` below it."


def test_unknown_key() -> None:
    """The finding suggests a close match, or lists the valid keys."""
    data = changed(skipped={"supported": False, "sdk_versoin": "1"}, owner="me")
    misspelt, strange = findings("unknown-key", data)
    assert (misspelt.line, misspelt.fix) == (line_of(data, "sdk_versoin"), "Write `sdk_version:`.")
    assert strange.line == line_of(data, "owner")
    assert findings("unknown-key", changed(json_schema="x"))  # The model's name for `$schema`.
    assert strange.fix.startswith("Remove it; the valid keys are sdk,")


def test_not_a_mapping() -> None:
    """A boolean and a list produce different findings."""
    data = changed(skipped=True)
    data["capabilities"] = ["task-logging"]
    entry, section = findings("not-a-mapping", data)
    assert (entry.line, entry.fix) == (line_of(data, "skipped"), "Write `skipped: {supported: true}`.")
    assert (section.line, section.message) == (
        line_of(data, "capabilities:"),
        "expected a mapping of dimensions for `capabilities`, got a list",
    )


@pytest.mark.parametrize("value", ["yes please", 1, None])
def test_not_a_boolean(value: object) -> None:
    """``supported`` is not coerced from a string or a number."""
    data = changed(skipped={"supported": value})
    (finding,) = findings("not-a-boolean", data)
    assert (finding.line, finding.rule) == (line_of(data, "skipped") + 1, "not-a-boolean")


def test_not_a_string() -> None:
    """An unquoted version keeps the digits that its author typed: 3.10 is not 3.1."""
    text = "sdk: zig\nmin_airflow_version: 3.10\nsupervisor_schema_version: 2026-06-16\n"
    version, schema = findings("not-a-text", text)
    assert (version.line, version.fix) == (2, "Write `min_airflow_version: '3.10'`, with the quotes.")
    assert (schema.line, schema.fix) == (
        3,
        "Write `supervisor_schema_version: '2026-06-16'`, with the quotes.",
    )


def test_malformed_version() -> None:
    """The finding includes a valid example."""
    data = changed(min_airflow_version="latest", failed={"supported": True, "since": "3"})
    top, entry = findings("malformed-version", data)
    assert (top.line, top.message) == (
        2,
        "expected an Airflow version for `min_airflow_version`, got 'latest'",
    )
    assert (entry.line, entry.fix) == (
        line_of(data, "since: '3'\n"[:-1]),
        "Write `since: '3.3'`, with your own value.",
    )


def test_empty_note_and_null_since_are_valid() -> None:
    """The first generation of manifests wrote both."""
    data = changed(skipped={"supported": False, "since": None, "note": ""})
    assert not [finding for rule in SHAPE_RULES for finding in rule(subject(data))]


def is_a_manifest(data: object) -> bool:
    """Tell whether the pydantic model accepts plain data."""
    try:
        Manifest.model_validate(data)
    except ValidationError:
        return False
    return True


SMALL = {**sound(), "states": {"failed": {"supported": True, "since": "3.3"}}, "capabilities": {}}
_values = st.one_of(
    st.none(), st.booleans(), st.integers(0, 4), st.sampled_from(["3.3", "3", "2026-06-16", "", "x", "3.3\n"])
)
_entry = st.one_of(
    _values,
    st.dictionaries(
        st.sampled_from(["supported", "since", "sdk_version", "note", "nope"]), _values, max_size=4
    ),
)
_section = st.one_of(_values, st.dictionaries(st.sampled_from(["failed", "skipped"]), _entry, max_size=2))
_KEYS = (
    "sdk",
    "min_airflow_version",
    "supervisor_schema_version",
    "states",
    "capabilities",
    "$schema",
    "nope",
)


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(
    st.dictionaries(st.sampled_from(_KEYS), st.one_of(_values, _section), max_size=3),
    st.sampled_from([*_KEYS, None]),
)
def test_every_error_is_explained(changes: dict[str, object], removed: str | None) -> None:
    """Each invalid manifest has a finding, and none makes the rule raise."""
    data = {**SMALL, **changes}
    data.pop(removed, None) if removed else None
    faults = [finding for rule in SHAPE_RULES for finding in rule(subject(data))]
    assert bool(faults) is not is_a_manifest(data)
