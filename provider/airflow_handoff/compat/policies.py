"""Airflow's cluster policies."""

from __future__ import annotations

from airflow import settings
from airflow.policies import DefaultPolicy


def has_cluster_policy() -> bool:
    """Return whether this process has a task or Dag policy, from local settings or from a plugin."""
    if hasattr(settings, "get_policy_plugin_manager"):
        hooks = settings.get_policy_plugin_manager().hook
    else:  # Airflow 3.1
        hooks = settings.POLICY_PLUGIN_MANAGER.hook
    implementations = [*hooks.task_policy.get_hookimpls(), *hooks.dag_policy.get_hookimpls()]
    return any(implementation.plugin is not DefaultPolicy for implementation in implementations)
