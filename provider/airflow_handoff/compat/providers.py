"""Import optional providers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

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
