"""
The registry of everything that Handoff patches, wraps or intercepts in Airflow.

``handoff doctor`` checks these entries, and their tables in the documentation are generated from them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Literal

from airflow_handoff._airflow.routes import DAG, REQUEST, RUN, TASK
from airflow_handoff._supervisor.native import needs_parser_fallback
from airflow_handoff._supervisor.probe import STATE_BACKEND_API, SUPERVISOR_API, XCOM_BACKEND_API
from airflow_handoff.compat.versions import (
    HAS_COORDINATORS,
    HAS_NATIVE_DAGS,
    HAS_REGIONS,
    HAS_RESCHEDULE_FOR_ALL_TASKS,
    HAS_SDK_SERDE,
    HAS_STATE_ENTRIES,
)

_SERDE_MODULE = "airflow.sdk.serde" if HAS_SDK_SERDE else "airflow.serialization.serde"
_XCOM_PATH = "/execution/xcoms/{dag_id}/{run_id}/{task_id}/{key}"
_MODELS_PACKAGE = "airflow.api_fastapi.core_api.datamodels"


@dataclass(frozen=True)
class Patch:
    """
    A change that Handoff makes to Airflow.

    :param modules: The modules that implement it, relative to ``airflow_handoff``.
    :param versions: The Airflow versions that it applies to, for the documentation.
    :param is_applicable: Returns whether it applies to this Airflow version and configuration.
    :param setting: The ``[handoff]`` option that enables it, if any.
    :param requires: The Airflow members that it depends on, as ``module:attribute(parameters)``.
    :param routes: The Airflow routes that it intercepts or calls, as ``METHOD /path``.
    :param reach: ``shared`` if it also runs for Dags or requests that do not use Handoff, and ``internal``
        if it is only a detail of the implementation. This decides where the documentation lists it.
    """

    name: str
    modules: tuple[str, ...]
    change: str
    purpose: str
    versions: str = "All"
    is_applicable: Callable[[], bool] = lambda: True
    setting: str | None = None
    requires: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    reach: Literal["shared", "handoff", "internal"] = "handoff"


#: The patches, by the component that they affect.
PATCHES: Mapping[str, tuple[Patch, ...]] = {
    "API server": (
        Patch(
            "answer-endpoint",
            ("server.middleware.dispatch",),
            "Handles `PATCH .../hitlDetails` for Handoff tasks.",
            "Validates answers from the Airflow UI and REST API.",
            setting="guard_airflow_api",
            requires=(f"{_MODELS_PACKAGE}.hitl:UpdateHITLDetailPayload(chosen_options, params_input)",),
            routes=(f"PATCH {REQUEST}",),
        ),
        Patch(
            "requester",
            ("server.middleware.requester", "_store.requesters"),
            "Adds SQLAlchemy listeners for new and backfilled runs of Dags with Handoff or non-Python tasks. "
            "A backfill that replaces a configuration also replaces the triggering user.",
            "Records the account that supplied a run's configuration, to prevent self-approval.",
            requires=("airflow.models.dagrun:DagRun", "airflow.models.backfill:BackfillDagRun.dag_run_id"),
            routes=(f"POST {DAG}/dagRuns", "POST /api/v2/backfills"),
            reach="shared",
        ),
        Patch(
            "new-accounts",
            ("_store.users",),
            "With FAB, adds SQLAlchemy listeners for new and deleted users, which read a Variable.",
            "Prevents a deleted and recreated account from inheriting links and delegations.",
            requires=("airflow.api_fastapi.app:get_auth_manager",),
            reach="shared",
        ),
        Patch(
            "login-return",
            ("server.middleware.login_return",),
            "Redirects `GET /` after a login that started on a Handoff page.",
            "Returns users to the request if the auth manager ignores `next`.",
            requires=("airflow.api_fastapi.core_api.security:get_user",),
        ),
        Patch(
            "mark-success",
            ("server.middleware.marks", "_store.task_changes"),
            "Adds SQLAlchemy listeners for task instances that are marked. If one is a Handoff task, the "
            "request is authenticated twice.",
            "Requires permission to edit Variables to mark an approval task as successful.",
            setting="guard_mark_success",
            routes=(f"PATCH {RUN}", f"PATCH {TASK}"),
            requires=("airflow.models.taskinstance:TaskInstance.state",),
            reach="shared",
        ),
        Patch(
            "partial-clears",
            ("server.middleware.marks", "_store.task_changes"),
            "Adds SQLAlchemy listeners for cleared and deleted task instances in Dags with Handoff tasks.",
            "Refuses to run an upstream task of an approval again unless the approval is cleared too.",
            setting="guard_partial_clears",
            routes=(f"POST {DAG}/clearTaskInstances", f"POST {RUN}/clear"),
            requires=("airflow.models.taskinstance:TaskInstance.state",),
            reach="shared",
        ),
        Patch(
            "stale-skips",
            ("_store.task_changes",),
            "Looks up Handoff's records of cleared mapped task instances. If one has a record, its XCom "
            "`skipmixin_key` is deleted. Controlled by `[handoff] guards`.",
            "Lets the work of a rejected item run after it is cleared and approved.",
            versions="3.1 to 3.3",
            is_applicable=lambda: not HAS_REGIONS,
            requires=("airflow.models.xcom:XComModel.map_index",),
            reach="shared",
        ),
        Patch(
            "protected-records",
            ("server.middleware.records", "server.middleware.guarded_call"),
            "Looks up the task of each REST request that changes an XCom or the task state store.",
            "Lets only an Op change a once() result, or an XCom in a Dag with a request.",
            setting="guards",
            routes=(f"POST {TASK}/xcomEntries", f"PATCH {TASK}/xcomEntries/{{xcom_key}}"),
            reach="shared",
        ),
        Patch(
            "secret-values",
            ("server.middleware.secret_values",),
            "Reads the responses with HITL details, which include the list of Dags with pending actions, or "
            "with the task state store. If one has a secret, the request is authenticated twice.",
            "Masks once() results and typed passwords for a user who may not read the Dag's XComs.",
            routes=(f"GET {REQUEST}",),
            reach="shared",
        ),
        Patch(
            "start-check",
            (
                "server.middleware.start_check",
                "server.middleware.stub_options",
                "server.middleware.fallback",
                "_store.starts",
            ),
            "Checks `PATCH /execution/task-instances/.../run`. In other Dags, this adds one query.",
            "Stops a task whose approval is pending, missing or rejected. Tells the others that they can "
            "push their keys in one call, and a stub its options. "
            "Keeps the default of a program from overruling a user.",
            setting="start_check",
            routes=("PATCH /execution/task-instances/{task_instance_id}/run",),
            requires=(
                "airflow.models.taskinstance:TaskInstance.set_state(state, session)",
                "airflow.callbacks.callback_requests:TaskCallbackRequest",
                "airflow.callbacks.callback_requests:EmailNotificationRequest",
            ),
            reach="shared",
        ),
        Patch(
            "failure-entries",
            ("server.middleware.failures",),
            "Reads the state in `PATCH /execution/task-instances/.../state`. After a failure, it reads the "
            "task instance.",
            "Logs the failure of a Handoff task, so that the export does not list its rows as released.",
            versions="3.1",
            is_applicable=lambda: not HAS_STATE_ENTRIES,
            routes=("PATCH /execution/task-instances/{task_instance_id}/state",),
            reach="shared",
        ),
        Patch(
            "ui-details",
            ("server.middleware.airflow_ui", "server.middleware.airflow_status"),
            "Extends the response of `GET .../hitlDetails` for browsers.",
            "Shows the status and validation errors in the Airflow UI, and prefills fields.",
            setting="ui_details",
            requires=(f"{_MODELS_PACKAGE}.hitl:HITLDetail(task_instance, body, params, response_received)",),
            routes=(f"GET {REQUEST}",),
        ),
        Patch(
            "stale-tabs",
            ("server.services.answers.shown_question",),
            "Turns `map_index` into a string with invisible spaces in that response, which "
            "only browsers get.",
            "Prevents a stale browser tab from answering a newer request, or approving a value that was "
            "corrected since. Airflow 3.4 also sends `request_created_at`, but that changes with every vote.",
            setting="guard_airflow_api",
            requires=(
                f"{_MODELS_PACKAGE}.task_instances:TaskInstanceResponse(id, map_index, rendered_map_index)",
            ),
            routes=(f"GET {REQUEST}", f"GET {RUN}/hitlDetails"),
        ),
        Patch(
            "deleted-dags",
            ("server.middleware.event_logs",),
            "Empties `extra` in `GET /eventLogs` for Handoff's entries about a deleted Dag.",
            "Keeps them from the users of a Dag that reuses its ID. Auditors of all Dags still get them.",
            requires=(f"{_MODELS_PACKAGE}.event_logs:EventLogResponse(event_log_id, dag_id, event, extra)",),
            routes=("GET /api/v2/eventLogs", "GET /api/v2/eventLogs/{event_log_id}"),
        ),
        Patch(
            "request-refresh",
            ("server.middleware.refresh",),
            "Extends `POST /execution/hitlDetails` for Handoff tasks. Before Airflow 3.4, it also updates "
            "the stored request.",
            "Reports unknown assignees, and shows the current question after a retry.",
            routes=("POST /execution/hitlDetails/{task_instance_id}",),
            reach="shared",
        ),
        Patch(
            "virtual-xcoms",
            ("server.middleware.worker_calls", "_airflow.plugin_calls"),
            "Serves reserved `handoff_*` XCom keys.",
            "Gives workers data from the database, such as earlier votes and stub timeouts.",
            routes=(f"GET {_XCOM_PATH}",),
        ),
        Patch(
            "xcom-writes",
            ("server.middleware.worker_calls", "_airflow.plugin_calls"),
            "Acts on writes to reserved `handoff*` XCom keys.",
            "Stores Dag run notes, request outcomes, the keys of a result and `once()` results.",
            routes=(f"POST {_XCOM_PATH}",),
        ),
        Patch(
            "link-tokens",
            ("server.middleware.dispatch",),
            "Removes the query string of signed links, and starts gauges with the server.",
            "Keeps tokens out of access logs, and reports pending request metrics.",
            requires=("airflow.plugins_manager:AirflowPlugin.fastapi_root_middlewares",),
            reach="internal",
        ),
        Patch(
            "internal-requests",
            ("server.client",),
            "Calls Airflow's REST API in-process. Before Airflow 3.4, SQLite needs a second event loop.",
            "Applies Airflow's authorization.",
            routes=(f"GET {RUN}/hitlDetails", f"PATCH {REQUEST}", f"PATCH {TASK}/{{map_index}}"),
            reach="internal",
        ),
        Patch(
            "accounts",
            ("_airflow.accounts", "_store.users"),
            "Reads users from the FAB and simple auth managers.",
            "Invalidates signed links when an account is disabled.",
            requires=(
                "airflow.api_fastapi.auth.managers.simple.simple_auth_manager:SimpleAuthManager.get_users",
            ),
            reach="internal",
        ),
    ),
    "Metadata database": (
        Patch(
            "answer-writes",
            ("_store.answers", "_store.notes"),
            "Updates HITL details, task instances and Dag run notes.",
            "Records answers and resumes tasks immediately.",
            requires=(
                "airflow.models.hitl:HITLDetail.chosen_options",
                "airflow.models.taskinstance:TaskInstance.next_kwargs",
            ),
            reach="internal",
        ),
        Patch(
            "trigger-migration",
            ("_store.answers",),
            "Rewrites triggers during `handoff to-standard`.",
            "Lets pending requests survive uninstalling Handoff.",
            requires=("airflow.models.trigger:Trigger.kwargs",),
            reach="internal",
        ),
        Patch(
            "audit-log",
            ("_store.audit_log", "_store.task_changes"),
            "Stores votes and reassignments in the audit log, and records marking a request as successful or "
            "skipped with a SQLAlchemy listener.",
            "Provides history and recovery without additional tables.",
            requires=("airflow.models.log:Log.extra",),
        ),
        Patch(
            "variables",
            ("_store.variables",),
            "Stores data in `handoff_*` Variables.",
            "Persists delegations, link revocations, reservations and early callbacks without new tables.",
            requires=(
                "airflow.models.variable:Variable.val",
                "airflow.models.variable:Variable.get_variable_from_secrets(key)",
            ),
            reach="internal",
        ),
    ),
    "Scheduler": (
        Patch(
            "preload",
            ("server.plugin", "preload"),
            "With LocalExecutor, imports Handoff's operators before the workers are forked. An error is only "
            "logged.",
            "Saves each approval the time for these imports.",
            requires=("airflow.jobs.job:get_listener_manager",),
            reach="shared",
        ),
        Patch(
            "requeue",
            ("_airflow.requeue", "_store.resumed_tasks"),
            "Wraps the methods that read an executor's reports, adopt the tasks of a stopped scheduler, and "
            "count how often a task was stuck. A failure, an adoption or a stuck task adds one query. A "
            "method that has changed is left alone.",
            "Schedules a resumed request again if no worker could start it, so that it keeps its votes.",
            requires=(
                "airflow.jobs.scheduler_job_runner:SchedulerJobRunner._process_executor_events"
                "(executor, session)",
                "airflow.jobs.scheduler_job_runner:SchedulerJobRunner.adopt_or_reset_orphaned_tasks",
                "airflow.jobs.scheduler_job_runner:SchedulerJobRunner._get_num_times_stuck_in_queued(ti)",
                "airflow.executors.base_executor:BaseExecutor.has_task(task_instance)",
                "airflow.executors.base_executor:BaseExecutor.try_adopt_task_instances(tis)",
            ),
            reach="shared",
        ),
    ),
    "Dag processor and workers": (
        Patch(
            "supervisor",
            ("_supervisor.task", "_supervisor.logs"),
            "Subclasses the private `ActivitySubprocess`.",
            "Implements the coordinators.",
            versions="3.3+",
            is_applicable=lambda: HAS_COORDINATORS,
            requires=SUPERVISOR_API,
        ),
        Patch(
            "xcom-backend",
            ("_supervisor.backend_process", "_supervisor.xcom_calls"),
            "Replaces the supervisor channel and the deserializer's class lookup in a separate process.",
            "Runs XCom and state store backends for non-Python tasks, without the classes of the Dag file.",
            versions="3.3+",
            is_applicable=lambda: HAS_COORDINATORS,
            requires=(*XCOM_BACKEND_API, *STATE_BACKEND_API),
        ),
        Patch(
            "rescheduling",
            ("compat.rescheduling",),
            "Serializes `@task.runtime` and its operator like a sensor.",
            "Makes the scheduler wait for the date until which a program has rescheduled itself.",
            versions="3.1",
            is_applicable=lambda: not HAS_RESCHEDULE_FOR_ALL_TASKS,
            requires=("airflow.sdk.definitions.mappedoperator:OperatorPartial.expand_kwargs(strict)",),
            reach="internal",
        ),
        Patch(
            "parser-fallback",
            ("_supervisor.native",),
            "Wraps a `CoordinatorManager` method if there are several coordinators and a Dag bundle is "
            "missing from `[sdk] dag_bundle_to_coordinator`.",
            "Selects a coordinator to parse native Dags instead of reporting import errors.",
            versions="3.4+",
            is_applicable=needs_parser_fallback,
            requires=(
                "airflow.sdk.execution_time.coordinator:CoordinatorManager.get_dag_parsing_coordinator_key",
            ),
        ),
        Patch(
            "native-dags",
            ("_native.coordinators", "_native.relay", "_supervisor.native"),
            "Relays the parse results of programs, and calls private methods of Airflow's Python and Java "
            "coordinators.",
            "Validates native Dags, runs their approvals, and builds the same classpath as Airflow.",
            versions="3.4+",
            is_applicable=lambda: HAS_NATIVE_DAGS,
            requires=(
                "airflow.sdk.execution_time.coordinator:_build_python_coordinator",
                "airflow.sdk.execution_time.coordinator:CoordinatorManager._created_coordinators",
                "airflow.sdk.execution_time.coordinator:CoordinatorManager._queue_to_coordinator",
                "airflow.sdk.coordinators.java:JavaCoordinator._set_scan_roots",
                "airflow.sdk.coordinators.java:JavaCoordinator._build_dag_file_command(what, path)",
                "airflow.sdk.coordinators.java:JavaCoordinator._build_execute_task_command(what)",
                "airflow.serialization.serialized_objects:DagSerialization.validate_serialized_dag",
            ),
        ),
        Patch(
            "import-errors",
            ("_supervisor.import_errors",),
            "Wraps the Dag processor's cleanup of import errors if a Handoff coordinator is configured.",
            "Reports an invalid native Dag without deactivating the other Dags of its program.",
            versions="3.4+",
            is_applicable=lambda: HAS_NATIVE_DAGS,
            requires=(
                "airflow.dag_processing.manager:DagFileProcessorManager.clear_orphaned_import_errors"
                "(bundle_name, observed_filelocs)",
            ),
        ),
        Patch(
            "runtime-outcome",
            ("_supervisor.bridge",),
            "Wraps `SUPERVISOR_COMMS` for the last message of a `@task.runtime` task.",
            "Reports the same outcome as a coordinator.",
            requires=("airflow.sdk.execution_time.comms:CommsDecoder.send(msg)",),
        ),
        Patch(
            "model-xcoms",
            ("compat.taskflow",),
            "Allows deserialization of the Pydantic models and dataclasses that HITL tasks use, in "
            "addition to `[core] allowed_deserialization_classes`, and gives them a stable module name.",
            "Lets downstream tasks read typed answers.",
            requires=(f"{_SERDE_MODULE}:_extra_allowed",),
        ),
        Patch(
            "mapping-checks",
            ("compat.structure",),
            "Wraps `expand()` and `resolve_template_files()` on mapped Handoff tasks.",
            "Reports invalid arguments at parse time, and lets a mapped `@task.approval` skip.",
            requires=("airflow.sdk.definitions.mappedoperator:MappedOperator.resolve_template_files",),
        ),
        Patch(
            "standard-subclasses",
            ("compat.standard",),
            "Registers Handoff's operators as virtual subclasses of the standard HITL operators.",
            "Keeps `isinstance` checks working.",
            requires=("airflow.sdk:BaseOperator.register(subclass)",),
        ),
        Patch(
            "signals",
            ("compat.suspension", "coordinators.signals"),
            "Temporarily replaces signal handlers and pauses the `execution_timeout` timer.",
            "Limits notifier run time, and controls how programs stop.",
            requires=("airflow.sdk.execution_time.timeout:TimeoutPosix.handle_timeout(signum)",),
            reach="internal",
        ),
        Patch(
            "private-calls",
            ("_airflow.metrics", "_airflow.mail", "compat.secrets", "compat.comms"),
            "Initializes metrics and provider options if Airflow has not, and calls private SMTP and XCom"
            " members.",
            "Provides functions that have no public API.",
            requires=(
                "airflow.sdk.bases.xcom:BaseXCom._set_xcom_in_db",
                "airflow.sdk.bases.xcom:BaseXCom._get_xcom_db_ref",
            ),
            reach="internal",
        ),
    ),
    "Tests": (
        Patch(
            "test-runner",
            (
                "_airflow.dagfiles",
                "_airflow.dagtest",
                "_airflow.inprocess",
                "_airflow.testconnections",
                "_airflow.api_versions",
                "_airflow.testserver",
                "_airflow.testworker",
                "testing.notifiers",
                "testing.programs",
            ),
            "Patches the task runner's API client, the versions of the execution API, connection lookups, "
            "settings, the check of executors, the keys of an `XComArg` and stub execution.",
            "Implements the `human` fixture, `handoff test` and `handoff check`.",
            requires=(
                "airflow.sdk.execution_time.supervisor:InProcessTestSupervisor._api_client",
                "airflow.models.dagrun:DagRun.update_state",
            ),
            reach="internal",
        ),
    ),
}
