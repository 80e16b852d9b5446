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

from airflow_handoff._airflow.supervisor.config import custom_xcom_backend, known_schema_versions
from airflow_handoff.bundles.index import Catalogue
from airflow_handoff.coordinators.languages import Language
from airflow_handoff.coordinators.launch import UnsupportedSchema, apply_policy
from airflow_handoff.doctor import deployment
from airflow_handoff.doctor.finding import Finding
from airflow_handoff.process.leftovers import abandoned
from airflow_handoff.process.watchdog import ORPHAN_GRACE
from airflow_handoff.suggestions import did_you_mean

#: Maps a phrase in a coordinator's configuration error to a check code and advice.
_PROBLEMS = (
    ("unknown keyword", "misspelt-keyword", "correct the keyword in kwargs"),
    ("mutually exclusive", "root-and-dag-bundle", "remove one of the two"),
    ("", "wrong-value", "correct the value in kwargs"),
)
#: A bundle directory with more entries than this is probably misconfigured.
MOST_ENTRIES = 100_000
_INTERPRETERS = ("java_executable", "node_executable", "python_executable")


def load(section: str, option: str) -> tuple[Mapping[str, Any], list[Finding]]:
    """Read an option that contains a JSON object."""
    try:
        found = deployment.configured(section, option)
    except ValueError as error:
        return {}, [Finding("not-json", "error", f"[{section}] {option}", str(error), "use valid JSON")]
    if isinstance(found, Mapping):
        return found, []
    message = f"expected a JSON object, got {type(found).__name__}"
    return {}, [Finding("not-json", "error", f"[{section}] {option}", message, "use a JSON object")]


def make(section: str, option: str, specs: Mapping[str, Any]) -> tuple[dict[str, Any], list[Finding]]:
    """Instantiate the coordinators in an option, and return the valid ones and the findings."""
    made: dict[str, Any] = {}
    findings: list[Finding] = []
    for name in specs:
        subject = f"[{section}] {option} {name!r}"
        problem = deployment.trouble(name, specs, f"[{section}] {option}")
        if problem:
            check = (
                "misspelt-keyword" if "kwargs" in problem or "does not take" in problem else "misspelt-class"
            )
            findings.append(Finding(check, "error", subject, problem, "correct the entry"))
            continue
        try:
            coordinator = _instantiate(specs[name])
        except Exception as error:
            message = f"cannot be instantiated: {type(error).__name__}: {error}"
            findings.append(Finding("wrong-value", "error", subject, message, "correct its kwargs"))
            continue
        problems = [_problem(subject, one) for one in getattr(coordinator, "problems", ())]
        findings += problems or [Finding("coordinator", "ok", subject, type(coordinator).__name__)]
        findings += [*_broad_pass_env(subject, coordinator), *_stock(subject, coordinator)]
        if not problems:
            made[name] = coordinator
    return made, findings


def _instantiate(spec: Mapping[str, Any]) -> Any:
    import importlib

    module, _, name = str(spec["classpath"]).rpartition(".")
    return getattr(importlib.import_module(module), name)(**dict(spec.get("kwargs") or {}))


def _problem(subject: str, message: str) -> Finding:
    check, advice = next((check, advice) for word, check, advice in _PROBLEMS if word in message)
    return Finding(check, "error", subject, message, advice)


def _stock(subject: str, coordinator: Any) -> Iterator[Finding]:
    if type(coordinator).__module__.startswith("airflow.sdk."):
        message = (
            "Airflow's built-in coordinator ignores execution_timeout, passes its entire environment "
            "(including secrets) to programs, and leaves their child processes running"
        )
        name = type(coordinator).__name__
        yield Finding(
            "stock-coordinator",
            "warning",
            subject,
            message,
            f"use airflow_handoff.coordinators.{name}, which runs the same programs",
        )


def _broad_pass_env(subject: str, coordinator: Any) -> Iterator[Finding]:
    for pattern in getattr(coordinator, "pass_env", ()):
        if str(pattern) in ("*", "AIRFLOW*", "AIRFLOW__*"):
            message = f"pass_env contains {pattern!r}, which exposes Airflow's secrets to every program"
            yield Finding(
                "environment", "warning", subject, message, "list only the variables that programs need"
            )


def queues(routes: Mapping[str, Any], coordinators: Mapping[str, Any]) -> Iterator[Finding]:
    """Check that each queue is routed to a configured coordinator."""
    for queue, key in routes.items():
        if key not in coordinators:
            subject = f"[sdk] queue_to_coordinator {queue!r}"
            message = (
                f"coordinator {key!r} is not in [sdk] coordinators{did_you_mean(str(key), coordinators)}"
            )
            yield Finding("unknown-coordinator", "error", subject, message, "correct one of the two names")


def used_queues(routes: Mapping[str, Any], made: Mapping[str, Any]) -> Iterator[Finding]:
    """Check that each stub task has a coordinator and a program."""
    try:
        used = deployment.used_queues()
    except Exception:
        message = "the queues of stub tasks were not checked, because this process cannot read the database"
        advice = "run the doctor on a host with database access, or try one stub task of each queue"
        yield Finding("queues-unread", "warning", "Dags", message, advice)
        return
    coordinators = {queue: made.get(str(routes.get(queue))) for queue in sorted(used)}
    direct = [queue for queue, one in coordinators.items() if one and not hasattr(one, "use_xcom_backend")]
    if direct and (backend := custom_xcom_backend()):
        message = (
            f"the coordinators of the queues {', '.join(direct)} bypass the XCom backend {backend}, "
            "so their tasks can read references instead of values"
        )
        advice = "use the coordinators in airflow_handoff.coordinators"
        yield Finding("xcom-backend", "warning", "[core] xcom_backend", message, advice)
    for queue, tasks in sorted(used.items()):
        subject = f"queue {queue!r}"
        if queue in routes:
            yield Finding(
                "queue",
                "ok",
                subject,
                f"{len(tasks)} stub task{'s' if len(tasks) != 1 else ''}, routed to {routes[queue]!r}",
            )
            yield from _without_program(made.get(str(routes[queue])), tasks)
            yield from _ignored_options(tasks)
            continue
        shown = ", ".join(f"{task.dag_id}.{task.task_id}" for task in tasks[:5])
        message = (
            f"not routed to a coordinator, so its stub tasks will fail ({shown}){did_you_mean(queue, routes)}"
        )
        yield Finding(
            "misspelt-queue",
            "error",
            subject,
            message,
            "correct the name, or add it to [sdk] queue_to_coordinator",
        )


def _ignored_options(tasks: Sequence[deployment.Stub]) -> Iterator[Finding]:
    """Report task options that have no effect on stubs."""
    for task in tasks:
        if task.ignored_options:
            message = f"Airflow applies these options to Python tasks only: {', '.join(task.ignored_options)}"
            advice = "use @task.runtime, or implement the behavior in the program"
            yield Finding("unheeded", "warning", f"{task.dag_id}.{task.task_id}", message, advice)


def _without_program(coordinator: Any, tasks: Sequence[deployment.Stub]) -> Iterator[Finding]:
    """Find stub tasks that no bundle implements. JARs are skipped because they do not declare tasks."""
    if not isinstance(coordinator, Language) or coordinator.finds_itself or not coordinator.roots:
        return
    contents = {
        dag_id: entry.tasks
        for bundle in coordinator.index().scan().bundles()
        for dag_id, entry in bundle.metadata.dags.items()
    }
    for dag_id, task_id, _ in tasks if contents else ():
        there = contents.get(dag_id)
        if there is None:
            message = f"no bundle contains this Dag{did_you_mean(dag_id, contents)}"
        elif there and task_id not in there:
            message = f"the Dag's bundle does not contain this task{did_you_mean(task_id, there)}"
        else:
            continue
        advice = "correct the name in the Dag or the program, or deploy the bundle"
        yield Finding("no-program", "error", f"{dag_id}.{task_id}", message, advice)


def interpreters(name: str, coordinator: Any) -> Iterator[Finding]:
    """Check that a runtime's interpreter exists and reports its version."""
    for attribute in _INTERPRETERS:
        command = getattr(coordinator, attribute, None)
        if not isinstance(command, str):
            continue
        path = shutil.which(command)
        if path is None:
            message = f"{attribute} is {command!r}, which is neither on PATH nor an executable file"
            yield Finding(
                "no-interpreter", "error", name, message, f"install it, or set {attribute} to its path"
            )
            continue
        try:
            done = subprocess.run(  # noqa: S603  # The configured interpreter.
                [path, "-version" if attribute == "java_executable" else "--version"],
                capture_output=True, text=True, timeout=30, check=False,
            )  # fmt: skip
        except (OSError, subprocess.TimeoutExpired) as error:
            yield Finding(
                "no-interpreter", "error", name, f"cannot run {path}: {error}", "try running it manually"
            )
            continue
        output = (done.stdout + done.stderr).strip().partition("\n")[0]
        if done.returncode:
            yield Finding(
                "no-interpreter", "error", name, f"{path} failed: {output[:200]}", "try running it manually"
            )
        else:
            yield Finding("interpreter", "ok", name, f"{path}: {output}")


def modules(name: str, coordinator: Any) -> Iterator[Finding]:
    """Check that a runtime's module file exists. The probe cannot, because the SDK connects first."""
    module = getattr(coordinator, "module", None)
    if isinstance(module, (str, Path)) and str(module).endswith(".py") and not Path(module).is_file():
        message = f"the module file {str(module)!r} does not exist"
        yield Finding("no-module", "error", name, message, "deploy the file, or correct the path")


def bundles(name: str, coordinator: Any) -> Iterator[Finding]:
    """Check each bundle of a runtime."""
    if not isinstance(coordinator, Language) or coordinator.finds_itself:
        return
    if not coordinator.roots:
        where = getattr(coordinator, "dag_bundle_name", None) or "the Dag bundle of each task"
        yield Finding("bundles", "ok", name, f"searches for programs in {where}")
        return
    missing = [root for root in coordinator.roots if not root.exists()]
    for root in missing:
        message = f"the {coordinator.root_name} directory {root} does not exist"
        yield Finding("no-root", "error", name, message, "create the directory, or correct the path")
    for root in coordinator.roots:
        if holds_more_than(MOST_ENTRIES, root):
            message = f"{root} has more than {MOST_ENTRIES:,} entries, which are scanned for every task"
            yield Finding(
                "root-too-large", "error", name, message, "use a directory that contains only bundles"
            )
            return
    catalogue = coordinator.index().scan()
    for one in catalogue.rejected:
        edited = "changed after packing" in one.reason
        check = "bundle-edited" if edited else "bundle-rejected"
        yield Finding(check, "error", str(one.path), one.reason, "pack it again, or remove it")
    # Missing directories were reported above.
    for one in (one for one in catalogue.unreadable if one.path not in missing):
        yield Finding("no-root", "error", str(one.path), one.reason, "give the worker's user read access")
    yield from _duplicates(name, catalogue)
    yield from _schemas(coordinator, catalogue)
    there = [root for root in coordinator.roots if root not in missing]
    if there and not catalogue.entries and not catalogue.rejected:
        locations = ", ".join(map(str, there))
        yield Finding("no-bundles", "warning", name, f"no bundles found in {locations}", "deploy the bundles")


def left_behind() -> Iterator[Finding]:
    """Report orphaned processes whose task and watchdog were both killed."""
    found = abandoned()
    if found:
        # If only the task was killed, its watchdog is about to terminate them.
        time.sleep(2 * ORPHAN_GRACE)
        found = {pid: command for pid, command in abandoned().items() if pid in found}
    if found:
        shown = ", ".join(f"{pid} ({command})" for pid, command in sorted(found.items()))
        message = f"still running after their task and watchdog exited: {shown}"
        yield Finding(
            "left-behind", "warning", "processes", message, f"kill {' '.join(map(str, sorted(found)))}"
        )


def holds_more_than(limit: int, root: Path) -> bool:
    """Return whether a directory tree has more than *limit* entries, stopping at the limit."""
    seen = 0
    folders = [str(root)]
    while folders:
        try:
            with os.scandir(folders.pop()) as entries:
                for one in entries:
                    seen += 1
                    if seen > limit:
                        return True
                    if one.is_dir(follow_symlinks=False):
                        folders.append(one.path)
        except OSError:
            continue
    return False


def _duplicates(name: str, catalogue: Catalogue) -> Iterator[Finding]:
    contents: dict[str, list[str]] = {}
    for bundle in catalogue.bundles():
        for dag_id in bundle.metadata.dags:
            contents.setdefault(dag_id, []).append(str(bundle.path))
    for dag_id, paths in contents.items():
        if len(paths) > 1:
            message = f"the Dag {dag_id!r} is in more than one bundle: {' and '.join(paths)}"
            yield Finding("bundle-duplicate", "error", name, message, "remove all but one")


def _schemas(coordinator: Any, catalogue: Catalogue) -> Iterator[Finding]:
    for bundle in catalogue.bundles():
        schema = bundle.metadata.schema_version
        if bundle.kind == "jar" and schema is None:
            continue
        contents = ", ".join(bundle.metadata.dags) or bundle.kind
        try:
            chosen, decided = apply_policy(
                getattr(coordinator, "schema_policy", "newest-known"), schema, known_schema_versions(schema)
            )
        except UnsupportedSchema as error:
            yield Finding("schema-skew", "error", str(bundle.path), str(error), "set schema_policy")
            continue
        if chosen != schema:
            advice = "if tasks fail, rebuild it with an SDK for this Airflow version"
            yield Finding("schema-skew", "warning", str(bundle.path), decided, advice)
        else:
            yield Finding("bundle", "ok", str(bundle.path), f"{contents}: {decided}")


def masked(text: str) -> str:
    """Mask values that look like secrets in a program's output."""
    return re.sub(r"(?i)((?:password|secret|token|key)\S*\s*[=:]\s*)\S+", r"\1***", text)
