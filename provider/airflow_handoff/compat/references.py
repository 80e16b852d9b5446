"""References to the result of a request, such as ``review()["note"]``."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from airflow.sdk.definitions.xcom_arg import PlainXComArg

from airflow_handoff._schema.keys import XCom
from airflow_handoff.compat.errors import XComNotFound


class ResultReference(PlainXComArg):
    """An ``XComArg`` whose keys can have the value ``None``, which Airflow takes for a missing XCom."""

    def __getitem__(self, item: str) -> ResultReference:
        super().__getitem__(item)  # It refuses other types.
        return ResultReference(self.operator, item)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PlainXComArg) and (self.operator, self.key) == (other.operator, other.key)

    def resolve(self, context: Mapping[str, Any]) -> Any:
        """Return the value of the XCom."""
        try:
            return super().resolve(context)
        except XComNotFound:
            with contextlib.suppress(XComNotFound):
                if self.key in PlainXComArg(self.operator, XCom.NULL_KEYS).resolve(context):
                    return None
            raise
