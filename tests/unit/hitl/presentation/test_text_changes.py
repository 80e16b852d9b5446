"""Two texts are compared by word."""

from __future__ import annotations

import itertools
import random

import pytest
from dev.samples.texts import LETTER, edit_words, write_report

from airflow_handoff.hitl.presentation.text_changes import mark_changes, select_long_texts, summarize_changes
from airflow_handoff.hitl.presentation.text_comparison import compare_texts
from airflow_handoff.hitl.presentation.unified_diff import build_unified_diff, parse_hunks

PIECES = [
    *" \t\n\r,.+-*\\<&\0\x0c\u00a0\u200d\u0301\ud800",
    "\r\n",
    " a",
    " word",
    "1,200.50",
    "返金",
    "ไทย",
    "👩‍💻",
]


def generate_pair(generator):
    """Return a text and an edited copy."""
    old = generator.choices(PIECES, k=generator.randrange(60))
    new = list(old)
    for _ in range(generator.randrange(6)):
        start = generator.randint(0, len(new))
        new[start : start + generator.randrange(3)] = generator.choices(PIECES, k=generator.randrange(3))
    return "".join(old), "".join(new)


def test_both_texts_can_be_rebuilt_from_their_comparison():
    """Nothing is lost or invented, and every difference has a mark that can be seen."""
    generator = random.Random(1)
    for _ in range(1000):
        old, new = generate_pair(generator)
        spans = compare_texts(old, new)
        assert "".join(span.old for span in spans) == old
        assert "".join(span.new for span in spans) == new
        assert all(first.is_changed != second.is_changed for first, second in itertools.pairwise(spans))
        marks = [text for kind, text in mark_changes(old, new).passages if kind in ("deleted", "inserted")]
        assert bool("".join(marks).strip()) == (old != new)


def test_the_hunks_of_a_diff_turn_the_old_text_into_the_new_one():
    """Python also ends a line at a carriage return or a form feed."""
    generator = random.Random(2)
    for _ in range(300):
        old, new = generate_pair(generator)
        patched = old
        for old_part, new_part in parse_hunks(build_unified_diff(old, new)):
            patched = patched.replace(old_part, new_part, 1)
        assert patched == new


@pytest.mark.parametrize(
    ("old", "new", "changes"),
    [
        ("We refund 20 EUR today.", "We refund 200 EUR today.", [("20", "200")]),
        ("We refund 1,200.50 EUR today.", "We refund 1,260.50 EUR today.", [("1,200.50", "1,260.50")]),
        ("We refund it today.", "We do not refund it today.", [("", " do not")]),
        ("We refund it today.", "We refund it\ntoday.", [(" ", "\n")]),
        ("Viele Grüße aus Köln", "Viele Grüsse aus Köln", [("Grüße", "Grüsse")]),
        ("我们明天退还二十元给您。", "我们明天退还五十元给您。", [("二", "五")]),
        ("Read **the terms** first", "Read *the terms* first", [("*", ""), ("*", "")]),
    ],
)
def test_only_the_changed_words_are_marked(old, new, changes):
    """A script without spaces is compared by character, and Markdown as source."""
    assert [span for span in compare_texts(old, new) if span.is_changed] == changes


def test_a_repetitive_text_has_only_its_edits_marked():
    """The standard library marks almost all of it."""
    old = "The parcel is on its way. " * 2400
    changes = [span for span in compare_texts(old, edit_words(old, 50, seed=3)) if span.is_changed]
    assert len(changes) == 50
    assert max(len(span.old + span.new) for span in changes) < 20


def test_a_change_has_its_sentence_and_the_rest_is_folded():
    """The heart in the unchanged text has no code point."""
    passages = mark_changes(LETTER, LETTER.replace("20 EUR", "200 EUR")).passages
    assert [kind for kind, _ in passages] == ["folded", "context", "deleted", "inserted", "context", "folded"]
    assert passages[1].text == "We will send a new shade tomorrow, and refund "
    assert "".join(text for kind, text in passages if kind != "inserted") == LETTER


@pytest.mark.parametrize(
    ("old", "new", "mark"),
    [("20 EUR", "20\u00a0EUR", "[U+00A0]"), ("Holm,", "Holm, ", "␣"), ("❤️", "⚠️", "⚠[U+FE0F]")],
)
def test_a_changed_passage_spells_out_every_invisible_character(old, new, mark):
    """Prose would show these as they are."""
    assert ("inserted", mark) in mark_changes(LETTER, LETTER.replace(old, new)).passages


@pytest.mark.parametrize("word_count", [100, 8000])
def test_a_rewritten_text_is_two_blocks(word_count):
    """The words that both have by chance are not marked."""
    old, new = write_report(word_count, seed=1), write_report(word_count, seed=2)
    assert mark_changes(old, new) == ([("deleted", old), ("inserted", new)], 1, True)


def test_a_summary_quotes_the_change():
    """The beginning of both texts would be the same."""
    summary = summarize_changes(LETTER, LETTER.replace("20 EUR", "200 EUR"))
    assert summary == "“and refund 20 EUR to your” → “and refund 200 EUR to your”"


def test_a_list_of_texts_is_compared_as_prose():
    """An item cannot pass for two."""
    assert select_long_texts([LETTER], [LETTER, "Thanks"]) == (f"• {LETTER}", f"• {LETTER}\n\n• Thanks")
    old, new = select_long_texts([LETTER, "Thanks"], [f"{LETTER}\n\n• Thanks"])
    assert old != new


@pytest.mark.parametrize(
    ("old", "new"),
    [("-50", "50"), ("1.50", "\u22121.50"), ("+5", "-5"), ("-€50", "€50"), ("50-", "50"), (".5", "5")],
)
def test_a_sign_is_marked_with_its_number(old, new):
    """A line through a minus cannot be seen."""
    marked = mark_changes(f"Your balance is {old} as of today.", f"Your balance is {new} as of today.")
    assert [text for kind, text in marked.passages if kind != "context"] == [old, new]


@pytest.mark.parametrize("wrap", [str, lambda text: [text], lambda text: {"config": text}])
def test_a_short_text_of_several_lines_is_compared(wrap):
    """Side by side, its indentation would be lost."""
    texts = select_long_texts(wrap("db:\nport: 1"), wrap("db:\n  port: 1"))
    assert ("inserted", "␣␣") in mark_changes(*texts).passages
