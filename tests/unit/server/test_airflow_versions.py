"""Behavior on Airflow releases that have renamed something or changed a permission."""

from __future__ import annotations

from typing import Any

import pytest
from dev import rows

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff._store import variables
from airflow_handoff._store.records import _build_request_query, select_task_columns
from airflow_handoff.compat.versions import IS_LATEST_OR_NEWER
from airflow_handoff.doctor import examination
from airflow_handoff.doctor.imports import check_imports

pytestmark = pytest.mark.slow

RENAMED = (
    "airflow.api_fastapi.core_api.security.get_user",
    "airflow.models.hitl.HITLDetail",
    "airflow.api_fastapi.core_api.security.resolve_user_from_token",
    "airflow.sdk.execution_time.comms.CreateHITLDetailPayload",
    "airflow.sdk.definitions.mappedoperator.OperatorPartial",
    "airflow.cli.cli_config.ActionCommand",
)


@pytest.mark.skipif(not IS_LATEST_OR_NEWER, reason="Older versions no longer change")
@pytest.mark.parametrize("name", RENAMED)
def test_doctor_names_the_missing_import(api: Any, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is reported until the name is gone."""
    assert list(check_imports()) == []
    monkeypatch.delattr(name)
    assert [(finding.level, finding.subject) for finding in check_imports()] == [("error", name)]


@pytest.mark.asyncio
async def test_renamed_model_blocks_only_handoff_requests(api: Any, dag_id: str, monkeypatch: Any) -> None:
    """Answers to other providers still reach Airflow."""
    rows.add_task(dag_id, "run", "ours")
    rows.add_task(dag_id, "run", "standard", ours=False, asked=rows.build_question(form={}))
    monkeypatch.delattr("airflow.models.hitl.HITLDetail")
    _build_request_query.cache_clear()
    select_task_columns.cache_clear()
    assert (await api.patch(dag_id, "ours", ["Approve"])).status_code == 503
    assert (await api.patch(dag_id, "standard", ["Approve"])).status_code == 200


@pytest.mark.asyncio
async def test_renamed_authentication_blocks_only_mark_success(
    api: Any, dag_id: str, monkeypatch: Any
) -> None:
    """A user who cannot be identified can edit a Dag run, but cannot bypass an approval."""
    rows.add_task(dag_id, "run", "ours")
    apiserver._build_authenticator_app.cache_clear()
    monkeypatch.delattr("airflow.api_fastapi.core_api.security.get_user")
    from airflow_handoff.server.middleware.marks import guard_state_changes

    async def mark(task_id: str) -> None:
        from airflow.models.taskinstance import TaskInstance
        from airflow.utils.session import create_session

        async def endpoint(*_: Any) -> None:
            with create_session(scoped=False) as session:
                session.query(TaskInstance).filter_by(dag_id=dag_id, task_id=task_id).one().state = "success"

        scope = {"path": "/", "method": "PATCH"}
        await guard_state_changes(endpoint, scope, None, None, marks=True, partial_clears=True)

    rows.add_task(dag_id, "run", "plain", ours=False, row=False, state="running")
    await mark("plain")
    with pytest.raises(Exception, match="403"):
        await mark("ours")
    assert rows.read_task(dag_id, "run", "plain")[0] == "success"


def test_untested_version_is_a_warning(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The health endpoint runs the same check."""
    monkeypatch.setattr(examination, "IS_UNTESTED", True)
    assert ("untested-version", "warning") in {
        (item.check, item.level) for item in examination.check_server()
    }


def test_unreadable_revocation_list_is_an_error(api: Any) -> None:
    """Signed links stop working in this state."""
    name = keys.Variable.REVOKED_LINKS
    before = variables.read_from_database(name) or "{}"
    variables.update_variable(name, lambda _: "[")
    try:
        assert [finding.subject for finding in examination.check_variables()] == [f"Variable {name}"]
    finally:
        variables.update_variable(name, lambda _: before)


@pytest.mark.parametrize("required", [False, True])
def test_reading_requests_needs_task_access_since_3_4_1(api: Any, required: bool, monkeypatch: Any) -> None:
    """The user can read required actions, but not task instances."""
    from airflow.api_fastapi.app import get_auth_manager
    from fastapi import Depends, FastAPI
    from fastapi.testclient import TestClient

    monkeypatch.setattr(apiserver, "HITL_READ_NEEDS_TASK_ACCESS", required)
    manager = type(get_auth_manager())
    monkeypatch.setattr(
        manager, "is_authorized_dag", lambda _, **call: call["access_entity"].name == "HITL_DETAIL"
    )
    assert apiserver.may_access(object(), "GET", "HITL_DETAIL", "sales") is not required
    app = FastAPI()
    app.dependency_overrides[apiserver.get_user_dependency()] = lambda: object()
    app.get("/{dag_id}", dependencies=[Depends(apiserver.build_access_dependency("GET", "HITL_DETAIL"))])(
        lambda: None
    )
    assert TestClient(app).get("/sales").status_code == (403 if required else 200)
