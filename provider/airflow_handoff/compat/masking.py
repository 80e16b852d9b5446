"""The rule by which tasks and the API server mask secrets. Each has its own instance of Airflow's masker.

Known secret values are masked everywhere. Under a name that Airflow considers sensitive, text is masked, and
so are numbers, unless the name says that they count or identify something. Booleans and nulls are shown.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from typing import Any
from urllib.parse import unquote, unquote_plus

MASK = "***"
#: Follows a masked cell that differs from an earlier one, which would otherwise look the same.
CHANGED_SUFFIX = " (changed)"
_ESCAPE = re.compile("%[0-9A-Fa-f]{2}")
#: Deeper values are masked as a whole.
_MAX_DEPTH = 100
#: How often a secret may contain the text between its mask and the next.
_MAX_SEPARATORS = 100
#: Names such as ``token_count`` and ``secret_id``, and those in the usage report of a language model.
_QUANTITY = re.compile(r"_(count|id)s?\Z|token_(usage|details|limit)\Z|(?<!access_)(?<!api_)tokens")


class Masker:
    """Masks values. It caches which names are sensitive, so do not keep it for long.

    :param redact: Airflow's function of that name.
    :param not_secret: The names that the Dag exempts.
    """

    def __init__(self, redact: Callable[[Any], Any], not_secret: Collection[str] = ()) -> None:
        self._redact = redact
        self._not_secret = not_secret
        #: Returns whether text under a name is masked.
        self.is_sensitive = functools.cache(self._is_sensitive)

    def mask_value(self, value: Any) -> Any:
        """Return a copy of *value* with its secrets masked."""
        return self._mask_part(value, sensitive_names=(), depth=0)

    def find_secrets(self, text: str) -> list[str]:
        """Return the known secrets in *text*, as it spells them."""
        shown_text = self.mask_value(text)
        if shown_text == text or MASK not in shown_text:
            return []
        parts = find_masked_parts(text, shown_text, is_secret=lambda part: self.mask_value(part) == MASK)
        return list(filter(None, parts))

    def _is_sensitive(self, name: Any) -> bool:
        return name not in self._not_secret and self._redact({name: "x"})[name] != "x"

    def _mask_part(self, value: Any, sensitive_names: tuple[str, ...], depth: int) -> Any:
        if value is None or isinstance(value, bool):
            return value
        if depth > _MAX_DEPTH:
            return MASK
        if isinstance(value, int | float):
            return value if all(map(_is_quantity, sensitive_names)) else MASK
        if isinstance(value, Mapping):
            masked = {}
            for name, item in value.items():
                names = (*sensitive_names, name) if self.is_sensitive(name) else sensitive_names
                masked[name] = self._mask_part(item, names, depth + 1)
            return masked
        if isinstance(value, list | tuple):
            items = [self._mask_part(item, sensitive_names, depth + 1) for item in value]
            return items if isinstance(value, list) else tuple(items)
        return MASK if sensitive_names else self._mask_encoded_secrets(self._redact(value))

    def _mask_encoded_secrets(self, value: Any) -> Any:
        """Mask the secrets that are percent-encoded, as in the URI of a connection."""
        if not isinstance(value, str) or not _ESCAPE.search(value):
            return value
        for decoded in {unquote(value), unquote_plus(value)}:
            masked = self._redact(decoded)
            secrets = find_masked_parts(decoded, masked) if masked != decoded and MASK in masked else []
            for secret in sorted(set(secrets) - {""}, key=len, reverse=True):
                value = re.sub("".join(map(_match_any_spelling, secret)), MASK, value)
        return value


def _match_any_spelling(char: str) -> str:
    """Return the pattern for a character as it is, or percent-encoded."""
    encoded = "".join(f"%{byte:02x}" for byte in char.encode(errors="replace"))
    plus = "|[+]" if char == " " else ""
    return f"(?:(?i:{encoded})|{re.escape(char)}{plus})"


def find_masked_parts(
    text: str, shown_text: str, is_secret: Callable[[str], bool] = lambda part: True
) -> list[str]:
    """Return what the masks stand for. If the rest differs too, any part of *text* may be secret.

    :param is_secret: Recognizes a whole secret, which may contain the text that follows its mask.
    """
    prefix, *separators, suffix = shown_text.split(MASK)
    if not (text.startswith(prefix) and text.endswith(suffix)):
        return [] if MASK in text else [text]
    rest = text.removeprefix(prefix).removesuffix(suffix)
    secrets = []
    for separator in filter(None, separators):
        ends = (match.start() for match in re.finditer(re.escape(separator), rest))
        first_end = len(rest.partition(separator)[0])
        end = next((end for end in islice(ends, _MAX_SEPARATORS) if is_secret(rest[:end])), first_end)
        secrets.append(rest[:end])
        rest = rest[end + len(separator) :]
    return [secret.strip("*") for secret in (*secrets, rest)]  # Markdown has asterisks of its own.


@functools.lru_cache(maxsize=256)
def _is_quantity(name: str) -> bool:
    snake_case = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|\W+", "_", name).lower()
    return _QUANTITY.search(snake_case) is not None
