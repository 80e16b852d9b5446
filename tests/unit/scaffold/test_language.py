"""A new language gets everything that it needs, and a starter project runs."""

from __future__ import annotations

import importlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.tools import require_tools
from tests.unit.conformance.projects import ROOT, run

from airflow_handoff._scaffold.language import build_scaffold_files
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.runner import make_target
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.conformance.trial import run_single_task

FILES = [
    "sdks/cpp/capabilities.yaml",
    "sdks/cpp/conformance/TARGET.md",
    "docs/language-sdks/sdk-cpp.md",
    "tests/system/programs/test_sdk_cpp.py",
]


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """Change to a checkout with one language."""
    (tmp_path / "provider" / "airflow_handoff" / "coordinators").mkdir(parents=True)
    shutil.copytree(ROOT / "sdks" / "go", tmp_path / "sdks" / "go")
    (tmp_path / "README.md").write_text("<!-- handoff:begin matrix -->\n<!-- handoff:end -->\n")
    (tmp_path / "handoff.toml").write_text(
        'targets = ["README.md"]\n[[sdks]]\nmanifest = "sdks/go/capabilities.yaml"\n'
    )
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_new_language_creates_four_files(checkout):
    """The language appears in the tables, and the remaining work is listed."""
    done = run("new-language", "cpp", "--title", "C++")
    assert done.exit_code == 0, done.output
    assert done.output.splitlines() == [
        *(f"wrote    {path}" for path in (*FILES, "handoff.toml", "README.md")),
        "Next, implement the SDK. See docs/language-sdks/new-language.md.",
    ]
    assert "| go | cpp |" in " ".join((checkout / "README.md").read_text().split())
    assert (checkout / "docs/language-sdks/sdk-cpp.md").read_text().startswith("# Tasks in C++\n")
    assert run("capabilities", "check", "sdks/cpp/capabilities.yaml").exit_code == 0
    assert "wrote " not in run("new-language", "cpp").output

    done = run("new-language", "--check", "cpp")
    assert (done.exit_code, done.output) == (
        1,
        "to write sdks/cpp/capabilities.yaml: the SDK's capabilities, starting with `success`\n"
        "to write docs/language-sdks/sdk-cpp.md: how to write and build a task\n"
        "to write tests/system/programs/test_sdk_cpp.py: BUILD, the command that builds the `double` task\n",
    )
    for piece in build_scaffold_files("cpp"):
        path = checkout / piece.path
        path.write_text(path.read_text().replace(piece.placeholder or "\0", "\n"))
    assert run("new-language", "--check", "cpp").exit_code == 0
    for path in FILES:
        (checkout / path).unlink()
    reported = run("new-language", "--check", "cpp").output.splitlines()
    assert [line.split(": ")[0] for line in reported] == [f"missing  {path}" for path in FILES]


def test_target_lists_tasks_by_tier(checkout):
    """Each task appears once. Tasks that need a newer schema come last."""
    run("new-language", "cpp")
    listed = (checkout / "sdks/cpp/conformance/TARGET.md").read_text()
    every, should, may, later, dags = listed.split("\n## ")[1:]
    assert "- [ ] `xcom_roundtrip`: Reads" in every
    assert "- [ ] `skip`: Skips itself. (`skipped`)\n" in should
    assert "`retry_policy`" in may
    assert later.startswith("Tasks that require supervisor schema 2026-10-30\n\n- [ ] `arguments`: ")
    assert dags.startswith("Native Dags (`dag-definition-authoring`)\n\n`conformance_dag` runs daily")
    assert sorted(re.findall(r"^- \[ \] `(\w+)`", listed, re.M)) == sorted(TASKS)


def test_go_scaffold_is_complete(monkeypatch):
    """The Go SDK has every file that a new language needs."""
    monkeypatch.chdir(ROOT)
    done = run("new-language", "--check", "go")
    assert done.exit_code == 0, done.output


def test_generated_system_test_passes_lint(checkout):
    """Generated files do not fail an author's first `make lint`."""
    run("new-language", "cpp", "--title", 'C"""')
    ruff = Path(sys.executable).parent / "ruff"
    for verb in (["check", "--ignore", "I001"], ["format", "--check"]) if ruff.exists() else ():
        # Import sorting depends on folders that do not exist here.
        command = [ruff, *verb, "--no-cache", "--config", ROOT / "pyproject.toml", FILES[-1]]
        checked = subprocess.run(command, capture_output=True, text=True, check=False)
        assert checked.returncode == 0, checked.stdout + checked.stderr


@pytest.mark.parametrize("name", ["Zig", "c++", "", "my-lang"])
def test_invalid_language_name(checkout, name):
    """Exit code 2."""
    done = run("new-language", "--", name)
    assert done.exit_code == 2
    assert "lowercase" in done.output


def doubled(command, dag="numbers", **more):
    """Run the task of a starter project and return what it returned."""
    has = Holdings(xcoms={"values": {"return_value": [1, 2, 3]}})
    trial = run_single_task(
        make_target([str(word) for word in command], **more), f"{dag}.double", holdings=has
    )
    assert trial.outcome == "success", list(trial.record.format_trace())
    return trial.record.holdings["xcoms"]["return_value"]


def test_a_starter_in_python_runs(tmp_path):
    """The generated project runs unchanged."""
    assert run("init", "python", tmp_path / "numbers").exit_code == 0
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", tmp_path / "numbers" / "tasks.py"]
    assert doubled(command, env={"PYTHONPATH": str(python_sdk_path())}) == [2, 4, 6]
    compile((tmp_path / "numbers" / "dag.py").read_text(), "dag.py", "exec")


@pytest.mark.skipif(not HAS_COORDINATORS, reason="Airflow before 3.3 has no coordinators")
@pytest.mark.parametrize("language", ["python", "rust", "go"])
def test_starter_configuration_is_valid(tmp_path, language):
    """The README configures a coordinator whose path exists or is created by its commands."""
    folder = tmp_path / "numbers"
    assert run("init", language, folder).exit_code == 0
    shown = (folder / "README.md").read_text()
    (block,) = re.findall(r"```ini\n\[sdk\]\n(.*?)```", shown, re.S)
    coordinators, queues = (json.loads(line.split(" = ", 1)[1]) for line in block.splitlines())
    (entry,) = coordinators.values()
    assert f'queue="{next(iter(queues))}"' in (folder / "dag.py").read_text()
    assert list(entry["kwargs"].values()) == [str(folder / "bundles")]
    assert "handoff bundle build" in shown
    module, name = entry["classpath"].rsplit(".", 1)
    getattr(importlib.import_module(module), name)(**entry["kwargs"])


@pytest.mark.full
@pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow")
@pytest.mark.parametrize(("language", "tool", "name"), [("go", "go", "go"), ("rust", "cargo", "numbers")])
def test_a_starter_in_a_compiled_language_runs(tmp_path, language, tool, name):
    """The commands of its README build it, whatever its folder is called, and its task doubles."""
    require_tools(tool)
    folder = tmp_path / name
    assert run("init", language, folder).exit_code == 0
    shown = re.search(r"```shell\n(.*?)```", (folder / "README.md").read_text(), re.S)[1]
    build, tried = shown.strip().splitlines()
    # What the SDK's own tests have built is not built again.
    built = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "sdks" / "rust" / "target"))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = {**os.environ, "CARGO_TARGET_DIR": str(built), "PATH": path}
    done = subprocess.run(
        build, shell=True, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    program = tried.split(" -- ")[1]
    assert doubled([folder / program], name) == [2, 4, 6]


def test_a_starter_needs_a_language_and_an_empty_folder(tmp_path):
    """The exit code is 2, and the error lists the languages."""
    assert "python, rust, go" in run("init", "cobol", tmp_path / "x").output
    (tmp_path / "full").mkdir()
    (tmp_path / "full" / "file").touch()
    assert "is not empty" in run("init", "go", tmp_path / "full").output
    assert run("init", "go", tmp_path / "a b").exit_code == 2


@pytest.mark.parametrize("language", ["r", "lua"])
def test_init_without_an_sdk_names_the_alternatives(tmp_path, language):
    """They are the recipe and the command for a new SDK."""
    output = run("init", language, tmp_path / "numbers").output
    assert (ROOT / re.search(r"docs/\S+\.md", output)[0]).is_file()
    assert "handoff new-language" in output
