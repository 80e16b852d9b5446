"""Run conformance cases in parallel, each with a separate supervisor and process."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal

from airflow_handoff._process.environment import build_allowed_environment
from airflow_handoff.conformance.artifact import read_bundle_summary
from airflow_handoff.conformance.case import Case, Resume
from airflow_handoff.conformance.expectations import list_unmet_expectations
from airflow_handoff.conformance.identity import check_identity
from airflow_handoff.conformance.probe import explain_inapplicable
from airflow_handoff.conformance.record import RunRecord
from airflow_handoff.conformance.startup import PARSE_REQUEST, build_answer_event, build_startup_details
from airflow_handoff.conformance.stores import Stores
from airflow_handoff.conformance.supervisor import FakeSupervisor
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.exceptions import BundleError, ConformanceError

#: Programs run in this time zone, which exposes local times that are sent as UTC.
TIME_ZONE = "Asia/Kathmandu"
#: The settings that every coordinator passes to a program, as in a new installation of Airflow.
DEFAULT_SETTINGS = {
    "AIRFLOW__LOGGING__LOGGING_LEVEL": "INFO",
    "AIRFLOW__LOGGING__NAMESPACE_LEVELS": "",
    "AIRFLOW__API__BASE_URL": "/",
    "AIRFLOW__OPERATORS__DEFAULT_DEFERRABLE": "False",
    "AIRFLOW__TRIGGERER__QUEUES_ENABLED": "False",
    "AIRFLOW__STATE_STORE__DEFAULT_RETENTION_DAYS": "30",
}
_INTERPRETERS = {".mjs": "node", ".cjs": "node", ".js": "node", ".jar": "java -jar", ".py": "python"}
Outcome = Literal["passed", "failed", "absent", "out of schema", "fault"]
#: The message that a target sends if it does not implement the task.
_REMOVED_MESSAGE = {"type": "TaskState", "state": "removed"}


@dataclass(frozen=True)
class Target:
    """
    The program under test.

    :param command: The program and its arguments. ``--comm`` and ``--logs`` are appended.
    :param bundle: The bundle, which is either the program or one of its arguments.
    :param environment: The complete environment. Cases can add variables.
    :param directory: The working directory.
    :param schema: The supervisor schema version that the SDK supports.
    """

    command: tuple[str, ...]
    bundle: Path | None = None
    environment: Mapping[str, str] = field(default_factory=dict)
    directory: str | None = None
    schema: str = "2026-06-16"


@dataclass(frozen=True)
class CaseResult:
    """
    The result of one case.

    :param problems: One message per problem, or the traceback of an internal error.
    :param records: One record per process.
    :param seconds: The duration.
    :param lacks_task: Whether the case failed because the target does not implement its task.
    """

    case: Case
    outcome: Outcome
    problems: tuple[str, ...] = ()
    records: tuple[RunRecord, ...] = ()
    seconds: float = 0.0
    lacks_task: bool = False


def make_target(
    command: Sequence[str],
    *,
    bundle: Path | None = None,
    env: Mapping[str, str] | None = None,
    pass_env: Iterable[str] = (),
    schema: str = "2026-06-16",
) -> Target:
    """
    Create a target with the environment that a coordinator would provide.

    :raises ConformanceError: If the program or bundle does not exist.
    """
    if not command:
        raise ConformanceError("Specify the command after `--`, for example `-- ./target`")
    environment = {
        **DEFAULT_SETTINGS,
        **build_allowed_environment(os.environ, pass_env=pass_env, env=env).values,
    }
    working_directory = Path.cwd()
    program = shutil.which(command[0], path=environment.get("PATH")) or shutil.which(
        str(working_directory / command[0])
    )
    if program is None and (working_directory / command[0]).is_file():
        interpreter = _INTERPRETERS.get(Path(command[0]).suffix)
        remedy = f"put {interpreter} in front of it" if interpreter else "run `chmod +x` on it"
        raise ConformanceError(f"{command[0]!r} is not executable; {remedy}")
    if program is None:
        raise ConformanceError(f"{command[0]!r} was not found; build the target first")
    if bundle is not None and not bundle.is_file():
        raise ConformanceError(f"{bundle}: bundle not found; pack the target first")
    return Target((os.path.abspath(program), *command[1:]), bundle, environment, schema=schema)


def run_cases(
    cases: Iterable[Case],
    target: Target,
    *,
    jobs: int | None = None,
    on_result: Callable[[CaseResult], None] = lambda _: None,
) -> list[CaseResult]:
    """
    Run cases in parallel and return the results in the original order.

    If the program does not connect in the first case, that result is reused instead of starting it again.

    :param jobs: The number of parallel cases. Defaults to twice the CPU count, because cases mostly wait.
    :param on_result: Called with each result as it becomes available, never concurrently.
    :raises ConformanceError: If a case must move the bundle, but the command does not include it.
    """
    all_cases = list(cases)
    if target.bundle is not None and any(case.kind == "moved" for case in all_cases):
        _replace_bundle_in_command(target, target.bundle, target.bundle)
    lock = threading.Lock()
    startup_failure: CaseResult | None = None

    def run_and_report(case: Case) -> CaseResult:
        if startup_failure and case.kind == "run":
            result = replace(startup_failure, case=case)
        else:
            result = run_case(case, target)
        with lock:
            on_result(result)
        for record in result.records:
            record.discard_details()
        return result

    # Start slow cases first to shorten the total run time.
    slowest_first = sorted(all_cases, key=lambda case: -_estimate_seconds(case))
    results = {}
    basic_cases = [case for case in slowest_first if case.kind == "run" and case.since is None]
    if basic_cases:
        first_case = basic_cases[-1]
        slowest_first.remove(first_case)
        first_result = run_and_report(first_case)
        results[first_case.name] = first_result
        if any(record.startup_failure for record in first_result.records):
            startup_failure = first_result
    with ThreadPoolExecutor(jobs or 2 * (os.cpu_count() or 1), "case") as pool:
        results.update((result.case.name, result) for result in pool.map(run_and_report, slowest_first))
    return [results[case.name] for case in all_cases]


def _estimate_seconds(case: Case) -> float:
    seconds = sum(rule.seconds for rule in case.misbehave if rule.do == "slow")
    if case.resume is not None:
        seconds += 2.0
    return seconds


def run_case(case: Case, target: Target) -> CaseResult:
    """Run one case. An internal error is returned as a ``fault`` result."""
    started_at = time.monotonic()

    def build_result(
        outcome: Outcome, messages: Iterable[str] = (), records: Iterable[RunRecord] = ()
    ) -> CaseResult:
        return CaseResult(case, outcome, tuple(messages), tuple(records), time.monotonic() - started_at)

    if case.since is not None and target.schema < case.since:
        return build_result(
            "out of schema", [f"requires schema {case.since}, but the target supports {target.schema}"]
        )
    try:
        if reason := _find_missing_requirement(case, target):
            return build_result("absent", [reason])
        record = _execute_case(case, target)
        messages = list_unmet_expectations(case.expect, record)
        records = [record]
        if reason := explain_inapplicable(case.task, record):
            return build_result("absent", [reason], records)
        if any(_is_removed_message(body) for body in record.requests):
            missing_task_message = f"the target does not have the task {case.task!r}"
            if case.optional:
                return build_result("absent", [missing_task_message], records)
            if messages and case.task in TASKS and case.proves != "removed":
                advice = f"implement it, or do not claim `{case.proves}`"
                failure = build_result("failed", [f"{missing_task_message}: {advice}"])
                return replace(failure, lacks_task=True)
        if case.resume is not None and not messages:
            resumed_record = _run_resumed_program(case, target, record)
            records.append(resumed_record)
            messages = [
                f"after resuming: {problem}" for problem in list_unmet_expectations(case.then, resumed_record)
            ]
        outcome: Outcome = "failed" if messages else "passed"
        return build_result(outcome, messages, records)
    except Exception:
        return build_result("fault", [traceback.format_exc()])


def _find_missing_requirement(case: Case, target: Target) -> str | None:
    if case.kind == "desk" and find_spec("airflow") is None:
        return "running a Dag requires Airflow: install the `airflow` extra"
    if case.kind in ("desk", "bundle", "moved") and target.bundle is None:
        return "requires a bundle: pass --bundle FILE"
    return None


def _execute_case(case: Case, target: Target) -> RunRecord:
    if target.bundle is not None:
        if case.kind == "bundle":
            return _inspect_bundle(target.bundle)
        if case.kind == "desk":
            return _test_dag_locally(target.bundle, case.limit)
        if case.kind == "moved":
            with tempfile.TemporaryDirectory(prefix="handoff-moved-") as folder:
                return _run_program(case, _relocate_target(target, target.bundle, Path(folder)))
    return _run_program(case, target)


def _run_program(case: Case, target: Target, start: Mapping[str, Any] | None = None) -> RunRecord:
    stores = Stores(case.has, case.task)
    changes = {**case.start, **(start or {})}
    if case.area == "dags" and case.kind == "run" and (bindings := _read_bindings(case, target)):
        changes["arg_bindings"] = bindings
    details: dict[str, Any] = PARSE_REQUEST
    if case.kind != "dags":
        details = build_startup_details(case.task, changes)
    # No target task sends much more data than it receives.
    max_frame = 2**20 + len(f"{case.has} {case.start}".encode())
    supervisor = FakeSupervisor(details, stores, case.misbehave, max_frame=max_frame)
    environment = {**target.environment, "TZ": TIME_ZONE, **case.env}
    record = supervisor.run_program(list(target.command), environment, target.directory, case.limit)
    record.holdings = stores.holdings
    if case.kind != "dags":
        record.violations += check_identity(record.requests, details["ti"])
    return record


def _read_bindings(case: Case, target: Target) -> Any:
    """Return the arguments that the target declares for a native task, which Airflow sends back to it."""
    record = _run_program(case.model_copy(update={"kind": "dags", "misbehave": []}), target)
    with contextlib.suppress(LookupError, TypeError, AttributeError):  # Other cases check the Dags.
        dags = {
            entry["data"]["dag"]["dag_id"]: entry["data"] for entry in record.requests[0]["serialized_dags"]
        }
        tasks = {
            task["__var"]["task_id"]: task["__var"] for task in dags[case.start["dag_id"]]["dag"]["tasks"]
        }
        return tasks[case.task]["_arg_bindings"]
    return None


def _run_resumed_program(case: Case, target: Target, first_record: RunRecord) -> RunRecord:
    resume = case.resume or Resume()
    report = first_record.report or {}
    kwargs = dict(report.get("next_kwargs") or {})
    method = resume.method or report.get("next_method")
    if resume.error is not None:
        method = "__fail__"
        kwargs = {"error": resume.error, "traceback": None}
    elif resume.answer is not None:
        kwargs["event"] = build_answer_event(resume.answer)
    else:
        kwargs["event"] = resume.event
    return _run_program(case, target, {"next_method": method, "next_kwargs": kwargs})


def _inspect_bundle(bundle: Path) -> RunRecord:
    record = RunRecord()
    try:
        record.holdings = {"bundle": read_bundle_summary(bundle)}
    except BundleError as error:
        record.violations.append(str(error))
    record.exit_code = 0
    return record


def _test_dag_locally(bundle: Path, timeout_seconds: float) -> RunRecord:
    record = RunRecord()
    command = ["test", str(bundle), "--dag-id", "conformance_dag", "--quiet", "--json"]
    program = "from airflow_handoff.cli import main; main()"
    try:
        process = subprocess.run(  # noqa: S603  # this package's own command
            [sys.executable, "-c", program, *command],
            capture_output=True,
            text=True,
            timeout=timeout_seconds,
            check=False,
        )
    except subprocess.TimeoutExpired:
        record.violations.append(f"the Dag did not finish within {timeout_seconds:g} s")
        return record
    record.exit_code = process.returncode
    if process.stdout.startswith("{"):
        record.holdings = {"desk": json.loads(process.stdout)}
    else:
        record.violations.append(process.stderr[-2000:])
    return record


def _relocate_target(target: Target, bundle: Path, folder: Path) -> Target:
    bundle_copy = folder / bundle.name
    shutil.copy2(bundle, bundle_copy)
    command = _replace_bundle_in_command(target, bundle, bundle_copy)
    return Target(command, bundle_copy, target.environment, str(folder), target.schema)


def _replace_bundle_in_command(target: Target, bundle: Path, replacement: Path) -> tuple[str, ...]:
    """Replace the bundle, also in a class path, or raise if the command does not have it."""
    working_directory = Path(target.directory or "").absolute()
    command = list(target.command)
    is_found = False
    for index, part in enumerate(target.command):
        paths = [working_directory / entry for entry in part.split(os.pathsep)]
        is_bundle = [os.path.realpath(path) == os.path.realpath(bundle) for path in paths]
        if any(is_bundle):
            is_found = True
            paths[is_bundle.index(True)] = replacement
            command[index] = os.pathsep.join(map(str, paths))
    if not is_found:
        raise ConformanceError(
            f"The command does not include the bundle {bundle}. Run the bundle itself, as in "
            f"`--bundle {bundle} -- {bundle}`, or omit --bundle."
        )
    return tuple(command)


def _is_removed_message(body: object) -> bool:
    return isinstance(body, dict) and all(body.get(key) == value for key, value in _REMOVED_MESSAGE.items())
