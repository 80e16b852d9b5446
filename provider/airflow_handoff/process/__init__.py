"""
Process and socket management for runtimes, independent of Airflow and the wire protocol.

A :class:`~airflow_handoff.process.host.Host` runs one runtime under a watchdog process and passes its output
to a receiver. Names are imported lazily, so that a watchdog can start (:mod:`airflow_handoff.process.boot`)
while other modules load.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from airflow_handoff.process.environment import Environment as Environment
    from airflow_handoff.process.environment import allowed_environment as allowed_environment
    from airflow_handoff.process.host import Host as Host
    from airflow_handoff.process.host import Phase as Phase
    from airflow_handoff.process.host import Receiver as Receiver

_HOME = {
    "Environment": "environment",
    "Host": "host",
    "Phase": "host",
    "Receiver": "host",
    "allowed_environment": "environment",
}

__all__ = ["Environment", "Host", "Phase", "Receiver", "allowed_environment"]


def __getattr__(name: str) -> Any:
    if name not in _HOME:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}; available: {', '.join(_HOME)}")
    return getattr(importlib.import_module(f"{__name__}.{_HOME[name]}"), name)
