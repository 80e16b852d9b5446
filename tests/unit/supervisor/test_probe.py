"""The probe detects changes to the private parts of Airflow's supervisor."""

from __future__ import annotations

import inspect
import re

import pytest
from airflow.sdk.execution_time.supervisor import ActivitySubprocess

from airflow_handoff._supervisor.probe import SUPERVISOR_API, check_supervisor_api
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.exceptions import EnvironmentUnfit

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="Coordinators require Airflow 3.3")


def test_probe_covers_every_member_in_use() -> None:
    """Every inherited member that is read, written or overridden is probed."""
    from airflow_handoff._supervisor import task

    source = inspect.getsource(task)
    used = set(re.findall(r"(?:self\.|def )(\w+)", source)) & set(dir(ActivitySubprocess))
    used |= set(re.findall(r"(?<![\w.])_supervisor\.(\w+)", source))
    assert "_exit_code" in used
    assert used <= {re.split("[.:]", entry.partition("(")[0])[-1] for entry in SUPERVISOR_API}


def test_probe_reports_changed_methods_and_attributes(monkeypatch: pytest.MonkeyPatch) -> None:
    """One error lists all changes."""
    monkeypatch.setattr(ActivitySubprocess, "_handle_request", lambda self, msg, log: None)
    monkeypatch.delattr(ActivitySubprocess, "_terminal_state")
    with pytest.raises(EnvironmentUnfit, match=r"_handle_request .*req_id.*\._terminal_state "):
        check_supervisor_api()
