"""Post JSON to the URL in an HTTP connection, with retries."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl.delivery.retry_after import parse_retry_after
from airflow_handoff.notifications.base import NotSent

#: The timeout in seconds and the number of attempts for one message. Retries use exponential backoff.
TIMEOUT_SECONDS = 10.0
MAX_ATTEMPTS = 3
#: The maximum retry delay in seconds, even with Retry-After, so that other recipients are not blocked.
MAX_PAUSE_SECONDS = 15.0
#: Connection extras that configure Airflow's HTTP hook. All other extras are sent as headers.
_HOOK_OPTIONS = {
    "stream",
    "cert",
    "proxies",
    "proxy",
    "timeout",
    "verify",
    "verify_ssl",
    "allow_redirects",
    "max_redirects",
    "trust_env",
    "check_response",
}
#: Characters left unquoted in the path, which may include an already encoded query.
_SAFE_PATH_CHARS = "/?&=%+:@,;~"


def post_json(
    conn: Any, body: bytes, build_headers: Callable[[], Mapping[str, str]] = dict, query: Collection[str] = ()
) -> None:
    """Post *body*. Redirects are not followed, because they could leak signed links.

    :param build_headers: Returns additional headers for each attempt.
    :param query: The extras that belong in the URL. Airflow turns the query of a connection URI into extras.
    :raises NotSent: If the receiver does not accept it. The message omits the URL, which may be a secret.
    """
    try:
        import httpx
    except ImportError:
        raise EnvironmentUnfit("Webhooks require httpx. Run `pip install httpx`.") from None
    url = httpx.URL(_build_url(conn))
    extra = dict(conn.extra_dejson)
    if parameters := {name: extra.pop(name) for name in query if name in extra}:
        url = url.copy_merge_params(parameters)
    if signature := url.params.get("sig"):
        secrets.mask_in_logs(signature)
    secrets.mask_in_logs(str(url))  # httpx logs the URL of every request.
    with httpx.Client(**_build_client_options(extra, url.scheme)) as client:
        for attempt in range(MAX_ATTEMPTS):
            pause_seconds = 2.0**attempt
            try:
                response = client.post(
                    url, content=body, headers={"Content-Type": "application/json", **build_headers()}
                )
            except httpx.TransportError as error:
                problem = f"failed with {type(error).__name__}"
            else:
                if response.is_success:
                    return
                problem = f"returned {response.status_code}"
                if response.status_code < 500 and response.status_code != 429:
                    break
                pause_seconds = min(
                    parse_retry_after(response.headers.get("retry-after")) or pause_seconds, MAX_PAUSE_SECONDS
                )
            if attempt < MAX_ATTEMPTS - 1:
                time.sleep(pause_seconds)
    raise NotSent(f"The webhook of connection {conn.conn_id} {problem}.")


def _build_client_options(extra: Mapping[str, Any], scheme: str) -> dict[str, Any]:
    """Translate the extras of Airflow's HTTP hook. In a connection URI, all of them are strings."""
    proxy = extra.get("proxies") or extra.get("proxy")
    if isinstance(proxy, Mapping):
        proxy = proxy.get(scheme)
    return {
        "headers": {name: str(value) for name, value in extra.items() if name not in _HOOK_OPTIONS},
        "timeout": float(extra.get("timeout") or TIMEOUT_SECONDS),
        "proxy": proxy,
        "trust_env": str(extra.get("trust_env")).lower() != "false",
        "verify": _create_tls_context(extra),
    }


def _create_tls_context(extra: Mapping[str, Any]) -> ssl.SSLContext:
    import httpx

    verify = str(extra.get("verify", extra.get("verify_ssl")))
    if verify.lower() in ("none", "true", "false"):
        context = httpx.create_ssl_context(verify=verify.lower() != "false")
    elif Path(verify).is_dir():
        context = ssl.create_default_context(capath=verify)
    else:
        context = ssl.create_default_context(cafile=verify)
    if cert := extra.get("cert"):
        cert_files = [cert] if isinstance(cert, str) else cert
        context.load_cert_chain(*cert_files)
    return context


def _build_url(conn: Any) -> str:
    """Build a connection's URL, interpreting its fields like Airflow's HTTP hook.

    In a connection URI, the part after the host becomes the schema field. ``http`` and ``https`` are used as
    the URL scheme, and any other value as the path.
    """
    scheme = conn.schema or "https"
    path = ""
    if scheme not in ("http", "https"):
        path = f"/{quote(scheme.lstrip('/'), safe=_SAFE_PATH_CHARS)}"
        scheme = conn.conn_type
    host = conn.host or ""
    if "://" not in host:
        host = f"{scheme}://{host}"
    parts = urlsplit(host)
    if parts.scheme not in ("http", "https") or not parts.netloc:
        raise ValueError(f"The host of connection {conn.conn_id} must be a URL such as https://example.org.")
    if conn.port and parts.port is None:
        parts = parts._replace(netloc=f"{parts.netloc}:{conn.port}")
    if path:
        parts = parts._replace(path=parts.path.rstrip("/") + path)
    return parts.geturl()
