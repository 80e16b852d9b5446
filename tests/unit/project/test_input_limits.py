"""Every JSON or YAML input gives a value or a one-line error, however far it would expand."""

from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from airflow_handoff._utils import textfile
from airflow_handoff.bundles.metadata import InvalidBundle, parse_manifest
from airflow_handoff.capabilities.config import read_config
from airflow_handoff.capabilities.document import read_document
from airflow_handoff.exceptions import CapabilitiesError
from airflow_handoff.testing.answers import AnswersUnreadable, read_answers

pytestmark = pytest.mark.slow

ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [{f'*a{n - 1},' * 9}]\n" for n in range(1, 12))
CHAIN = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}]\n" for n in range(1, 200))
READERS = {
    "answers": (textfile.read_yaml, OSError),
    "capabilities": (read_document, CapabilitiesError),
    "bundle": (lambda path: parse_manifest(path.read_bytes()), InvalidBundle),
}
PIECES = st.sampled_from(
    [*"[]{}:,-?\"'\\\n 1a", "&a ", "*a ", "<<: ", "!!bool ", "!!timestamp ", "!!int ", "\0"]
)
VALUES = st.recursive(
    st.none() | st.integers() | st.text('[]{}"\\a'),
    lambda inner: st.lists(inner) | st.dictionaries(st.text("[\\"), inner),
)


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (ALIASES, "aliases"),
        ("&a [*a]", "aliases"),
        (CHAIN, "nesting"),
        ("[" * 20_000 + "]" * 20_000, "nesting"),
        ("- a\n" * 250_001, "keys and values"),
    ],
    ids=["aliases", "cycle", "chain of aliases", "nesting", "many values"],
)
def test_limit_is_named(tmp_path, reader, text, reason):
    """Nothing is built from such a document."""
    read, error = READERS[reader]
    (tmp_path / "input.yaml").write_text(text)
    with pytest.raises(error, match=reason):
        read(tmp_path / "input.yaml")


@pytest.mark.parametrize("reader", READERS)
@settings(max_examples=300, derandomize=True, deadline=None, database=None)
@given(pieces=st.lists(PIECES, max_size=12))
def test_any_text_gives_a_value_or_a_one_line_error(tmp_path_factory, reader, pieces):
    """Any other exception fails the test."""
    read, error = READERS[reader]
    path = tmp_path_factory.getbasetemp() / "generated.yaml"
    path.write_text("".join(pieces))
    message = ""
    try:
        read(path)
    except error as refused:
        message = str(refused)
    assert "\n" not in message


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("- 3", "expected a mapping"),
        ("- {task: a, choose: yes}", "Quote"),
        ("- {task: a, choose: [1]}", "Quote"),
    ],
)
def test_mistake_in_an_answer_file_names_the_fix(tmp_path, text, hint):
    """Pydantic's own message would name a private class, or each member of a union."""
    (tmp_path / "answers.yaml").write_text(text)
    with pytest.raises(AnswersUnreadable, match=hint):
        read_answers(tmp_path / "answers.yaml")


@settings(max_examples=100, derandomize=True, deadline=None, database=None)
@given(VALUES)
def test_json_is_read_like_the_standard_library(value):
    """Brackets and quotes in strings do not count as nesting."""
    text = json.dumps([value, "[" * 200])
    assert textfile.load_json(text) == textfile.load_json(text.encode("utf-16")) == json.loads(text)


def test_oversized_configuration_is_refused_before_it_is_parsed(tmp_path):
    """Parsing TOML takes about a second per megabyte."""
    (tmp_path / "handoff.toml").write_text("targets = [" + '"a.md",' * 200_000 + "]")
    with pytest.raises(CapabilitiesError, match="more than 1,048,576 characters"):
        read_config(tmp_path / "handoff.toml")
