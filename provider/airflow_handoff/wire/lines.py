"""Split a byte stream into lines of bounded length, in linear time."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff.wire.limits import DEFAULT_MAX_LINE


class Line(NamedTuple):
    """
    A line without its trailing newline.

    :param data: The bytes of the line, up to the length limit.
    :param missing: The number of truncated bytes.
    """

    data: bytes
    missing: int = 0

    def text(self) -> str:
        r"""Decode the line, escaping invalid UTF-8 as ``\xNN`` and marking any truncation."""
        text = self.data.decode("utf-8", "backslashreplace")
        if self.missing:
            return f"{text}... [truncated: {self.missing} more bytes]"
        return text


class LineDecoder:
    """
    Split a byte stream into lines.

    :param max_line: The length in bytes at which lines are truncated.
    """

    def __init__(self, max_line: int = DEFAULT_MAX_LINE) -> None:
        self.max_line = max_line
        self._partial = bytearray()
        self._missing = 0

    def feed(self, data: bytes | bytearray | memoryview) -> list[Line]:
        """Consume bytes and return the completed lines."""
        first, *rest = bytes(data).split(b"\n")
        self._keep(first)
        if not rest:
            return []
        lines = [self._take(), *map(self._complete, rest[:-1])]
        self._keep(rest[-1])
        return lines

    def end(self) -> list[Line]:
        """Return the last line if it has no trailing newline."""
        return [self._take()] if self._partial or self._missing else []

    def _keep(self, piece: bytes) -> None:
        free_bytes = self.max_line - len(self._partial)
        if len(piece) <= free_bytes:
            self._partial += piece
        else:
            self._partial += piece[:free_bytes]
            self._missing += len(piece) - free_bytes

    def _take(self) -> Line:
        line = Line(_without_return(bytes(self._partial), self._missing), self._missing)
        self._partial.clear()
        self._missing = 0
        return line

    def _complete(self, piece: bytes) -> Line:
        truncated_bytes = max(0, len(piece) - self.max_line)
        return Line(_without_return(piece[: self.max_line], truncated_bytes), truncated_bytes)


def _without_return(data: bytes, truncated_bytes: int) -> bytes:
    if truncated_bytes:
        return data
    return data.removesuffix(b"\r")
