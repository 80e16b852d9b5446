"""``handoff new-language`` in the repository of an SDK's author."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from tests.unit.conformance.miniatures import REFERENCE
from tests.unit.conformance.projects import ROOT, run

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
    assert "| `success` | MUST |" in " ".join(Path("README.md").read_text().split())
    for hook in yaml.safe_load(Path(".pre-commit-config.yaml").read_text())["repos"][0]["hooks"]:
        assert run(*hook["entry"].split()[1:]).exit_code == 0
    assert "wrote" not in run("new-language", name).output
    steps = ["conformance/build.sh", str(WORKFLOW), "capabilities.yaml", "capabilities.evidence.json"]
    assert remaining(name) == steps


def test_check_writes_nothing():
    """It lists every file as missing."""
    assert run("new-language", "--check", "zig").exit_code == 1
    assert len(remaining()) == len(standalone.build_scaffold_files("zig"))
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


@pytest.mark.parametrize(("before", "after"), [("*.o", "*.o\n/build/\n"), ("build/\n", "build/\n")])
def test_existing_gitignore_excludes_the_build_once(before, after):
    """Its other lines stay."""
    Path(".gitignore").write_text(before)
    run("new-language", "zig")
    assert Path(".gitignore").read_text() == after


def replace_in_file(path, old, new):
    """Replace text that must be there."""
    text = Path(path).read_text(encoding="utf-8")
    assert old in text
    Path(path).write_text(text.replace(old, new), encoding="utf-8")


def run_shell(command, exit_code=0):
    """Run a command with ``handoff`` on the path, and return its output."""
    environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    command = command.replace("conformance run", "conformance run --timeout-factor 6")
    done = subprocess.run(command, shell=True, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


def write_sdk(monkeypatch):
    """Generate a project in which the reference target stands in for the SDK, and claim what it supports."""
    install_from(monkeypatch, {"url": "https://example.org/h", "vcs_info": {"commit_id": "abc"}})
    run("new-language", "zig")
    tasks = yaml.safe_load(Path("conformance/bundle.yaml").read_text())["dags"]["conformance"]["tasks"]
    only_required = f"TASKS = {{name: TASKS[name] for name in {tasks}}}\nreport(run())\n"
    source = REFERENCE.read_text(encoding="utf-8").replace("report(run())\n", only_required)
    python = shlex.quote(sys.executable)
    Path("program").write_text(f"#!/bin/sh\nexec {python} - \"$@\" <<'END'\n{source}END\n")
    script = Path("conformance/build.sh")
    script.write_text(re.sub(r"echo .Replace.*", "cp program build/program", script.read_text()))
    for name in (*re.findall(r'^  "(.+)",$', Path("handoff.toml").read_text(), re.M), "removed"):
        replace_in_file("capabilities.yaml", f" {name}: {{supported: false", f" {name}: {{supported: true")


def verify_claims():
    """Run the commands of the guide's fourth step."""
    section = GUIDE.partition("## 4.")[2]
    for command in re.search(r"```shell\n(.*?)```", section, re.S)[1].splitlines():
        run_shell(command)


@pytest.mark.full
def test_the_guide_leads_to_a_verified_matrix(monkeypatch):
    """The evidence holds until the SDK's version is raised."""
    write_sdk(monkeypatch)
    verify_claims()
    assert remaining() == []
    assert "| `taskflow-binding` | MUST | \N{CHECK MARK} |" in " ".join(Path("README.md").read_text().split())
    replace_in_file("conformance/bundle.yaml", '"0.1.0"', '"0.2.0"')
    check = run("capabilities", "check")
    assert check.exit_code == 1
    assert "[evidence-outdated]" in check.output


@pytest.mark.slow
def test_a_second_build_never_leaves_the_old_bundle(monkeypatch):
    """The suite sees a new bug, and a failed build leaves nothing to test."""
    write_sdk(monkeypatch)
    run_shell("sh conformance/build.sh")
    replace_in_file("program", "packb(content)", "packb(content, use_single_float=True)")
    run_shell("sh conformance/build.sh")
    output = run_shell("handoff conformance run --only xcom/boundary-amount -- build/target", exit_code=1)
    assert "sent 1234567.89, got 1234567.875" in output
    assert "Floats have 64 bits" in output
    Path("program").unlink()
    run_shell("sh conformance/build.sh", exit_code=1)
    assert not Path("build/target").exists()


@pytest.mark.full
@pytest.mark.needs("git")
def test_a_fresh_clone_passes_the_generated_workflow(monkeypatch):
    """The author commits everything after building."""
    write_sdk(monkeypatch)
    verify_claims()
    run_shell("git init . && git add . && git -c user.name=Ada -c user.email=ada@example.org commit -m SDK")
    run_shell("git clone . clone")
    monkeypatch.chdir("clone")
    assert not Path("build").exists()
    for step in yaml.safe_load(WORKFLOW.read_text())["jobs"]["conformance"]["steps"]:
        if "run" in step and not step["run"].startswith("pip"):
            run_shell(step["run"])
