"""Reading email addresses."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.notifications._email_addresses import parse_addresses


@pytest.mark.parametrize(
    ("text", "inboxes"),
    [
        ("books@example.org; tax@example.org", "books@example.org tax@example.org"),
        (" a@example.org,\n b@example.org;\n", "a@example.org b@example.org"),
        ('"Doe; J." <j@example.org>; K. Müller <k@example.org>', "j@example.org k@example.org"),
        ("team: a@example.org, b@example.org;", "a@example.org b@example.org"),
        ("root@localhost, a@corp.local", "root@localhost a@corp.local"),
        ("o'neil+pay@example.org, jörg@example.org", "o'neil+pay@example.org jörg@example.org"),
    ],
)
def test_lists_names_and_local_domains_are_read(text, inboxes):
    """Airflow's SMTP hook also splits at semicolons."""
    assert [address.addr_spec for address in parse_addresses(text)] == inboxes.split()


@pytest.mark.parametrize(
    "text",
    [
        *(
            "",
            "None",
            "a@",
            "@example.org",
            "nobody:;",
            "a b@example.org",
            "a@example,org",
            "a@b@example.org",
        ),
        "a@example.org b@example.org",
        "a@example.org\nBcc: b@example.org",
        "Doe, John <j@example.org>",
        "['a@example.org', 'b@example.org']",
        "=?utf-8?q?a?=@example.org",
        "ada@email.notfound",
    ],
)
def test_no_address_is_guessed(text):
    """Python's parser would return a part of most of these."""
    assert parse_addresses(text) == ()


@given(st.text('a@.,;:<>()[]"\\ =?ä', max_size=12))
def test_any_text_has_whole_addresses_or_none(text):
    """Python's parser raises various errors."""
    assert all(address.username and address.domain for address in parse_addresses(text))
