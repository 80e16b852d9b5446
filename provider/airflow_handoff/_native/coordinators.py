"""
The executable, Node.js and Java coordinators on Airflow 3.4 and later, which also parse native Dags.

``airflow_handoff.coordinators`` exports these classes. They extend Airflow's coordinators because the Dag
processor only accepts subclasses of those. The base module avoids that slow import.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn

from airflow.sdk.coordinators import executable, java, node

from airflow_handoff._native.relay import Address, ParseRelay
from airflow_handoff._process import build_allowed_environment
from airflow_handoff._supervisor import dagbundles, import_errors, native
from airflow_handoff._supervisor.config import (
    build_settings_environment,
    read_newest_schema_version,
)
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.bundles import NATIVE_DAG_SCHEMA
from airflow_handoff.coordinators import base
from airflow_handoff.coordinators.launch import Launch, PreparedLaunch, read_native_dags
from airflow_handoff.exceptions import BundleError

#: The environment variable that gives an SDK the default queue for tasks.
QUEUE_VARIABLE = "AIRFLOW_HANDOFF_QUEUE"
_DAG_FILE_TEMPLATE = """import json

from airflow_handoff._native.dags import build_dag

dag = build_dag(json.loads({entry!r}))
"""


class _DagParser(base.SubprocessCoordinator):
    """Implements the interface of Airflow's Dag processor."""

    # Airflow's attrs classes compare and print fields that Handoff does not set.
    __eq__ = object.__eq__
    __hash__ = object.__hash__
    __repr__ = object.__repr__

    def parse_dag(
        self,
        *,
        path: Path,
        bundle_path: Path,
        comm_address: Address,
        logs_address: Address,
        report_schema_version: Callable[[str | None], None],
    ) -> NoReturn:
        """
        Run a program, report its Dags to the Dag processor, and exit.

        Airflow calls this in a separate process. An exception becomes an import error for the file.
        """
        from airflow_handoff._native.dags import finalize_result

        def finalize_dags(result: Mapping[str, Any]) -> dict[str, Any]:
            relative_path = os.path.relpath(path, bundle_path)
            return import_errors.relocate_errors(finalize_result(result, relative_path), relative_path)

        relay = ParseRelay(comm_address, logs_address, finalize_dags)
        if not self._may_define_dags(path, bundle_path):
            report_schema_version(None)
            relay.report_no_dags(str(path))
            os._exit(0)
        launch = self._build_dag_file_launch(path, bundle_path)
        report_schema_version(launch.effective_schema(read_newest_schema_version()))
        command = [str(part) for part in launch.command]
        exit_code = relay.run_program(command, self._build_parsing_environment(launch))
        os._exit(exit_code)

    def _may_define_dags(self, path: Path, root: Path) -> bool:
        """Return False for programs that only implement stubs, whose SDK may not support parse requests."""
        return self._read_dag_file(path).metadata.may_define_dags

    def _build_parsing_environment(self, launch: Launch) -> dict[str, str]:
        queue = native.find_coordinator_queue(self)
        variables = dict(build_settings_environment(self.logging_settings))
        if queue:
            variables[QUEUE_VARIABLE] = queue
        variables.update(launch.environment)
        variables.update(self.env)
        environment = build_allowed_environment(os.environ, pass_env=self.pass_env, env=variables)
        return dict(environment.values)


class _ApprovalRunner(_DagParser):
    """Runs the approvals of native Dags as Python tasks."""

    def _run_attempt(self, workload: Workload, extra_kwargs: Mapping[str, Any]) -> tuple[int, str]:
        from airflow_handoff.coordinators.program import run_program

        try:
            entry = self._load_approval_dag(workload)
        except Exception as error:
            failed_launch = PreparedLaunch(
                failure=f"Cannot load the Dag from {workload.dag_rel_path}: {error}"
            )
            return run_program(self.settings, lambda: failed_launch, workload)
        if entry is None:
            return super()._run_attempt(workload, extra_kwargs)
        with tempfile.TemporaryDirectory(prefix="handoff-approval-") as folder:
            dag_file = Path(folder, "approval.py")
            dag_file.write_text(_DAG_FILE_TEMPLATE.format(entry=json.dumps(entry)), encoding="utf-8")
            dag_file.parent.chmod(0o711)  # The task may run as [core] default_impersonation.
            return native.run_python_task({**workload.to_kwargs(), **extra_kwargs, "dag_rel_path": dag_file})

    def _load_approval_dag(self, workload: Workload) -> dict[str, Any] | None:
        """Return the task's Dag at the version of its run, if the task is an approval in a native Dag."""
        if self.problems or not native.is_native_dag_file(workload.dag_rel_path):
            return None
        with dagbundles.open_dag_bundle(workload.bundle_info) as dag_bundle:
            bundle = self._read_dag_file(dag_bundle.path / workload.dag_rel_path)
            if not bundle.metadata.approvals:
                return None
            launch = self.launch_of(bundle)
            timeout = native.get_import_timeout(bundle.path, at_least=self.settings.startup_timeout)
            result = read_native_dags(launch.command, self._build_parsing_environment(launch), timeout)
        ti = workload.ti
        entries: list[dict[str, Any]] = result["serialized_dags"]
        for entry in entries:
            if entry["data"]["dag"]["dag_id"] == ti.dag_id:
                approvals = entry.get("approvals") or ()
                return entry if ti.task_id in approvals else None
        return None


class ExecutableCoordinator(base.ExecutableCoordinator, _ApprovalRunner, executable.ExecutableCoordinator):  # type: ignore[misc]
    """Run executable bundles, parse their native Dags, and run the approvals in those Dags."""


class GoCoordinator(base.GoCoordinator, _ApprovalRunner, executable.ExecutableCoordinator):  # type: ignore[misc]
    """The executable coordinator, under the name that the Go SDK's documentation uses."""


class NodeCoordinator(base.NodeCoordinator, _DagParser, node.NodeCoordinator):  # type: ignore[misc]
    """Run Node.js bundles and parse their native Dags."""


class JavaCoordinator(base.JavaCoordinator, _DagParser, java.JavaCoordinator):  # type: ignore[misc]
    """Run JARs and parse their native Dags."""

    def find(self, dag_id: str, task_id: str, roots: Sequence[Path] = ()) -> Launch:
        """Build the classpath, using Airflow's rules if the JARs are ambiguous or need a symbolic link."""
        roots = tuple(roots) or self.roots
        if any(os.pathsep in str(root) for root in roots):
            return self._build_launch_with_airflow(roots)
        try:
            return super().find(dag_id, task_id, roots)
        except BundleError as error:
            try:
                return replace(
                    self._build_launch_with_airflow(roots),
                    notes=[f"Using the first JAR, as Airflow does. {error}"],
                )
            except BundleError:
                raise error from None

    def _build_dag_file_launch(self, path: Path, root: Path, ti: Any = None) -> Launch:
        return self._build_launch_with_airflow([root], path)

    def _may_define_dags(self, path: Path, root: Path) -> bool:
        declared_schema = self._read_dag_file(path).metadata.schema_version
        if declared_schema:
            return declared_schema >= NATIVE_DAG_SCHEMA
        schemas = [jar.metadata.schema_version for jar in self.index([root]).scan().bundles()]
        return any((schema or "") >= NATIVE_DAG_SCHEMA for schema in schemas)

    def _build_launch_with_airflow(self, roots: Sequence[Path], jar: Path | None = None) -> Launch:
        command, schema = native.build_java_command(self, roots, jar)
        return Launch(command=command, schema_version=schema, what=command[-1])
