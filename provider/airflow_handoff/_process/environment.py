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
    "RUST_BACKTRACE",
    "RUST_LIB_BACKTRACE",
    "http_proxy",
    "https_proxy",
    "ftp_proxy",
    "all_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "FTP_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "TRACEPARENT",
    "TRACESTATE",
    "BAGGAGE",
    "traceparent",
    "tracestate",
    "baggage",
    "OTEL_*",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "NODE_EXTRA_CA_CERTS",
    "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "AWS_CA_BUNDLE",
)
#: These can contain API keys, so they are passed only if listed in ``pass_env``.
_OTEL_HEADERS_PATTERN = "OTEL_*_HEADERS"


class Environment(msgspec.Struct, frozen=True):
    """
    The environment of a runtime.

    :param values: The variables that the runtime receives.
    :param withheld_names: The sorted names of host variables that it does not receive.
    """

    values: Mapping[str, str]
    withheld_names: tuple[str, ...]


def build_allowed_environment(
    host: Mapping[str, str], *, pass_env: Iterable[str] = (), env: Mapping[str, str] | None = None
) -> Environment:
    """
    Build the environment for a runtime.

    :param host: The environment of the parent process.
    :param pass_env: Additional case-sensitive names to pass. ``*`` and ``?`` are wildcards.
    :param env: Variables to set, overriding those of the host.
    """
    configured_patterns = tuple(pass_env)
    patterns = (*ALWAYS_PASSED, *configured_patterns)
    exact_names = frozenset(pattern for pattern in patterns if not any(mark in pattern for mark in "*?["))
    wildcard_patterns = tuple(pattern for pattern in patterns if pattern not in exact_names)
    values: dict[str, str] = {}
    withheld_names: list[str] = []
    for name, value in host.items():
        may_contain_keys = fnmatch.fnmatchcase(name, _OTEL_HEADERS_PATTERN)
        allowed_patterns = configured_patterns if may_contain_keys else wildcard_patterns
        if name in exact_names or any(fnmatch.fnmatchcase(name, pattern) for pattern in allowed_patterns):
            values[name] = value
        else:
            withheld_names.append(name)
    values.update(env or {})
    return Environment(values, tuple(sorted(name for name in withheld_names if name not in values)))
