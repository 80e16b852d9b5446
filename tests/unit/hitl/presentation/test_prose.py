"""Ordinary prose has no code points, and hidden characters stay visible."""

from __future__ import annotations

import html
import re

import pytest

from airflow_handoff.hitl.fields import CANONICAL, resolve_schema_type
from airflow_handoff.hitl.fields.rendering import Layout, fits_control, render_value
from airflow_handoff.hitl.presentation.markdown import render_html
from airflow_handoff.hitl.presentation.prose import Prose, describe_whitespace
from airflow_handoff.hitl.presentation.text import reveal_invisible

ORDINARY = [
    ("Thanks ❤️ ⚠️ 👩‍💻 👩🏽‍💻 👨‍👩‍👧‍👦 🏳️‍🌈 1️⃣", ""),
    ("\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", ""),
    ("\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645", ""),
    ("\u0915\u094d\u200d\u0937", ""),
    ("Bonjour\u00a0!", "Contains no-break spaces."),
    ("Il reste 1\u202f200\u00a0€", "Contains no-break spaces."),
    ("Hello, \r\n\r\nthanks.\r\n", "Contains CRLF line endings."),
    ("Hello,  \nthanks.\t\n\n", ""),
]


@pytest.mark.parametrize(("text", "note"), ORDINARY)
def test_ordinary_characters_are_shown_as_they_are(text, note):
    """An input shows such a text completely."""
    assert Prose(text).reveal_hidden() == text.replace("\r", "")
    assert describe_whitespace([text]) == note
    assert fits_control(text)
    for value in (text, {"post": text}, [{"post": text}], {"posts": [text]}):
        for layout in (Layout.PAGE, Layout.MESSAGE):
            shown = render_value(value, CANONICAL, layout=layout)
            assert not re.search("U[+]|[␣⇥↵]", shown)
            assert note in shown


@pytest.mark.parametrize("text", [text for text, _ in ORDINARY])
def test_keys_choices_and_digests_keep_the_strict_rule(text):
    """They identify something."""
    choice = {"enum": [text]}
    exact = render_value(text, CANONICAL)
    assert reveal_invisible(text, block=True) in exact
    assert render_value(text, CANONICAL, choice, layout=Layout.PAGE) == exact
    assert render_value({text: 1}, CANONICAL, layout=Layout.PAGE) == render_value({text: 1}, CANONICAL)
    assert not fits_control(text, resolve_schema_type(choice))
    assert not fits_control({text: 1})


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("Pay \u202e005", "Pay [U+202E]005"),
        ("Pay 5\ufe0f0", "Pay 5[U+FE0F]0"),
        ("❤\ufe0f\ufe0f\U000e0101", "❤\ufe0f[U+FE0F][U+E0101]"),
        ("\U0001f3f4\U000e0068\U000e007f", "\U0001f3f4[U+E0068][U+E007F]"),
        ("pay\u200dpal", "pay[U+200D]pal"),
        ("\u0645\u200c\u200c\u062e", "\u0645[U+200C][U+200C]\u062e"),
        ("ACME\u00a0GmbH", "ACME[U+00A0]GmbH"),
        ("It is\u00a0\u00a0late", "It is[U+00A0][U+00A0]late"),
        ("See https://a.example/❤️", "See https://a.example/❤[U+FE0F]"),
        ("one\r\ntwo\nthree", "one[U+000D]\ntwo\nthree"),
        ("rm -r \\ \n  tmp", "rm -r \\␣\n  tmp"),
        ("rm -r \\ \r\n  tmp", "rm -r \\␣[U+000D]\n  tmp"),
        ("one line \n", "one line␣↵"),
        ("[U+FE0F]", "[U+005B]U+FE0F]"),
    ],
)
def test_hidden_characters_stay_visible(text, shown):
    """An input is not enough for such a text."""
    assert Prose(text).reveal_hidden() == shown
    assert not fits_control(text)


@pytest.mark.parametrize(
    ("address", "is_link"),
    [
        ("https://mlflow.example/#/experiments/7?a=1&copy=2&amp;b=[3]|_x_(y)", True),
        ("http://localhost:5000/wiki/Köln%20Süd", True),
        ('https://a.example/"onclick="x', True),
        ("https://a.example/?token=***", False),
        ("https://bank.example@evil.example/", False),
        ("https://b\u0430nk.example/", False),
        ("https://a.example/\u200b", False),
        ("See https://a.example/", False),
        ("javascript:alert(1)", False),
    ],
)
def test_a_value_that_is_an_address_links_to_exactly_that(address, is_link):
    """No referrer is sent."""
    for value in (address, {"run": address}, [{"run": address}], {"runs": [address]}):
        page = render_html(render_value(value, CANONICAL, layout=Layout.PAGE), on_page=True)
        links = re.findall(r'<a rel="noopener noreferrer[^>]* href="([^"]*)">([^<]*)</a>', page)
        assert [tuple(map(html.unescape, link)) for link in links] == [(address, address)] * is_link
        assert page.count("<a ") == is_link
