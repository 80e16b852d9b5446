"""
Process and socket management for runtimes, independent of Airflow and the wire protocol.

A :class:`~airflow_handoff.process.host.Host` runs one runtime under a watchdog process and passes its output
to a receiver.
"""

from airflow_handoff.process.environment import Environment, build_allowed_environment
from airflow_handoff.process.host import Host, Phase, Receiver

__all__ = ["Environment", "Host", "Phase", "Receiver", "build_allowed_environment"]
