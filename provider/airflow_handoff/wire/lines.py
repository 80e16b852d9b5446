"""Split a byte stream into lines of bounded length, in linear time."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff.wire.limits import DEFAULT_MAX_LINE


class Line(NamedTuple):
    """
    A line without its trailing newline.

    :param data: The bytes of the line, up to the length limit.
    :param truncated_bytes: The number of truncated bytes.
    """

    data: bytes
    truncated_bytes: int = 0

    def decode(self) -> str:
        r"""Decode the line, escaping invalid UTF-8 as ``\xNN`` and marking any truncation."""
        text = self.data.decode("utf-8", "backslashreplace")
        if self.truncated_bytes:
            return f"{text}... [truncated: {self.truncated_bytes} more bytes]"
        return text


class LineDecoder:
    """
    Split a byte stream into lines.

    :param max_line: The length in bytes at which lines are truncated.
    """

    def __init__(self, max_line: int = DEFAULT_MAX_LINE) -> None:
        self.max_line = max_line
        self._buffer = bytearray()
        self._truncated_bytes = 0

    def feed(self, data: bytes | bytearray | memoryview) -> list[Line]:
        """Consume bytes and return the completed lines."""
        first_piece, *later_pieces = bytes(data).split(b"\n")
        self._append_to_buffer(first_piece)
        if not later_pieces:
            return []
        lines = [self._pop_buffered_line(), *map(self._build_line, later_pieces[:-1])]
        self._append_to_buffer(later_pieces[-1])
        return lines

    def end(self) -> list[Line]:
        """Return the last line if it has no trailing newline."""
        return [self._pop_buffered_line()] if self._buffer or self._truncated_bytes else []

    def _append_to_buffer(self, piece: bytes) -> None:
        free_bytes = self.max_line - len(self._buffer)
        if len(piece) <= free_bytes:
            self._buffer += piece
        else:
            self._buffer += piece[:free_bytes]
            self._truncated_bytes += len(piece) - free_bytes

    def _pop_buffered_line(self) -> Line:
        line = Line(_strip_carriage_return(bytes(self._buffer), self._truncated_bytes), self._truncated_bytes)
        self._buffer.clear()
        self._truncated_bytes = 0
        return line

    def _build_line(self, piece: bytes) -> Line:
        truncated_bytes = max(0, len(piece) - self.max_line)
        return Line(_strip_carriage_return(piece[: self.max_line], truncated_bytes), truncated_bytes)


def _strip_carriage_return(data: bytes, truncated_bytes: int) -> bytes:
    if truncated_bytes:
        return data
    return data.removesuffix(b"\r")
