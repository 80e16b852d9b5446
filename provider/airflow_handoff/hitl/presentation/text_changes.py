"""Show the changed passages of a long text. Callers must mask both texts first."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from airflow_handoff.hitl.presentation.prose import Prose, has_several_lines
from airflow_handoff.hitl.presentation.text import reveal_invisible, spell_out_char, truncate_at_word
from airflow_handoff.hitl.presentation.text_comparison import Span, compare_texts

#: Single lines up to this length are read at a glance, and are shown whole.
MAX_SHORT_CHARS = 80
_CONTEXT_CHARS = 60
_MIN_FOLDED_CHARS = 40
#: The context is extended by up to this many characters, so that it has whole words.
_MAX_WORD_CHARS = 20
#: The limits of a summary.
_MAX_QUOTED_CHANGES = 3
_MAX_QUOTED_CHARS = 60
_QUOTED_CONTEXT_CHARS = 10


class Passage(NamedTuple):
    """A part of a comparison, with its hidden characters spelled out."""

    kind: Literal["context", "folded", "deleted", "inserted"]
    text: str


class MarkedText(NamedTuple):
    """A comparison for a page.

    :param is_rewritten: Whether the *passages* are the whole old text and the whole new text.
    """

    passages: Sequence[Passage]
    change_count: int
    is_rewritten: bool = False


def select_long_texts(old: object, new: object) -> tuple[str, str] | None:
    """Return the texts by which to compare two JSON values, or ``None`` if they are shown whole."""
    from airflow_handoff.hitl.uploads import is_upload  # The CLI starts without Pydantic.

    if type(old) is not type(new) or not isinstance(old, str | list | dict) or is_upload(old):
        return None
    is_short = max(len(str(old)), len(str(new))) <= MAX_SHORT_CHARS
    if is_short and not _has_multiline_text([old, new]):
        return None
    old_text = _convert_to_text(old)
    new_text = _convert_to_text(new)
    if old_text == new_text and old != new:  # An item can imitate the layout.
        return json.dumps(old, ensure_ascii=False), json.dumps(new, ensure_ascii=False)
    return old_text, new_text


def _has_multiline_text(value: object) -> bool:
    if isinstance(value, dict):
        return any(map(_has_multiline_text, value.values()))
    if isinstance(value, list):
        return any(map(_has_multiline_text, value))
    return isinstance(value, str) and has_several_lines(value)


def _convert_to_text(value: object) -> str:
    """Lay out a list or a dictionary so that the texts in it read as prose."""
    if isinstance(value, str):
        return value
    if isinstance(value, list) and value:
        return "\n\n".join(f"\N{BULLET} {_convert_to_text(item)}" for item in value)
    if isinstance(value, dict) and value:  # Databases reorder keys.
        return "\n".join(f"{key}: {_convert_to_text(value[key])}" for key in sorted(value))
    return json.dumps(value)


def mark_changes(old: str, new: str) -> MarkedText:
    """Return the changed passages with their context, and the rest as passages to fold."""
    spans = compare_texts(old, new)
    prose = Prose(new)
    if _is_rewritten(spans):
        blocks = [Passage("deleted", Prose(old).reveal_hidden()), Passage("inserted", prose.reveal_hidden())]
        return MarkedText(blocks, change_count=1, is_rewritten=True)
    passages: list[Passage] = []
    start = 0
    for index, span in enumerate(spans):
        if span.is_changed:
            passages.append(Passage("deleted", _reveal_changed_passage(span.old)))
            passages.append(Passage("inserted", _reveal_changed_passage(span.new)))
        else:
            head = _take_first_words(span.new, _CONTEXT_CHARS) if index > 0 else ""
            tail = _take_last_words(span.new, _CONTEXT_CHARS) if index < len(spans) - 1 else ""
            passages += _fold_middle(prose, range(start, start + len(span.new)), len(head), len(tail))
        start += len(span.new)
    change_count = sum(span.is_changed for span in spans)
    return MarkedText([passage for passage in passages if passage.text], change_count)


def summarize_changes(old: str, new: str) -> str:
    """Quote the first changed passages in one line of plain text."""
    spans = compare_texts(old, new)
    if _is_rewritten(spans):
        return f"rewritten, now “{reveal_invisible(truncate_at_word(new, 2 * _MAX_QUOTED_CHARS))}”"
    indexes = [index for index, span in enumerate(spans) if span.is_changed]
    quotes = [_quote_change(spans, index) for index in indexes[:_MAX_QUOTED_CHANGES]]
    if len(indexes) > len(quotes):
        return f"{len(indexes):,} passages, starting with {'; '.join(quotes)}"
    return "; ".join(quotes) or "a masked part has changed"


def _is_rewritten(spans: Sequence[Span]) -> bool:
    return len(spans) == 1 and spans[0].is_changed and all(spans[0])


def _reveal_changed_passage(text: str) -> str:
    """Spell out everything invisible, except the single spaces that join its words to their context."""
    words = text.removeprefix(" ").removesuffix(" ")
    if not words or words != words.strip():
        words = text
    newline_symbol = spell_out_char("\n")
    revealed_words = reveal_invisible(words).replace(newline_symbol, f"{newline_symbol}\n")
    return text.replace(words, revealed_words, 1)


def _fold_middle(prose: Prose, unchanged: range, head_chars: int, tail_chars: int) -> Iterator[Passage]:
    fold_start = unchanged.start + head_chars
    fold_end = unchanged.stop - tail_chars
    if fold_end - fold_start < _MIN_FOLDED_CHARS:
        yield Passage("context", prose.reveal_hidden(unchanged.start, unchanged.stop))
        return
    yield Passage("context", prose.reveal_hidden(unchanged.start, fold_start))
    yield Passage("folded", prose.reveal_hidden(fold_start, fold_end))
    yield Passage("context", prose.reveal_hidden(fold_end, unchanged.stop))


def _take_first_words(text: str, chars: int) -> str:
    """Return about that many characters, or fewer if the paragraph ends after some words."""
    if paragraph_end := re.search(r"\S(?=[ \r]*\n\r?\n)", text[:chars]):
        return text[: paragraph_end.end()]
    word_end = re.search(r"[ \r\n]", f"{text} "[chars : chars + _MAX_WORD_CHARS])
    return text[: chars + (word_end.start() if word_end else 0)]


def _take_last_words(text: str, chars: int) -> str:
    return _take_first_words(text[::-1], chars)[::-1]


def _quote_change(spans: Sequence[Span], index: int) -> str:
    preceding_text = spans[index - 1].new if index > 0 else ""
    following_text = spans[index + 1].new if index < len(spans) - 1 else ""
    head = _take_last_words(preceding_text, _QUOTED_CONTEXT_CHARS).lstrip()
    tail = _take_first_words(following_text, _QUOTED_CONTEXT_CHARS).rstrip()
    old, new = (
        reveal_invisible(f"{head}{truncate_at_word(text, _MAX_QUOTED_CHARS)}{tail}") for text in spans[index]
    )
    return f"“{old}” \N{RIGHTWARDS ARROW} “{new}”"
