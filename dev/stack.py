"""Launch an isolated Airflow deployment for tests, demos and benchmarks.

``Stack`` runs the components from ``.venv-<version>`` and uses only their REST API, so the calling process
does not need Airflow.
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any

import httpx
from scripts.environment import NEWEST, VERSIONS

from dev import dagfiles, fab, migrated
from dev.processes import MARK, Component, find_free_port, ignore_interrupts, kill_components
from dev.rest import RUN_FINISHED, TASK_MOVING, AirflowApi, Expected, StackError, TaskKey
from dev.services import Postgres, Redis

__all__ = ["NEWEST", "ROOT", "USERS", "VERSIONS", "Stack"]

ROOT = Path(__file__).resolve().parents[1]
USERS: Mapping[str, str] = {
    "admin": "admin",
    "alice": "user",
    "bob": "user",
    "carol": "user",
    "operator": "op",
    "viewer": "viewer",
}


class Stack(AirflowApi):
    """A running Airflow.

    :param version: One of ``VERSIONS``.
    :param dags_folder: One or more folders, each of which becomes a Dag bundle.
    :param database: ``sqlite``, ``postgresql`` for a temporary server, or a SQLAlchemy URL.
    :param executor: ``LocalExecutor``, or ``CeleryExecutor`` with a temporary Redis.
    :param queues: The queues that the Celery worker listens on.
    :param env: Environment variables for all components, which override the defaults.
    :param users: The role (viewer, user, op or admin) of each user.
    :param auth_manager: ``simple``, ``fab``, or the classpath of a subclass in *plugins_folder*. Prefix a FAB
        subclass with ``fab:``.
    :param home: The Airflow home. Defaults to a temporary directory that is removed on exit.
    :param plugins_folder: The plugins folder.
    :param dag_files: The names of the Dag files to parse. Defaults to all.
    :param path: The path prefix of ``base_url``.
    :param verbose: Called with a message for each startup phase.
    """

    #: The garbage collector's threshold in each component. A high one makes Airflow start faster.
    gc_threshold: int | None = None
    has_second_scheduler = False

    def __init__(
        self,
        version: str,
        dags_folder: Path | str | Sequence[Path | str],
        *,
        database: str = "sqlite",
        executor: str = "LocalExecutor",
        queues: Sequence[str] = ("default",),
        env: Mapping[str, str] | None = None,
        users: Mapping[str, str] = USERS,
        auth_manager: str = "simple",
        home: Path | None = None,
        plugins_folder: Path | None = None,
        dag_files: Sequence[str] = (),
        path: str = "",
        verbose: Callable[[str], None] | None = None,
    ) -> None:
        self.version = version
        folders = [dags_folder] if isinstance(dags_folder, str | Path) else list(dags_folder)
        self.dags_folders = [Path(folder).resolve() for folder in folders]
        self.database = database
        self.executor = executor
        self.queues = tuple(queues)
        self.users = dict(users)
        self.passwords = {name: secrets.token_urlsafe(12) for name in users}
        self.plugins_folder = plugins_folder
        self.dag_files = tuple(dag_files)
        self.path = path
        self.suspended_state = "deferred" if version.startswith(("3.1", "3.2")) else "awaiting_input"
        self.auth_manager = auth_manager
        self._fab = auth_manager.partition(":")[0] == "fab"
        self.venv = ROOT / f".venv-{version}"
        self.port = 0
        self.url = ""
        self.home = home or Path()
        self.mark = uuid.uuid4().hex
        self._own_home = home is None
        self._extra = dict(env or {})
        self._log = verbose or (lambda line: None)
        self._services = ExitStack()
        self._postgres: Postgres | None = None
        self._components: dict[str, Component] = {}
        self._ended: list[Component] = []
        super().__init__(one_answer_at_a_time=database == "sqlite")

    # --- start and end -------------------------------------------------------------------------------

    def __enter__(self) -> Stack:
        if self._fab:
            self.venv = fab.prepare_environment(self.version)
        if not (self.venv / "bin" / "airflow").exists():
            raise StackError(f"no Airflow in {self.venv}: run `make venv AIRFLOW={self.version}`")
        if self._own_home:
            self.home = Path(tempfile.mkdtemp(prefix=f"handoff-{self.version}-"))
        self.home.mkdir(parents=True, exist_ok=True)
        self.port = find_free_port()
        self.url = f"http://127.0.0.1:{self.port}{self.path}"
        try:
            self.env = self._build_environment()
            self._log("creating the database")
            self._migrate()
            if self._fab:
                fab.create_users(self.venv, self.env, self.users, self.passwords)
            for name in self.component_names:
                if name not in self._components:
                    self.start(name)
            self._log("starting " + ", ".join(self.component_names))
            self.wait_healthy()
        except BaseException as error:
            self._close(failed=not isinstance(error, KeyboardInterrupt))
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._close(failed=kind is not None and kind is not KeyboardInterrupt)

    def _close(self, *, failed: bool) -> None:
        self.close_clients()
        with ignore_interrupts():
            try:
                kill_components([*self._components.values(), *self._ended], self.mark)
            finally:
                self._services.close()
        if failed or os.environ.get("HANDOFF_KEEP_HOME"):
            print(f"Keeping the home of Airflow {self.version}: {self.home}", file=sys.stderr)  # noqa: T201
        elif self._own_home:
            shutil.rmtree(self.home, ignore_errors=True)

    @property
    def component_names(self) -> tuple[str, ...]:
        """The components of this version and executor."""
        names = ["api-server", "scheduler", "dag-processor"]
        if self.suspended_state == "deferred":
            names.append("triggerer")
        if self.executor == "CeleryExecutor":
            names.append("worker")
        if self.has_second_scheduler:
            names.append("second-scheduler")
        return tuple(names)

    @property
    def airflow_command(self) -> list[str]:
        """The command that runs Airflow's CLI."""
        if self.gc_threshold is None:
            return [str(self.venv / "bin" / "airflow")]
        setup = f"import gc; gc.set_threshold({self.gc_threshold})"
        return [
            str(self.venv / "bin" / "python"),
            "-c",
            f"{setup}; from airflow.__main__ import main; main()",
        ]

    def _build_command(self, name: str) -> list[str]:
        arguments = {
            "api-server": ["api-server", "--host", "127.0.0.1", "--port", str(self.port)],
            "scheduler": ["scheduler", "--skip-serve-logs"],
            "second-scheduler": ["scheduler", "--skip-serve-logs"],
            "dag-processor": ["dag-processor"],
            "triggerer": ["triggerer", "--skip-serve-logs"],
            "worker": [
                "celery",
                "worker",
                "--skip-serve-logs",
                "--concurrency",
                "8",
                "--queues",
                ",".join(self.queues),
            ],
        }
        return [*self.airflow_command, *arguments[name]]

    def _build_environment(self) -> dict[str, str]:
        keep = {k: v for k, v in os.environ.items() if not k.startswith(("AIRFLOW", "HANDOFF_", "PYTEST_"))}
        for name in ("PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV"):
            keep.pop(name, None)
        home = self.home
        passwords = home / "passwords.json"
        passwords.write_text(json.dumps(self.passwords))
        bundles = [
            {
                "name": "dags-folder" if number == 0 else f"dags-folder-{number}",
                "classpath": "airflow.dag_processing.bundles.local.LocalDagBundle",
                "kwargs": {"path": str(folder), "refresh_interval": 5},
            }
            for number, folder in enumerate(self.dags_folders)
        ]
        settings = {
            "CORE__DAGS_FOLDER": str(self.dags_folders[0]),
            "CORE__PLUGINS_FOLDER": str(self.plugins_folder or home / "plugins"),
            "CORE__LOAD_EXAMPLES": "False",
            "CORE__DAGS_ARE_PAUSED_AT_CREATION": "False",
            "CORE__EXECUTOR": self.executor,
            "CORE__PARALLELISM": "8",
            "CORE__MAX_ACTIVE_TASKS_PER_DAG": "256",
            "CORE__MAX_ACTIVE_RUNS_PER_DAG": "256",
            "CORE__DEFAULT_POOL_TASK_SLOT_COUNT": "512",
            "CORE__FERNET_KEY": "",
            "CORE__EXECUTION_API_SERVER_URL": f"{self.url}/execution/",
            "CORE__SIMPLE_AUTH_MANAGER_USERS": ",".join(f"{n}:{r}" for n, r in self.users.items()),
            "CORE__SIMPLE_AUTH_MANAGER_PASSWORDS_FILE": str(passwords),
            "API__BASE_URL": self.url,
            "API__SECRET_KEY": secrets.token_hex(16),
            "API__WORKERS": "1",
            "API_AUTH__JWT_SECRET": secrets.token_hex(32),
            "DATABASE__SQL_ALCHEMY_CONN": self._create_database(),
            "DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST": json.dumps(bundles),
            "DAG_PROCESSOR__REFRESH_INTERVAL": "5",
            # Reparsing every 30 seconds would use a whole core. Changed files are still parsed immediately.
            "DAG_PROCESSOR__MIN_FILE_PROCESS_INTERVAL": "3600",
            # By default, a change within 30 seconds of the previous one waits for the next parse.
            "CORE__MIN_SERIALIZED_DAG_UPDATE_INTERVAL": "0",
            "DAG_PROCESSOR__DAG_FILE_PROCESSOR_TIMEOUT": "180",
            "DAG_PROCESSOR__BUNDLE_REFRESH_CHECK_INTERVAL": "2",
            "LOGGING__BASE_LOG_FOLDER": str(home / "logs"),
            "LOGGING__COLORED_CONSOLE_LOG": "False",
            "USAGE_DATA_COLLECTION__ENABLED": "False",
            # The defaults of 5 and 30 seconds cause spurious failures on a busy machine.
            "WORKERS__EXECUTION_API_TIMEOUT": "60",
            "CORE__DAGBAG_IMPORT_TIMEOUT": "180",
        }
        if self.dag_files:
            settings["CORE__MIGHT_CONTAIN_DAG_CALLABLE"] = dagfiles.parse_only(self.dag_files, home)
        if self.auth_manager != "simple":
            classpath = self.auth_manager.removeprefix("fab").removeprefix(":")
            settings["CORE__AUTH_MANAGER"] = classpath or fab.CLASSPATH
        if self.executor == "CeleryExecutor":
            redis = self._services.enter_context(Redis())
            settings["CELERY__BROKER_URL"] = redis.url
            settings["CELERY__RESULT_BACKEND"] = "db+" + settings["DATABASE__SQL_ALCHEMY_CONN"]
        return {
            **keep,
            "AIRFLOW_HOME": str(home),
            "NO_PROXY": "127.0.0.1,localhost",
            "no_proxy": "127.0.0.1,localhost",
            "PATH": f"{self.venv / 'bin'}{os.pathsep}{os.environ.get('PATH', '')}",
            MARK: self.mark,
            **{f"AIRFLOW__{key}": value for key, value in settings.items()},
            **self._extra,
        }

    def _reserve_port(self) -> int:
        """Return a port that refuses connections, and on which no server can listen."""
        reserved = self._services.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        return int(reserved.getsockname()[1])

    def _create_database(self) -> str:
        if self.database == "sqlite":
            return f"sqlite:///{self.home / 'airflow.db'}?timeout=120"
        if self.database == "postgresql":
            self._postgres = self._services.enter_context(Postgres())
            return self._postgres.create("airflow")
        return self.database

    def _migrate(self) -> None:
        """Create the tables of Airflow and its auth manager."""
        migrate = partial(self.airflow, "db", "migrate")
        template = migrated.get_template_path(self.venv, f"{self.database} {self.auth_manager}")
        if self.database == "sqlite":
            migrated.create_sqlite_database(self.home / "airflow.db", template, migrate)
        elif self._postgres is not None:
            migrated.fill_postgresql_database(self._postgres, "airflow", template, migrate)
        else:
            migrate()

    def airflow(self, *arguments: str, check: bool = True) -> str:
        """Run one ``airflow`` command in the stack's environment and return what it printed."""
        done = subprocess.run(
            [*self.airflow_command, *arguments],
            env=self.env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        if check and done.returncode != 0:
            raise StackError(
                f"`airflow {' '.join(arguments)}` exited {done.returncode}:\n{done.stdout[-4000:]}"
            )
        return done.stdout

    def start(self, name: str) -> None:
        """Start one component; returns before it is ready."""
        command = self._build_command(name)
        log = self.home / f"{name}.log"
        self._components[name] = Component(name, command, env=self.env, log=log, cwd=self.home)

    def stop(self, name: str) -> None:
        """Kill a component and its children, and stop monitoring it."""
        component = self._components.pop(name)
        kill_components([component])
        self._ended.append(component)

    def terminate(self, name: str) -> None:
        """Stop a component as a deployment does: with SIGTERM, and with SIGKILL after 30 seconds."""
        process = self._components[name].process
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(timeout=30)
        self.stop(name)

    @property
    def pids(self) -> dict[str, int]:
        """The process id of each component."""
        return {name: component.pid for name, component in self._components.items()}

    # --- waiting -------------------------------------------------------------------------------------

    def check(self) -> None:
        """Raise if a component has died."""
        for component in list(self._components.values()):
            code = component.returncode()
            if code is not None:
                raise StackError(
                    f"the {component.name} of Airflow {self.version} died with exit code {code}:\n"
                    + component.tail(60)
                )

    def read_log_tails(self, lines: int = 15) -> str:
        """Return the last lines of each component's log."""
        return "\n".join(
            f"----- {name} ({component.log})\n{component.tail(lines)}"
            for name, component in self._components.items()
        )

    def until(
        self, what: str, probe: Callable[[], Any], *, timeout: float = 180.0, every: float | None = None
    ) -> Any:
        """Poll until ``probe`` returns something true, and return that.

        :param what: A description for the error message.
        :param timeout: The timeout in seconds. A dead component is reported immediately.
        :param every: The polling interval. Set it to observe a transient state. By default, it grows from
            0.3 to 3 seconds to limit the load on the API server.
        """
        began = time.monotonic()
        deadline = began + timeout
        while True:
            self.check()
            result = probe()
            if result:
                return result
            if time.monotonic() > deadline:
                raise StackError(f"after {timeout:.0f} s still waiting for {what}\n{self.read_log_tails()}")
            time.sleep(every or min(3.0, max(0.3, (time.monotonic() - began) / 7)))

    def wait_healthy(self, timeout: float = 600.0) -> None:
        """Wait until the health endpoint calls every started component healthy."""
        watched = {"scheduler": "scheduler", "dag-processor": "dag_processor", "triggerer": "triggerer"}
        wanted = ["metadatabase", *(watched[name] for name in self._components if name in watched)]

        def is_healthy() -> bool:
            try:
                answer = client.get(f"{self.url}/api/v2/monitor/health")
                body = answer.json() if answer.status_code == 200 else {}
            except (httpx.HTTPError, ValueError):
                return False
            return all((body.get(name) or {}).get("status") == "healthy" for name in wanted)

        with httpx.Client(timeout=30, trust_env=False) as client:
            self.until("healthy " + ", ".join(wanted), is_healthy, timeout=timeout, every=0.3)

    def wait_tasks(
        self, dag_id: str, run_id: str, expected: Expected, *, timeout: float = 180.0
    ) -> dict[TaskKey, dict[str, Any]]:
        """Wait until each named task is in its (or one of its) expected states.

        Raises early if the run finishes in other states.

        :returns: the task instances by the given keys.
        """
        ended_at: list[float] = []

        def find_expected_tasks() -> dict[TaskKey, dict[str, Any]] | None:
            instances = self.task_instances(dag_id, run_id)
            if found := self.match_instances(instances, expected):
                return found
            if self.has_ended(dag_id, run_id, instances):
                ended_at.append(time.monotonic())
                if ended_at[-1] - ended_at[0] > 5:
                    raise StackError(
                        f"{dag_id} {run_id} has ended; expected {expected}\n{self.read_log_tails()}"
                    )
            else:
                ended_at.clear()
            return None

        try:
            return self.until(f"{dag_id} {run_id} to reach {expected}", find_expected_tasks, timeout=timeout)  # type: ignore[no-any-return]
        except StackError as error:
            raise StackError(f"{error}\n{self.describe(dag_id, run_id)}") from None

    def wait_run(
        self, dag_id: str, run_id: str, states: Iterable[str] = RUN_FINISHED, *, timeout: float = 180.0
    ) -> str:
        """Wait until the run is in one of the states, and return which."""
        wanted = set(states)

        def read_wanted_state() -> str | None:
            state = str(self.run(dag_id, run_id)["state"])
            if state not in wanted and state in RUN_FINISHED:
                raise StackError(f"{dag_id} {run_id} ended {state}, expected {wanted}")
            return state if state in wanted else None

        try:
            return str(self.until(f"{dag_id} {run_id} to be {wanted}", read_wanted_state, timeout=timeout))
        except StackError as error:
            raise StackError(f"{error}\n{self.describe(dag_id, run_id)}") from None

    def wait_settled(self, dag_id: str, run_id: str, *, timeout: float = 180.0) -> list[dict[str, Any]]:
        """Wait until the run is blocked on a request or has finished."""

        def find_settled_instances() -> list[dict[str, Any]] | None:
            instances = self.task_instances(dag_id, run_id)
            if self.is_settled(instances) or self.has_ended(dag_id, run_id, instances):
                return instances
            return None

        return self.until(f"{dag_id} {run_id} to suspend", find_settled_instances, timeout=timeout)  # type: ignore[no-any-return]

    def match_instances(
        self, instances: Iterable[dict[str, Any]], expected: Expected
    ) -> dict[TaskKey, dict[str, Any]] | None:
        """Return the given task instances if all are in their expected states."""
        by_key: dict[TaskKey, dict[str, Any]] = {(t["task_id"], t["map_index"]): t for t in instances}
        by_key |= {task_id: t for (task_id, map_index), t in by_key.items() if map_index == -1}  # type: ignore[misc]
        matches = {
            key: by_key[key]
            for key, states in expected.items()
            if key in by_key and by_key[key]["state"] in _as_set(states)
        }
        return matches if len(matches) == len(expected) else None

    def is_settled(self, instances: Iterable[Mapping[str, Any]]) -> bool:
        """Return whether a task is waiting for input and no task is active."""
        states = {instance["state"] for instance in instances}
        return self.suspended_state in states and not states & TASK_MOVING

    def describe(self, dag_id: str, run_id: str) -> str:
        """Return the task states of a run and the logs of its failed tasks, for messages."""
        lines = [f"{dag_id} {run_id}: {self.run(dag_id, run_id)['state']}"]
        for instance in self.task_instances(dag_id, run_id):
            index = "" if instance["map_index"] == -1 else f"[{instance['map_index']}]"
            lines.append(f"  {instance['task_id']}{index} try {instance['try_number']}: {instance['state']}")
            if instance["state"] in ("failed", "up_for_retry"):
                where = (dag_id, run_id, instance["task_id"], instance["try_number"], instance["map_index"])
                lines += ["    " + line for line in self.task_log(*where).splitlines()[-25:]]
        return "\n".join(lines)


def _as_set(states: str | Iterable[str | None] | None) -> frozenset[str | None]:
    return frozenset({states}) if states is None or isinstance(states, str) else frozenset(states)
