"""Show prose as its reader would see it, and spell out only the characters that have no place in it.

Unlike ``reveal_invisible``, this can make different texts look alike. Do not use it for text that identifies
something, such as a key, or that is part of a digest.
"""

from __future__ import annotations

import bisect
import re
from collections.abc import Iterable

from airflow_handoff.hitl.presentation.text import (
    COLLAPSED_SPACES,
    TRAILING_SPACES,
    is_invisible,
    is_word_space,
    spell_out_char,
)

_PICTOGRAPH = r"(?=\p{Emoji})\p{Extended_Pictographic}[\ufe0e\ufe0f\p{Emoji_Modifier}]?"
#: Tags can spell any hidden message, so only the three flags that Unicode recommends may have them.
_FLAG_TAGS = "|".join(
    "".join(chr(0xE0000 + ord(letter)) for letter in region) for region in ("gbeng", "gbsct", "gbwls")
)
_EMOJI = (
    rf"\U0001f3f4(?:{_FLAG_TAGS})\U000e007f|{_PICTOGRAPH}(?:\u200d{_PICTOGRAPH}){{0,3}}|[0-9#*]\ufe0f\u20e3"
)
_JOINING_LETTER = (
    r"(?=[\p{L}\p{M}])[\p{scx=Arabic}\p{Syriac}\p{Nko}\p{Mongolian}\p{Devanagari}\p{Bengali}\p{Gurmukhi}"
    r"\p{Gujarati}\p{Oriya}\p{Tamil}\p{Telugu}\p{Kannada}\p{Malayalam}\p{Sinhala}\p{Myanmar}\p{Khmer}]"
)
_JOINER = rf"[\u200c\u200d](?<={_JOINING_LETTER}.)(?={_JOINING_LETTER})"
_NO_BREAK_SPACES = "\u00a0\u202f"
_SINGLE_NO_BREAK_SPACE = rf"[{_NO_BREAK_SPACES}](?<=\S.)(?=\S)"
#: A name or a number whose only spaces are no-break spaces is not a sentence.
_SIGN_OF_A_SENTENCE = r"[ \n!?:;\u00bb]|\.\Z"
#: Chinese and Japanese indent a paragraph with ideographic spaces. In code or before a name, they are errors.
_PARAGRAPH_INDENT = r"(?m)^\u3000+(?=[^\s!-~]|\S.*[\u3002\uff01\uff1f])"
_IDEOGRAPHIC_PUNCTUATION = r"[\u3001\u3002\u300d\uff01\uff0c\uff1a\uff1f]"
_LINE_ENDS = r"[ \t](?<![ \t].)[ \t]*(?=\r?\n|\Z)|\n(?<!\n\n)\n*\Z"
#: In a script, this whitespace decides whether the line is continued.
_AFTER_BACKSLASH = r"\\[^\S\n]+"
_ADDRESS = r"(?:://|www\.|(?<!\S)[^\s@]{0,64}@)[^ \t\r\n]+"


class Prose:
    """A text, and the characters in it that must be spelled out.

    :param block: Whether line breaks and indentation will be preserved.
    """

    def __init__(self, text: str, *, block: bool = True) -> None:
        self._text = text
        invisible = _find_invisible_positions(text, block)
        #: The positions of the invisible characters that are shown as they are.
        self.ordinary = _select_ordinary_positions(text, invisible)
        if not block:
            self.ordinary -= _find_positions("\n", text)
        self._hidden = sorted(invisible - self.ordinary)

    @property
    def has_hidden_chars(self) -> bool:
        """Whether anything is spelled out."""
        return bool(self._hidden)

    def reveal_hidden(self, start: int = 0, end: int | None = None) -> str:
        """Return the text, or a slice of it, for display. Lines end with a line feed alone."""
        end = len(self._text) if end is None else end
        first = bisect.bisect_left(self._hidden, start)
        last = bisect.bisect_left(self._hidden, end)
        parts = []
        for index in self._hidden[first:last]:
            parts += [self._text[start:index], spell_out_char(self._text[index])]
            start = index + 1
        parts.append(self._text[start:end])
        return "".join(parts).replace("\r", "")


def describe_whitespace(texts: Iterable[str]) -> str:
    """Name the whitespace that is not spelled out in these texts although it breaks scripts, if any."""
    suspects = (text for text in texts if re.search(f"[\r{_NO_BREAK_SPACES}]", text))
    chars = {text[index] for text in suspects for index in Prose(text).ordinary}
    names = []
    if "\r" in chars:
        names.append("CRLF line endings")
    if not chars.isdisjoint(_NO_BREAK_SPACES):
        names.append("no-break spaces")
    return f"Contains {' and '.join(names)}." if names else ""


def has_several_lines(text: str) -> bool:
    """Return whether more than one line has content."""
    return "\n" in text.strip()


def _find_invisible_positions(text: str, block: bool) -> set[int]:
    positions = _find_positions(r"\[(?=U\+)", text)
    if chars := set(filter(is_invisible, set(text) - {"\n"})):
        candidates = (index for index, char in enumerate(text) if char in chars)
        positions.update(index for index in candidates if not is_word_space(text, index))
    if not block:
        return positions | _find_positions(rf"\n|{COLLAPSED_SPACES}", text)
    positions.update(range(len(text) - len(text.lstrip("\n"))))
    positions.update(range(len(text.rstrip("\n")), len(text)))
    return positions | _find_positions(TRAILING_SPACES, text) | _find_positions(r" (?<=\\ ) *(?=\r)", text)


def _select_ordinary_positions(text: str, invisible: set[int]) -> set[int]:
    if not invisible:
        return set()
    positions: set[int] = set()
    if not all(text[index].isascii() for index in invisible):
        positions = _find_typographic_positions(text)
    if has_several_lines(text):
        positions |= _find_positions(_LINE_ENDS, text)
        if text.count("\r\n") == text.count("\n") == text.count("\r"):
            positions |= _find_positions("\r", text)
    return (positions & invisible) - _find_positions(_AFTER_BACKSLASH, text)


def _find_typographic_positions(text: str) -> set[int]:
    """Find the emoji, joiners, indents and no-break spaces that are part of correct writing."""
    import regex  # It knows the properties of Unicode, but is slow to import.

    matches = regex.finditer(f"{_EMOJI}|{_JOINER}", text)
    positions = {index for match in matches for index in range(*match.span())}
    if re.search(_SIGN_OF_A_SENTENCE, text):
        positions |= _find_positions(_SINGLE_NO_BREAK_SPACE, text)
    if has_several_lines(text) or re.search(_IDEOGRAPHIC_PUNCTUATION, text):
        positions |= _find_positions(_PARAGRAPH_INDENT, text)
    return positions - _find_positions(_ADDRESS, text)


def _find_positions(pattern: str, text: str) -> set[int]:
    return {index for match in re.finditer(pattern, text) for index in range(*match.span())}
