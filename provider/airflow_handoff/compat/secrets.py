"""Read secrets from Airflow's configuration and mask them in logs."""

from __future__ import annotations

import functools
from typing import Any


def link_keys() -> str:
    """Return ``[handoff] secret_key`` from any source, including commands and secrets backends, or ""."""
    from airflow.configuration import conf

    found = conf.get("handoff", "secret_key", fallback="")
    if not found and _load_provider_options():
        found = conf.get("handoff", "secret_key", fallback="")
    return str(found or "")


@functools.cache
def _load_provider_options() -> bool:
    """Load provider options, so that Airflow 3.1 workers know which ones can come from a command."""
    from airflow.providers_manager import ProvidersManager

    load = getattr(ProvidersManager, "initialize_providers_configuration", None)
    if load is not None:
        load(ProvidersManager())  # type: ignore[no-untyped-call]
    return True


def api_secret() -> str:
    """Return ``[api] secret_key``, which all API servers in a deployment share."""
    from airflow.configuration import conf

    return str(conf.get("api", "secret_key", fallback="") or "")


def redacted(value: Any) -> Any:
    """Return *value* with secrets masked as in Airflow's logs."""
    from airflow.sdk._shared.secrets_masker import redact

    return redact(value, max_depth=40)


def mask(text: str) -> None:
    """Mask *text* in the logs of this process."""
    from airflow.sdk.log import mask_secret

    mask_secret(text)


def redacted_on_server(value: Any) -> Any:
    """Like :func:`redacted`, with the API server's masker, which is separate from the task SDK's."""
    from airflow._shared.secrets_masker import redact

    return redact(value, max_depth=40)
