"""What a plain task or an earlier release passes downstream is released unchanged."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import airflow.sdk.log
import pytest
from tests.unit.results.approvals import Approval
from tests.unit.results.corpus import CORPUS, describe_value, pass_plainly, release_corpus

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.parametrize("name", CORPUS)
def test_a_result_is_released_as_a_plain_task_passes_it(driver, name):
    """What Airflow cannot pass is released intact, or refused with a conversion."""
    case = CORPUS[name]
    approval = Approval(driver, case.function, case.returns, **case.arguments)
    expected = pass_plainly(driver, case)
    if expected is None and not approval.is_open:
        assert "convert" in approval.problem.lower()
    else:
        assert describe_value(approval.approve().released) == (expected or describe_value(case.function()))


@pytest.mark.full
@pytest.mark.needs("git")
@pytest.mark.parametrize("commit", ["12108e0c", "b09d3f48"])
@pytest.mark.skipif(not hasattr(airflow.sdk.log, "redact"), reason="Those commits fail before Airflow 3.1.6.")
def test_the_corpus_is_released_as_before(commit, tmp_path):
    """The earlier release runs in a separate process, with the same libraries."""
    command = ["git", "archive", "--format=zip", commit, "provider"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"This checkout does not have the commit {commit}.")
    zipfile.ZipFile(io.BytesIO(archive.stdout)).extractall(tmp_path)
    output = tmp_path / "released.json"
    environment = {**os.environ, "PYTHONPATH": str(tmp_path / "provider")}
    command = [sys.executable, "-m", "tests.unit.results.corpus", output]
    subprocess.run(command, cwd=ROOT, env=environment, check=True)

    earlier = json.loads(output.read_text())
    assert Path(earlier["package"]).is_relative_to(tmp_path)
    assert len(earlier["released"]) > len(CORPUS) / 4
    current = release_corpus()
    assert {name: current.get(name) for name in earlier["released"]} == earlier["released"]
