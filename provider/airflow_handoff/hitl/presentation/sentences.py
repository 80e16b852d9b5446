"""Tell a text of several sentences from a name, an ID or a subject line."""

from __future__ import annotations

import functools
from typing import Any

#: A first sentence is shorter than this.
_MAX_SEARCHED_CHARS = 2_000
_CLOSING_MARKS = r"""[\p{Pe}\p{Pf}\p{Pi}"'*_]{0,4}"""
#: A period after a short word may abbreviate it, as in "Prof. Holm" or "no. A-7".
_FULL_STOP = r"\.(?<!(?<![\w'\u2019])(?:\p{Lu}\p{Ll}{0,3}|\p{L}{1,2}|\d{1,2})\.)"
_END = rf"(?:{_FULL_STOP}|[!?\u2026]){_CLOSING_MARKS}"
_TWO_SENTENCES = (
    rf"{_END}\s\W{{0,8}}[\p{{Lu}}\p{{Lo}}\p{{Georgian}}]",
    # Any period counts if the text also ends like a sentence, or has too many words for a name.
    rf"\A(?=.*(?:{_END}|\s[\p{{Ll}}\d]+\.)\s*\Z|(?:\S++\s++){{12}}).*[.!?]{_CLOSING_MARKS}\s\W{{0,8}}\w",
    # The marks of other scripts abbreviate nothing, and need no space.
    r"[[\p{Sentence_Terminal}\u037e\u0f0d\u17d4]--[.!?]]\W{0,8}\w",
    r"[\p{Han}\p{Hiragana}\p{Hangul}](?:[!?]|\.\s)\p{Lo}",
    r"\p{Greek};\s\p{Lu}",
    # Thai and Lao separate sentences, and not words, with a space.
    r"[\p{Thai}\p{Lao}]{16} [\p{Thai}\p{Lao}]{16}",
)


@functools.cache
def _compile_pattern() -> Any:
    import regex  # It knows the properties of Unicode, but is slow to import.

    return regex.compile("|".join(_TWO_SENTENCES), regex.VERSION1)


def has_several_sentences(line: str) -> bool:
    """Return whether a line of text has at least two sentences, in any script."""
    if line.isascii() and not any(mark in line for mark in ".!?"):
        return False
    return _compile_pattern().search(line[:_MAX_SEARCHED_CHARS]) is not None
