"""What Airflow passes to a coordinator for one attempt of a task."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Workload:
    """
    The arguments of ``execute_task``.

    :param ti: The task instance, which Airflow calls ``what``.
    :param client: Airflow's API client, with the task's token.
    :param logger: The task's logger. Without one, logs go to standard output.
    """

    ti: Any
    dag_rel_path: Any
    bundle_info: Any
    client: Any
    logger: Any = None
    sentry_integration: str = ""
    subprocess_logs_to_stdout: bool = False

    def to_kwargs(self) -> dict[str, Any]:
        """Return the keyword arguments for the ``execute_task`` of another coordinator."""
        kwargs = dict(vars(self))
        kwargs["what"] = kwargs.pop("ti")
        return kwargs
