"""``handoff new-language`` in the repository of an SDK's author."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from tests.unit.conformance.miniatures import REFERENCE
from tests.unit.conformance.test_language import ROOT, run

from airflow_handoff._scaffold import standalone

GUIDE = (ROOT / "docs/language-sdks/new-language.md").read_text(encoding="utf-8")
WORKFLOW = Path(".github/workflows/conformance.yml")


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    """Change to an empty directory."""
    monkeypatch.chdir(tmp_path)


def remaining(name="zig"):
    """Return the files that ``--check`` lists."""
    found = json.loads(run("new-language", "--check", "--json", name).output)
    return [line.partition(":")[0] for line in found["missing"] + found["unwritten"]]


def install_from(monkeypatch, origin):
    """Simulate the record that pip writes for an installation from a URL."""
    installed = SimpleNamespace(read_text=lambda name: json.dumps(origin))
    monkeypatch.setattr(standalone, "distribution", lambda name: installed)


@pytest.mark.parametrize("name", ["zig", "no"])
def test_new_files_pass_the_hooks(name):
    """The first commit is not refused, even if YAML would read the name as a boolean."""
    done = run("new-language", name)
    assert done.exit_code == 0, done.output
    written = re.findall(r"^wrote +(.+)$", done.output, re.M)
    assert sorted(written) == sorted(re.findall(r"^\| `([^`]+)` \|", GUIDE.partition("## 2.")[0], re.M))
    assert "| `success` | MUST |" in Path("README.md").read_text()
    for hook in yaml.safe_load(Path(".pre-commit-config.yaml").read_text())["repos"][0]["hooks"]:
        assert run(*hook["entry"].split()[1:]).exit_code == 0
    assert "wrote" not in run("new-language", name).output
    steps = ["conformance/build.sh", str(WORKFLOW), "capabilities.yaml", "capabilities.evidence.json"]
    assert remaining(name) == steps


def test_check_writes_nothing():
    """It lists every file as missing."""
    assert run("new-language", "--check", "zig").exit_code == 1
    assert len(remaining()) == len(standalone.pieces("zig"))
    assert list(Path().iterdir()) == []


def test_existing_files_are_kept():
    """The README gets the matrix, and the other files get a step."""
    Path("README.md").write_bytes(b"# Mine\r\n\r\nText")
    Path(".pre-commit-config.yaml").write_text("repos: []\n")
    Path("pyproject.toml").write_text('[tool.handoff]\nstyle = "compact"\n')
    assert run("new-language", "zig").exit_code == 0
    assert Path("README.md").read_bytes().startswith(b"# Mine\r\n\r\nText\r\n\r\n## Compatibility\r\n")
    assert Path(".pre-commit-config.yaml").read_text() == "repos: []\n"
    assert not Path("handoff.toml").exists()
    assert {".pre-commit-config.yaml", "pyproject.toml"} <= set(remaining())


def test_a_second_language_needs_another_directory():
    """Nothing is changed."""
    run("new-language", "zig")
    readme = Path("README.md").read_text()
    done = run("new-language", "lua")
    assert (done.exit_code, Path("README.md").read_text()) == (2, readme)
    assert "is for the SDK 'zig'" in done.output


def test_workflow_installs_the_same_commit_without_credentials(monkeypatch):
    """A token in the URL is not written."""
    install_from(monkeypatch, {"url": "https://me:token@example.org/h", "vcs_info": {"commit_id": "abc"}})
    run("new-language", "zig")
    assert "pip install git+https://example.org/h@abc\n" in WORKFLOW.read_text()


@pytest.mark.slow
def test_the_guide_leads_to_a_verified_matrix(monkeypatch):
    """The reference target stands in for the SDK, and the generated workflow passes."""
    install_from(monkeypatch, {"url": "https://example.org/h", "vcs_info": {"commit_id": "abc"}})
    run("new-language", "zig")
    tasks = yaml.safe_load(Path("conformance/bundle.yaml").read_text())["dags"]["conformance"]["tasks"]
    only_required = f"TASKS = {{name: TASKS[name] for name in {tasks}}}\nreport(run())\n"
    source = REFERENCE.read_text(encoding="utf-8").replace("report(run())\n", only_required)
    Path("program").write_text(f"#!/bin/sh\nexec {sys.executable} - \"$@\" <<'END'\n{source}END\n")
    script = Path("conformance/build.sh")
    script.write_text(re.sub(r"echo .Replace.*", "cp program build/program", script.read_text()))
    manifest = Path("capabilities.yaml")
    for name in (*re.findall(r'^  "(.+)",$', Path("handoff.toml").read_text(), re.M), "removed"):
        claimed = manifest.read_text().replace(f" {name}: {{supported: false", f" {name}: {{supported: true")
        manifest.write_text(claimed)

    section = GUIDE.partition("## 4.")[2]
    commands = re.search(r"```shell\n(.*?)```", section, re.S)[1].splitlines()
    steps = yaml.safe_load(WORKFLOW.read_text())["jobs"]["conformance"]["steps"]
    commands += [step["run"] for step in steps if step.get("run", "").startswith("handoff")]
    environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    for command in commands:
        patient = command.replace("conformance run", "conformance run --timeout-factor 6")
        done = subprocess.run(
            patient, shell=True, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    assert remaining() == []
    assert "| `taskflow-binding` | MUST | \N{CHECK MARK} |" in Path("README.md").read_text()
