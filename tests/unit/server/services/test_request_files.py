"""The names of downloads."""

from __future__ import annotations

from urllib.parse import unquote

import pytest

from airflow_handoff.hitl.uploads import clean_name
from airflow_handoff.server.services.request_files import format_disposition


def read_name(name):
    """Return the name under which a browser saves a file."""
    return unquote(format_disposition("attachment", name).rpartition("UTF-8''")[2])


@pytest.mark.parametrize(
    "name", ["نامه\u200cی.pdf", "👩\u200d💻.png", "At 9.41\u202fAM.png", "請求\u3000書.pdf"]
)
def test_joiners_and_spaces_are_kept(name):
    """They are part of the spelling."""
    assert read_name(clean_name(name)) == name


def test_what_could_disguise_a_name_is_replaced():
    """A change of direction can hide the extension."""
    assert read_name("a\u202efdp\r\n\u2028/.exe") == "a_fdp____.exe"
