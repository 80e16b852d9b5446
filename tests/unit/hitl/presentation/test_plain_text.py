"""Plain text that is made without parsing Markdown."""

from __future__ import annotations

import random
import re

import pytest

from airflow_handoff.hitl.presentation import markdown


def test_text_without_markup_reads_the_same_as_if_it_were_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such text skips the parser."""
    choose = random.Random(0)
    words = ["Pay", "12", "1.5", "ä", " ", "\n", "\n", "\n\n", "\n- ", "\n\n- ", "- ", "a & b", "_"] * 6
    marks = [*"\\*_`~[]<>&#|!.):=-+\t\r\xa0\u2028", "&amp;", "1. ", "  ", "---", "http://a.example"]
    texts = ["".join(choose.choices(words + marks, k=choose.randrange(1, 12))) for _ in range(8_000)]
    plain = [text for text in texts if markdown._WITHOUT_MARKUP.fullmatch(text.strip("\n"))]
    quick = [markdown.render_text(text) for text in plain]
    monkeypatch.setattr(markdown, "_WITHOUT_MARKUP", re.compile("(?!)"))
    assert len(plain) > 500
    assert quick == [markdown.render_text(text) for text in plain]
