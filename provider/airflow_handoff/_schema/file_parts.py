"""Join the XComs of a file. Workers and the API server read them in different ways."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from airflow_handoff._schema import formats


def joined(read: Callable[[int], Any]) -> str:
    """Return a file, compressed and in Base64, or an empty string if a part is missing.

    :param read: Returns the XCom of the part with this number, or ``None``.
    """
    first = read(0)
    formats.FILE.check(first)
    if not isinstance(first, Mapping) or not isinstance(count := first.get("parts", 1), int):
        return ""
    texts = [str(first.get("data"))]
    for number in range(1, count):
        part = read(number)
        if not isinstance(part, Mapping):
            return ""
        texts.append(str(part.get("data")))
    return "".join(texts)
