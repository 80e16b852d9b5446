"""Use optional providers, in the versions that Airflow's constraints allow."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterator
from typing import Any

from airflow_handoff.exceptions import EnvironmentUnfit, describe_import_error


@contextlib.contextmanager
def require_provider(name: str) -> Iterator[None]:
    """Explain an import error in this context: either the provider is missing, or something that it needs.

    :param name: The provider's display name, such as ``Slack``.
    :raises EnvironmentUnfit: If an import fails.
    """
    try:
        yield
    except ImportError as error:
        if (error.name or "").startswith(f"airflow.providers.{name.lower()}"):
            command = f"pip install apache-airflow-providers-{name.lower()}"
            raise EnvironmentUnfit(f"The {name} provider is required. Run `{command}`.") from None
        raise EnvironmentUnfit(
            f"The {name} provider cannot be loaded because {describe_import_error(error)}. Install or "
            "upgrade the package that has this module."
        ) from error


def configure_apprise(hook: Any, services: Any) -> None:
    """Add the services of an Apprise hook's connection. Before provider 2.2, the hook reads it by itself."""
    if "conn" in inspect.signature(hook.set_config_from_conn).parameters:
        hook.set_config_from_conn(hook.get_connection(hook.apprise_conn_id), services)
    else:
        hook.set_config_from_conn(services)
