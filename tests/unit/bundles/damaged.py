"""Damaged bundles."""

from __future__ import annotations

from pathlib import Path

from tests.unit.bundles.artifacts import executable


def broken(folder: Path, how) -> Path:
    """Return a bundle with one defect."""
    path = executable(folder / "b", "sales")
    data = bytearray(path.read_bytes())
    how(data)
    path.write_bytes(data)
    path.chmod(0o755)
    return path


def flip(at):
    """Flip one byte."""

    def do(data):
        data[at] ^= 1

    return do


def tail(at, value):
    """Set four bytes of the trailer."""

    def do(data):
        start = len(data) - 64 + at
        data[start : start + 4] = value.to_bytes(4, "little")

    return do
