"""If Airflow renames something that Handoff looks up with a default, that is reported."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from airflow_handoff._arguments import attributes
from airflow_handoff._supervisor import serialization
from airflow_handoff.compat import versions
from airflow_handoff.doctor import guards
from airflow_handoff.server.middleware import dispatch

pytestmark = pytest.mark.compat
NEEDS_LOOPS = pytest.mark.skipif(not versions.HAS_REGIONS, reason="Requires loops")


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("_task_module", None),  # A summary has a marker of its own.
        ("_can_skip_downstream", "ask is not recognized as a decision"),
        ("_is_mapped", "not recognized as mapped"),
        ("partial_kwargs", "rules of the sample task ask_each are missing"),
        pytest.param("LoopGateOperator", "no known gate", marks=NEEDS_LOOPS),
        pytest.param("loop", "gate of a loop", marks=NEEDS_LOOPS),
    ],
)
def test_doctor_notices_a_renamed_field(monkeypatch, name, expected):
    dump_dag = serialization.dump_dag

    def dump_renamed_dag(dag):
        text = json.dumps(dump_dag(dag))
        assert f'"{name}"' in text
        return json.loads(text.replace(f'"{name}"', '"renamed"'))

    monkeypatch.setattr(serialization, "dump_dag", dump_renamed_dag)
    report = " ".join(finding.said for finding in guards.check_guards_work())
    assert expected in report if expected else not report


def test_doctor_notices_that_assignments_miss_subclasses(monkeypatch):
    assert list(guards.check_policies_reach_subclasses()) == []
    monkeypatch.setattr(attributes, "is_being_configured", lambda task: False)
    assert [finding.level for finding in guards.check_policies_reach_subclasses()] == ["error"]


@pytest.mark.skipif(not versions.HAS_TEAM_SECRETS, reason="Requires teams")
def test_run_without_a_team_attribute_does_not_get_shared_secrets():
    from airflow_handoff._supervisor.lookups import get_secrets_team

    with pytest.raises(AttributeError):
        get_secrets_team(SimpleNamespace(team="finance"))


@pytest.mark.parametrize("is_untested", [True, False])
def test_api_server_warns_about_an_untested_airflow(monkeypatch, caplog, is_untested):
    monkeypatch.setattr(versions, "IS_UNTESTED", is_untested)
    dispatch._warn_if_untested()
    assert ("handoff doctor" in caplog.text) == is_untested
