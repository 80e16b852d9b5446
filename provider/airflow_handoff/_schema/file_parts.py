"""Join the XComs of a file. Workers and the API server read them in different ways."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from airflow_handoff._schema import formats


def join_file_parts(read_part: Callable[[int], Any]) -> str:
    """Return a file, compressed and in Base64, or an empty string if a part is missing.

    :param read_part: Returns the XCom of the part with this number, or ``None``.
    """
    first_part = read_part(0)
    formats.FILE.check_version(first_part)
    if not isinstance(first_part, Mapping):
        return ""
    part_count = first_part.get("parts", 1)
    if not isinstance(part_count, int):
        return ""
    chunks = [str(first_part.get("data"))]
    for number in range(1, part_count):
        part = read_part(number)
        if not isinstance(part, Mapping):
            return ""
        chunks.append(str(part.get("data")))
    return "".join(chunks)
