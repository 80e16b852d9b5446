"""Keep the masks of a value in a process that has never read its secrets.

Airflow masks a connection's password only in the process that has loaded the connection. Any other process
finds the password by comparing the real value with the one that was shown, so no secret is stored for this.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff.compat.masking import MASK, find_masked_parts


class ShownMasks:
    """The secrets by which two JSON values differ.

    :param real: A value in which this process has masked what it can, such as sensitive names.
    :param shown: The same value as approvers saw it.
    """

    def __init__(self, real: Any, shown: Any) -> None:
        pairs = list(_pair_texts(real, shown))
        masked = {text: shown_text for text, shown_text in pairs if shown_text != text and MASK in shown_text}
        secrets = {
            secret for text, shown_text in masked.items() for secret in find_masked_parts(text, shown_text)
        }
        self.secrets = sorted(secrets - {""}, key=lambda secret: (-len(secret), secret))
        self._shown_by_text = {text: text for text, shown_text in pairs if shown_text == text} | masked

    def mask_value(self, value: Any) -> Any:
        """Mask these secrets wherever they are, because a model can move them or build new text from them."""
        if not self.secrets:
            return value
        if isinstance(value, Mapping):
            return {key: self.mask_value(item) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.mask_value(item) for item in value]
        if not isinstance(value, str):
            return value
        if value in self._shown_by_text:
            return self._shown_by_text[value]
        for secret in self.secrets:
            value = value.replace(secret, MASK)
        return value


def _pair_texts(real: Any, shown: Any) -> Iterator[tuple[str, str]]:
    if isinstance(real, str) and isinstance(shown, str):
        yield real, shown
    elif isinstance(real, Mapping) and isinstance(shown, Mapping):
        for key in real.keys() & shown.keys():
            yield from _pair_texts(real[key], shown[key])
    elif isinstance(real, list) and isinstance(shown, list):
        # The items of a set have another order in each process, so equal texts are paired first.
        common = _collect_texts(real) & _collect_texts(shown)
        yield from ((text, text) for text in common)
        for item, shown_item in zip(_drop_texts(real, common), _drop_texts(shown, common), strict=False):
            yield from _pair_texts(item, shown_item)


def _collect_texts(items: list[Any]) -> set[str]:
    return {item for item in items if isinstance(item, str) and MASK not in item}


def _drop_texts(items: list[Any], texts: set[str]) -> list[Any]:
    return [item for item in items if not (isinstance(item, str) and item in texts)]
