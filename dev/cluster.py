"""An Airflow deployment with a second API server."""

from __future__ import annotations

from typing import Any

from dev.processes import find_free_port
from dev.stack import Stack


class Cluster(Stack):
    """A :class:`Stack` whose workers call a second API server.

    :param second_apps: The second server's ``--apps``: ``all``, or ``execution``, which loads no plugins.
    """

    def __init__(self, *arguments: Any, second_apps: str = "all", **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.second_apps, self.second_port = second_apps, find_free_port()
        self.second_url = f"http://127.0.0.1:{self.second_port}"
        self._extra["AIRFLOW__CORE__EXECUTION_API_SERVER_URL"] = f"{self.second_url}/execution/"

    @property
    def component_names(self) -> tuple[str, ...]:
        """The components, starting with the second API server."""
        return ("second-api-server", *super().component_names)

    def _build_command(self, name: str) -> list[str]:
        if name != "second-api-server":
            return super()._build_command(name)
        return [*super()._build_command("api-server")[:-1], str(self.second_port), "--apps", self.second_apps]
