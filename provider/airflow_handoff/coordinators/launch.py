"""The command, schema version and limits that are determined before a program starts."""

from __future__ import annotations

import json
import logging
import subprocess
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, get_args

import msgspec

from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.wire.limits import Limits

SchemaPolicy = Literal["strict", "newest-known", "unmigrated"]
SCHEMA_POLICIES: tuple[str, ...] = get_args(SchemaPolicy)


class CoordinatorMisconfigured(HandoffError, ValueError):
    """Raised when a coordinator's configuration is invalid."""


class UnsupportedSchema(HandoffError):
    """Raised under the ``strict`` policy when Airflow does not support a runtime's schema."""


@dataclass(frozen=True)
class Launch:
    """
    The details needed to start the program for one task.

    :param command: The program and its arguments. ``--comm`` and ``--logs`` are appended.
    :param schema_version: The supervisor schema that the runtime supports, if declared.
    :param newest_schema_version: A later schema that it also supports, as it does those in between.
    :param environment: Additional environment variables for this launch.
    :param directory: The working directory. Defaults to the worker's.
    :param execution_timeout: A timeout in seconds that overrides the coordinator's.
    :param what: A description of the bundle for the task log.
    :param notes: Additional task log messages, for example about skipped bundles.
    :param sdk: The SDK language and version, if declared.
    :param tasks: The tasks that the program declares for the Dag, if known.
    """

    command: Sequence[str]
    schema_version: str | None = None
    environment: Mapping[str, str] = field(default_factory=dict)
    directory: str | None = None
    execution_timeout: float | None = None
    what: str = ""
    notes: Sequence[str] = ()
    sdk: str = ""
    newest_schema_version: str | None = None
    tasks: Sequence[str] = ()

    def effective_schema(self, newest: str) -> str | None:
        """
        Return the newest schema that both this runtime and Airflow support, or else the runtime's oldest.

        :param newest: The newest schema that Airflow supports.
        """
        if not self.newest_schema_version:
            return self.schema_version
        shared_schema = min(self.newest_schema_version, newest)
        return max(shared_schema, self.schema_version or "")


def read_native_dags(
    command: Sequence[str], environment: Mapping[str, str], timeout: float | None
) -> dict[str, Any]:
    """
    Return the ``serialized_dags`` and ``import_errors`` that a program prints for ``--airflow-dags``.

    :raises ValueError: If it prints something else, or exceeds *timeout*, which is the Dag import timeout.
    """
    try:
        process = subprocess.run(  # noqa: S603  # The program that defines the Dag.
            [*command, "--airflow-dags"],
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ValueError(
            f"the program did not describe its Dags within {timeout:g} seconds; increase "
            "[core] dagbag_import_timeout, or the result of the get_dagbag_import_timeout policy"
        ) from None
    try:  # Anything that the Dag's own code prints comes before the result.
        result = json.loads(process.stdout.splitlines()[-1])
        return {**result, "serialized_dags": list(result["serialized_dags"])}
    except (ValueError, LookupError, TypeError):
        output = process.stderr[-2000:].decode(errors="replace")
        raise ValueError(f"the program exited with code {process.returncode}: {output}") from None


def describe_missing_task(launch: Launch | None, task_id: str) -> str:
    """Return the error for a task that its program reported as ``removed``."""
    declared_tasks = launch.tasks if launch else ()
    hint = format_suggestion(task_id, declared_tasks, list_choices=True)
    return f"The program does not implement the task {task_id!r}{hint or '.'}"


def apply_schema_policy(
    policy: str, schema: str | None, supported_schemas: Sequence[str]
) -> tuple[str | None, str]:
    """
    Choose the schema that messages are translated to.

    :param policy: One of :data:`SCHEMA_POLICIES`.
    :param schema: The schema that the runtime declares.
    :param supported_schemas: The schemas that Airflow can translate, newest first.
    :returns: The schema (None disables translation) and a log message that explains the choice.
    :raises UnsupportedSchema: If the policy is ``strict`` and the schema is unknown.
    """
    declaration = f"uses schema {schema}" if schema else "declares no schema"
    if policy == "unmigrated":
        return None, f"it {declaration}, messages are not translated (schema_policy unmigrated)"
    if schema in supported_schemas:
        return schema, f"it {declaration} (schema_policy {policy})"
    if policy == "strict":
        raise UnsupportedSchema(
            f"The bundle {declaration}, but this Airflow version supports {', '.join(supported_schemas)}. "
            'Rebuild it with another SDK version, or set schema_policy to "newest-known".'
        )
    # Use the newest known schema that is not newer than the runtime's, or else the oldest one.
    older_schemas = [version for version in supported_schemas if schema is None or version <= schema]
    served_schema = older_schemas[0] if older_schemas else supported_schemas[-1]
    return served_schema, f"it {declaration}, served as {served_schema} (schema_policy {policy})"


class RunSettings(msgspec.Struct, frozen=True):
    """
    The settings that a coordinator applies to all of its runs.

    :param startup_timeout: Seconds to wait for both channels to connect.
    :param execution_timeout: The maximum run time in seconds, or None for no limit.
    :param kill_grace: Seconds between SIGTERM and SIGKILL.
    :param limits: The frame and line size limits.
    :param name: The coordinator name for metrics and traces.
    :param slow_fix: The advice to include in a startup timeout error.
    :param ignores_arguments: Whether the coordinator is configured with ``takes_arguments=False``.
    :param strict_options: Whether a stub task with ignored options fails before its code runs.
    :param use_xcom_backend: Whether the XComs of stub and native tasks go through a custom XCom backend.
    """

    startup_timeout: float = 10.0
    execution_timeout: float | None = None
    kill_grace: float = 5.0
    limits: Limits = msgspec.field(default_factory=Limits)
    name: str = "coordinator"
    slow_fix: str = "raise task_startup_timeout if it needs longer"
    ignores_arguments: bool = False
    strict_options: bool = False
    use_xcom_backend: bool = True


class PreparedLaunch(msgspec.Struct, frozen=True):
    """
    The result of preparing a launch.

    :param launch: The launch details, or None if preparation failed.
    :param schema_version: The schema that messages are translated to.
    :param environment: The complete environment of the runtime.
    :param notes: Task log messages, as level and text.
    :param failure: The error message if preparation failed.
    :param release: Releases resources that the program needs while it runs, such as a Dag bundle.
    """

    launch: Launch | None = None
    schema_version: str | None = None
    environment: Mapping[str, str] = msgspec.field(default_factory=dict)
    notes: Sequence[tuple[int, str]] = ()
    failure: str | None = None
    release: Callable[[], None] = lambda: None


def prepare_safely(prepare: Callable[[], PreparedLaunch]) -> PreparedLaunch:
    """Prepare a launch, converting any exception into a task failure."""
    try:
        return prepare()
    except HandoffError as error:
        return PreparedLaunch(failure=str(error))
    except Exception as error:
        trace = "".join(traceback.format_exception(error))
        return PreparedLaunch(
            failure=f"The coordinator could not prepare the task: {type(error).__name__}: {error}",
            notes=[(logging.ERROR, trace)],
        )
