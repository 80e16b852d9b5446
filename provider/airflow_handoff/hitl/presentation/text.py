"""Format and escape user-provided text."""

from __future__ import annotations

import re

#: Markdown syntax, including the autolinks and formulas of the Airflow UI. Underscores inside a word are
#: literal, so most task IDs need no escaping.
_SYNTAX = re.compile(r"(?<=[^\W_])_+(?=[^\W_])|([\\`*_\[\]<>~|$]|&(?! )|:(?=//)|(?<=www)\.)", re.IGNORECASE)
_SPACE = "\u2423"
_TAB = "\u21e5"
_NEWLINE = "\u21b5"
#: Printable characters that are drawn as nothing, and those that could be taken for a marker.
_UNCLEAR = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef"
    f"{_SPACE}{_TAB}{_NEWLINE}]"
)


def escaped(text: str) -> str:
    """Escape Markdown syntax in *text*."""
    return _SYNTAX.sub(lambda found: f"\\{found[1]}" if found[1] else found[0], text)


def visible(text: str, *, block: bool = False) -> str:
    """Replace what a reader cannot see with a symbol or a code point. Different texts stay different.

    :param block: Whether line breaks and indentation will be preserved.
    """

    def spelled(found: re.Match[str]) -> str:
        char = found[0]
        is_clear = char != "[" and char.isprintable() and not _UNCLEAR.match(char)
        return char if is_clear else f"[U+{ord(char):04X}]"

    text = re.sub(r"[^\t\n -~]|\[(?=U\+)", spelled, text).replace("\t", _TAB)
    body = text.strip("\n") if block else text.replace("\n", _NEWLINE)
    # Match every run once. Searching for trailing spaces directly takes quadratic time.
    body = re.sub(" +", lambda found: _spaces(found, block), body)
    if not block:
        return body
    before = len(text) - len(text.lstrip("\n"))
    return f"{_NEWLINE * before}{body}{_NEWLINE * (len(text) - len(body) - before)}"


def _spaces(found: re.Match[str], block: bool) -> str:
    is_trailing = found.string[found.end() : found.end() + 1] in ("", "\n")
    is_collapsed = not block and (found.start() == 0 or len(found[0]) > 1)
    return _SPACE * len(found[0]) if is_trailing or is_collapsed else found[0]


def cut(text: str, most: int) -> str:
    """Truncate *text* to *most* characters, at a word boundary if there is one nearby."""
    if len(text) <= most:
        return text
    retained = text[: most - 1]
    words = re.sub(r"\s\S*\Z", "", text[:most]).rstrip()
    return f"{words if most // 2 < len(words) < most else retained}…"


def titled(name: str) -> str:
    """Convert a field name to a label: ``cost_center`` becomes ``Cost center``."""
    words = name.replace("_", " ").strip() or name
    return f"{words[:1].upper()}{words[1:]}"


def starter(name: str | None, run_type: str | None) -> str:
    """Describe the user or event that triggered a Dag run."""
    if name:
        return name
    kinds = {"scheduled": "the schedule", "backfill": "a backfill", "operator_triggered": "another run"}
    if "asset" in (run_type or ""):
        return "an asset"
    return kinds.get(run_type or "", "somebody without a name")
