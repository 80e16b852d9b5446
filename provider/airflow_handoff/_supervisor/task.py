"""
Airflow's task supervisor, adapted to work without its own process and sockets.

This builds on private members of ``ActivitySubprocess``. They are checked at import time, so that an
incompatible Airflow version causes a clear error instead of a traceback in a running task.
"""

from __future__ import annotations

import functools
import logging
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any

from airflow_handoff._supervisor.config import (
    SCHEMA_WITH_ARGUMENTS,
    NoCoordinators,
    get_custom_xcom_backend,
    get_state_store_backend,
    is_state_cleared_on_success,
    needs_translation,
    read_newest_schema_version,
)
from airflow_handoff._supervisor.lengths import ResultLengths
from airflow_handoff._supervisor.lookups import Lookups, get_secrets_team
from airflow_handoff._supervisor.masking import (
    MAX_REASON_CHARS,
    mask_derived_secrets,
    mask_json_forms,
    mask_retry_reason,
)
from airflow_handoff._supervisor.probe import check_supervisor_api
from airflow_handoff._supervisor.replies import (
    BadRequest,
    RuntimeReply,
    build_error_reply,
    convert_validation_error,
    sanitize_request_body,
)
from airflow_handoff._supervisor.result_keys import ResultKeys
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_REPORTED_TIMEOUT, HAS_TERMINATION_RECEIPT

if HAS_COORDINATORS:
    check_supervisor_api()
else:
    raise NoCoordinators

import structlog
from airflow.sdk.api.client import ServerResponseError
from airflow.sdk.execution_time import supervisor as _supervisor
from airflow.sdk.execution_time.comms import DeleteXCom, ErrorResponse, RetryTask
from airflow.sdk.execution_time.supervisor import ActivitySubprocess
from opentelemetry import context as _trace_context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
from pydantic import BaseModel, ValidationError

from airflow_handoff._supervisor.backend_process import BackendError, BackendProcess
from airflow_handoff._supervisor.logs import build_log_writer
from airflow_handoff._supervisor.state_stores import StateBackend
from airflow_handoff._supervisor.xcoms import XComBackend

RESOLVED_ARGUMENT_KINDS = ("literal", "xcom")
_worker_log = structlog.get_logger(logger_name="airflow_handoff.coordinators")
_SERVER_TERMINATED = str(_supervisor.SERVER_TERMINATED)


class _Process:
    """A stand-in for the supervised process that provides the PID for heartbeats."""

    class ProcessNotFound(Exception):
        """Never raised."""

    def __init__(self, pid: int) -> None:
        self.pid = pid


class TaskSupervisor(ActivitySubprocess):
    """
    Reports one task attempt to the API server, and handles its requests, heartbeats and logs.

    :param pid: The PID to report to the API server.
    :param schema_version: The runtime's schema. None disables translation.
    :param kill_tree: Terminates the runtime and its descendants, and waits for them.
    :param set_deadline: Called with the timeout that the runtime set and the deadline for terminating it,
        which includes Airflow's grace period.
    :param use_xcom_backend: Whether XComs go through a custom XCom backend, if one is configured.
    :param keep_alive: Called regularly while a backend is busy, and returns whether to keep waiting.
        Defaults to sending heartbeats until Airflow terminates the task.
    """

    def __init__(
        self,
        workload: Workload,
        *,
        pid: int,
        schema_version: str | None = None,
        kill_tree: Callable[[], None] = lambda: None,
        set_deadline: Callable[[float, float], None] = lambda seconds, deadline: None,
        use_xcom_backend: bool = True,
        keep_alive: Callable[[], bool] | None = None,
    ) -> None:
        newest_schema = read_newest_schema_version()
        shared_schema = min(schema_version or newest_schema, newest_schema)
        if not needs_translation(schema_version):
            schema_version = None
        super().__init__(
            id=workload.ti.id,
            pid=pid,
            process=_Process(pid),  # type: ignore[arg-type]  # only its pid is used here
            process_log=workload.logger or structlog.get_logger(logger_name="task").bind(),
            start_time=time.monotonic(),
            stdin=None,  # type: ignore[arg-type]  # send_msg is overridden
            client=workload.client,
            subprocess_schema_version=schema_version,
            subprocess_logs_to_stdout=bool(workload.subprocess_logs_to_stdout),
        )
        self.selector.close()  # The host has its own selector.
        self._workload = workload
        self._kill_tree = kill_tree
        self._set_deadline = set_deadline
        # Use a list because setting undeclared attributes on an attrs class is slow.
        self._replies: list[RuntimeReply] = []
        self._log = _worker_log.bind()  # Bind once instead of for every line.
        #: The fields that each argument sets, by its name, before they are translated for the program.
        self._argument_fields: dict[str, set[str]] = {}
        self._literal_arguments: list[str] = []
        #: The values in the stub's call that the program's schema cannot pass. A task's result is not one.
        self.lost_arguments: list[str] = []
        #: Whether Airflow 3.5 has left an argument for the coordinator to resolve.
        self.has_unresolved_arguments = False
        #: Whether both Airflow's schema and the program's have arguments.
        self.passes_arguments = shared_schema >= SCHEMA_WITH_ARGUMENTS
        #: Whether the task's return value is stored.
        self.stores_result = True
        self.log_message = build_log_writer(self._get_target_loggers())
        self._lookups = Lookups(self.log_message)
        self.result_lengths = ResultLengths(workload.ti)
        self.result_keys = ResultKeys()
        self._backend_process = BackendProcess(keep_alive or self.keep_task_alive)
        call_backend = self._backend_process.call_function
        self._xcom_backend: XComBackend | None = None
        if use_xcom_backend and (backend := get_custom_xcom_backend()):
            self._xcom_backend = XComBackend(backend, workload.ti, self.log_message, call_backend)
        self._state_backend: StateBackend | None = None
        if backend := get_state_store_backend():
            self._state_backend = StateBackend(backend, workload.ti, self.log_message, call_backend)

    # -- start

    def start_task(self) -> dict[str, Any]:
        """
        Mark the task as running and return the body of the startup details.

        :raises Exception: If the API server returns an error. The process tree is killed first.
        """
        self._on_child_started(
            ti=self._workload.ti,
            dag_rel_path=self._workload.dag_rel_path,
            bundle_info=self._workload.bundle_info,
            sentry_integration=self._workload.sentry_integration,
        )
        self._last_heartbeat_attempt = time.monotonic()  # Starting the task counts as a heartbeat.
        body: dict[str, Any] = {}
        if self._replies:
            body.update(self._replies.pop().body or {})
        ti_context = body.get("ti_context") or {}
        if self._argument_fields and not ti_context.get("arg_bindings"):
            self.lost_arguments = self._literal_arguments
        return body

    def list_lost_argument_fields(self, details: Mapping[str, Any]) -> list[str]:
        """Return each ``argument.field`` that the translation to the program's schema has removed."""
        bindings = (details.get("ti_context") or {}).get("arg_bindings") or ()
        return [
            f"{binding['name']}.{field}"
            for binding in bindings
            for field in sorted(self._argument_fields.get(binding["name"], set()) - binding.keys())
            if field not in ("value_schema", "from_default")  # These do not select the value.
        ]

    def clear_xcoms(self, details: Mapping[str, Any]) -> None:
        """Delete the XComs of earlier attempts, which Airflow's SDKs expect the supervisor to do."""
        ti = self._workload.ti
        context = details.get("ti_context") or {}
        for key in context.get("xcom_keys_to_clear") or ():
            task_key = {name: getattr(ti, name) for name in ("dag_id", "run_id", "task_id", "map_index")}
            if self._xcom_backend is None:
                self.client.xcoms.delete(key=key, **task_key)
            else:
                reply = self.answer_request(DeleteXCom(key=key, **task_key), request_id=0, carrier=None)
                if reply.error:
                    raise BackendError(reply.error["detail"].get("message"))
            context["xcom_keys_to_clear"] = []

    def _prepare_ti_context(self, ti: Any, ti_context: Any) -> Any:
        """Record the run's team and the stub's argument names, which older schemas do not have."""
        bindings = [binding.root for binding in ti_context.arg_bindings or ()]
        if any(binding.kind not in RESOLVED_ARGUMENT_KINDS for binding in bindings):
            self.has_unresolved_arguments = True
            bindings = []
            ti_context = ti_context.model_copy(update={"arg_bindings": None})  # No older schema has them.
        self._argument_fields = {
            str(binding.name): set(binding.model_dump(exclude_defaults=True)) for binding in bindings
        }
        self._literal_arguments = [
            str(binding.name)
            for binding in bindings
            if binding.kind == "literal" and not (binding.from_default and binding.value is None)
        ]
        self._lookups.argument_tasks = {getattr(binding, "task_id", "") for binding in bindings}
        self._lookups.team_name = get_secrets_team(ti_context.dag_run)
        self._backend_process.team_name = self._lookups.team_name
        return ti_context

    @property
    def should_retry(self) -> bool:
        """Whether Airflow would retry the task if this attempt failed."""
        return bool(self._should_retry)

    # -- requests

    def parse_request(self, body: dict[str, Any]) -> Any:
        """
        Return Airflow's model of a request.

        :raises BadRequest: If the request is invalid.
        """
        try:
            return self.decoder.validate_python(self._deserialize_request(sanitize_request_body(body)))
        except ValidationError as error:
            raise convert_validation_error(error) from error
        except Exception as error:  # The schema migrator does not know this message type.
            raise BadRequest(str(error), 400) from error

    def answer_request(self, model: Any, request_id: int, carrier: Mapping[str, str] | None) -> RuntimeReply:
        """Handle a request. Errors are returned as replies."""
        if not self.stores_result and self.result_lengths.is_result(model):
            return RuntimeReply()
        if type(model).__name__ == "SucceedTask":
            for request in self.result_keys.iter_missing_pushes():
                if (reply := self.answer_request(request, request_id, carrier)).error:
                    return reply
        forward = functools.partial(self._forward_request, request_id=request_id, carrier=carrier)
        if self.result_lengths.is_unmapped_result(model):
            forward = functools.partial(self.result_lengths.store_result, value=model.value, forward=forward)
        if self._xcom_backend is not None:
            forward = functools.partial(self._xcom_backend.answer_request, forward=forward)
        if self._state_backend is not None:
            forward = functools.partial(self._state_backend.answer_request, forward=forward)
        reply = self._lookups.answer_request(model, forward)
        if self.result_lengths.is_own_push(model) and not reply.error:
            self.result_keys.record_push(model)
        return reply

    def _forward_request(
        self, model: Any, request_id: int, carrier: Mapping[str, str] | None
    ) -> RuntimeReply:
        if type(model).__name__ == "MaskSecret":
            mask_json_forms(model.value, model.name)
        self._replies.clear()
        token = None
        if carrier:
            token = _trace_context.attach(_propagator.extract(carrier))
        try:
            self._handle_request(model, self._log, request_id)
        except ServerResponseError as error:
            detail = _extract_error_detail(error)
            self._log.error("API server error", status_code=error.response.status_code, detail=detail)
            return build_error_reply(str(error), error.response.status_code, detail)
        except Exception as error:
            self._log.exception("Failed to handle a task request", request_id=request_id)
            return build_error_reply(f"{type(error).__name__}: {error}", status_code=None)
        finally:
            if token is not None:
                _trace_context.detach(token)
        if HAS_REPORTED_TIMEOUT and self._execution_timeout_enforce_at is not None:
            self._set_deadline(self._execution_timeout_seconds or 0, self._execution_timeout_enforce_at)
        if not self._replies:
            return build_error_reply(f"Airflow did not reply to {type(model).__name__}", 501)
        return self._replies.pop()

    def send_msg(
        self, msg: BaseModel | None, request_id: int, error: ErrorResponse | None = None, **dump_opts: Any
    ) -> None:
        """Capture Airflow's reply for the session to send."""
        if msg is not None:
            mask_derived_secrets(msg)
            self._replies.append(RuntimeReply(body=self._serialize_response(msg, **dump_opts)))
        elif error is not None:
            self._replies.append(RuntimeReply(error=self._serialize_response(error)))
        else:
            self._replies.append(RuntimeReply())

    def _send_new_log_fd(self, req_id: int) -> None:
        self._replies.append(build_error_reply("file descriptors cannot be sent over TCP", 400))

    # -- heartbeats and termination

    @property
    def seconds_to_heartbeat(self) -> float:
        """How long the caller may wait before :meth:`send_heartbeat`."""
        return max(0.0, self._last_heartbeat_attempt + _supervisor.MIN_HEARTBEAT_INTERVAL - time.monotonic())

    def send_heartbeat(self) -> None:
        """Send a heartbeat if one is due, and kill the runtime if the API server requests it."""
        self._send_heartbeat_if_needed()  # type: ignore[no-untyped-call]

    def keep_task_alive(self) -> bool:
        """Send a heartbeat if one is due, and return False if Airflow has terminated the task."""
        if not self.is_terminated:
            self.send_heartbeat()
        return not self.is_terminated

    def kill(self, signal_to_send: Any = None, escalation_delay: float = 5.0, force: bool = False) -> None:
        """Terminate the runtime and its descendants."""
        self._kill_tree()

    @property
    def overtime_seconds(self) -> float:
        """Seconds that a task may keep running after it reports its outcome."""
        return float(_supervisor.TASK_OVERTIME_THRESHOLD)

    @property
    def is_terminated(self) -> bool:
        """Whether the API server has terminated the task."""
        return bool(self._terminal_state == _SERVER_TERMINATED)

    # -- end

    def close_backends(self) -> None:
        """Apply ``[state_store] clear_on_success``, and terminate the process of the backends."""
        has_succeeded = self._reported_state == "success" and self._pending_terminal_state_msg is None
        if has_succeeded and self._state_backend is not None and is_state_cleared_on_success():
            deadline = time.monotonic() + self.overtime_seconds
            self._backend_process.keep_alive = lambda: time.monotonic() < deadline
            forward = functools.partial(self._forward_request, request_id=0, carrier=None)
            self._state_backend.clear_task_values(forward)
        self._backend_process.close()

    def finish_task(self, exit_code: int | None, failure: str | None) -> str:
        """
        Report the outcome to the API server, upload the logs, and return the final state.

        :param failure: The error message if there is no terminal message.
        """
        self._exit_code = 1 if exit_code is None else exit_code
        try:
            state = self._report_outcome(failure)
            if not self.is_terminated:
                return state
            if HAS_TERMINATION_RECEIPT:
                self._try_state_update(self.update_task_state_if_needed)
            return _SERVER_TERMINATED
        finally:
            self._upload_logs()  # type: ignore[no-untyped-call]

    def _report_outcome(self, failure: str | None) -> str:
        if self.is_terminated:
            return _SERVER_TERMINATED
        pending_message = self._pending_terminal_state_msg
        if pending_message is not None:
            # An earlier API call failed and the runtime may not have retried it. Airflow 3.4 also delays
            # TaskState and RetryTask messages until the process has exited.
            try:
                self._send_terminal_state_msg(pending_message)
            except Exception as error:
                failure = f"Airflow did not accept the task's result: {_describe_error(error)}"
                self._pending_terminal_state_msg = self._terminal_state = None
            else:
                return self._reported_state
        if self._terminal_state is None:
            return self._report_failure(failure or "The task ended without a result.")
        if self._reported_state not in _supervisor.STATES_SENT_DIRECTLY:
            self._try_state_update(lambda: self._send_final_state(self._reported_state))
        return self._reported_state

    @property
    def _reported_state(self) -> str:
        return str(getattr(self._terminal_state, "value", self._terminal_state))

    def _report_failure(self, failure: str) -> str:
        self.log_message(logging.ERROR, failure, {})
        if self.should_retry:
            # Mask the reason, because it can include the program's output.
            reason = mask_retry_reason(failure)[:MAX_REASON_CHARS]
            message = RetryTask(end_date=datetime.now(tz=UTC), retry_reason=reason)
            # If this fails, the scheduler starts the retry. Reporting "failed" instead would be final.
            self._try_state_update(lambda: self._send_terminal_state_msg(message))
            return "up_for_retry"
        self._try_state_update(lambda: self._send_final_state("failed"))
        return "failed"

    def _send_final_state(self, state: str) -> None:
        self.client.task_instances.finish(
            id=self.id,
            state=state,
            when=datetime.now(tz=UTC),
            rendered_map_index=self._rendered_map_index,
        )

    def _try_state_update(self, update_state: Callable[[], None]) -> None:
        try:
            update_state()
        except Exception as error:
            # The task was cleared or marked, or the server is unavailable. The scheduler resolves the state.
            self._log.warning(
                "Failed to update the task state", ti_id=str(self.id), reason=_describe_error(error)
            )


_propagator = TraceContextTextMapPropagator()


def _extract_error_detail(error: ServerResponseError) -> Any:
    try:
        return error.response.json()
    except Exception:
        return getattr(error, "detail", None)


def _describe_error(error: Exception) -> str:
    detail = getattr(error, "detail", None)
    if detail:
        return f"{error} ({detail})"
    return f"{type(error).__name__}: {error}"
