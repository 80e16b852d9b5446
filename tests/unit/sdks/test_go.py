"""The Go SDK's own tests, its style checks and its version."""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
from pathlib import Path

import pytest
from tests.tools import require_tools
from tests.unit.promises import surface

from airflow_handoff._scaffold.starter import write_go_module
from airflow_handoff.compat.versions import HAS_COORDINATORS

ROOT = Path(__file__).resolve().parents[3]
SDK = ROOT / "sdks" / "go"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="does not depend on the Airflow version"),
]


def run(*command: str, folder: Path = SDK) -> str:
    """Run a Go tool and return its output. A missing tool fails in CI and skips elsewhere."""
    require_tools(command[0])
    environment = {**os.environ, "CGO_ENABLED": "0"}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_unit_tests_pass():
    """They cover the codec, the slog handler and the test context."""
    assert run("go", "test", "./...").count("ok ") == 2


def test_gofmt_and_vet_report_nothing():
    """Generated files are included."""
    assert run("gofmt", "-l", ".") == run("go", "vet", "./...") == ""


def test_sdk_path_can_contain_a_space(tmp_path):
    """Go reads the generated go.mod."""
    write_go_module(tmp_path, "sales", "../My Projécts/sdk")
    assert '"Path": "../My Projécts/sdk"' in run("go", "mod", "edit", "-json", folder=tmp_path)


#: A digest of the exported declarations of each version. After a change, raise ``Version`` and add a line.
API_DIGESTS = {
    "0.3.0": "8fe3579b45c3f427",
    "0.4.0": "4b6b364cbbc0ed32",
    "0.4.1": "4b6b364cbbc0ed32",
    "0.4.2": "4b6b364cbbc0ed32",
    "0.4.3": "4b6b364cbbc0ed32",
    "0.4.4": "4b6b364cbbc0ed32",
    "0.5.0": "29608a690fc7da86",
    "0.6.0": "29608a690fc7da86",
    "0.7.0": "d7b6471b0f6347d1",
}


def test_version_changes_with_the_api():
    """Projects have a copy of the SDK, and only its version tells which API that copy has."""
    declarations = sorted(set(surface._sources("sdks/go")))
    digest = hashlib.sha256("\n".join(declarations).encode()).hexdigest()[:16]
    (version,) = re.findall(r'const Version = "(.+)"', (SDK / "version.go").read_text())
    assert API_DIGESTS[version] == digest
