"""Follow the guides for non-Python tasks, from an empty folder to a successful task."""

from __future__ import annotations

import configparser
import json
import os
import re
import sys
from pathlib import Path

import pytest
from dev.node import NODE
from dev.stack import NEWEST, ROOT, Stack
from tests.system.coordinator_settings import CACHE, SOURCES
from tests.system.languages import available, run, tool

from airflow_handoff.coordinators import JavaCoordinator

pytestmark = pytest.mark.full


def blocks(page: str, kind: str) -> list[str]:
    """Return a page's code blocks of one language."""
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    return re.findall(rf"^```{kind}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def shell(script: str, folder: Path, tools: Path = Path(sys.executable).parent) -> str:
    """Run commands and return their output."""
    return run(["bash", "-ec", script], folder, PATH=f"{tools}{os.pathsep}{os.environ['PATH']}")


def run_numbers(dags: Path, settings: dict[str, str]) -> str:
    """Run the Dag of the guides, check its result, and return the log of the non-Python task."""
    with Stack(NEWEST, dags, env=settings) as stack:
        stack.wait_dag("numbers")
        run_id = stack.trigger("numbers")
        assert stack.wait_run("numbers", run_id) == "success", stack.describe("numbers", run_id)
        assert stack.xcom("numbers", run_id, "double") == [2, 4, 6]
        return stack.task_log("numbers", run_id, "double")


def test_first_non_python_task(tmp_path: Path) -> None:
    """The stack replaces the last command, ``airflow standalone``, and gets the exported settings."""
    available(lambda: tool("go"))
    page = "getting-started/first-non-python-task.md"
    script = "".join(blocks(page, "shell")).replace("airflow standalone", "env -0")
    output = shell(script, tmp_path)
    assert blocks(page, "text")[0] in output
    settings = dict(re.findall(r"(AIRFLOW__(?:SDK__\w+|CORE__DAGS_FOLDER))=([^\0]*)\0", output))
    assert "doubling" in run_numbers(Path(settings["AIRFLOW__CORE__DAGS_FOLDER"]), settings)


def test_java_guide(tmp_path: Path) -> None:
    """The project builds against a stand-in for the SDK, in a Maven repository that only this test uses."""
    available(lambda: tool("mvn"))
    page, jars = "language-sdks/sdk-java.md", str(tmp_path / "jars")
    maven = f"mvn -q -B -Dmaven.repo.local={CACHE / 'java_stand_in' / 'm2'}"
    (tmp_path / "manifest").write_text("Airflow-Supervisor-Schema-Version: 2026-10-30\n")
    shell(
        f"javac --release 11 -d sdk {SOURCES}/java_stand_in/*.java\n"
        "jar --create --file sdk.jar --manifest manifest -C sdk .\n"
        f"{maven} install:install-file -Dfile=sdk.jar -DgroupId=org.apache.airflow -DartifactId=airflow-sdk "
        "-Dversion=1.0.0 -Dpackaging=jar",
        tmp_path,
    )
    (tmp_path / "pom.xml").write_text(blocks(page, "xml")[0])
    (tmp_path / "src/main/java").mkdir(parents=True)
    (tmp_path / "src/main/java/Tasks.java").write_text(blocks(page, "java")[0])
    shell(blocks(page, "shell")[0].replace("mvn", maven).replace("/opt/airflow/jars", jars), tmp_path)
    config = configparser.ConfigParser()
    config.read_string(blocks(page, "ini")[0].replace("/opt/airflow/jars", jars))
    launch = JavaCoordinator(**json.loads(config["sdk"]["coordinators"])["java"]["kwargs"]).find(
        "numbers", "double"
    )
    assert launch.schema_version == "2026-10-30"
    assert run(launch.command, tmp_path) == "numbers.double: [2, 4, 6]\n"


@pytest.mark.parametrize("release", [0, pytest.param(1, marks=pytest.mark.full)], ids=["1.0.0", "beta"])
def test_typescript_guide(tmp_path: Path, release: int) -> None:
    """It installs Airflow's SDK from npm. The end of the page has the beta, for Airflow 3.3."""
    page = "language-sdks/sdk-typescript.md"
    tools, dags = tmp_path / "bin", tmp_path / "dags"
    tools.mkdir()
    dags.mkdir()
    (tools / "node").symlink_to(NODE)
    for name in ("npm", "npx"):
        script = NODE.parents[1] / "lib" / "node_modules" / "npm" / "bin" / f"{name}-cli.js"
        (tools / name).write_text(f'#!/bin/sh\nexec "{NODE}" "{script}" "$@"\n')
        (tools / name).chmod(0o755)
    if release == 0:
        (tmp_path / "package.json").write_text(blocks(page, "json")[0])
    (tmp_path / "main.ts").write_text(blocks(page, "typescript")[release])
    (dags / "numbers_dag.py").write_text(blocks("language-sdks/running.md", "python")[0])
    shell(blocks(page, "shell")[release], tmp_path, tools)
    config = configparser.ConfigParser()
    config.read_string(blocks(page, "ini")[0].replace("/opt/airflow/node", str(tmp_path / "bundles")))
    settings = {f"AIRFLOW__SDK__{name.upper()}": value for name, value in config["sdk"].items()}
    path = os.pathsep.join([str(tools), str(Path(sys.executable).parent), os.environ["PATH"]])
    run_numbers(dags, {**settings, "PATH": path})
