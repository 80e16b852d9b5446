"""The registry of changes to Airflow matches the source code and the installed Airflow."""

from __future__ import annotations

import json
import pkgutil
import re
from pathlib import Path
from unittest import mock

import pytest

import airflow_handoff
from airflow_handoff._airflow import routes
from airflow_handoff._airflow.patches import PATCHES, Patch
from airflow_handoff.compat.versions import HAS_NATIVE_DAGS, IS_LATEST_OR_NEWER
from airflow_handoff.doctor.patches import check_dag_parsers, check_patches, check_routes
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

pytestmark = [pytest.mark.compat, pytest.mark.slow]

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
    # The two presentation modules configure their own Markdown parsers.
    assert patching - registered <= {
        "client.slack_relay",
        "coordinators.base",
        "hitl.presentation.markdown",
        "hitl.presentation.hidden_words",
    }


def test_doctor_reports_only_missing_members(monkeypatch: pytest.MonkeyPatch) -> None:
    """The installed Airflow passes until a required member is removed."""
    assert [finding for finding in check_patches() if finding.level != "ok"] == []
    monkeypatch.delattr("airflow.sdk.bases.xcom.BaseXCom._set_xcom_in_db")
    (error,) = [finding for finding in check_patches() if finding.level != "ok"]
    assert (error.check, error.subject) == ("airflow-incompatible", "private-calls")


@pytest.mark.parametrize(
    "patch", [one for group in PATCHES.values() for one in group], ids=lambda patch: patch.name
)
def test_every_check_can_fail(monkeypatch: pytest.MonkeyPatch, patch: Patch) -> None:
    """Each entry depends on a route or a member of Airflow, and is an error without it."""
    assert patch.routes or patch.requires
    if patch.routes:
        left = routes.list_installed_routes() - {patch.routes[0]}
        monkeypatch.setattr(routes, "list_installed_routes", lambda: left)
    else:
        resolve, gone = pkgutil.resolve_name, patch.requires[0].partition("(")[0]
        monkeypatch.setattr(pkgutil, "resolve_name", lambda name: resolve(name + "_gone" * (name == gone)))
    errors = {finding.subject for finding in check_patches() if finding.level == "error"}
    assert (patch.name in errors) == patch.is_applicable()


def test_state_changing_routes_are_reviewed(monkeypatch: pytest.MonkeyPatch) -> None:
    """If this fails after an Airflow upgrade, review the new route as ``_airflow/routes.py`` describes."""
    from airflow.api_fastapi.core_api.routes.public import public_router

    assert list(check_routes()) == []
    if IS_LATEST_OR_NEWER:
        assert (routes.GUARDED_ROUTES | routes.UNGUARDED_ROUTES) - routes.list_installed_routes() == set()
    monkeypatch.setattr(public_router, "routes", list(public_router.routes))
    monkeypatch.setattr(routes, "list_installed_routes", routes.list_installed_routes.__wrapped__)
    public_router.post("/clearEverything", include_in_schema=False)(lambda: None)
    assert [(one.level, one.subject) for one in check_routes()] == [
        ("warning", "POST /api/v2/clearEverything")
    ]


@pytest.mark.asyncio
@pytest.mark.parametrize("route", sorted(routes.GUARDED_ROUTES))
async def test_guards_wrap_the_routes_that_need_them(monkeypatch: pytest.MonkeyPatch, route: str) -> None:
    """The middleware selects requests by path."""
    guard, app = mock.AsyncMock(), mock.AsyncMock()
    monkeypatch.setattr("airflow_handoff.server.middleware.marks.guard_state_changes", guard)
    monkeypatch.setattr("airflow_handoff.server.middleware.records.guard_record_changes", guard)
    monkeypatch.setattr(
        "airflow_handoff._airflow.apiserver.authenticate_request", mock.AsyncMock(return_value=None)
    )
    method, path = re.sub(r"{\w+}", "1", route).split()
    await HandoffMiddleware(app)({"type": "http", "method": method, "path": path, "headers": []}, app, app)
    assert (guard.await_count, app.await_count) == (1, 0)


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
