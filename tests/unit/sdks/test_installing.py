"""The commands of ``bundles.md`` add and upgrade each SDK. A local repository replaces the URL."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="does not depend on the Airflow version"),
]

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs" / "language-sdks" / "bundles.md").read_text(encoding="utf-8")
#: For each language: a file of the SDK, the declaration of a constant, and a command that prints it.
PROBES = {
    "go": ("tasks.go", 'const Probe = "{}"', "go run ."),
    "rust": ("src/lib.rs", '/// A probe.\npub const PROBE: &str = "{}";', "cargo run -q"),
    "python": ("src/airflow_handoff_sdk/__init__.py", 'PROBE = "{}"', "python main.py"),
}
PROGRAMS = {
    "go": ("main.go", 'package main\nimport handoff "airflowhandoff"\nfunc main() { print(handoff.Probe) }'),
    "rust": ("src/main.rs", 'fn main() { print!("{}", airflow_handoff_sdk::PROBE) }'),
    "python": ("main.py", "from airflow_handoff_sdk import PROBE; print(PROBE)"),
}


def commands(heading: str) -> str:
    """Return the first shell block of a section."""
    return re.findall(r"```shell\n(.*?)```", PAGE.partition(f"# {heading}\n")[2], re.DOTALL)[0]


def shell(script: str, folder: Path, **environment: str) -> str:
    """Run commands and return their output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-ec", f"exec 2>&1\n{script}"],
        cwd=folder,
        env={"CARGO_TARGET_DIR": str(ROOT / "sdks/rust/target"), **os.environ, "PATH": path, **environment},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout.strip()


def require(language: str) -> None:
    """Fail in CI, and skip elsewhere, if the language's tool is missing."""
    if language != "python":
        require_tools(PROBES[language][2].split()[0])


@pytest.mark.parametrize(
    "language", ["go", *(pytest.param(one, marks=pytest.mark.full) for one in ("rust", "python"))]
)
def test_git_dependency_and_upgrade(tmp_path: Path, language: str) -> None:
    """The project starts with a copy of the SDK, and then follows two commits with one version number."""
    require(language)
    repository, project = tmp_path / "data" / "handoff.git", tmp_path / "probe"
    sdk = repository / "sdks" / language
    shutil.copytree(
        ROOT / "sdks" / language, sdk, ignore=shutil.ignore_patterns("target", ".*", "__pycache__")
    )
    write_starter(language, project)
    shutil.rmtree(project / "sdk", ignore_errors=True)
    (project / "main_test.go").unlink(missing_ok=True)
    (project / PROGRAMS[language][0]).write_text(PROGRAMS[language][1])
    environment = {
        "GIT_ALLOW_PROTOCOL": "file:https",  # Go checks the scheme before Git rewrites the URL.
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{tmp_path.as_uri()}/.insteadOf",
        "GIT_CONFIG_VALUE_0": "https://git.example.org/",
        "CARGO_NET_GIT_FETCH_WITH_CLI": "true",
        "CGO_ENABLED": "0",
        "GOMODCACHE": str(tmp_path / "modules"),
        "GOFLAGS": "-modcacherw",
    }
    activate = ""
    if language == "python":
        subprocess.run([sys.executable, "-m", "venv", tmp_path / "env"], check=True)
        activate = f". {tmp_path}/env/bin/activate\n"
    file, declaration, probe = PROBES[language]
    original = (sdk / file).read_text(encoding="utf-8")
    shell("git init -b main", repository)
    for release in ("first", "second"):
        (sdk / file).write_text(f"{original}\n{declaration.format(release)}\n", encoding="utf-8")
        commit = "git -c user.name=test -c user.email=test@example.org commit -qm release"
        revision = shell(f"git add . && {commit} && git rev-parse HEAD", repository)
        shell(activate + commands(language.capitalize()).replace("COMMIT", revision), project, **environment)
        assert shell(activate + probe, project, **environment) == release


@pytest.mark.parametrize("language", ["go", "rust"])
def test_upgrade_of_a_copy(tmp_path: Path, language: str) -> None:
    """The new copy replaces all files of the old one, and includes the license."""
    require(language)
    project = tmp_path / "numbers"
    write_starter(language, project)
    source, outdated = project / "sdk" / PROBES[language][0], project / "sdk" / "removed.go"
    source.rename(outdated)
    script = commands("Upgrade a copy")
    shell(
        script if language == "go" else script.replace("go mod tidy", "").replace(" go ", " rust "), project
    )
    assert (source.exists(), outdated.exists(), (project / "upgrade").exists()) == (True, False, False)
    assert (project / "sdk" / "LICENSE").read_text() == (ROOT / "LICENSE").read_text()
