"""Installing Handoff changes nothing for Dags that do not use it."""

from __future__ import annotations

import re
from pathlib import Path

import yaml
from dev.stack import ROOT

from tests.system.differential.deployment import DefaultAirflow, without_handoff
from tests.system.differential.observe import observe

EXPECTED = yaml.safe_load((Path(__file__).parent / "differential" / "expected.yaml").read_text())


def test_only_listed_differences(airflow_version: str, tmp_path: Path) -> None:
    """The same steps give the same Dags, states, responses, audit log and warnings."""
    installed, seen = ROOT / f".venv-{airflow_version}", []
    for venv in (without_handoff(installed, tmp_path), installed):
        with DefaultAirflow(airflow_version, venv) as stack:
            seen.append(observe(stack))
    differences, patterns = seen[0] ^ seen[1], [entry["pattern"] for entry in EXPECTED]
    unexpected = [
        f"{'with' if line in seen[1] else 'without'} Handoff: {line}"
        for line in sorted(differences)
        if not any(re.search(pattern, line) for pattern in patterns)
    ]
    assert not unexpected, "\n".join(unexpected)
    assert [one for one in patterns if not any(re.search(one, line) for line in differences)] == []
