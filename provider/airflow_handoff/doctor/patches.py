"""Check Handoff's changes to Airflow against the installed version and the configuration."""

from __future__ import annotations

import json
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from http.client import HTTPException
from itertools import chain

from airflow_handoff._airflow import routes
from airflow_handoff._airflow.patches import PATCHES, Patch
from airflow_handoff._supervisor.native import find_unmapped_bundles
from airflow_handoff._supervisor.probe import find_incompatibilities
from airflow_handoff.compat.settings import get_boolean, read_airflow_option
from airflow_handoff.doctor.finding import START_CHECK_REMEDY, UPGRADE_ADVICE, DoctorFinding

#: What is possible while each setting is off.
_RISKS_BY_SETTING = {
    "guards": "a user who can edit XComs or the task state store can change a decision or its result",
    "start_check": "a user can get past an approval by marking the next task as successful",
    "guard_partial_clears": "a user can change the input of an approval and keep its votes",
    "guard_mark_success": "any user who can edit task instances can mark an approval as successful",
    "guard_airflow_api": "answers from the Airflow UI and REST API are neither validated nor delayed, and a "
    "vote can be lost",
}


def check_patches() -> Iterator[DoctorFinding]:
    """Report each patch that applies here, and whether Airflow still has the members and routes it needs."""
    for patch in chain.from_iterable(PATCHES.values()):
        if not patch.is_applicable():
            continue
        if patch.setting and not get_boolean(patch.setting):
            yield DoctorFinding("airflow-change", "ok", patch.name, f"disabled by [handoff] {patch.setting}")
        elif problems := _find_patch_problems(patch):
            yield DoctorFinding(
                "airflow-incompatible", "error", patch.name, "; ".join(problems), UPGRADE_ADVICE
            )
        else:
            yield DoctorFinding("airflow-change", "ok", patch.name, patch.change)


def _find_patch_problems(patch: Patch) -> list[str]:
    problems = find_incompatibilities(patch.requires)
    try:
        return problems + [
            f"{route} does not exist" for route in patch.routes if route not in routes.list_installed_routes()
        ]
    except (ImportError, AttributeError) as error:
        return [*problems, f"Airflow's routes cannot be listed: {error}"]


def check_routes() -> Iterator[DoctorFinding]:
    """Report the state-changing routes that this release of Handoff does not know."""
    try:
        unknown_routes = routes.find_unreviewed_routes()
    except (ImportError, AttributeError):  # check_patches reports this.
        return
    for route in unknown_routes:
        message = "Handoff does not know this route, so users might get past an approval with it"
        yield DoctorFinding("unreviewed-route", "warning", route, message, UPGRADE_ADVICE)


def check_guards() -> Iterator[DoctorFinding]:
    """Report the protections that the configuration of this process disables."""
    for patch in chain.from_iterable(PATCHES.values()):
        if patch.setting in _RISKS_BY_SETTING and not get_boolean(patch.setting):
            cause = patch.setting if get_boolean("guards") else "guards"
            message = f"disabled by [handoff] {cause}, so {_RISKS_BY_SETTING[patch.setting]}"
            yield DoctorFinding("guard-off", "warning", patch.name, message, f"set [handoff] {cause} = True")


def check_execution_api() -> Iterator[DoctorFinding]:
    """Ask the server in ``[core] execution_api_server_url``, if any, whether it checks task starts."""
    subject = "[core] execution_api_server_url"
    url = read_airflow_option("core", "execution_api_server_url")
    if not url.startswith(("http://", "https://")):
        return
    try:
        status = _fetch_status(f"{url.rstrip('/')}/{routes.START_CHECK_PROBE}")
    except (OSError, ValueError, HTTPException) as error:
        message = f"cannot tell whether this server runs the start check: {error}"
        yield DoctorFinding(
            "start-check-unknown", "warning", subject, message, "start it, and run this on a worker"
        )
        return
    if status == 204:
        yield DoctorFinding("start-check-active", "ok", subject, "this server runs the start check")
    elif status == 404:
        message = f"this server does not run the start check, so {_RISKS_BY_SETTING['start_check']}"
        yield DoctorFinding("guard-off", "warning", subject, message, START_CHECK_REMEDY)
    else:
        message = f"got status {status}, probably from a login proxy, so the start check cannot be probed"
        advice = "exempt /execution/ from the proxy's login, or set this option to the API server's own URL"
        yield DoctorFinding("start-check-unknown", "warning", subject, message, advice)


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *arguments: object, **options: object) -> None:
        """Report the redirect itself, instead of the status of a login page."""


def _fetch_status(url: str) -> int:
    """Return the status of a GET request, unless it is a server error."""
    context = ssl.create_default_context()
    for option in ("ssl_cert", "ssl_ca_file"):  # Workers trust these too.
        if path := read_airflow_option("api", option):
            context.load_verify_locations(path)
    if certificate := read_airflow_option("api", "client_ssl_cert"):
        context.load_cert_chain(certificate, read_airflow_option("api", "client_ssl_key") or None)
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=context), _NoRedirects)
    try:
        with opener.open(url, timeout=10) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        if error.code >= 500:
            raise
        return error.code


def check_unchecked_starts(errors: Mapping[str, int]) -> Iterator[DoctorFinding]:
    """Report the errors of the start check in Dags without approvals, given by type."""
    if errors:
        counts = ", ".join(f"{count} after {name}" for name, count in errors.items())
        message = f"the check failed in this process, and only Dags without approvals ran: {counts}"
        yield DoctorFinding("start-unchecked", "error", "start-check", message, "check the API server log")


def check_dag_parsers() -> Iterator[DoctorFinding]:
    """Report Dag bundles for which Airflow cannot choose a coordinator to parse native Dags."""
    try:
        bundles = find_unmapped_bundles()
    except Exception:  # The runtime checks report invalid coordinator settings.
        return
    for bundle, fallback in bundles.items():
        effect = "programs cause import errors"
        if fallback:
            effect = f"Handoff patches Airflow to use {fallback!r}"
        message = f"several coordinators could parse its native Dags, so {effect}"
        advice = f"add {json.dumps({bundle: fallback or 'COORDINATOR'})} to [sdk] dag_bundle_to_coordinator"
        yield DoctorFinding("ambiguous-parser", "warning", f"Dag bundle {bundle!r}", message, advice)
