"""The unit test that ``handoff init`` generates passes in each language."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import LANGUAGES, write_starter
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.sdk_path import python_sdk_path, sdk_sources

COMMANDS = {"python": [sys.executable, "-m", "pytest"], "rust": ["cargo", "test"], "go": ["go", "test", "-v"]}


@pytest.mark.slow
@pytest.mark.skipif(not HAS_COORDINATORS, reason="does not depend on the Airflow version")
@pytest.mark.parametrize("native", [False, True], ids=["stub", "native"])
@pytest.mark.parametrize("language", LANGUAGES)
def test_generated_test_passes(tmp_path, language, native):
    """The projects use the checkout's SDK and target directory, to avoid compiling the SDK again."""
    command, folder = COMMANDS[language], tmp_path / "sales"
    require_tools(command[0])
    sdk = None if language == "python" else str(sdk_sources(language))
    write_starter(language, folder, sdk=sdk, native_dag=native)
    environment = {
        "CARGO_TARGET_DIR": str(sdk_sources("rust") / "target"),
        **os.environ,
        "CGO_ENABLED": "0",
        "PYTHONPATH": str(python_sdk_path()),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"\b1 passed|--- PASS", done.stdout)
