"""Compare two texts by word, and by character in scripts without spaces."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

_UNSPACED_SCRIPTS = r"\p{Han}\p{scx=Hiragana}\p{scx=Katakana}\p{Thai}\p{Lao}\p{Khmer}\p{Myanmar}\p{Tibetan}"
_SIGN = r"[\-+\u00b1\u2010-\u2014\u2212\uff0b\uff0d]"
_DIGITS = r"\d++(?:[.,]\d++){0,4}"
#: A sign or a leading point belongs to its number, because a line through it alone could not be seen.
_NUMBER = (
    rf"(?<![0-9A-Za-z.])(?:{_SIGN}(?:\p{{Sc}} ?)?\.?|\.){_DIGITS}"
    rf"|{_DIGITS}{_SIGN}(?!\w)"
    r"|[0-9]+(?:[.,][0-9]+){1,4}"
)
#: Each token includes the space before it, because separate spaces would match in unrelated sentences.
_TOKEN = rf"(?V1) ?(?:{_NUMBER}|[a-zA-Z]++(?!\w)|[\w--[{_UNSPACED_SCRIPTS}]]+|\*{{3,}}|(?! )\X)| "
#: The time grows with the product of the length and the edits, so texts with more count as rewritten.
_MAX_EDITS = 5_000
#: Texts also count as rewritten if less than this share of the shorter one is unchanged.
_MIN_UNCHANGED_SHARE = 0.4
#: Two changes are read as one if no more than this separates them.
_MAX_GAP_CHARS = 2


class Span(NamedTuple):
    """A part of the old text, and what the new text has in its place."""

    old: str
    new: str

    @property
    def is_changed(self) -> bool:
        """Whether the two differ."""
        return self.old != self.new


def compare_texts(old: str, new: str) -> list[Span]:
    """Split two texts into spans that are changed and unchanged in turn. A rewritten text is one span."""
    import regex
    from rapidfuzz.distance import Levenshtein

    old_tokens = regex.findall(_TOKEN, old)
    new_tokens = regex.findall(_TOKEN, new)
    # RapidFuzz compares the hashes of strings, so a collision could hide a change.
    numbers = {token: number for number, token in enumerate(dict.fromkeys(old_tokens + new_tokens))}
    old_numbers = [numbers[token] for token in old_tokens]
    new_numbers = [numbers[token] for token in new_tokens]
    max_edits = _MAX_EDITS + abs(len(old_tokens) - len(new_tokens))
    edits = Levenshtein.distance(old_numbers, new_numbers, score_cutoff=max_edits, score_hint=64)
    if edits > max_edits:
        return [Span(old, new)]

    spans: list[Span] = []
    opcodes = Levenshtein.opcodes(old_numbers, new_numbers, score_hint=edits)
    for _, group in itertools.groupby(opcodes, lambda opcode: opcode.tag == "equal"):
        steps = list(group)
        old_part = old_tokens[steps[0].src_start : steps[-1].src_end]
        new_part = new_tokens[steps[0].dest_start : steps[-1].dest_end]
        spans += _split_common_ends(old_part, new_part)
    spans = _close_gaps(_join_alike(spans))
    unchanged_chars = sum(len(span.old) for span in spans if not span.is_changed)
    if unchanged_chars < _MIN_UNCHANGED_SHARE * min(len(old), len(new)):
        return [Span(old, new)]
    return spans


def _split_common_ends(old_tokens: Sequence[str], new_tokens: Sequence[str]) -> Iterator[Span]:
    """Separate a leading space, and a last word that has only gained or lost the space before it."""
    old = "".join(old_tokens)
    new = "".join(new_tokens)
    prefix = " " if old.startswith(" ") and new.startswith(" ") else ""
    suffix = ""
    if old and new and old_tokens[-1].lstrip(" ") == new_tokens[-1].lstrip(" "):
        suffix = old_tokens[-1].lstrip(" ")
    yield Span(prefix, prefix)
    yield Span(old.removeprefix(prefix).removesuffix(suffix), new.removeprefix(prefix).removesuffix(suffix))
    yield Span(suffix, suffix)


def _join_alike(spans: Iterable[Span]) -> list[Span]:
    groups = itertools.groupby(filter(any, spans), lambda span: span.is_changed)
    return [_join_spans(list(group)) for _, group in groups]


def _close_gaps(spans: Sequence[Span]) -> list[Span]:
    """Join the changes that only punctuation separates."""
    groups: list[list[Span]] = []
    for span in spans:
        if span.is_changed and len(groups) > 1 and _is_gap(groups[-1][0].old):
            gap = groups.pop()
            groups[-1] += [*gap, span]
        else:
            groups.append([span])
    return [_join_spans(group) for group in groups]


def _is_gap(text: str) -> bool:
    return len(text) <= _MAX_GAP_CHARS and not any(char.isalnum() or char == "\n" for char in text)


def _join_spans(spans: Sequence[Span]) -> Span:
    return Span("".join(span.old for span in spans), "".join(span.new for span in spans))
