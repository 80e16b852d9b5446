"""References to the result of a request, such as ``review()["deposit"]["total"]``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow_handoff.compat.structure import PlainXComArg, drop_missing_items


class ResultReference(PlainXComArg):
    """An ``XComArg`` whose keys are read from the result itself, as an argument and in an f-string.

    :param path: The keys, outermost first. Airflow sees only the first one.
    """

    def __init__(self, operator: Any, path: tuple[str, ...] = ()) -> None:
        super().__init__(operator, *path[:1])
        self.path = path

    def __getitem__(self, item: str) -> ResultReference:
        if not isinstance(item, str):
            raise ValueError(
                f"A key must be a string, got {item!r}. Pass a list to a task, and index it there."
            )
        if item == "return_value" and not self.path:
            return self
        return ResultReference(self.operator, (*self.path, item))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, PlainXComArg):
            return False
        other_keys = (other.key, *getattr(other, "path", ())[1:])
        return self.operator == other.operator and (self.key, *self.path[1:]) == other_keys

    def __str__(self) -> str:
        arguments = ", ".join(map(repr, (self.operator.task_id, *self.path)))
        return f"{{{{ macros.handoff.result({arguments}) }}}}"

    def __format__(self, format_spec: str) -> str:
        if format_spec:
            raise TypeError(
                f"Cannot apply the format {format_spec!r} before {self.operator.task_id} has a result. "
                "Pass the value to a task, and format it there."
            )
        return str(self)

    def resolve(self, context: Mapping[str, Any]) -> Any:
        """Return the result, or the value of its key."""
        if not self.path:
            return drop_missing_items(super().resolve(context))
        from airflow_handoff._outputs.reading import ResultReader

        return ResultReader(context, self.operator.task_id, self.path).read_value()
