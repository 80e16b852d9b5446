"""Installing Handoff changes nothing for Dags that do not use it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import pytest
import yaml
from dev.stack import NEWEST, ROOT

from tests.system.differential.deployment import DAGS_FOLDER, DefaultAirflow, without_handoff
from tests.system.differential.observe import observe

EXPECTED = yaml.safe_load((Path(__file__).parent / "differential" / "expected.yaml").read_text())


@pytest.mark.journey
def test_only_listed_differences_in_the_dags_that_run(tmp_path: Path) -> None:
    """Parsing all of Airflow's example Dags twice would take too long for CI."""
    own_files = [path.name for path in DAGS_FOLDER.glob("*.py")]
    check_differences(NEWEST, tmp_path, [*own_files, "example_hitl_operator.py", "example_xcom.py"])


def test_only_listed_differences(airflow_version: str, tmp_path: Path) -> None:
    """All example Dags are parsed, on each version."""
    check_differences(airflow_version, tmp_path)


def check_differences(airflow_version: str, tmp_path: Path, dag_files: Sequence[str] = ()) -> None:
    """Assert that the same steps give the same Dags, states, responses, audit log and warnings."""
    installed, seen = ROOT / f".venv-{airflow_version}", []
    for venv in (without_handoff(installed, tmp_path), installed):
        with DefaultAirflow(airflow_version, venv, dag_files) as stack:
            seen.append(observe(stack))
    differences, patterns = seen[0] ^ seen[1], [entry["pattern"] for entry in EXPECTED]
    unexpected = [
        f"{'with' if line in seen[1] else 'without'} Handoff: {line}"
        for line in sorted(differences)
        if not any(re.search(pattern, line) for pattern in patterns)
    ]
    assert not unexpected, "\n".join(unexpected)
    assert [one for one in patterns if not any(re.search(one, line) for line in differences)] == []
