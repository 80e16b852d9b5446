"""The Dags that are known to have approvals. This module must load even if the guards cannot."""

#: The Dags in which this process has seen a Handoff HITL task.
KNOWN_DAGS: set[str] = set()
