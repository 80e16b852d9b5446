"""Format and escape user-provided text."""

from __future__ import annotations

import re
import unicodedata

from airflow_handoff._utils.text import capitalize_first

#: Markdown syntax, including the autolinks and formulas of the Airflow UI. Underscores inside a word are
#: literal, so most task IDs need no escaping.
_SYNTAX = re.compile(r"(?<=[^\W_])_+(?=[^\W_])|([\\`*_\[\]<>~|$]|&(?! )|:(?=//)|(?<=www)\.)", re.IGNORECASE)
_SPACE_SYMBOL = "\u2423"
_TAB_SYMBOL = "\u21e5"
_NEWLINE_SYMBOL = "\u21b5"
_SYMBOLS = {" ": _SPACE_SYMBOL, "\t": _TAB_SYMBOL, "\n": _NEWLINE_SYMBOL}
#: Printable characters that are drawn as nothing, and those that could be taken for a marker.
_UNCLEAR = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef"
    f"{_SPACE_SYMBOL}{_TAB_SYMBOL}{_NEWLINE_SYMBOL}]"
)
#: One ideographic space between words, as in a Japanese name. Next to ASCII alone, it may imitate a space.
_WORD_SPACE = re.compile(r"(?<=[^\s!-~])\u3000(?=\S)|(?<=\S)\u3000(?=[^\s!-~])")
#: The lookbehind makes it try each run once. Otherwise, the search takes quadratic time.
TRAILING_SPACES = r" (?<!  ) *(?=\n|\Z)"
#: The spaces that are lost in a single line of HTML or Markdown.
COLLAPSED_SPACES = r"  +|\A | \Z"
_ACCENTS = re.compile("[\u0300-\u036f]")
#: Letters that Unicode does not split into a base letter and an accent.
_PLAIN_LETTERS = str.maketrans({"ø": "o", "ł": "l", "đ": "d", "\u0131": "i", "æ": "ae", "œ": "oe"})


def escape_markdown(text: str) -> str:
    """Escape Markdown syntax in *text*."""
    return _SYNTAX.sub(lambda match: f"\\{match[1]}" if match[1] else match[0], text)


def is_invisible(char: str) -> bool:
    """Return whether a character cannot be seen, or could be taken for a symbol."""
    return not char.isprintable() or bool(_UNCLEAR.match(char))


def is_word_space(text: str, index: int) -> bool:
    """Return whether an ideographic space separates two words at this position."""
    return bool(_WORD_SPACE.match(text, index))


def spell_out_char(char: str) -> str:
    """Return the symbol or the code point that stands for a character."""
    return _SYMBOLS.get(char) or f"[U+{ord(char):04X}]"


def reveal_invisible(text: str, *, block: bool = False) -> str:
    """Replace what a reader cannot see with a symbol or a code point. Different texts stay different.

    :param block: Whether line breaks and indentation will be preserved.
    """

    def reveal_char(match: re.Match[str]) -> str:
        char = match[0]
        is_hidden = is_invisible(char) and not is_word_space(match.string, match.start())
        return spell_out_char(char) if is_hidden or char == "[" else char

    text = re.sub(r"[^\n -~]|\[(?=U\+)", reveal_char, text)
    body = text.strip("\n") if block else text.replace("\n", _NEWLINE_SYMBOL)
    spaces = TRAILING_SPACES if block else COLLAPSED_SPACES
    body = re.sub(spaces, lambda run: _SPACE_SYMBOL * len(run[0]), body)
    if not block:
        return body
    leading_newlines = len(text) - len(text.lstrip("\n"))
    trailing_newlines = len(text) - len(body) - leading_newlines
    return f"{_NEWLINE_SYMBOL * leading_newlines}{body}{_NEWLINE_SYMBOL * trailing_newlines}"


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


def humanize_id(identifier: str) -> str:
    """Convert a Dag or task ID to words: ``billing.pay-supplier`` becomes ``Billing pay supplier``."""
    return humanize_name(re.sub(r"_+|(?<!\d)[-.]|[-.](?!\d)", "_", identifier))


def describe_requester(name: str | None, run_type: str | None) -> str:
    """Name the user or event that triggered a Dag run, for a reader who does not know Airflow."""
    return rephrase_run_trigger(describe_run_trigger(name, run_type))


def rephrase_run_trigger(trigger: str) -> str:
    """Replace Airflow's terms in a result of :func:`describe_run_trigger`."""
    plain_triggers = {
        "a backfill": "the schedule",
        "another run": "another process",
        "an asset": "a data update",
        "somebody without a name": "an unknown user",
    }
    return plain_triggers.get(trigger, trigger)


def describe_run_trigger(name: str | None, run_type: str | None) -> str:
    """Describe the user or event that triggered a Dag run. Webhooks and templates rely on these values."""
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
