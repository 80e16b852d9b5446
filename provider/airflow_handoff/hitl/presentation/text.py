"""Format and escape user-provided text."""

from __future__ import annotations

import re
import unicodedata

from airflow_handoff._text import capitalize_first

#: Markdown syntax, including the autolinks and formulas of the Airflow UI. Underscores inside a word are
#: literal, so most task IDs need no escaping.
_SYNTAX = re.compile(r"(?<=[^\W_])_+(?=[^\W_])|([\\`*_\[\]<>~|$]|&(?! )|:(?=//)|(?<=www)\.)", re.IGNORECASE)
_SPACE_SYMBOL = "\u2423"
_TAB_SYMBOL = "\u21e5"
_NEWLINE_SYMBOL = "\u21b5"
#: Printable characters that are drawn as nothing, and those that could be taken for a marker.
_UNCLEAR = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef"
    f"{_SPACE_SYMBOL}{_TAB_SYMBOL}{_NEWLINE_SYMBOL}]"
)
#: One ideographic space between words, as in a Japanese name. Next to ASCII alone, it may imitate a space.
_WORD_SPACE = re.compile(r"(?<=[^\s!-~])\u3000(?=\S)|(?<=\S)\u3000(?=[^\s!-~])")
_ACCENTS = re.compile("[\u0300-\u036f]")
#: Letters that Unicode does not split into a base letter and an accent.
_PLAIN_LETTERS = str.maketrans({"ø": "o", "ł": "l", "đ": "d", "\u0131": "i", "æ": "ae", "œ": "oe"})


def escape_markdown(text: str) -> str:
    """Escape Markdown syntax in *text*."""
    return _SYNTAX.sub(_escape_match, text)


def _escape_match(match: re.Match[str]) -> str:
    if match[1]:
        return f"\\{match[1]}"
    return match[0]  # Underscores inside a word.


def reveal_invisible(text: str, *, block: bool = False) -> str:
    """Replace what a reader cannot see with a symbol or a code point. Different texts stay different.

    :param block: Whether line breaks and indentation will be preserved.
    """

    def spell_out_char(match: re.Match[str]) -> str:
        char = match[0]
        if char == "\u3000" and _WORD_SPACE.match(match.string, match.start()):
            return char
        is_clear = char != "[" and char.isprintable() and not _UNCLEAR.match(char)
        return char if is_clear else f"[U+{ord(char):04X}]"

    text = re.sub(r"[^\t\n -~]|\[(?=U\+)", spell_out_char, text).replace("\t", _TAB_SYMBOL)
    body = text.strip("\n") if block else text.replace("\n", _NEWLINE_SYMBOL)
    # Match every run once. Searching for trailing spaces directly takes quadratic time.
    body = re.sub(" +", lambda match: _reveal_spaces(match, block), body)
    if not block:
        return body
    leading_newlines = len(text) - len(text.lstrip("\n"))
    trailing_newlines = len(text) - len(body) - leading_newlines
    return f"{_NEWLINE_SYMBOL * leading_newlines}{body}{_NEWLINE_SYMBOL * trailing_newlines}"


def _reveal_spaces(match: re.Match[str], block: bool) -> str:
    is_trailing = match.string[match.end() : match.end() + 1] in ("", "\n")
    is_collapsed = not block and (match.start() == 0 or len(match[0]) > 1)
    if is_trailing or is_collapsed:
        return _SPACE_SYMBOL * len(match[0])
    return match[0]


def truncate_at_word(text: str, max_chars: int) -> str:
    """Truncate *text* to *max_chars* characters, at a word boundary if there is one nearby."""
    if len(text) <= max_chars:
        return text
    whole_words = re.sub(r"\s\S*\Z", "", text[:max_chars]).rstrip()
    if max_chars // 2 < len(whole_words) < max_chars:
        return f"{whole_words}…"
    return f"{text[: max_chars - 1]}…"


def fold_text(text: str) -> str:
    """Remove case and accents, so that ``muller`` finds ``Müller``."""
    if text.isascii():
        return text.lower()
    unaccented_text = _ACCENTS.sub("", unicodedata.normalize("NFKD", text).casefold())
    return unicodedata.normalize("NFC", unaccented_text).translate(_PLAIN_LETTERS)


def build_natural_sort_key(text: str) -> str:
    """Order text without regard to case and accents, and so that ``A-9`` comes before ``A-10``."""
    return re.sub(r"\d+", lambda digits: digits[0].zfill(30), fold_text(text))


def humanize_name(name: str) -> str:
    """Convert a field name to a label: ``cost_center`` becomes ``Cost center``."""
    words = name.replace("_", " ").strip() or name
    return capitalize_first(words)


def describe_run_trigger(name: str | None, run_type: str | None) -> str:
    """Describe the user or event that triggered a Dag run."""
    if name:
        return name
    description_by_run_type = {
        "scheduled": "the schedule",
        "backfill": "a backfill",
        "operator_triggered": "another run",
    }
    if "asset" in (run_type or ""):
        return "an asset"
    return description_by_run_type.get(run_type or "", "somebody without a name")
