"""Airflow's control-flow exceptions, whose module depends on the version."""

from __future__ import annotations

try:
    from airflow.sdk.exceptions import (
        AirflowException,
        AirflowFailException,
        AirflowNotFoundException,
        AirflowRescheduleException,
        AirflowSkipException,
        DownstreamTasksSkipped,
        TaskDeferred,
        XComNotFound,
    )
except ImportError:  # Airflow 3.1
    from airflow.exceptions import (  # type: ignore[attr-defined,no-redef]
        AirflowException,
        AirflowFailException,
        AirflowNotFoundException,
        AirflowRescheduleException,
        AirflowSkipException,
        DownstreamTasksSkipped,
        TaskDeferred,
        XComNotFound,
    )

try:
    from airflow.sdk.exceptions import AirflowSecretsBackendAccessDenied
except ImportError:  # Airflow 3.1, and the first releases of 3.2

    class AirflowSecretsBackendAccessDenied(PermissionError):  # type: ignore[no-redef]
        """Never raised."""


from airflow.exceptions import AirflowProviderDeprecationWarning

__all__ = [
    "AirflowException",
    "AirflowFailException",
    "AirflowNotFoundException",
    "AirflowProviderDeprecationWarning",
    "AirflowRescheduleException",
    "AirflowSecretsBackendAccessDenied",
    "AirflowSkipException",
    "DownstreamTasksSkipped",
    "TaskDeferred",
    "XComNotFound",
]
