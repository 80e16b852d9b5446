"""Store each key of a stub's result as an XCom, as ``multiple_outputs`` does in a Python task."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from airflow_handoff._schema.keys import is_safe_in_url


class ResultKeys:
    """Collects what the program of one task attempt pushes."""

    def __init__(self) -> None:
        self.is_enabled = False
        self._result_request: Any = None
        self._pushed_keys: set[str] = set()

    def record_push(self, request: Any) -> None:
        """Note a ``SetXCom`` request for the task's own XComs that has succeeded."""
        self._pushed_keys.add(request.key)
        if self.is_enabled and request.key == "return_value":
            self._result_request = request

    def iter_missing_pushes(self) -> Iterator[Any]:
        """Yield a request for each key that the program has not pushed itself."""
        request = self._result_request
        result = request.value if request else None
        if isinstance(result, dict) and "__classname__" in result:  # A record that it passes on.
            result = result.get("__data__")
        for key, value in result.items() if isinstance(result, dict) else ():
            if key not in self._pushed_keys and is_safe_in_url(key):
                yield request.model_copy(update={"key": key, "value": value, "mapped_length": None})
