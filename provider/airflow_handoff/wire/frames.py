"""
Encode and decode length-prefixed MessagePack frames.

A frame is a 4-byte big-endian length followed by that many bytes of MessagePack. Decoding takes linear time.
Memory use depends on the bytes received, not on the length that the peer declares.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Any, NamedTuple

import msgspec

from airflow_handoff.exceptions import WireError
from airflow_handoff.wire.limits import DEFAULT_MAX_FRAME_BYTES

#: Size of the length prefix, in bytes.
HEADER_SIZE = 4
#: The largest payload size that fits in the length prefix.
LARGEST_FRAME = 2**32 - 1
#: An oversized length was probably sent little-endian if its byte-swapped value is at most this.
LIKELY_FRAME = 2**16 - 1


class FrameViolation(WireError):
    """
    Raised when the peer sends invalid framing or invalid MessagePack.

    :param reason: A description of the problem, without a final period.
    :param offset: The byte offset of the invalid frame in the stream.
    :param in_sync: Whether later frames can still be read.
    """

    def __init__(self, reason: str, offset: int, *, in_sync: bool) -> None:
        super().__init__(f"Invalid frame at byte {offset} of the comm channel: {reason}")
        self.reason = reason
        self.offset = offset
        self.in_sync = in_sync


class UnencodableFrame(WireError):
    """
    Raised when a value is too large for a frame or cannot be encoded as MessagePack.

    Nothing has been written to the stream.

    :param reason: A description of the problem.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class Frame(NamedTuple):
    """
    A complete payload and its position in the stream.

    :param offset: The byte offset of the length prefix.
    :param payload: The MessagePack bytes, owned by the receiver.
    """

    offset: int
    payload: bytes | bytearray


class FrameDecoder:
    """
    Split a byte stream into frames.

    :param max_frame: The maximum payload size, in bytes.
    """

    def __init__(self, max_frame: int = DEFAULT_MAX_FRAME_BYTES) -> None:
        self.max_frame = max_frame
        self._offset = 0
        # Zero while the header is being read. The buffer holds an incomplete header or payload.
        self._payload_length = 0
        self._buffer = bytearray()
        self._violation: FrameViolation | None = None

    @property
    def offset(self) -> int:
        """The byte offset of the current frame in the stream."""
        return self._offset

    @property
    def pending(self) -> int:
        """The number of bytes received for an incomplete frame, including its header."""
        return len(self._buffer) + (HEADER_SIZE if self._payload_length else 0)

    def feed(self, data: bytes | bytearray | memoryview) -> Iterator[Frame]:
        """
        Consume bytes and yield each completed frame.

        The iterator must be exhausted before the next call.

        :param data: The next chunk of the stream. It does not have to end at a frame boundary.
        :raises FrameViolation: If a length is zero or exceeds ``max_frame``. Earlier frames are yielded
            first, and every later call raises again.
        """
        if self._violation is not None and len(data):
            raise self._violation
        size = len(data)
        if not self._buffer and not self._payload_length and size > HEADER_SIZE:
            length = int.from_bytes(data[:HEADER_SIZE], "big")
            if length == size - HEADER_SIZE and length <= self.max_frame:  # Fast path: exactly one frame.
                frame = Frame(self._offset, bytes(data[HEADER_SIZE:]))
                self._offset += size
                yield frame
                return
        view = memoryview(data)
        position = 0
        while position < size:
            missing_bytes = (self._payload_length or HEADER_SIZE) - len(self._buffer)
            piece = view[position : position + missing_bytes]
            position += len(piece)
            if len(piece) < missing_bytes:
                self._buffer += piece
                return
            # A payload that arrives in one chunk is copied only once.
            payload: bytes | bytearray = bytes(piece)
            if self._buffer:
                self._buffer += piece
                payload = self._buffer
                self._buffer = bytearray()
            if not self._payload_length:
                self._set_length(int.from_bytes(payload, "big"))
                continue
            frame = Frame(self._offset, payload)
            self._offset += HEADER_SIZE + self._payload_length
            self._payload_length = 0
            del payload
            yield frame

    def _set_length(self, length: int) -> None:
        if length == 0:
            self._raise_violation("expected at least 1 byte, got a length of 0")
        if length > self.max_frame:
            hint = _explain_oversized_length(length)
            self._raise_violation(f"expected at most {self.max_frame} bytes, got a length of {length}{hint}")
        self._payload_length = length

    def _raise_violation(self, reason: str) -> None:
        self._violation = FrameViolation(reason, self._offset, in_sync=False)
        raise self._violation

    def end(self) -> None:
        """
        Signal the end of the stream.

        :raises FrameViolation: If the last frame is incomplete.
        """
        if self._violation is None and self.pending:
            expected = f"{self._payload_length} bytes" if self._payload_length else "a 4-byte length"
            received_bytes = len(self._buffer)
            hint = ""
            if self._payload_length and _swap_bytes(self._payload_length) == received_bytes:
                hint = "; send the length big-endian"
            self._raise_violation(
                f"the stream ended inside a frame: expected {expected}, got {received_bytes} bytes{hint}"
            )


def _explain_oversized_length(length: int) -> str:
    """Suggest the likely cause of an oversized length."""
    swapped = _swap_bytes(length)
    header = length.to_bytes(HEADER_SIZE, "big")
    if swapped <= LIKELY_FRAME:
        return f" ({swapped} if read as little-endian); send the length big-endian"
    if header.isascii() and header.decode().isprintable():
        return f" (the text {header.decode()!r}); write only frames to this channel"
    if length < 2**31:
        return "; store large values externally and send a reference"
    return ""


def _swap_bytes(length: int) -> int:
    return int.from_bytes(length.to_bytes(HEADER_SIZE, "little"), "big")


_SCALAR_TYPES: tuple[type, ...] = (str, int, float, bytes)


def plain(value: Any) -> Any:
    """
    Convert a builtin subclass, mapping, sequence or Pydantic model to a MessagePack type.

    :raises TypeError: If the value has any other type.
    """
    if isinstance(value, datetime.datetime):
        return datetime.datetime.combine(value.date(), value.timetz())
    if isinstance(value, datetime.timedelta):
        return datetime.timedelta(value.days, value.seconds, value.microseconds)
    for builtin in _SCALAR_TYPES:
        if isinstance(value, builtin):
            return builtin(value)
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, (Sequence, Set)):
        return list(value)
    if hasattr(value, "__fspath__"):
        return str(value)
    if hasattr(value, "model_dump"):
        return value.model_dump()
    raise TypeError(f"values of type {type(value).__qualname__} cannot be sent")


_encoder = msgspec.msgpack.Encoder(enc_hook=plain)
_decoder = msgspec.msgpack.Decoder()


def encode_frame(content: Sequence[Any], max_frame: int = DEFAULT_MAX_FRAME_BYTES) -> bytearray:
    """
    Encode one frame, including its length prefix.

    :param content: ``[id, body]``, ``[id, body, carrier]`` or ``[id, body, error]``.
    :param max_frame: The maximum payload size in bytes, capped at 2**32 - 1.
    :raises UnencodableFrame: If the payload is too large or cannot be encoded as MessagePack.
    """
    buffer = bytearray(256)
    try:
        _encoder.encode_into(content, buffer, HEADER_SIZE)
    except (TypeError, ValueError, OverflowError, RecursionError, NotImplementedError) as error:
        raise UnencodableFrame(f"cannot encode the value as MessagePack: {error}") from error
    length = len(buffer) - HEADER_SIZE
    limit = min(max_frame, LARGEST_FRAME)
    if length > limit:
        raise UnencodableFrame(f"the frame is too large: expected at most {limit} bytes, got {length}")
    buffer[:HEADER_SIZE] = length.to_bytes(HEADER_SIZE, "big")
    return buffer


def decode_payload(frame: Frame) -> list[Any]:
    """
    Decode a frame into an array of at least two elements that starts with an integer ID.

    :raises FrameViolation: If the payload is anything else. Later frames can still be read.
    """
    try:
        content = _decoder.decode(frame.payload)
    # Older versions of msgspec raise TypeError if a key is a map.
    except (msgspec.MsgspecError, RecursionError, ValueError, OverflowError, TypeError) as error:
        raise FrameViolation(f"not MessagePack: {error}", frame.offset, in_sync=True) from error
    if not isinstance(content, list):
        raise _build_shape_violation(frame, f"expected an array, got {_describe_type(content)}")
    if len(content) < 2:
        raise _build_shape_violation(frame, f"expected an array of 2 or 3 elements, got {len(content)}")
    if type(content[0]) is not int:
        raise _build_shape_violation(frame, f"expected an integer id, got {_describe_type(content[0])}")
    return content


def _build_shape_violation(frame: Frame, reason: str) -> FrameViolation:
    return FrameViolation(reason, frame.offset, in_sync=True)


_TYPE_DESCRIPTIONS = {
    dict: "a map",
    list: "an array",
    str: "a string",
    bytes: "binary",
    bool: "a boolean",
    float: "a float",
}


def _describe_type(value: object) -> str:
    if value is None:
        return "nil"
    return _TYPE_DESCRIPTIONS.get(type(value), type(value).__name__)
