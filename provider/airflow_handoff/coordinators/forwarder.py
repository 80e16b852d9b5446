"""Forward a program's requests to Airflow and its output to the task log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from airflow_handoff._supervisor.masking import mask_truncated_line
from airflow_handoff._supervisor.replies import BadRequest, LogWriter, RuntimeReply
from airflow_handoff.coordinators.telemetry import RunTelemetry
from airflow_handoff.wire.ending import TERMINAL_TYPE_NAMES
from airflow_handoff.wire.messages import REQUESTS, InvalidMessage, parse_request, type_of
from airflow_handoff.wire.values import Request

if TYPE_CHECKING:
    from airflow_handoff._process import Host
    from airflow_handoff.coordinators.run import Channel, Stream
    from airflow_handoff.wire.logs import LogRecord
    from airflow_handoff.wire.session import RequestReceived


class RequestHandler(Protocol):
    """The interface to the Airflow supervisor of a stub task or a Python task."""

    log_message: LogWriter

    def parse_request(self, body: dict[str, Any]) -> Any:
        """Return Airflow's model of a request, or raise ``BadRequest``."""

    def answer_request(self, model: Any, request_id: int, carrier: Mapping[str, str] | None) -> RuntimeReply:
        """Handle a request. Errors are returned as replies."""


class AirflowRequest(Request, frozen=True, kw_only=True):
    """Wraps Airflow's model of a request, whose type the wire package does not have to know."""

    model: Any


class AirflowForwarder:
    """
    The :class:`~airflow_handoff.coordinators.run.ProgramHandler` for tasks that run in Airflow.

    :param airflow: Handles the requests.
    :param telemetry: Collects telemetry.
    """

    def __init__(self, airflow: RequestHandler, telemetry: RunTelemetry) -> None:
        self._airflow = airflow
        self._telemetry = telemetry
        self.log_message = airflow.log_message
        self.handle_connect = telemetry.record_connect

    def observe_data(self, channel: Channel, data: bytes) -> None:
        """Count the bytes received on the comm channel."""
        if channel == "comm":
            self._telemetry.count_received_bytes(data)

    def parse_request(self, body: Any) -> Request:
        """Validate a request with Airflow's models."""
        self._telemetry.count_request()
        type_name = type_of(body)
        try:
            model = self._airflow.parse_request(body)
        except BadRequest as error:
            raise InvalidMessage(type_name[:100], error.reason, error.status_code) from error
        # The session only needs to inspect terminal messages.
        if type_name not in TERMINAL_TYPE_NAMES:
            return AirflowRequest(model=model)
        # Airflow has validated all fields, including any that are newer than the session's schema.
        wire_fields = ("type", *REQUESTS[type_name].__struct_fields__)
        return parse_request({field: value for field, value in body.items() if field in wire_fields})

    def answer_request(self, request: RequestReceived) -> RuntimeReply:
        """Pass a request to Airflow and return the reply."""
        message = request.message
        if request.terminal and request.body.get("state") == "removed":
            return (
                RuntimeReply()
            )  # Airflow would run the downstream tasks, so the caller fails the task instead.
        if isinstance(message, AirflowRequest):
            return self._airflow.answer_request(message.model, request.id, request.carrier)
        try:
            # The session may have changed a terminal message, so validate it again.
            model = self._airflow.parse_request(request.body)
        except BadRequest as error:
            detail = {"message": error.reason}
            return RuntimeReply(error={"type": "ErrorResponse", "error": "GENERIC_ERROR", "detail": detail})
        return self._airflow.answer_request(model, request.id, request.carrier)

    def observe_invalid_input(self, event: object) -> None:
        """Do nothing, because the error is already reported to the program or in the task log."""

    def send_frame(self, host: Host, frame: bytes | bytearray) -> None:
        """Send a frame immediately."""
        self._telemetry.count_sent_bytes(frame)
        host.send(frame)

    def write_records(self, stream: Stream, records: Sequence[LogRecord]) -> None:
        """Write to the task log."""
        for record in records:
            fields = dict(record.fields)
            if record.logger is not None:
                fields["logger"] = record.logger
            if record.timestamp is not None:
                fields["timestamp"] = record.timestamp
            if isinstance(fields.get("exception"), list):
                fields["error_detail"] = fields.pop("exception")
            self.log_message(record.number, mask_truncated_line(record.event), fields)
