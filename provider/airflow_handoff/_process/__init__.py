"""
Process and socket management for runtimes, independent of Airflow and the wire protocol.

A :class:`~airflow_handoff._process.host.Host` runs one runtime under a watchdog process and passes its output
to a receiver.
"""

from airflow_handoff._process.environment import Environment, build_allowed_environment
from airflow_handoff._process.host import Host, Phase, Receiver

__all__ = ["Environment", "Host", "Phase", "Receiver", "build_allowed_environment"]
