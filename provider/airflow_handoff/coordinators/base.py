"""The coordinator base classes and the coordinators for each language."""

from __future__ import annotations

import contextlib
import inspect
import logging
import math
import os
import threading
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff._process import build_allowed_environment
from airflow_handoff._supervisor.config import (
    BaseCoordinator,
    NoCoordinators,
    build_settings_environment,
    list_candidate_schemas,
    read_newest_schema_version,
)
from airflow_handoff._supervisor.native import is_native_dag_file
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.coordinators.arguments import check_accepts_arguments
from airflow_handoff.coordinators.languages import (
    Executables,
    Jars,
    Language,
    NodeBundles,
    PythonPrograms,
    coerce_to_tuple,
)
from airflow_handoff.coordinators.launch import (
    SCHEMA_POLICIES,
    Launch,
    PreparedLaunch,
    RunSettings,
    SchemaPolicy,
    apply_schema_policy,
)
from airflow_handoff.wire.limits import DEFAULT_MAX_FRAME_BYTES, DEFAULT_MAX_LINE, Limits

if TYPE_CHECKING:
    from airflow_handoff.coordinators.running_task import RunningTask
    from airflow_handoff.wire.requests import Terminal

if HAS_COORDINATORS:  # Detect an incompatible Airflow at import time, before any task runs.
    import airflow_handoff._supervisor.task  # noqa: F401

_SCAN_ROOTS: ContextVar[tuple[Path, ...]] = ContextVar("scan_roots", default=())


class Coordinator(BaseCoordinator):
    """Base class that implements Airflow's coordinator interface."""

    #: Whether XComs go through a custom XCom backend. If not, tasks read and write the stored references.
    use_xcom_backend: bool = True

    def execute_task(
        self,
        *,
        what: Any,
        dag_rel_path: Any,
        bundle_info: Any,
        client: Any,
        logger: Any = None,
        sentry_integration: str = "",
        subprocess_logs_to_stdout: bool = False,
        **kwargs: Any,
    ) -> BaseCoordinator.ExecutionResult:
        """
        Run one task to completion.

        :param kwargs: Arguments added by later Airflow versions. Subprocess coordinators pass them to
            ``launch``.
        """
        if not HAS_COORDINATORS:
            raise NoCoordinators
        workload = Workload(
            ti=what,
            dag_rel_path=dag_rel_path,
            bundle_info=bundle_info,
            client=client,
            logger=logger,
            sentry_integration=sentry_integration,
            subprocess_logs_to_stdout=subprocess_logs_to_stdout,
        )
        return self.ExecutionResult(*self._run_attempt(workload, kwargs))

    def _run_attempt(self, workload: Workload, extra_kwargs: Mapping[str, Any]) -> tuple[int, str]:
        """Return an exit code and the final state."""
        raise NotImplementedError


class DirectCoordinator(Coordinator):
    """Run tasks by calling :meth:`run_task`, which subclasses implement. This class is thread-safe."""

    #: Whether a task fails, instead of logging a warning, if it has options or arguments that have no effect.
    strict_options: bool = False
    #: Whether :meth:`run_task` reads the task's arguments. If not, they are not checked.
    takes_arguments: bool = True

    def run_task(self, task: RunningTask) -> Terminal:
        """
        Run the task and return a terminal message that describes its outcome.

        An exception fails the task, or retries it if retries remain. So does exceeding the task's
        ``execution_timeout``, after which ``task.heartbeat()`` returns False.
        """
        raise NotImplementedError(f"{type(self).__name__} must implement run_task()")

    def _run_attempt(self, workload: Workload, extra_kwargs: Mapping[str, Any]) -> tuple[int, str]:
        from airflow_handoff.coordinators.method import run_method

        settings = RunSettings(
            name=type(self).__name__,
            ignores_arguments=not self.takes_arguments,
            strict_options=self.strict_options,
            use_xcom_backend=self.use_xcom_backend,
        )
        return run_method(settings, self.run_task, workload)


class SubprocessCoordinator(Language, Coordinator):
    """
    Run each task in a separate process under Airflow's supervisor. This class is thread-safe.

    To add a language, subclass it and implement :meth:`~Language.read_bundle` and :meth:`~Language.command`.
    Set the parameters as ``kwargs`` in ``[sdk] coordinators``. Invalid values are reported in the log of each
    affected task.

    :param bundles_root: One or more directories to search recursively for bundles.
    :param dag_bundle_name: A configured Dag bundle to search instead. If neither is set, the task's Dag
        bundle is searched at the version of the Dag run.
    :param task_handler_bundle_name: An alias for ``dag_bundle_name``, as used by Airflow's coordinators.
    :param task_startup_timeout: Seconds to wait for a program to connect.
    :param execution_timeout: The maximum run time of a task, in seconds. A value in the bundle metadata takes
        precedence. Defaults to no limit.
    :param kill_grace: Seconds between SIGTERM and SIGKILL when terminating a process tree.
    :param schema_policy: What to do if the schemas differ: ``newest-known``, ``strict`` or ``unmigrated``.
    :param env: Environment variables to set for the program.
    :param pass_env: Worker environment variables to pass in addition to the allow-list. ``*`` is a wildcard.
    :param logging_settings: Additional ``[logging]`` options to pass as environment variables.
    :param max_frame: The maximum message size, in bytes.
    :param max_line: The maximum log line length, in bytes. Longer lines are truncated and marked.
    :param takes_arguments: Whether the programs can receive arguments. By default, their SDK decides.
    :param strict_options: Whether a stub task fails, instead of logging a warning, if it has options that
        Airflow applies to Python tasks only.
    :param use_xcom_backend: Whether the XComs of stub and native tasks go through a custom XCom backend.
        Set it to false for programs that read or write the stored references themselves.
    """

    def __init__(
        self,
        *,
        bundles_root: Any = (),
        dag_bundle_name: str | None = None,
        task_handler_bundle_name: str | None = None,
        task_startup_timeout: float = 10.0,
        execution_timeout: float | None = None,
        kill_grace: float = 5.0,
        schema_policy: SchemaPolicy = "newest-known",
        env: Mapping[str, str] | None = None,
        pass_env: Sequence[str] = (),
        logging_settings: Sequence[str] = (),
        max_frame: int = DEFAULT_MAX_FRAME_BYTES,
        max_line: int = DEFAULT_MAX_LINE,
        takes_arguments: bool | None = None,
        strict_options: bool = False,
        use_xcom_backend: bool = True,
        **unknown: Any,
    ) -> None:
        super().__init__(bundles_root=bundles_root)
        if takes_arguments is not None:
            self.takes_arguments = bool(takes_arguments)
        self.dag_bundle_name = dag_bundle_name or task_handler_bundle_name
        self.task_handler_bundle_name = self.dag_bundle_name
        self.task_startup_timeout = task_startup_timeout
        self.schema_policy = schema_policy
        self.use_xcom_backend = use_xcom_backend
        self.env = env if isinstance(env, Mapping) else {}
        self.pass_env = coerce_to_tuple(pass_env)
        self.logging_settings = coerce_to_tuple(logging_settings)
        self.settings = RunSettings(
            startup_timeout=task_startup_timeout,
            execution_timeout=execution_timeout,
            kill_grace=kill_grace,
            limits=Limits(max_frame=max_frame, max_line=max_line),
            name=type(self).__name__,
            ignores_arguments=takes_arguments is not None and not takes_arguments,
            strict_options=bool(strict_options),
            use_xcom_backend=bool(use_xcom_backend),
        )
        # Collect errors instead of raising them, because Airflow keeps constructor errors out of the task
        # log.
        self.problems = (
            *self._describe_unknown_keywords(unknown),
            *self._describe_invalid_values(),
            *self._describe_invalid_strings(bundles_root, env),
        )
        self._logged_withheld = threading.Event()

    @classmethod
    def __attrs_init_subclass__(cls) -> None:
        """Initialize this class too if a subclass uses ``attrs.define``, as Airflow's coordinators do."""
        attrs_init = cls.__init__
        fields = inspect.signature(attrs_init).parameters

        def initialize(self: SubprocessCoordinator, **options: Any) -> None:
            attrs_options = {name: options.pop(name) for name in fields if name in options}
            SubprocessCoordinator.__init__(self, **options)
            attrs_init(self, **attrs_options)
            # The subclass may redefine the fields of Airflow's base class.
            self.dag_bundle_name = self.dag_bundle_name or self.task_handler_bundle_name
            self.settings = msgspec.structs.replace(self.settings, startup_timeout=self.task_startup_timeout)

        if attrs_init.__code__.co_filename.startswith("<attrs generated"):
            cls.__init__ = initialize  # type: ignore[method-assign]

    def _run_attempt(self, workload: Workload, extra_kwargs: Mapping[str, Any]) -> tuple[int, str]:
        from airflow_handoff.coordinators.program import run_program

        def prepare_launch() -> PreparedLaunch:
            origin = {"bundle_info": workload.bundle_info, "dag_file": workload.dag_rel_path}
            return self.prepare(workload.ti, **origin, **extra_kwargs)

        return run_program(self.settings, prepare_launch, workload)

    # -- preparing

    def launch(self, what: Any, **kwargs: Any) -> Launch:
        """
        Return the program to start for a task. By default, this is the bundle that contains its Dag.

        :param what: The task instance.
        :param kwargs: Additional arguments that Airflow passed to :meth:`execute_task`.
        :raises HandoffError: If no program is found. The message is written to the task log.
        """
        if "native_dag" in kwargs:
            path, root = kwargs["native_dag"]
            return self._build_dag_file_launch(path, root, what)
        roots = kwargs.get("roots", ())
        if type(self)._build_execute_task_command is SubprocessCoordinator._build_execute_task_command:
            return self.find(what.dag_id, what.task_id, roots)
        token = _SCAN_ROOTS.set(tuple(roots))
        try:
            command, schema_version = self._build_execute_task_command(what=what)
        finally:
            _SCAN_ROOTS.reset(token)
        return Launch(command=command, schema_version=schema_version)

    def _build_execute_task_command(self, *, what: Any) -> tuple[list[str], str | None]:
        """Return the command and its schema version. Coordinators written for Airflow override this."""
        launch = self.find(what.dag_id, what.task_id, self._get_scan_roots())
        return list(launch.command), launch.effective_schema(read_newest_schema_version())

    def _get_scan_roots(self) -> tuple[Path, ...]:
        """Return the directories that :meth:`_build_execute_task_command` should search."""
        return _SCAN_ROOTS.get() or self.roots

    def prepare(self, what: Any, **kwargs: Any) -> PreparedLaunch:
        """
        Determine the program, environment and schema version for a task.

        :param what: The task instance.
        :param kwargs: ``bundle_info`` is the task's Dag bundle, ``dag_file`` is its file in that bundle, and
            ``arguments`` lists the argument names. Other keys are passed to :meth:`launch`.
        :raises HandoffError: If no program is found.
        """
        if self.problems:
            return PreparedLaunch(
                failure=f"{type(self).__name__} cannot run tasks: {'; '.join(self.problems)}"
            )
        with contextlib.ExitStack() as resources:
            prepared = self._prepare_launch(what, kwargs, resources)
            return msgspec.structs.replace(prepared, release=resources.pop_all().close)

    def _prepare_launch(
        self, ti: Any, kwargs: dict[str, Any], resources: contextlib.ExitStack
    ) -> PreparedLaunch:
        notes: list[tuple[int, str]] = []
        bundle_info = kwargs.pop("bundle_info", None)
        dag_file = kwargs.pop("dag_file", None)
        is_native_dag = is_native_dag_file(dag_file)  # the program that defines a Dag runs its tasks, too
        if is_native_dag or self._needs_dag_bundle:
            from airflow_handoff._supervisor.dagbundles import open_dag_bundle

            if is_native_dag:
                bundle = resources.enter_context(open_dag_bundle(bundle_info))
                kwargs["roots"] = (bundle.path / dag_file,)
                kwargs["native_dag"] = bundle.path / dag_file, bundle.path
            else:
                bundle = resources.enter_context(open_dag_bundle(bundle_info, self.dag_bundle_name))
                kwargs["roots"] = (bundle.path,)
            notes.append((logging.INFO, f"Searching for programs in {bundle.description}"))
        arguments = kwargs.pop("arguments", ())
        launch = self.launch(ti, **kwargs)
        check_accepts_arguments(self, arguments, launch)
        notes += [(logging.WARNING, note) for note in launch.notes]
        schema = launch.effective_schema(read_newest_schema_version())
        version, policy_note = apply_schema_policy(self.schema_policy, schema, list_candidate_schemas(schema))
        notes.append((logging.INFO, f"Starting {launch.what or launch.command[0]}: {policy_note}"))
        environment = build_allowed_environment(
            os.environ,
            pass_env=self.pass_env,
            env={**build_settings_environment(self.logging_settings), **launch.environment, **self.env},
        )
        if environment.withheld_names and not self._logged_withheld.is_set():
            self._logged_withheld.set()
            names = ", ".join(environment.withheld_names)
            text = f"Withheld from the program's environment (use pass_env to include them): {names}"
            notes.append((logging.INFO, text))
        return PreparedLaunch(launch, version, environment.values, notes)

    @property
    def _needs_dag_bundle(self) -> bool:
        # A subclass that overrides launch() does not search for bundles.
        searches_bundles = type(self).launch is SubprocessCoordinator.launch
        return searches_bundles and not self.roots and not self.finds_itself

    # -- validating the configuration

    def _describe_unknown_keywords(self, unknown_options: Mapping[str, Any]) -> list[str]:
        if not unknown_options:
            return []
        keywords = set()
        for cls in type(self).__mro__:
            if cls in (object, Language):
                continue
            for name, parameter in inspect.signature(cls).parameters.items():
                if parameter.kind is inspect.Parameter.KEYWORD_ONLY:
                    keywords.add(name)
        return [
            f"unknown keyword {name!r}{format_suggestion(name, sorted(keywords), list_choices=True)}"
            for name in unknown_options
        ]

    def _describe_invalid_values(self) -> list[str]:
        problems = []
        if self.schema_policy not in SCHEMA_POLICIES:
            hint = format_suggestion(self.schema_policy, SCHEMA_POLICIES, list_choices=True)
            problems.append(f"unknown schema_policy {self.schema_policy!r}{hint}")
        if not isinstance(self.use_xcom_backend, bool):
            problems.append(f"use_xcom_backend must be true or false, got {self.use_xcom_backend!r}")
        for name in ("startup_timeout", "execution_timeout", "kill_grace"):
            value = getattr(self.settings, name)
            if value is None and name == "execution_timeout":
                continue
            is_number = isinstance(value, (int, float)) and not isinstance(value, bool)
            if not (is_number and math.isfinite(value) and value >= 0):
                option_name = f"task_{name}" if name == "startup_timeout" else name
                problems.append(f"{option_name} must be a number of seconds, got {value!r}")
        for name in ("max_frame", "max_line"):
            value = getattr(self.settings.limits, name)
            if isinstance(value, bool) or not isinstance(value, int) or value <= 0:
                problems.append(f"{name} must be a number of bytes, got {value!r}")
        return problems

    def _describe_invalid_strings(self, roots: object, env: object) -> list[str]:
        string_options = [
            (name, getattr(self, name)) for name in (*self.texts, "pass_env", "logging_settings")
        ]
        problems = []
        for name, values in [(self.root_name, roots), *string_options]:
            for value in coerce_to_tuple(values):
                if not isinstance(value, (str, os.PathLike)):
                    problems.append(f"{name} expects strings, got {value!r}")
        if self.dag_bundle_name is not None and not isinstance(self.dag_bundle_name, str):
            problems.append(f"dag_bundle_name must be a string, got {self.dag_bundle_name!r}")
        elif self.dag_bundle_name and self.roots:
            problems.append(f"{self.root_name} and dag_bundle_name are mutually exclusive")
        if env is not None and not isinstance(env, Mapping):
            # Never include the value, which may contain secrets that Airflow does not mask.
            problems.append(f"env must be a mapping, got {type(env).__name__}")
        for name, value in self.env.items():
            if not isinstance(value, str):
                problems.append(f"env value {name} must be a string, got {type(value).__name__}")
        return problems


class ExecutableCoordinator(Executables, SubprocessCoordinator):
    """Run executable bundles, such as Go, Rust or C binaries and scripts with a shebang line."""


class GoCoordinator(Executables, SubprocessCoordinator):
    """
    Run Go bundles.

    Override ``read_bundle`` and ``command`` if your Go programs are not executable AFBNDL01 files.
    """


class JavaCoordinator(Jars, SubprocessCoordinator):
    """Run a main class from the JARs in a directory."""


class NodeCoordinator(NodeBundles, SubprocessCoordinator):
    """Run Node.js bundles."""


class PythonCoordinator(PythonPrograms, SubprocessCoordinator):
    """Run tasks with Handoff's Python SDK in a separate interpreter (Python 3.8 or later)."""
