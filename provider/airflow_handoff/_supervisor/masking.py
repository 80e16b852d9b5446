"""Mask the forms of a secret that Airflow's masker does not recognize: encoded, nested or cut off."""

from __future__ import annotations

import contextlib
import itertools
import json
import re
from typing import Any
from urllib.parse import quote, quote_plus

#: The characters that URL libraries leave unencoded in a password: none, Python's default, Go's,
#: JavaScript's ``encodeURIComponent``, and the URL standard that Node.js and Rust's ``url`` follow.
_UNENCODED_CHARACTER_SETS = ("", "/", "$&+,;=", "!'()*", "!$%&'()*+,")
#: The characters that JSON libraries escape although they need not: none, Go's and Gson's.
_JSON_ESCAPE_TABLES = [
    {ord(character): f"\\u{ord(character):04x}" for character in characters}
    for characters in ("", "&<>\u2028\u2029", "&<>='\u2028\u2029")
]
#: Any character that one of these libraries escapes, or that is not printable ASCII.
_ESCAPED_CHARACTER = re.compile(r"""["\\&<>=']|[^ -~]""")
_JSON_FIELD_BY_REPLY = {"ConnectionResult": "extra", "VariableResult": "value"}
#: What remains of a character that was cut in the middle.
_PARTIAL_CHARACTER = re.compile(r"(?:(?:\\x[0-9a-f]{2}){1,3}|\?)\Z")
_TRUNCATION_MARKER = "... [truncated: "
#: The length of a retry reason in Airflow's database, at which many SDKs cut it.
MAX_REASON_CHARS = 500


def mask_secrets(message: Any) -> None:
    """Mask a connection's password and the sensitive parts of a Variable or connection extra."""
    if type(message).__name__ == "ConnectionResult" and message.password:
        _register_secret(message.password)
    if type(message).__name__ == "VariableResult" and message.value:
        _register_secret(message.value, message.key)
    mask_derived_secrets(message)


def mask_derived_secrets(message: Any) -> None:
    """
    Mask the encoded forms of a password, and sensitive values nested in a JSON Variable or connection extra.

    :param message: Airflow's model of a reply, whose strings Airflow masks only as a whole.
    """
    json_field = _JSON_FIELD_BY_REPLY.get(type(message).__name__)
    if json_field is None:
        return
    text = getattr(message, json_field)
    name = getattr(message, "key", None)
    if isinstance(text, str) and text[:1] in ("{", "["):
        with contextlib.suppress(ValueError):
            content = json.loads(text)
            _register_secret(content, name)
            mask_json_forms(content, name)
    if json_field == "value":
        mask_json_forms(text, name)
    if json_field == "extra" and (password := message.password):
        forms = {quote(password, safe) for safe in _UNENCODED_CHARACTER_SETS} | {quote_plus(password)}
        for form in forms - {password}:
            _register_secret(form)
        mask_json_forms(password, name=None)


def mask_json_forms(value: Any, name: str | None) -> None:
    """Mask the JSON-escaped forms of the strings in *value* that have no name, or a sensitive one."""
    if isinstance(value, dict):
        for key, item in value.items():
            mask_json_forms(item, key)
    elif isinstance(value, list):
        for item in value:
            mask_json_forms(item, name)
    elif isinstance(value, str) and _ESCAPED_CHARACTER.search(value) and _may_be_secret(name):
        minimal_form = json.dumps(value, ensure_ascii=False)[1:-1]
        forms = {json.dumps(value)[1:-1], *map(minimal_form.translate, _JSON_ESCAPE_TABLES)}
        for form in forms - {value}:
            _register_secret(form)


def _may_be_secret(name: str | None) -> bool:
    from airflow.sdk._shared.secrets_masker import redact

    return not name or bool(redact("", name))  # A sensitive name masks any value.


def _register_secret(secret: Any, name: str | None = None) -> None:
    from airflow.sdk.log import mask_secret

    mask_secret(secret, name)


def mask_retry_reason(reason: str) -> str:
    """Return a retry reason without secrets, and without NUL characters, which PostgreSQL cannot store."""
    from airflow.sdk._shared.secrets_masker import redact

    # An SDK cuts by characters or by bytes, and may drop up to three bytes of a partial character.
    spare_bytes = MAX_REASON_CHARS - len(reason.encode(errors="replace"))
    if len(reason) == MAX_REASON_CHARS or 0 <= spare_bytes <= 3:
        reason = _mask_trailing_secret(reason)
    return str(redact(reason)).replace("\0", "\N{REPLACEMENT CHARACTER}")


def mask_truncated_line(line: str) -> str:
    """Return a log line without the part of a secret that precedes its truncation marker, if it has one."""
    if not line.endswith(" more bytes]"):
        return line
    text, marker, suffix = line.rpartition(_TRUNCATION_MARKER)
    return _mask_trailing_secret(text) + marker + suffix


def _mask_trailing_secret(text: str) -> str:
    """Mask the end of a text that was cut, if it is the start of a secret."""
    from airflow.sdk._shared.secrets_masker import _secrets_masker

    secrets = [re.sub(r"\\(.)", r"\1", pattern, flags=re.DOTALL) for pattern in _secrets_masker().patterns]
    for candidate in (text, _PARTIAL_CHARACTER.sub("", text)):
        if length := max((_measure_overlap(candidate, secret) for secret in secrets), default=0):
            return f"{candidate[:-length]}***"
    return text


def _measure_overlap(text: str, secret: str) -> int:
    """Return the length of the longest end of a text with which a secret starts."""
    tail = text[-len(secret) :]
    # A secret can be a large Variable, so compare only where its start matches, and the last few positions.
    likely_starts = (match.start() for match in re.finditer(f"(?={re.escape(secret[:16])})", tail))
    starts = itertools.chain(likely_starts, range(max(len(tail) - 16, 0), len(tail)))
    for start in starts:
        if secret.startswith(tail[start:]):
            return len(tail) - start
    return 0
