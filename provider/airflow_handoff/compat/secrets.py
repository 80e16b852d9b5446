"""Read secrets from Airflow's configuration and mask them in logs."""

from __future__ import annotations

import functools
from collections.abc import Collection
from typing import Any

from airflow_handoff.compat.masking import Masker
from airflow_handoff.compat.settings import read_airflow_option


def read_link_keys() -> str:
    """Return ``[handoff] secret_key`` from any source, including commands and secrets backends, or ""."""
    secret_key = read_airflow_option("handoff", "secret_key")
    if not secret_key:
        _load_provider_options()
        secret_key = read_airflow_option("handoff", "secret_key")
    return secret_key


@functools.cache
def _load_provider_options() -> None:
    """Load provider options, so that Airflow 3.1 workers know which ones can come from a command."""
    from airflow.providers_manager import ProvidersManager

    load = getattr(ProvidersManager, "initialize_providers_configuration", None)
    if load is not None:
        load(ProvidersManager())  # type: ignore[no-untyped-call]


def read_api_secret() -> str:
    """Return ``[api] secret_key``, which all API servers in a deployment share."""
    return read_airflow_option("api", "secret_key")


def build_task_masker(not_secret: Collection[str] = ()) -> Masker:
    """Return a masker that knows the secrets of this task process."""
    from airflow.sdk._shared.secrets_masker import redact

    return Masker(redact, not_secret)


def redact_in_task(value: Any, not_secret: Collection[str] = ()) -> Any:
    """Return *value* with secrets masked. *not_secret* has the names that only sound sensitive."""
    return build_task_masker(not_secret).mask_value(value)


def mask_in_logs(text: str) -> None:
    """Mask *text* in the logs of this process."""
    from airflow.sdk.log import mask_secret

    mask_secret(text)


def mask_encoded_secrets_in_logs(text: str) -> None:
    """Add the spellings of known secrets in *text* to Airflow's masker, which does not decode them."""
    if "%" in text:
        for secret in build_task_masker().find_secrets(text):
            if "%" in secret:
                mask_in_logs(secret)


def build_server_masker(not_secret: Collection[str] = ()) -> Masker:
    """Return a masker that knows the API server's secrets, which are separate from the task SDK's."""
    from airflow._shared.secrets_masker import redact

    return Masker(redact, not_secret)


def redact_on_server(value: Any, not_secret: Collection[str] = ()) -> Any:
    """Like :func:`redact_in_task`, with the API server's masker."""
    return build_server_masker(not_secret).mask_value(value)
