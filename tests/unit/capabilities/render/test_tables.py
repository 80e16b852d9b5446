"""Test the rendered capability tables."""

from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import replace

import pytest
from tests.unit.capabilities.samples import DATA, MANIFESTS, changed, claims, evidence, sound

from airflow_handoff.capabilities.config import SdkSource
from airflow_handoff.capabilities.dimensions import load_known_dimensions
from airflow_handoff.capabilities.evidence import Proof
from airflow_handoff.capabilities.project import read_claims
from airflow_handoff.capabilities.render import render_blocks
from airflow_handoff.capabilities.render.data import render_json
from airflow_handoff.capabilities.render.html import render_page
from airflow_handoff.capabilities.render.tables import (
    build_dimension_blocks,
    build_matrix_blocks,
    build_page_blocks,
    build_sdk_blocks,
)

FORMS = ("md", "rst", "html")


def rows(markdown: str) -> dict[str, list[str]]:
    """Return the cells of each row by the first one."""
    lines = [line.strip("|").split("|") for line in markdown.splitlines() if line.startswith("|")]
    return {cells[0].strip(" `*"): [cell.strip() for cell in cells[1:]] for cells in lines}


def test_verified_cells_show_evidence() -> None:
    """Only verified cells have cases, an SDK version and a schema."""
    data = changed(retry_policy=..., skipped={"supported": True})
    proven = evidence(task_logging=Proof(("a", "b"), ("c",)), failed=Proof(("a", "b")))
    found = rows(render_blocks(build_matrix_blocks((claims(data, proven),), load_known_dimensions()), "md"))
    assert found["failed"] == ["MUST", "✓ 2 cases, 1.0.0, 2026-06-16"]
    assert found["success"] == ["MUST", "✓ 1 case, 1.0.0, 2026-06-16"]
    assert found["task-logging"] == ["MUST", "✗ failing 1 of 3 cases"]
    assert found["skipped"] == ["SHOULD", "unproven"]
    assert found["deferred"] == ["MAY", "no"]
    assert found["retry-policy"] == ["MAY", "undeclared"]
    assert found["task-group"] == ["MAY †", "n/a"]
    assert found["Evidence"] == ["", "1.0.0 under airflow-provider-handoff 0.2.0"]


def test_outdated_evidence_is_labeled() -> None:
    """The table explains why the check marks are missing."""
    found = rows(
        render_blocks(
            build_matrix_blocks((claims(proven=evidence(), version="2.0"),), load_known_dimensions()), "md"
        )
    )
    assert found["Evidence"] == ["", "outdated: 1.0.0 under airflow-provider-handoff 0.2.0"]
    assert found["failed"] == ["MUST", "unproven"]


def test_evidence_without_sdk_version() -> None:
    """The check marks are still shown."""
    shown = claims(changed(), replace(evidence(), sdk_version=""), version=None)
    found = rows(render_blocks(build_matrix_blocks((shown,), load_known_dimensions()), "md"))
    assert found["success"] == ["MUST", "✓ 1 case, 2026-06-16"]
    assert found["Evidence"] == ["", "no release under airflow-provider-handoff 0.2.0"]


@pytest.mark.parametrize("form", FORMS)
def test_check_marks_require_evidence(form: str) -> None:
    """Airflow's manifests have no evidence, so no format shows a check mark."""
    sdks = tuple(read_claims(SdkSource(DATA / name)) for name in MANIFESTS[:3])
    blocks = (
        *build_matrix_blocks(sdks, load_known_dimensions()),
        *(block for one in sdks for block in build_sdk_blocks(one, load_known_dimensions())),
    )
    text = render_blocks(blocks, form)
    quoted = render_blocks(build_matrix_blocks(sdks, load_known_dimensions())[1:], form)
    assert "✓" not in text.replace(quoted, "")
    assert text.count("unproven") > 50


def test_matrix_has_a_column_for_each_sdk() -> None:
    """Columns are in argument order and include each SDK's requirements."""
    sdks = tuple(read_claims(SdkSource(DATA / name)) for name in MANIFESTS[:3])
    found = rows(render_blocks(build_matrix_blocks(sdks, load_known_dimensions()), "md"))
    assert found["Dimension"] == ["Tier", "go", "java", "ts"]
    assert found["Oldest Airflow"] == ["", "3.3", "3.3", "3.4"]
    assert found["Supervisor schema"] == ["", "2026-10-30", "2026-06-16", "2026-10-30"]
    assert found["variable-read-write"] == ["MUST", "no", "unproven", "unproven"]
    assert set(load_known_dimensions().by_name) <= set(found)


def test_first_generation_manifest() -> None:
    """Dimensions that were added later are undeclared."""
    found = rows(
        render_blocks(
            build_sdk_blocks(
                read_claims(SdkSource(DATA / "java-first-generation.json")), load_known_dimensions()
            ),
            "md",
        )
    )
    assert found["taskflow-binding"][:2] == ["MUST", "undeclared"]
    assert found["retry-policy"][:2] == ["MAY", "undeclared"]
    assert found["failed"] == ["MUST", "unproven", "3.3", "", ""]


def test_table_of_one_sdk_carries_its_notes() -> None:
    """In one line, escaped, with the versions that brought each thing."""
    data = changed(
        skipped={"supported": True, "since": "3.3.1", "sdk_version": "1.1", "note": "by | \n hand"}
    )
    text = render_blocks(build_sdk_blocks(claims(data), load_known_dimensions()), "md")
    assert "| `skipped` | SHOULD | unproven | 3.3.1 | 1.1 | by \\| hand |" in text
    assert text.startswith("zig: Airflow 3.3 or later, supervisor schema 2026-06-16, evidence: none.")
    assert "with its evidence" in text


def test_json_output() -> None:
    """It has status names and cases, without escaping."""
    data = changed(skipped={"supported": False, "note": "a | b"})
    written = json.loads(render_json((claims(data, evidence()),)))
    (sdk,) = written["sdks"]
    assert (sdk["evidence"]["sdk_version"], sdk["evidence"]["outdated"]) == ("1.0.0", False)
    assert sdk["dimensions"]["failed"] == {
        **{"group": "states", "tier": "MUST", "conditional": False, "status": "proven"},
        **{"since": "3.3", "sdk_version": "1.0.0", "note": "", "passed": ["cases/failed"], "failed": []},
    }
    assert sdk["dimensions"]["skipped"]["note"] == "a | b"


def test_standalone_page() -> None:
    """One file has the matrix, each SDK's table and notes, and a dark theme."""
    noted = changed(skipped={"supported": False, "note": "<b>soon</b>"})
    other = replace(claims(noted), sdk="ada")
    page = render_page(
        "Who can do what", build_page_blocks((claims(sound(), evidence()), other), load_known_dimensions())
    )
    assert page.startswith("<!doctype html>")
    assert "<h1>Who can do what</h1>" in page
    assert page.count("<table>") == 3
    assert page.count("&lt;b&gt;soon&lt;/b&gt;") == 2  # in the row and in the matrix tooltip
    assert "<b>" not in page
    assert "http" not in page
    assert "prefers-color-scheme: dark" in page


def test_prose_explains_each_dimension() -> None:
    """Generated from the list, with tier, revision, meaning and gate."""
    text = render_blocks(build_dimension_blocks(load_known_dimensions()), "md")
    for dimension in load_known_dimensions().dimensions:
        assert f"### `{dimension.name}`\n" in text
    assert "MUST; on the list since main. Means: literal and XCom arguments of the stub call" in text
    assert "MUST, while native-dag-authoring is supported; on the list since 3.3." in text
    assert "While it is not supported, the dimensions that depend on it are n/a." in text


@pytest.mark.slow
@pytest.mark.parametrize("form", [*FORMS, "json"])
def test_output_is_deterministic(form: str) -> None:
    """Also in another process with another hash seed."""
    program = (
        "import sys; from pathlib import Path\n"
        "from airflow_handoff.capabilities.config import SdkSource, MatrixTarget\n"
        "from airflow_handoff.capabilities.project import Project\n"
        "p = Project(tuple(SdkSource(Path(a)) for a in sys.argv[2:]))\n"
        "t = MatrixTarget(Path('-'), sys.argv[1])\n"
        "w = p.build_file_renderer(t); "
        "sys.stdout.buffer.write((w() if w else p.build_region_renderer(t)('matrix')).encode())"
    )
    manifests = [str(DATA / name) for name in MANIFESTS[:3]]
    outputs = {
        subprocess.run(
            [sys.executable, "-c", program, form, *manifests],
            env={"PYTHONHASHSEED": seed, "PATH": ""},
            capture_output=True,
            check=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(outputs) == 1
    assert len(outputs.pop()) > 1000
