"""Relay messages between a program and Airflow's Dag processor, so that its Dags can be validated."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable
from typing import Any

from airflow_handoff._process import Host, Phase
from airflow_handoff.wire.frames import HEADER_SIZE, FrameDecoder, decode_payload, encode_frame

Address = tuple[str, int]


class ParseRelay:
    """
    Takes the place of a program on the Dag processor's sockets. Each instance is used once.

    :param finalize: Transforms the program's ``DagFileParsingResult``. Other messages pass unchanged.
    """

    def __init__(self, comm: Address, logs: Address, finalize: Callable[[Any], Any]) -> None:
        self._addresses = comm, logs
        self._finalize_result = finalize
        self._frame_decoder = FrameDecoder()

    def run_program(self, command: list[str], environment: dict[str, str]) -> int:
        """
        Run the program and return its exit code. The Dag processor enforces the import timeout.

        :raises LaunchError: If the program exits before it connects.
        """
        self._host = Host(self)
        with contextlib.closing(self._host):
            self._host.launch(command, environment, startup_timeout=float("inf"))
            while self._host.phase is not Phase.ENDED:
                self._host.handle_events(float("inf"))
        if self._host.failure:
            raise self._host.failure
        exit_code = self._host.exit_code or 0
        if exit_code < 0:  # Report a signal as a shell does.
            return 128 + abs(exit_code)
        return exit_code

    def report_no_dags(self, fileloc: str) -> None:
        """Send an empty result without running a program."""
        self._connect_and_read_request()
        result = {"type": "DagFileParsingResult", "fileloc": fileloc, "serialized_dags": []}
        request_id = 1
        self._send_and_read_reply([request_id, self._finalize_result(result)])

    def _connect_and_read_request(self) -> bytes:
        self._comm, self._logs = map(socket.create_connection, self._addresses)
        self._replies = self._comm.makefile("rb")
        return self._read_frame()

    def _read_frame(self) -> bytes:
        header = self._replies.read(HEADER_SIZE)
        return header + self._replies.read(int.from_bytes(header, "big"))

    def handle_connect(self) -> None:
        """Connect to the Dag processor and forward its parse request."""
        self._host.send(self._connect_and_read_request())

    def receive_comm(self, data: bytes) -> None:
        """Forward each request and its reply."""
        for frame in self._frame_decoder.feed(data):
            content = decode_payload(frame)
            request_id, body = content[:2]
            if isinstance(body, dict) and body.get("type") == "DagFileParsingResult":
                # The reply is empty. Sending it first lets the program exit and free its memory, which is
                # about half of what parsing needs, before the Dags are validated.
                empty_reply = [request_id, None, None]  # No body and no error.
                self._host.send(encode_frame(empty_reply))
                self._send_and_read_reply([request_id, self._finalize_result(body)])
            else:
                reply = self._send_and_read_reply(content)
                self._host.send(reply)

    def _send_and_read_reply(self, content: list[Any]) -> bytes:
        self._comm.sendall(encode_frame(content))
        return self._read_frame()

    def receive_logs(self, data: bytes) -> None:
        """Forward log records."""
        self._logs.sendall(data)

    def receive_stdout(self, data: bytes) -> None:
        """Forward standard output."""
        _write_to_descriptor(1, data)

    def receive_stderr(self, data: bytes) -> None:
        """Forward standard error."""
        _write_to_descriptor(2, data)


def _write_to_descriptor(descriptor: int, data: bytes) -> None:
    with open(descriptor, "wb", closefd=False) as stream:
        stream.write(data)
