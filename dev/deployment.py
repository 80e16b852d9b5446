"""A complete Airflow deployment in one process, advanced step by step.

The database, the API server (core API, execution API, auth manager and plugins), the scheduling decisions
and the task runner are Airflow's own. Only the scheduler loop, the executor and the triggerer are replaced,
and rendered template fields are not stored.
Nothing here imports Handoff's package, so the same tests run against any release of it.
"""

from __future__ import annotations

import contextlib
import inspect
import json
import runpy
import secrets
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
import time_machine
from airflow import settings
from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser
from airflow.jobs.scheduler_job_runner import SchedulerJobRunner
from airflow.models import DagModel, DagRun, Log, TaskInstance, Variable
from airflow.models.dagbag import DBDagBag
from airflow.models.hitl import HITLDetail
from airflow.models.trigger import handle_event_submit
from airflow.providers.fab.auth_manager.models import Role, User
from airflow.sdk.api import client as sdk_client
from airflow.sdk.api.datamodels import _generated as sdk_models
from airflow.sdk.execution_time.supervisor import InProcessTestSupervisor, run_task_in_process
from airflow.triggers.base import TriggerEvent
from airflow.utils.session import create_session
from sqlalchemy import delete, select
from starlette.testclient import TestClient

from dev.process_state import create_process_state, switch_process
from dev.receivers import build_smtp_environment, run_mail_server
from dev.slack_workspace import SIGNING_SECRET, serve_workspace

BASE_URL = "http://airflow.example"
ROLES = {"admin": "Admin", "olaf": "Op", "viewer": "Viewer"} | dict.fromkeys(
    ("ada", "bob", "cleo", "dan", "rita"), "User"
)
SUSPENDED = ("awaiting_input", "deferred")
#: The most task executions, or scheduler loops, before a Dag counts as never settling.
MAX_WORKERS = 200
_AUTH_MANAGERS = {
    "fab": "airflow.providers.fab.auth_manager.fab_auth_manager.FabAuthManager",
    "simple": "airflow.api_fastapi.auth.managers.simple.simple_auth_manager.SimpleAuthManager",
}
_API_VERSIONS = Path(__file__).parents[1] / "provider" / "airflow_handoff" / "_airflow" / "api_versions.py"
_ENCODING = ("content-encoding", "content-length")
_httpx = getattr(sdk_client, "httpx2", None) or sdk_client.httpx


class WorkerKilled(BaseException):
    """The worker process is gone, so none of its further API calls arrive."""


@contextlib.contextmanager
def start(database_url: str) -> Iterator[Deployment]:
    """Start a deployment on an empty database."""
    from airflow.dag_processing.bundles.manager import DagBundlesManager
    from airflow.utils.db import initdb

    with (
        pytest.MonkeyPatch.context() as patch,
        run_mail_server() as (port, emails),
        serve_workspace() as slack,
    ):
        patch.setenv("AIRFLOW_CONN_SLACK_API_DEFAULT", json.dumps(slack.connection))
        patch.setenv(*build_smtp_environment(port).popitem())
        for name, value in {
            "CORE__AUTH_MANAGER": _AUTH_MANAGERS["fab"],
            "CORE__FERNET_KEY": f"{secrets.token_urlsafe(32)}=",
            "CORE__LOAD_EXAMPLES": "False",
            "CORE__MIN_SERIALIZED_DAG_UPDATE_INTERVAL": "0",
            "DATABASE__SQL_ALCHEMY_CONN": database_url,
            "DATABASE__SQL_ALCHEMY_POOL_PRE_PING": "False",
            "DATABASE__SQL_ALCHEMY_POOL_RECYCLE": "-1",  # Tests move the clock by hours.
            "DATABASE__EXTERNAL_DB_MANAGERS": "airflow.providers.fab.auth_manager.models.db.FABDBManager",
            "API__BASE_URL": BASE_URL,
            "API_AUTH__JWT_SECRET": secrets.token_hex(32),
            "HANDOFF__SLACK_SIGNING_SECRET": SIGNING_SECRET,
            "FAB__CACHE_TTL": "0",
            "HANDOFF__SETTLE_SECONDS": "0",
            "HANDOFF__SECRET_KEY": secrets.token_hex(32),
        }.items():
            patch.setenv(f"AIRFLOW__{name}", value)
        patch.setattr(settings, "MIN_SERIALIZED_DAG_UPDATE_INTERVAL", 0, raising=False)
        settings.configure_vars()
        settings.dispose_orm()
        settings.configure_orm()
        initdb()
        DagBundlesManager().sync_bundles_to_db()
        with _serve_api() as client, time_machine.travel(datetime.now(UTC).timestamp()) as clock:
            yield Deployment(client, clock, emails, slack)


@contextlib.contextmanager
def _serve_api() -> Iterator[TestClient]:
    from airflow.api_fastapi.app import create_app

    drop_older_api_versions = runpy.run_path(str(_API_VERSIONS))["drop_older_api_versions"]
    with contextlib.ExitStack() as lifespan:
        with drop_older_api_versions():
            client = lifespan.enter_context(
                TestClient(create_app(), base_url=BASE_URL, follow_redirects=False)
            )
            client.get("/execution/health").raise_for_status()
        yield client


def _prepare_dag(dag):
    """Check a Dag and apply the cluster policies, as ``DagBag`` does."""
    dag.validate()
    dag.resolve_template_files()
    settings.dag_policy(dag)
    for task in dag.tasks:
        settings.task_policy(task)
    return dag


class Deployment:
    """The deployment as users, the scheduler and workers act on it."""

    def __init__(self, client, clock, emails, slack):
        self.client, self.clock, self.emails = client, clock, emails
        #: The API server that workers call.
        self.execution_api = client
        #: The exception of the task that ran last, if it raised one.
        self.last_error = None
        self.slack = slack
        slack.post = lambda **request: self.call(None, "POST", "/handoff/v1/slack", **request)
        self.dags, self._parsers, self._dag_bag = {}, {}, DBDagBag()
        self._original_users = {}
        #: ``fab`` or ``simple``.
        self.auth_manager = "fab"
        self._fab_manager = client.app.state.auth_manager
        self._roles = {}
        self.user_ids = {name: self.add_user(name, role) for name, role in ROLES.items()}

    def add_user(self, name, role):
        """Create a FAB account and return its ID."""
        self._roles[name] = role
        with create_session() as session:
            roles = list(session.scalars(select(Role).where(Role.name == role)).unique())
            user = User(username=name, first_name=name.title(), last_name="Example", roles=roles)
            user.email, user.active = f"{name}@example.org", True
            session.add(user)
            session.flush()
            return user.id

    def edit_user(self, name, **fields):
        """Change an account until :meth:`restore_users` is called."""
        with create_session() as session:
            user = session.get(User, self.user_ids[name])
            for field, value in fields.items():
                self._original_users.setdefault(name, {}).setdefault(field, getattr(user, field))
                setattr(user, field, value)

    def restore_users(self):
        """Undo :meth:`edit_user`."""
        for name, fields in self._original_users.items():
            self.edit_user(name, **fields)
        self._original_users.clear()

    def delete_user_settings(self):
        """Delete the delegations, link revocations and reservations, which apply to every Dag."""
        keys = ["handoff_delegations", "handoff_ended_links", "handoff_reservations"]
        with create_session(scoped=False) as session:
            session.execute(delete(Variable).where(Variable.key.in_(keys)))

    def delete_requests(self):
        """Delete the requests of every Dag."""
        with create_session(scoped=False) as session:
            session.execute(delete(HITLDetail))

    @contextlib.contextmanager
    def use_auth_manager(self, name):
        """Switch to ``fab`` or ``simple`` as if the API server had been restarted. The users are the same."""
        from airflow.api_fastapi import app

        if name == self.auth_manager:
            yield
            return
        users = ",".join(f"{user}:{role}" for user, role in self._roles.items())
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("AIRFLOW__CORE__AUTH_MANAGER", _AUTH_MANAGERS[name])
            patch.setenv("AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_USERS", users)
            # FAB's manager works only after the API server has initialized it.
            manager = self._fab_manager if name == "fab" else app.get_auth_manager_cls()()
            if hasattr(app, "_AuthManagerState"):
                patch.setattr(app._AuthManagerState, "instance", manager)
            else:
                patch.setattr(app, "auth_manager", manager)
            patch.setitem(self.client.app.state._state, "auth_manager", manager)
            patch.setattr(self, "auth_manager", name)
            yield

    def token(self, user):
        """Return a valid login token."""
        from airflow.api_fastapi.app import get_auth_manager

        if self.auth_manager == "simple":
            account = SimpleAuthManagerUser(username=user, role=self._roles[user])
            return get_auth_manager().generate_jwt(account)
        with create_session() as session:
            return get_auth_manager().generate_jwt(session.get(User, self.user_ids[user]))

    def call(self, user, method, path, *, headers=None, **request):
        """Send a request as *user*, or anonymously for ``None``."""
        self.client.cookies.clear()
        self.clock.shift(timedelta(seconds=1))
        login = {"authorization": f"Bearer {self.token(user)}"} if user else {}
        return self.client.request(method, path, headers=login | (headers or {}), **request)

    def deploy(self, dag):
        """Store a Dag as the Dag processor does. A new Dag is not paused.

        :param dag: a Dag, or a function that builds it. Each worker calls the function, as it would parse the
            file, so that no state survives in the operators.
        """
        from airflow.dag_processing.collection import update_dag_parsing_results_in_db as store
        from airflow.serialization.serialized_objects import LazyDeserializedDAG

        def parse():
            return _prepare_dag(dag()) if callable(dag) else dag

        with switch_process(create_process_state()):
            parsed = _prepare_dag(dag() if callable(dag) else dag)
        self.dags[parsed.dag_id], self._parsers[parsed.dag_id] = parsed, parse
        parsed.relative_fileloc, parsed.is_paused_upon_creation = "dags.py", False
        extra = {"files_parsed": set()} if "files_parsed" in inspect.signature(store).parameters else {}
        with create_session(scoped=False) as session:
            dags, errors = [LazyDeserializedDAG.from_dag(parsed)], {}
            store("dags-folder", None, dags, errors, None, set(), session=session, **extra)
        assert not errors, errors
        self._dag_bag = DBDagBag()  # A version without runs is updated in place.

    def task_instances(self, dag_id, task_id=None, run_id=None):
        """Return the current attempts, ordered by run, task and map index (or loop iteration)."""
        filters = {"dag_id": dag_id, "task_id": task_id, "run_id": run_id}
        query = select(TaskInstance).filter_by(**{name: value for name, value in filters.items() if value})
        with create_session(scoped=False) as session:
            instances = [ti for ti in session.scalars(query) if getattr(ti, "working_set", True)]
        return sorted(instances, key=lambda ti: (ti.run_id, ti.task_id, ti.map_index))

    def read_audit_log(self, dag_id):
        """Return the details of a Dag's entries as text.

        The endpoint of Airflow 3.1.3 fills its page with copies of an entry, one for each task of that name.
        """
        with create_session(scoped=False) as session:
            return "\n".join(filter(None, session.scalars(select(Log.extra).filter_by(dag_id=dag_id))))

    def task_instance(self, dag_id, task_id, map_index=None, run_id=None):
        """Return the current attempt of a task, by default the first instance, or ``None``."""
        instances = self.task_instances(dag_id, task_id, run_id)
        return next((ti for ti in instances if map_index in (None, ti.map_index)), None)

    def advance(self, dag_id, *, kill_after=None):
        """Schedule and run the tasks of every run of a Dag until none can make progress.

        :param kill_after: kill the first worker once it has made this many API calls, if a retry is left.
        :returns: whether a worker was killed.
        """
        killed = False
        for _ in range(MAX_WORKERS):
            if not (ready := self.schedule(dag_id)):
                return killed
            ti = ready[0]
            killed |= self.execute(ti, kill_after if ti.try_number <= ti.max_tries else None)
            kill_after = None
        raise AssertionError(f"The tasks of {dag_id} are rescheduled endlessly.")

    def schedule(self, dag_id):
        """Repeat the scheduler's loop until a task is ready or nothing changes. Return the ready tasks."""
        before = None
        for _ in range(MAX_WORKERS):
            self.clock.shift(timedelta(seconds=2))
            with create_session(scoped=False) as session:
                if session.get(DagModel, dag_id).is_paused:
                    return []
                active = DagRun.state.in_(("queued", "running"))
                runs = session.scalars(select(DagRun).filter_by(dag_id=dag_id).where(active)).all()
                for run in runs:
                    self._schedule_run(run, session)
                running = {run.run_id for run in runs if run.state == "running"}
            instances = [ti for ti in self.task_instances(dag_id) if ti.run_id in running]
            ready = [ti for ti in instances if ti.state == "scheduled"]
            states = [(ti.id, ti.map_index, ti.state) for ti in instances]
            if ready or not running or states == before:
                return ready
            before = states
        raise AssertionError(f"The states of {dag_id} change endlessly.")

    def _schedule_run(self, run, session):
        run.state, run.dag = "running", self._dag_bag.get_dag_for_run(run, session=session)
        scheduler = SimpleNamespace(scheduler_dag_bag=self._dag_bag, log=run.log)
        SchedulerJobRunner._verify_integrity_if_dag_changed(scheduler, run, session)
        for ti in run.get_task_instances(session=session):
            if ti.state in SUSPENDED and (event := self._event(ti, session)):
                handle_event_submit(TriggerEvent(event), task_instance=ti, session=session)
        session.commit()
        run.schedule_tis(run.update_state(session=session, execute_callbacks=False)[0], session=session)
        session.commit()

    @staticmethod
    def _event(ti, session):
        """Return the event with which the scheduler (3.3+) or a trigger resumes a suspended task."""
        row = session.get(HITLDetail, ti.id)
        now, is_late = datetime.now(UTC), False
        due = ti.trigger.kwargs.get("timeout_datetime") if ti.trigger else ti.trigger_timeout
        if not row.responded_at:
            if not (is_late := bool(due and due < now)):
                return None
            if (defaults := ti.trigger.kwargs.get("defaults") if ti.trigger else row.defaults) is None:
                return {"error": "The response timeout has passed.", "error_type": "timeout"}
            row.chosen_options, row.responded_at = list(defaults), now
            row.params_input = {
                name: param["value"] if isinstance(param, dict) else param
                for name, param in row.params.items()
            }
        answer = {name: getattr(row, name) for name in ("chosen_options", "params_input", "responded_at")}
        return {**answer, "responded_by_user": row.responded_by, "timedout": is_late}

    def execute(self, ti, kill_after=None, before_call=None, kill_if=None):
        """Run one scheduled task on a worker, and return whether the worker exited without a result.

        Like a real worker, it repeats a call after a 5xx response, and exits if it is not allowed to start.

        :param before_call: called before each of the worker's API calls.
        :param kill_if: asked before each of them whether to kill the worker now.
        """
        from airflow.api_fastapi.execution_api import app

        create_generator = getattr(app, "create_jwt_generator", None) or app._jwt_generator  # Before 3.5
        calls, denied = 0, False

        def forward(request):
            nonlocal calls, denied, kill_after
            if kill_after is None and kill_if and kill_if():
                kill_after = calls
            calls += 1
            if kill_after is not None and calls > kill_after:
                raise WorkerKilled
            if before_call:
                before_call()
            if request.url.path.endswith("/rtif"):  # Only the Airflow UI reads the rendered fields.
                return _httpx.Response(201, json={})
            response = self.execution_api.request(
                request.method, str(request.url), headers=dict(request.headers), content=request.read()
            )
            denied = response.is_error and request.url.path.endswith(f"/{ti.id}/run")
            # The content is already decoded.
            headers = {name: value for name, value in response.headers.items() if name not in _ENCODING}
            return _httpx.Response(response.status_code, content=response.content, headers=headers)

        def forward_as_server(request):
            with switch_process(server_state):
                return forward(request)

        with create_session(scoped=False) as session:
            queued = session.get(TaskInstance, ti.id)
            queued.state, queued.queued_dttm = "queued", datetime.now(UTC)
        token = create_generator().generate({"sub": str(ti.id), "scope": "execution"})
        transport = _httpx.MockTransport(forward_as_server)
        client = sdk_client.Client(base_url=f"{BASE_URL}/execution/", token=token, transport=transport)
        worker_state = create_process_state()
        with switch_process(worker_state):
            task = self._parsers[ti.dag_id]().get_task(ti.task_id)
        fields = {
            name: getattr(ti, name) for name in sdk_models.TaskInstance.model_fields if hasattr(ti, name)
        }
        if not task.get_needs_expansion():  # The column also numbers the iterations of a loop.
            fields["map_index"] = -1
        with (
            mock.patch.object(InProcessTestSupervisor, "_api_client", return_value=client),
            switch_process(worker_state) as server_state,
            mock.patch("tenacity.nap.time"),
        ):
            try:
                self.last_error = run_task_in_process(sdk_models.TaskInstance(**fields), task).error
            except (WorkerKilled, Exception):
                # Airflow's cleanup can raise other errors, but a killed process would never reach it.
                if not denied and (kill_after is None or calls <= kill_after):
                    raise
        return self._fail_if_unfinished(ti.id)

    def _fail_if_unfinished(self, ti_id):
        """Handle a lost worker as the scheduler does."""
        with create_session(scoped=False) as session:
            ti = session.get(TaskInstance, ti_id)
            if ti is None or ti.state not in ("queued", "running"):
                return False
            ti.task = self._dag_bag.get_dag_for_run(ti.dag_run, session=session).get_task(ti.task_id)
            ti.handle_failure("The worker exited.", session=session)
            return True
