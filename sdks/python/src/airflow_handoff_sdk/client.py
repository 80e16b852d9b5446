"""The connection to the supervisor. It handles one request at a time, and other threads wait.

A signal handler can raise an exception such as ``KeyboardInterrupt`` at any point in a request, and the task
must still report its state. Progress is therefore recorded within the same C call that sends or receives,
which Python never interrupts with a handler. The next request completes the interrupted frame.
"""

from __future__ import annotations

import os
import threading
from struct import Struct

from airflow_handoff_sdk.errors import ConnectionLost, SdkError, WireError, supervisor_error
from airflow_handoff_sdk.msgpack import packb, unpackb

TYPE_CHECKING = False
if TYPE_CHECKING:
    import socket
    from typing import Any, Dict

    Body = Dict[str, Any]


#: The frame's length, the array header and the request ID.
_HEAD = Struct(">IBBI")
_SIZE = Struct(">I").unpack_from
#: The size of one ``recv`` call, as an argument for ``map``.
_RECV_SIZE = (1 << 16,)
_MAX_PAYLOAD = 0xFFFFFFFF - 6


class Client:
    """Sends requests to the supervisor and matches replies by ID.

    :param sock: a connected stream socket, which the client owns.
    :param carrier: a trace context that is sent with every request.
    """

    def __init__(self, sock: socket.socket, carrier: dict[str, str] | None = None) -> None:
        self.carrier = carrier
        self._sock = sock
        self._forked = False
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=lambda: setattr(self, "_forked", True))
        # An RLock, because it records its owner.
        self._lock: Any = threading.RLock()
        #: The last request: its ID, its frame, and the number of bytes that each call sent.
        self._last_request: tuple[int, bytes, list[int]] = (0, b"", [])
        #: Received chunks that have not been consumed.
        self._inbox: list[bytes] = []
        #: The ID of the last consumed frame. The startup frame has ID 0.
        self._last_reply_id = 0

    def read_startup(self) -> Body:
        """Return the body of the first frame, which the supervisor sends without a request.

        :raises WireError: if it is neither a startup message nor a parse request.
        """
        body = self._read_frame()[1]
        if not isinstance(body, dict) or body.get("type") not in ("StartupDetails", "DagFileParseRequest"):
            raise WireError(f"expected StartupDetails as the first frame, got {body!r}")
        return body

    def request(self, body: Body) -> Body:
        """Send a request and return the body of the reply, or ``{}`` if it is empty.

        :raises SupervisorError: for an error response.
        :raises ConnectionLost: if the connection is closed, or in a forked child of the task.
        :raises SdkError: in a signal handler that interrupted a request.
        """
        if self._forked:
            raise ConnectionLost(
                "a forked process cannot use its parent's connection; send requests from the task process"
            )
        lock = self._lock
        if lock._is_owned():
            raise SdkError(
                f"cannot send {body.get('type')} from a signal handler that interrupted another request: "
                "raise an exception in the handler, and send the request after catching it"
            )
        with lock:
            reply = self._exchange(body)
        reply_body = reply[1]
        error = reply[2] if len(reply) > 2 else None
        if not error:
            if reply_body is None:
                return {}
            if reply_body.get("type") != "ErrorResponse":
                return reply_body  # type: ignore[no-any-return]
        raise supervisor_error(error or reply_body, body.get("type", "?"))

    def release_interrupted_request(self) -> None:
        """Release the lock if this thread's last request was interrupted."""
        # Before Python 3.10, a signal handler can run just before a `with` block releases its lock.
        if self._lock._is_owned():
            self._lock.release()

    def close(self) -> None:
        """Close the channel."""
        self._sock.close()

    def _exchange(self, body: Body) -> list[Any]:
        request_id = self._last_request[0] + 1
        payload = packb(body) + packb(self.carrier) if self.carrier else packb(body)
        if len(payload) > _MAX_PAYLOAD:
            raise WireError(f"a request of {len(payload)} bytes exceeds the limit of {_MAX_PAYLOAD}")
        frame = _HEAD.pack(len(payload) + 6, 0x93 if self.carrier else 0x92, 0xCE, request_id) + payload
        try:
            # The supervisor does not read the next request while it is blocked on writing a reply.
            if self._last_reply_id != request_id - 1:
                self._complete_request()
            self._last_request = request_id, frame, []
            return self._complete_request()
        except WireError as error:  # the rest of the stream cannot be parsed either
            raise ConnectionLost(str(error)) from error

    def _complete_request(self) -> list[Any]:
        """Send the rest of the last request, and return its reply."""
        request_id, frame, sent = self._last_request
        try:
            rest = frame[sum(sent) :] if sent else frame
            while rest:
                sent.extend(map(self._sock.send, (rest,)))
                rest = rest[sent[-1] :]
        except OSError as error:
            raise ConnectionLost(f"the supervisor has closed the channel: {error}") from error
        while True:
            reply = self._read_frame()
            if reply[0] == request_id:
                return reply

    def _read_frame(self) -> list[Any]:
        """Return the next frame."""
        data = self._receive_at_least(4)
        end = 4 + _SIZE(data)[0]
        if len(data) < end:
            data = self._receive_at_least(end)
        frame = unpackb(data, 4, end)
        if not isinstance(frame, list) or len(frame) < 2 or not isinstance(frame[0], int):
            raise WireError(f"expected [id, body, error], got {frame!r}")
        if not isinstance(frame[1], (dict, type(None))):
            raise WireError(f"expected a map or null as body, got {frame[1]!r}")
        # The order matters: a frame that is read twice is ignored, but a lost one would block forever.
        self._last_reply_id = frame[0]
        self._inbox[:] = (data[end:],) if len(data) > end else ()
        return frame

    def _receive_at_least(self, size: int) -> bytes:
        """Return the unconsumed data, once there are at least ``size`` bytes."""
        inbox = self._inbox
        if inbox:
            size -= sum(map(len, inbox))
        while size > 0:
            try:
                inbox.extend(map(self._sock.recv, _RECV_SIZE))
            except OSError as error:
                raise ConnectionLost(f"lost the connection to the supervisor: {error}") from error
            if not inbox[-1]:
                raise ConnectionLost("the supervisor has closed the channel")
            size -= len(inbox[-1])
        if len(inbox) > 1:
            inbox[:] = [b"".join(inbox)]
        return inbox[0]
