"""A project from ``handoff init`` passes the tools of its language."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import LANGUAGES, write_starter
from airflow_handoff._utils.sdk_path import python_sdk_path, sdk_sources
from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_NATIVE_DAGS

TEST_COMMANDS = {
    "python": [sys.executable, "-m", "pytest"],
    "rust": ["cargo", "test"],
    "go": ["go", "test", "-v"],
}
STYLE_CHECKS = {
    "python": "ruff format --check && ruff check",
    "rust": "cargo fmt --check && cargo clippy -- --deny warnings --deny unused-crate-dependencies",
    "go": 'test -z "$(gofmt -l .)" && go vet ./...',
}

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="does not depend on the Airflow version")
each_kind = pytest.mark.parametrize("native", [False, True], ids=["stub", "native"])
each_language = pytest.mark.parametrize("language", LANGUAGES)


def run_command(command, folder, **variables):
    """Return the output of a command that succeeds."""
    environment = {
        **os.environ,
        "PATH": f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}",
        "CGO_ENABLED": "0",
        "PYTHONPATH": str(python_sdk_path()),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        **variables,
    }
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
@each_kind
@each_language
def test_generated_test_passes(tmp_path, language, native):
    """The projects use the checkout's SDK and target directory, to avoid compiling the SDK again."""
    folder = tmp_path / "sales"
    require_tools(TEST_COMMANDS[language][0])
    sdk = None if language == "python" else str(sdk_sources(language))
    write_starter(language, folder, sdk=sdk, native_dag=native)
    target = os.environ.get("CARGO_TARGET_DIR", str(sdk_sources("rust") / "target"))
    output = run_command(TEST_COMMANDS[language], folder, CARGO_TARGET_DIR=target)
    assert re.search(r"\b[12] passed|--- PASS", output)


@pytest.mark.parametrize("language", ["go", "rust"])
def test_copy_of_the_sdk_lacks_its_conformance_target(tmp_path, language):
    """No build file names it either."""
    paths = write_starter(language, tmp_path / "sales")
    assert not (tmp_path / "sales" / "sdk" / "conformance").exists()
    assert not any("conformance/" in path.read_text() for path in paths if path.suffix == ".toml")


def test_go_project_requires_the_version_of_its_copy(tmp_path):
    """The version is not repeated in the template."""
    write_starter("go", tmp_path / "sales")
    (version,) = re.findall(r"airflowhandoff v(\S+)", (tmp_path / "sales" / "go.mod").read_text())
    assert f'Version = "{version}"' in (tmp_path / "sales" / "sdk" / "version.go").read_text()


@pytest.mark.full
@pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="only the newest environment has the linters")
@each_kind
@each_language
def test_project_is_clean_after_its_readme(tmp_path, language, native):
    """Its formatter and linter report nothing, and Git sees only sources."""
    folder = tmp_path / "monthly_sales_report"
    require_tools("git", TEST_COMMANDS[language][0])
    sources = {str(path.relative_to(folder)) for path in write_starter(language, folder, native_dag=native)}
    commands = re.findall(r"```shell\n(.*?)```", (folder / "README.md").read_text(), re.S)
    for script in (*commands, STYLE_CHECKS[language]):
        if "--interactive" not in script:
            run_command(["bash", "-ec", script], folder)
    run_command(TEST_COMMANDS[language], folder)
    untracked = run_command(["sh", "-c", "git init -q && git ls-files --others --exclude-standard"], folder)
    assert set(untracked.splitlines()) - {"Cargo.lock"} == sources
