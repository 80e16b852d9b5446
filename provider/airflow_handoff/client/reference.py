"""Request names in the format ``dag/run/task[/map_index][/iteration=N]``.

A slash or percent sign in an ID is escaped as ``%2F`` or ``%25``.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from urllib.parse import quote, unquote

from airflow_handoff.client.errors import InvalidUse


@dataclass(frozen=True)
class RequestRef:
    """Identifies the request of a task instance.

    :param map_index: The map index, or -1 if the task is not mapped.
    :param iteration: The loop iteration (Airflow 3.4 and later). Defaults to the latest.
    """

    dag_id: str
    run_id: str
    task_id: str
    map_index: int = -1
    iteration: int | None = None

    @classmethod
    def parse(cls, text: str) -> RequestRef:
        """Read ``dag/run/task[/map_index][/iteration=N]``.

        :raises InvalidUse: If the name is malformed.
        """
        try:
            text.encode()
        except UnicodeEncodeError:
            raise InvalidUse(f"The request name must be valid UTF-8, got {text!r}.") from None
        task_name, separator, iteration = text.partition("/iteration=")
        if separator:
            # The length is limited because int() refuses thousands of digits.
            is_integer = iteration.isdecimal() and len(iteration) <= 100
            if not is_integer or not 0 < int(iteration) < 2**31:
                raise InvalidUse(f"The iteration must be a positive integer, got {iteration!r}.")
            return replace(cls.parse(task_name), iteration=int(iteration))
        parts = text.split("/")
        if len(parts) not in (3, 4) or not all(parts):
            raise InvalidUse(
                f"Expected dag/run/task or dag/run/task/map_index, got {text!r}. "
                "Run `handoff pending` to list request names."
            )
        dag, run, task = (unquote(part) for part in parts[:3])
        if len(parts) == 3:
            return cls(dag, run, task)
        try:
            return cls(dag, run, task, int(parts[3]))
        except ValueError:
            raise InvalidUse(f"The map index must be an integer, got {parts[3]!r}.") from None

    @property
    def path(self) -> str:
        """The path of the request in Airflow's REST API."""
        dag, run, task = (quote(part, safe="") for part in (self.dag_id, self.run_id, self.task_id))
        return f"/api/v2/dags/{dag}/dagRuns/{run}/taskInstances/{task}/{self.map_index}/hitlDetails"

    @property
    def instance(self) -> dict[str, int]:
        """The query parameters that select a mapped or looped task instance in Handoff's API."""
        params = {}
        if self.map_index >= 0:
            params["map_index"] = self.map_index
        if self.iteration is not None:
            params["iteration"] = self.iteration
        return params

    def __str__(self) -> str:
        ids = (self.dag_id, self.run_id, self.task_id)
        name = "/".join(part.replace("%", "%25").replace("/", "%2F") for part in ids)
        if self.map_index >= 0:
            name += f"/{self.map_index}"
        if self.iteration is not None:
            name += f"/iteration={self.iteration}"
        return name
