"""The compact table style, and compatibility with matrices that were generated before styles existed."""

from __future__ import annotations

import shutil
from pathlib import Path

import jsonschema
import pytest
import yaml
from click.testing import CliRunner, Result

from airflow_handoff.capabilities.cli import capabilities
from airflow_handoff.capabilities.config import SdkSource
from airflow_handoff.capabilities.manifest import build_json_schema
from airflow_handoff.capabilities.project import check_sdk


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work in a copy of a project whose matrices an earlier release generated."""
    monkeypatch.chdir(shutil.copytree(Path(__file__).parents[1] / "data" / "generated", tmp_path / "project"))


def matrix(*arguments: str) -> Result:
    """Run ``handoff capabilities matrix``."""
    return CliRunner().invoke(capabilities, ["matrix", *arguments])


def configure(style: str) -> None:
    """Set the style in the configuration."""
    with Path("handoff.toml").open("a") as file:
        file.write(f'style = "{style}"\n')


def test_existing_matrices_pass_check() -> None:
    """The default output is unchanged in every format."""
    result = matrix("--check")
    assert result.exit_code == 0, result.output


def test_compact_style_moves_evidence_to_footnotes() -> None:
    """Each cell contains one mark, and the evidence appears once."""
    output = matrix("--format", "md", "--style", "compact").output
    rows = [line.strip("| ").split(" | ") for line in output.splitlines() if line.startswith("| `")]
    assert rows[:2] == [["`success`", "MUST", "✓", "?"], ["`failed`", "MUST", "✗", "?"]]
    assert {cell for row in rows for cell in row[2:]} == {"✓", "✗", "?", "—", "○", "n/a"}
    (footnote,) = [line for line in output.splitlines() if "9.0.0" in line]
    assert "3 of 4 cases" in footnote


def test_option_overrides_configured_style() -> None:
    """The configured style applies to the targets unless ``--style`` is given."""
    configure("compact")
    assert matrix("--check", "--style", "detailed").exit_code == 0
    assert matrix("--check").exit_code == 1
    assert matrix().exit_code == matrix("--check").exit_code == 0
    assert all("✓ 2 cases" not in path.read_text(encoding="utf-8") for path in Path().glob("matrix.*"))


def test_unknown_style_is_an_error() -> None:
    """The error lists the valid styles."""
    configure("short")
    result = matrix()
    assert result.exit_code == 2
    assert "compact or detailed" in result.output


@pytest.mark.parametrize("sdk", ["go", "java", "ts"])
def test_third_generation_manifest(sdk: str) -> None:
    """It validates and renders next to an older one, even with a dimension from the future."""
    text = (Path(__file__).parents[1] / "data" / f"{sdk}-third-generation.yaml").read_text()
    jsonschema.validate(yaml.safe_load(text), build_json_schema())
    manifest = Path("new.yaml")
    manifest.write_text(text)
    # These SDKs do not support dag-params, which is a MUST.
    assert check_sdk(SdkSource(manifest, unmet=("dag-params",))) == ()
    manifest.write_text(text.replace(f"sdk: {sdk}", "sdk: new") + "  time-travel: [past, future]\n")
    output = matrix("new.yaml", "go.yaml", "--style", "compact").output
    assert "| `dag-args` | MUST † | ? | n/a |" in output
    assert "| `dynamic-task-mapping.stub` | MAY | — | ○ |" in output


def test_compact_page_explains_its_marks_above_the_matrix() -> None:
    """The matrix is taller than a screen."""
    above = matrix("--format", "html", "--style", "compact").output.partition("<table>")[0]
    assert all(mark in above for mark in "✓✗○†")
