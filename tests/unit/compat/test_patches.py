"""The registry of changes to Airflow matches the source code and the installed Airflow."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

import airflow_handoff
from airflow_handoff._airflow.patches import PATCHES
from airflow_handoff.compat.versions import HAS_NATIVE_DAGS
from airflow_handoff.doctor.patches import check_dag_parsers, check_patches

PACKAGE = Path(airflow_handoff.__file__).parent
PATCHING = re.compile(
    r"event\.listen|method-assign|\bsignal\.signal\(|SUPERVISOR_COMMS =|sys\.modules\[\w+\] ="
)


def test_registry_lists_modules_that_patch_airflow() -> None:
    """Registered modules exist, and include the middleware and all uses of common patching idioms."""
    sources = {
        ".".join(path.relative_to(PACKAGE).with_suffix("").parts): path.read_text(encoding="utf-8")
        for path in PACKAGE.rglob("[!_]*.py")
    }
    patching = {name for name, text in sources.items() if PATCHING.search(text) or ".middleware." in name}
    registered = {module for group in PATCHES.values() for patch in group for module in patch.modules}
    assert registered <= set(sources)
    # The Slack relay handles signals in its own process, which does not run Airflow.
    # coordinators.base replaces the constructor of its own attrs subclasses, not an Airflow class.
    assert patching - registered <= {"client.slack_relay", "coordinators.base"}


def test_doctor_reports_only_missing_members(monkeypatch: pytest.MonkeyPatch) -> None:
    """The installed Airflow passes until a required member is removed."""
    assert [finding for finding in check_patches() if finding.level != "ok"] == []
    monkeypatch.delattr("airflow.sdk.bases.xcom.BaseXCom._set_xcom_in_db")
    (error,) = [finding for finding in check_patches() if finding.level != "ok"]
    assert (error.check, error.subject) == ("airflow-incompatible", "private-calls")


@pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="Native Dags require Airflow 3.4")
def test_mapping_the_dag_bundle_disables_parser_fallback(monkeypatch: pytest.MonkeyPatch) -> None:
    """Following the doctor's advice removes both the warning and the patch."""
    spec = {"classpath": "airflow_handoff.coordinators.ExecutableCoordinator"}
    coordinators = {"tasks": {**spec, "kwargs": {"executables_root": "/opt"}}, "dags": spec}
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps(coordinators))
    mapping = json.dumps({"dags-folder": "dags"})
    (warning,) = check_dag_parsers()
    assert mapping in warning.advice
    assert "parser-fallback" in {finding.subject for finding in check_patches()}
    monkeypatch.setenv("AIRFLOW__SDK__DAG_BUNDLE_TO_COORDINATOR", mapping)
    assert list(check_dag_parsers()) == []
    assert "parser-fallback" not in {finding.subject for finding in check_patches()}
