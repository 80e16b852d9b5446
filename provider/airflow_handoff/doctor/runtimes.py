"""Checks of configured runtimes: classes, arguments, interpreters, queues, bundles."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from airflow_handoff._process.leftovers import find_abandoned_processes
from airflow_handoff._process.watchdog import ORPHAN_GRACE_SECONDS
from airflow_handoff._supervisor.config import (
    get_custom_xcom_backend,
    get_state_store_backend,
    list_candidate_schemas,
    read_json_option,
)
from airflow_handoff._supervisor.limits import Stub, read_stubs_by_queue
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.bundles.index import NOT_PACKED_ADVICE, NOT_PACKED_REASON, Catalogue
from airflow_handoff.coordinators.languages import Language
from airflow_handoff.coordinators.launch import UnsupportedSchema, apply_schema_policy
from airflow_handoff.doctor.finding import DoctorFinding
from airflow_handoff.doctor.queues import find_class_problem, find_coordinator_problem, load_class

#: Maps a phrase in a coordinator's configuration error to a check code and advice.
_PROBLEMS = (
    ("unknown keyword", "misspelt-keyword", "correct the keyword in kwargs"),
    ("mutually exclusive", "root-and-dag-bundle", "remove one of the two"),
    ("", "wrong-value", "correct the value in kwargs"),
)
#: A bundle directory with more entries than this is probably misconfigured.
MAX_ROOT_ENTRIES = 100_000
_INTERPRETER_ATTRIBUTES = ("java_executable", "node_executable", "python_executable")


def load_json_option(section: str, option: str) -> tuple[Mapping[str, Any], list[DoctorFinding]]:
    """Read an option that contains a JSON object."""
    try:
        value = read_json_option(section, option)
    except ValueError as error:
        return {}, [DoctorFinding("not-json", "error", f"[{section}] {option}", str(error), "use valid JSON")]
    if isinstance(value, Mapping):
        return value, []
    message = f"expected a JSON object, got {type(value).__name__}"
    return {}, [DoctorFinding("not-json", "error", f"[{section}] {option}", message, "use a JSON object")]


def instantiate_coordinators(
    section: str, option: str, specs: Mapping[str, Any]
) -> tuple[dict[str, Any], list[DoctorFinding]]:
    """Instantiate the coordinators in an option, and return the valid ones and the findings."""
    valid_coordinators: dict[str, Any] = {}
    findings: list[DoctorFinding] = []
    for name in specs:
        subject = f"[{section}] {option} {name!r}"
        problem = find_coordinator_problem(name, specs, f"[{section}] {option}")
        if problem:
            is_about_keyword = find_class_problem(name, specs, f"[{section}] {option}") is None
            check = "misspelt-keyword" if is_about_keyword else "misspelt-class"
            findings.append(DoctorFinding(check, "error", subject, problem, "correct the entry"))
            continue
        try:
            coordinator = load_class(specs[name])(**dict(specs[name].get("kwargs") or {}))
        except Exception as error:
            message = f"cannot be instantiated: {type(error).__name__}: {error}"
            findings.append(DoctorFinding("wrong-value", "error", subject, message, "correct its kwargs"))
            continue
        problems = [_classify_problem(subject, text) for text in getattr(coordinator, "problems", ())]
        findings += problems or [DoctorFinding("coordinator", "ok", subject, type(coordinator).__name__)]
        findings += [
            *_check_pass_env(subject, coordinator),
            *_check_builtin_coordinator(subject, coordinator),
        ]
        if not problems:
            valid_coordinators[name] = coordinator
    return valid_coordinators, findings


def _classify_problem(subject: str, message: str) -> DoctorFinding:
    check, advice = next((check, advice) for phrase, check, advice in _PROBLEMS if phrase in message)
    return DoctorFinding(check, "error", subject, message, advice)


def _check_builtin_coordinator(subject: str, coordinator: object) -> Iterator[DoctorFinding]:
    if type(coordinator).__module__.startswith("airflow.sdk."):
        message = (
            "Airflow's built-in coordinator ignores execution_timeout, passes its entire environment "
            "(including secrets) to programs, and leaves their child processes running"
        )
        name = type(coordinator).__name__
        yield DoctorFinding(
            "stock-coordinator",
            "warning",
            subject,
            message,
            f"use airflow_handoff.coordinators.{name}, which runs the same programs",
        )


def _check_pass_env(subject: str, coordinator: object) -> Iterator[DoctorFinding]:
    for pattern in getattr(coordinator, "pass_env", ()):
        if str(pattern) in ("*", "AIRFLOW*", "AIRFLOW__*"):
            message = f"pass_env contains {pattern!r}, which exposes Airflow's secrets to every program"
            yield DoctorFinding(
                "environment", "warning", subject, message, "list only the variables that programs need"
            )


def check_queue_routes(routes: Mapping[str, Any], coordinators: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Check that each queue is routed to a configured coordinator."""
    for queue, key in routes.items():
        if key not in coordinators:
            subject = f"[sdk] queue_to_coordinator {queue!r}"
            message = (
                f"coordinator {key!r} is not in [sdk] coordinators{format_suggestion(str(key), coordinators)}"
            )
            yield DoctorFinding(
                "unknown-coordinator", "error", subject, message, "correct one of the two names"
            )


def check_stub_queues(
    routes: Mapping[str, Any], valid_coordinators: Mapping[str, Any]
) -> Iterator[DoctorFinding]:
    """Check that each stub task has a coordinator and a program."""
    try:
        stubs_by_queue = read_stubs_by_queue()
    except Exception:
        message = "the queues of stub tasks were not checked, because this process cannot read the database"
        advice = "run the doctor on a host with database access, or try one stub task of each queue"
        yield DoctorFinding("queues-unread", "warning", "Dags", message, advice)
        return
    coordinators = {queue: valid_coordinators.get(str(routes.get(queue))) for queue in sorted(stubs_by_queue)}
    bypassing_queues = [
        queue
        for queue, coordinator in coordinators.items()
        if coordinator and not hasattr(coordinator, "use_xcom_backend")
    ]
    yield from _check_bypassed_backends(bypassing_queues)
    for queue, tasks in sorted(stubs_by_queue.items()):
        subject = f"queue {queue!r}"
        if queue in routes:
            task_count = format_count_with_noun(len(tasks), "stub task")
            yield DoctorFinding("queue", "ok", subject, f"{task_count}, routed to {routes[queue]!r}")
            yield from _check_programs_exist(valid_coordinators.get(str(routes[queue])), tasks)
            yield from _check_ignored_options(tasks)
            continue
        task_names = ", ".join(f"{task.dag_id}.{task.task_id}" for task in tasks[:5])
        hint = format_suggestion(queue, routes)
        message = f"not routed to a coordinator, so its stub tasks will fail ({task_names}){hint}"
        yield DoctorFinding(
            "misspelt-queue",
            "error",
            subject,
            message,
            "correct the name, or add it to [sdk] queue_to_coordinator",
        )


def _check_bypassed_backends(queues: Sequence[str]) -> Iterator[DoctorFinding]:
    backends = (
        ("xcom-backend", "[core] xcom_backend", "XCom", get_custom_xcom_backend()),
        ("state-backend", "[workers] state_store_backend", "state store", get_state_store_backend()),
    )
    for check, setting, kind, backend in backends:
        if queues and backend:
            message = (
                f"the coordinators of the queues {', '.join(queues)} bypass the {kind} backend "
                f"{backend}, so their tasks can read references instead of values"
            )
            advice = "use the coordinators in airflow_handoff.coordinators"
            yield DoctorFinding(check, "warning", setting, message, advice)


def _check_ignored_options(tasks: Sequence[Stub]) -> Iterator[DoctorFinding]:
    """Report task options that have no effect on stubs."""
    for task in tasks:
        if task.ignored_options:
            message = f"Airflow applies these options to Python tasks only: {', '.join(task.ignored_options)}"
            advice = "use @task.runtime, or implement the behavior in the program"
            yield DoctorFinding("unheeded", "warning", f"{task.dag_id}.{task.task_id}", message, advice)


def _check_programs_exist(coordinator: object, tasks: Sequence[Stub]) -> Iterator[DoctorFinding]:
    """Find stub tasks that no bundle implements. JARs are skipped because they do not declare tasks."""
    if not isinstance(coordinator, Language) or coordinator.finds_itself or not coordinator.roots:
        return
    tasks_by_dag = {
        dag_id: entry.tasks
        for bundle in coordinator.index().scan().bundles()
        for dag_id, entry in bundle.metadata.dags.items()
    }
    if not tasks_by_dag:
        return
    for dag_id, task_id, _ in tasks:
        task_ids = tasks_by_dag.get(dag_id)
        if task_ids is None:
            message = f"no bundle contains this Dag{format_suggestion(dag_id, tasks_by_dag)}"
        elif task_ids and task_id not in task_ids:
            message = f"the Dag's bundle does not contain this task{format_suggestion(task_id, task_ids)}"
        else:
            continue
        advice = "correct the name in the Dag or the program, or deploy the bundle"
        yield DoctorFinding("no-program", "error", f"{dag_id}.{task_id}", message, advice)


def check_interpreters(name: str, coordinator: object) -> Iterator[DoctorFinding]:
    """Check that a runtime's interpreter exists and reports its version."""
    for attribute in _INTERPRETER_ATTRIBUTES:
        command = getattr(coordinator, attribute, None)
        if not isinstance(command, str):
            continue
        path = shutil.which(command)
        if path is None:
            message = f"{attribute} is {command!r}, which is neither on PATH nor an executable file"
            yield DoctorFinding(
                "no-interpreter", "error", name, message, f"install it, or set {attribute} to its path"
            )
            continue
        version_flag = "-version" if attribute == "java_executable" else "--version"
        try:
            process = subprocess.run(  # noqa: S603  # The configured interpreter.
                [path, version_flag],
                capture_output=True, text=True, timeout=30, check=False,
            )  # fmt: skip
        except (OSError, subprocess.TimeoutExpired) as error:
            yield DoctorFinding(
                "no-interpreter", "error", name, f"cannot run {path}: {error}", "try running it manually"
            )
            continue
        output = (process.stdout + process.stderr).strip().partition("\n")[0]
        if process.returncode:
            yield DoctorFinding(
                "no-interpreter", "error", name, f"{path} failed: {output[:200]}", "try running it manually"
            )
        else:
            yield DoctorFinding("interpreter", "ok", name, f"{path}: {output}")


def check_module_file(name: str, coordinator: object) -> Iterator[DoctorFinding]:
    """Check that a runtime's module file exists. The probe cannot, because the SDK connects first."""
    module = getattr(coordinator, "module", None)
    if isinstance(module, (str, Path)) and str(module).endswith(".py") and not Path(module).is_file():
        message = f"the module file {str(module)!r} does not exist"
        yield DoctorFinding("no-module", "error", name, message, "deploy the file, or correct the path")


def check_bundles(name: str, coordinator: object) -> Iterator[DoctorFinding]:
    """Check each bundle of a runtime."""
    if not isinstance(coordinator, Language) or coordinator.finds_itself:
        return
    if not coordinator.roots:
        location = getattr(coordinator, "dag_bundle_name", None) or "the Dag bundle of each task"
        yield DoctorFinding("bundles", "ok", name, f"searches for programs in {location}")
        return
    missing_roots = [root for root in coordinator.roots if not root.exists()]
    for root in missing_roots:
        message = f"the {coordinator.root_name} directory {root} does not exist"
        yield DoctorFinding("no-root", "error", name, message, "create the directory, or correct the path")
    for root in coordinator.roots:
        if has_more_entries_than(MAX_ROOT_ENTRIES, root):
            message = f"{root} has more than {MAX_ROOT_ENTRIES:,} entries, which are scanned for every task"
            yield DoctorFinding(
                "root-too-large", "error", name, message, "use a directory that contains only bundles"
            )
            return
    catalogue = coordinator.index().scan()
    yield from _check_unusable_files(catalogue, missing_roots)
    yield from _check_duplicate_dags(name, catalogue)
    yield from _check_schema_versions(coordinator, catalogue)
    existing_roots = [root for root in coordinator.roots if root not in missing_roots]
    if existing_roots and not catalogue.entries and not catalogue.rejected:
        locations = ", ".join(map(str, existing_roots))
        yield DoctorFinding(
            "no-bundles", "warning", name, f"no bundles found in {locations}", "deploy the bundles"
        )


def _check_unusable_files(catalogue: Catalogue, missing_roots: Sequence[Path]) -> Iterator[DoctorFinding]:
    """Report what is rejected, not packed or unreadable. The caller reports *missing_roots*."""
    for entry in catalogue.rejected:
        is_edited = "changed after packing" in entry.reason
        check = "bundle-edited" if is_edited else "bundle-rejected"
        yield DoctorFinding(check, "error", str(entry.path), entry.reason, "pack it again, or remove it")
    for entry in catalogue.list_unpacked_programs():
        yield DoctorFinding("not-packed", "warning", str(entry.path), NOT_PACKED_REASON, NOT_PACKED_ADVICE)
    unreadable_entries = [entry for entry in catalogue.unreadable if entry.path not in missing_roots]
    for entry in unreadable_entries:
        yield DoctorFinding(
            "no-root", "error", str(entry.path), entry.reason, "give the worker's user read access"
        )


def check_orphaned_processes() -> Iterator[DoctorFinding]:
    """Report orphaned processes whose task and watchdog were both killed."""
    orphans = find_abandoned_processes()
    if orphans:
        # If only the task was killed, its watchdog is about to terminate them.
        time.sleep(2 * ORPHAN_GRACE_SECONDS)
        orphans = {pid: command for pid, command in find_abandoned_processes().items() if pid in orphans}
    if orphans:
        process_list = ", ".join(f"{pid} ({command})" for pid, command in sorted(orphans.items()))
        message = f"still running after their task and watchdog exited: {process_list}"
        yield DoctorFinding(
            "left-behind", "warning", "processes", message, f"kill {' '.join(map(str, sorted(orphans)))}"
        )


def has_more_entries_than(limit: int, root: Path) -> bool:
    """Return whether a directory tree has more than *limit* entries, stopping at the limit."""
    entry_count = 0
    folders = [str(root)]
    while folders:
        try:
            with os.scandir(folders.pop()) as entries:
                for entry in entries:
                    entry_count += 1
                    if entry_count > limit:
                        return True
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
        except OSError:
            continue
    return False


def _check_duplicate_dags(name: str, catalogue: Catalogue) -> Iterator[DoctorFinding]:
    paths_by_dag: dict[str, list[str]] = {}
    for bundle in catalogue.bundles():
        for dag_id in bundle.metadata.dags:
            paths_by_dag.setdefault(dag_id, []).append(str(bundle.path))
    for dag_id, paths in paths_by_dag.items():
        if len(paths) > 1:
            message = f"the Dag {dag_id!r} is in more than one bundle: {' and '.join(paths)}"
            yield DoctorFinding("bundle-duplicate", "error", name, message, "remove all but one")


def _check_schema_versions(coordinator: object, catalogue: Catalogue) -> Iterator[DoctorFinding]:
    for bundle in catalogue.bundles():
        schema = bundle.metadata.schema_version
        if bundle.kind == "jar" and schema is None:
            continue
        contents = ", ".join(bundle.metadata.dags) or bundle.kind
        try:
            chosen_schema, explanation = apply_schema_policy(
                getattr(coordinator, "schema_policy", "newest-known"),
                schema,
                list_candidate_schemas(schema),
            )
        except UnsupportedSchema as error:
            yield DoctorFinding("schema-skew", "error", str(bundle.path), str(error), "set schema_policy")
            continue
        if chosen_schema != schema:
            advice = "if tasks fail, rebuild it with an SDK for this Airflow version"
            yield DoctorFinding("schema-skew", "warning", str(bundle.path), explanation, advice)
        else:
            yield DoctorFinding("bundle", "ok", str(bundle.path), f"{contents}: {explanation}")


def mask_secrets(text: str) -> str:
    """Mask values that look like secrets in a program's output."""
    return re.sub(r"(?i)((?:password|secret|token|key)\S*\s*[=:]\s*)\S+", r"\1***", text)
