"""Run all deployment checks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

from airflow_handoff._airflow import accounts, assignees
from airflow_handoff._schema import keys
from airflow_handoff._store import inbox, variables
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.compat.settings import read_airflow_option
from airflow_handoff.compat.untested import describe_untested_version
from airflow_handoff.compat.versions import HAS_PARAM_SCHEMAS, IS_UNTESTED, LATEST_TESTED
from airflow_handoff.coordinators.languages import Language
from airflow_handoff.doctor import database, deployment, exercises, files, guards, patches, runtimes
from airflow_handoff.doctor.finding import DoctorFinding
from airflow_handoff.doctor.imports import check_imports
from airflow_handoff.doctor.probe import probe_program
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import delegation
from airflow_handoff.hitl.delivery import revocations

_MIN_KEY_CHARS = 16
#: The maximum number of bundles to start per runtime.
_MAX_PROBES = 200
#: The maximum number of requests to list per check.
_MAX_REQUESTS = 20


def check_configuration() -> tuple[list[DoctorFinding], dict[str, Any]]:
    """Check the configuration without starting any program, and return the findings and valid runtimes."""
    coordinators, findings = runtimes.load_json_option("sdk", "coordinators")
    routes, route_findings = runtimes.load_json_option("sdk", "queue_to_coordinator")
    runtime_specs, spec_findings = runtimes.load_json_option("handoff", "runtimes")
    findings += [*route_findings, *spec_findings]
    findings += runtimes.check_queue_routes(routes, coordinators)
    sdk_runtimes, sdk_findings = runtimes.instantiate_coordinators("sdk", "coordinators", coordinators)
    handoff_runtimes, handoff_findings = runtimes.instantiate_coordinators(
        "handoff", "runtimes", runtime_specs
    )
    findings += [*sdk_findings, *handoff_findings, *check_server(), *check_requests(), *check_variables()]
    findings += [*check_secrets_backends(), *database.check_audit_log(), *database.check_registration_role()]
    findings += [*exercises.exercise_features(), *exercises.check_providers()]
    return findings, {**sdk_runtimes, **handoff_runtimes}


def check_server() -> Iterator[DoctorFinding]:
    """Check the versions, plugin, base URL, keys and options that HITL requires."""
    version_list = ", ".join(f"{name} {version}" for name, version in deployment.read_versions().items())
    yield DoctorFinding("versions", "ok", "Airflow", version_list)
    yield from _check_version_limits(deployment.read_versions())
    yield from patches.check_guards()
    yield from guards.check_guards_work()
    yield from guards.check_policies_reach_subclasses()
    if not deployment.is_plugin_registered():
        advice = "install Handoff from its repository on the API server"
        yield DoctorFinding(
            "no-plugin", "error", "plugin", "the 'handoff' plugin is not registered with Airflow", advice
        )
    url = urlsplit(read_airflow_option("api", "base_url"))
    if not url.geturl() and not deployment.read_link_key_strings():
        # This is Airflow's default. A notification that fails without it is reported as nobody-told.
        yield DoctorFinding(
            "base-url", "ok", "[api] base_url", "not set; notifications and callback URLs need it"
        )
    elif not url.scheme or not url.hostname:
        message = "not an absolute URL, so links to requests will not work"
        yield DoctorFinding(
            "base-url", "warning", "[api] base_url", message, "set it to the URL of the Airflow UI"
        )
    for key in deployment.read_link_key_strings():
        if len(key) < _MIN_KEY_CHARS:
            message = (
                f"links cannot be signed: expected a key of at least {_MIN_KEY_CHARS} characters, got "
                f"{len(key)}"
            )
            advice = "generate one with `python -c 'import secrets; print(secrets.token_urlsafe(32))'`"
            yield DoctorFinding("short-key", "error", "[handoff] secret_key", message, advice)
    yield from files.check_setting()
    for problem in deployment.describe_invalid_settings():
        subject = problem.partition(" is ")[0]
        yield DoctorFinding(
            "setting", "error", subject, problem, "fix the value; the default is used until then"
        )


def check_requests() -> Iterator[DoctorFinding]:
    """Find unanswerable requests, undelivered notifications and roles that cannot see the inbox."""
    try:
        abandoned_ids = [key.ti_id for key in assignees.find_abandoned_requests()[:_MAX_REQUESTS]]
        abandoned_records = inbox.load_records(abandoned_ids).values()
        undelivered_records = inbox.read_undelivered_requests(_MAX_REQUESTS)
        roles_without_inbox = accounts.find_roles_without_inbox()
    except Exception as error:
        # Workers have no database access. The API server reports these at /v1/health.
        if database.is_readable():
            yield exercises.report_failure("pending requests", error)
        return
    for role in roles_without_inbox:
        message = "users with this role can answer requests but cannot see the inbox"
        advice = f"airflow roles add-perms '{role}' --action can_read --resource Plugins"
        yield DoctorFinding("inbox-hidden", "warning", f"role {role}", message, advice)
    for record in abandoned_records:
        message = "none of the assignees can log in any longer"
        advice = (
            "reactivate an assignee, or reassign it unless it has allow_delegation=False: "
            "handoff reassign REQUEST --from USER --to USER"
        )
        yield DoctorFinding("nobody-left", "warning", _format_request_name(record), message, advice)
    for record in undelivered_records:
        message = "no notification could be delivered"
        advice = "see the request page or the task's log for the cause"
        yield DoctorFinding("nobody-told", "warning", _format_request_name(record), message, advice)


def _format_request_name(record: RequestRecord) -> str:
    return str(TaskKey(record.dag_id, record.run_id, record.task_id, record.map_index))


def check_variables() -> Iterator[DoctorFinding]:
    """Check that the Variables that authorization depends on can be decrypted and parsed."""
    for name, parse_value in (
        (keys.Variable.REVOKED_LINKS, revocations.parse_revocations),
        (keys.Variable.DELEGATIONS, delegation.parse_delegations),
    ):
        try:
            parse_value(variables.read_from_database(name))
        except HandoffError as error:
            yield DoctorFinding(
                "unreadable-variable", "error", f"Variable {name}", str(error), "repair the Variable"
            )
        except Exception:
            return  # Workers have no database access.


def check_secrets_backends() -> Iterator[DoctorFinding]:
    """Report copies of Handoff's Variables outside the metadata database, where it cannot update them."""
    for name in (keys.Variable.DELEGATIONS, keys.Variable.FIRST_LOGINS, keys.Variable.REVOKED_LINKS):
        for backend in variables.list_other_backends_with(name):
            message = f"{backend} has this Variable, but Handoff updates it only in the metadata database"
            advice = "remove it from that backend, after copying it to the database if that lacks it"
            yield DoctorFinding("variable-in-backend", "warning", f"Variable {name}", message, advice)


def _check_version_limits(versions: dict[str, str]) -> Iterator[DoctorFinding]:
    airflow_version = versions.get("apache-airflow-core", "")
    fastapi_version = versions.get("fastapi", "")
    if not HAS_PARAM_SCHEMAS:
        message = (
            "before 3.1.3, the Airflow UI does not support Handoff's form fields. On 3.1.0, the inbox and "
            "other pages that need a login do not work either (signed links, the API and the CLI do), and "
            "allow_self_approval=False requires the plugin"
        )
        yield DoctorFinding(
            "version-limit", "warning", f"Airflow {airflow_version}", message, "upgrade to the latest 3.1"
        )
    if IS_UNTESTED:
        tested_version = ".".join(map(str, LATEST_TESTED))
        message = f"Handoff was tested up to Airflow {tested_version}, not with {airflow_version}"
        advice = describe_untested_version() or "upgrade Handoff"
        yield DoctorFinding("untested-version", "warning", "Airflow", message, advice)
    parts = fastapi_version.split(".")
    if airflow_version.startswith("3.2.") and len(parts) > 1 and parts[1].isdigit() and int(parts[1]) >= 137:
        message = f"Airflow {airflow_version} does not start with fastapi {fastapi_version}"
        yield DoctorFinding("version-limit", "error", "fastapi", message, "pip install 'fastapi<0.137'")


def run_all_checks(
    *, probing: bool = True, progress: Callable[[str], None] = lambda line: None
) -> list[DoctorFinding]:
    """
    Run every check that is possible on this host.

    :param probing: Whether to start each bundle and wait for it to connect, and to call the execution API
        and the store for attachments.
    :param progress: Called with a progress message before each slow step.
    """
    findings, valid_runtimes = check_configuration()
    routes, _ = runtimes.load_json_option("sdk", "queue_to_coordinator")
    findings += database.check_access()
    progress("reading task queues")
    findings += database.check_program_approvals()
    findings += runtimes.check_stub_queues(routes, valid_runtimes)
    findings += [*check_imports(), *patches.check_patches(), *patches.check_routes()]
    findings += [*patches.check_dag_parsers(), *runtimes.check_orphaned_processes()]
    if probing:
        findings += patches.check_execution_api()
        findings += files.check_store()
    for name, coordinator in valid_runtimes.items():
        findings += runtimes.check_interpreters(name, coordinator)
        findings += runtimes.check_module_file(name, coordinator)
        findings += runtimes.check_bundles(name, coordinator)
        if probing:
            findings += _probe_programs(name, coordinator, progress)
    return findings


def _list_probe_targets(name: str, coordinator: Language) -> list[tuple[str, SimpleNamespace]]:
    """Return the name of each program to start, with a stand-in for a task instance that it would run."""
    targets = []
    if coordinator.finds_itself:
        targets.append((name, SimpleNamespace(dag_id="", task_id="")))
    roots = coordinator.roots
    can_scan = all(
        root.exists() and not runtimes.has_more_entries_than(runtimes.MAX_ROOT_ENTRIES, root)
        for root in roots
    )
    if roots and can_scan:
        catalogue = coordinator.index().scan()
        if coordinator.kind == "jar" and catalogue.entries:
            targets.append((name, SimpleNamespace(dag_id="", task_id="")))
        for bundle in list(catalogue.bundles())[:_MAX_PROBES]:
            if bundle.metadata.dags:
                first_dag_id = next(iter(bundle.metadata.dags))
                targets.append((str(bundle.path), SimpleNamespace(dag_id=first_dag_id, task_id="")))
    return targets


def _probe_programs(
    name: str, coordinator: object, progress: Callable[[str], None]
) -> Iterator[DoctorFinding]:
    if not isinstance(coordinator, Language) or not hasattr(coordinator, "prepare"):
        return
    for subject, task_instance in _list_probe_targets(name, coordinator):
        progress(f"starting {subject}")
        try:
            prepared = coordinator.prepare(task_instance)
        except HandoffError as error:
            # Duplicate bundles and unsupported schemas have already been reported.
            if coordinator.kind == "jar" or coordinator.finds_itself:
                yield DoctorFinding("not-launched", "error", subject, str(error), "see the message")
            continue
        try:
            if prepared.launch is not None:
                yield probe_program(subject, coordinator, prepared.launch, dict(prepared.environment))
        finally:
            prepared.release()
