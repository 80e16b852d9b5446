"""Filter the host's environment variables through an allow-list for a runtime."""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Mapping

import msgspec

#: Variables that are passed to every runtime if set. ``*`` is a wildcard.
ALWAYS_PASSED = (
    "PATH",
    "HOME",
    "LANG",
    "LC_*",
    "TZ",
    "TMPDIR",
    *("http_proxy", "https_proxy", "ftp_proxy", "all_proxy", "no_proxy"),
    *("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "ALL_PROXY", "NO_PROXY"),
    *("TRACEPARENT", "TRACESTATE", "BAGGAGE", "traceparent", "tracestate", "baggage"),
    "OTEL_*",
    *("SSL_CERT_FILE", "SSL_CERT_DIR", "NODE_EXTRA_CA_CERTS", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"),
    *("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "AWS_CA_BUNDLE"),
)
#: These can contain API keys, so they are passed only if listed in ``pass_env``.
_KEYS = "OTEL_*_HEADERS"


class Environment(msgspec.Struct, frozen=True):
    """
    The environment of a runtime.

    :param values: The variables that the runtime receives.
    :param withheld: The sorted names of host variables that it does not receive.
    """

    values: Mapping[str, str]
    withheld: tuple[str, ...]


def allowed_environment(
    host: Mapping[str, str], *, pass_env: Iterable[str] = (), env: Mapping[str, str] | None = None
) -> Environment:
    """
    Build the environment for a runtime.

    :param host: The environment of the parent process.
    :param pass_env: Additional case-sensitive names to pass. ``*`` and ``?`` are wildcards.
    :param env: Variables to set, overriding those of the host.
    """
    named = tuple(pass_env)
    patterns = (*ALWAYS_PASSED, *named)
    exact = frozenset(pattern for pattern in patterns if not any(mark in pattern for mark in "*?["))
    wild = tuple(pattern for pattern in patterns if pattern not in exact)
    values: dict[str, str] = {}
    withheld: list[str] = []
    for name, value in host.items():
        allowed = wild if not fnmatch.fnmatchcase(name, _KEYS) else named
        if name in exact or any(fnmatch.fnmatchcase(name, pattern) for pattern in allowed):
            values[name] = value
        else:
            withheld.append(name)
    values.update(env or {})
    return Environment(values, tuple(sorted(name for name in withheld if name not in values)))
