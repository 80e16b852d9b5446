"""Answers files, profiles and manifests mean what their authors typed."""

from __future__ import annotations

import json
from datetime import date, timedelta

import pytest

from airflow_handoff.bundles.schema import read_user_manifest
from airflow_handoff.capabilities.document import read_manifest
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.testing.answers import AnswersUnreadable, read_answers


@pytest.fixture
def read(tmp_path):
    """Read an answers file with the given text."""

    def read(text, encoding="utf-8"):
        path = tmp_path / "answers.yaml"
        path.write_bytes(text.encode(encoding))
        return read_answers(path)

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_answers_are_the_same_in_each_encoding(read, encoding, newline):
    """A no-break space inside a value is kept, with or without quotes."""
    text = '- task: ask\n  choose: "Oui\xa0!"\n  comment: Merci\xa0!\n  form: {on_day: 2027-03-04}\n'
    (answer,) = read(text.replace("\n", newline), encoding)
    assert (answer.options, answer.comment) == (("Oui\xa0!",), "Merci\xa0!")
    assert answer.form == {"on_day": date(2027, 3, 4)}


@pytest.mark.parametrize(
    ("text", "minutes"), [("2:30", 150), ("02:30", 150), ("12:30", 750), ("2:30:00", 150), ("120", 2)]
)
def test_a_delay_with_a_colon_begins_with_hours(read, text, minutes):
    """YAML 1.1 would make 2:30 a number of seconds."""
    (answer,) = read(f"- {{task: ask, choose: OK, after: {text}}}")
    assert answer.after == timedelta(minutes=minutes)


def test_a_time_and_a_padded_number_stay_text(read):
    """YAML 1.1 would make them 570 and 668."""
    (answer,) = read("- {task: ask, choose: OK, form: {at: 9:30, zip: 01234, count: 0, rate: 0.5}}")
    assert answer.form == {"at": "9:30", "zip": "01234", "count": 0, "rate": 0.5}


def test_a_forgotten_dash_is_an_error(read):
    """The second answer would replace the first."""
    with pytest.raises(AnswersUnreadable, match="line 3: the key 'task' is repeated"):
        read("- task: first\n  choose: OK\n  task: second\n  choose: OK\n")


def test_a_merged_key_can_be_overridden(read):
    """That is no repetition."""
    answers = read("- &vote {task: ask, choose: OK, by: ada}\n- {<<: *vote, by: bob}")
    assert [answer.by for answer in answers] == ["ada", "bob"]


@pytest.mark.parametrize(
    "line", ["\xa0\xa0by: ada", "  by:\xa0ada", "  by: \xa0ada", "  by: ada\xa0", "  by: ada\xa0# the owner"]
)
def test_a_no_break_space_in_the_syntax_is_named(read, line):
    """It comes with text that is copied from a web page."""
    with pytest.raises(AnswersUnreadable, match="no-break space"):
        read(f"- task: ask\n  choose: OK\n{line}\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize("gap", ["", "\n"])
def test_a_no_break_space_after_the_first_key_is_reported_for_its_own_line(read, encoding, gap):
    """The parser fails only at the next key."""
    with pytest.raises(AnswersUnreadable, match="line 2: it has a no-break space"):
        read(f"# Answers\n- task:\xa0ask\n{gap}  choose: OK\n", encoding)


@pytest.mark.parametrize("read_file", [read_manifest, read_user_manifest])
def test_a_manifest_that_is_indented_with_no_break_spaces_is_refused(tmp_path, read_file):
    """Its keys would otherwise move to the top level."""
    path = tmp_path / "manifest.yaml"
    path.write_text("sdk:\n\xa0\xa0language: go\n", encoding="utf-8")
    with pytest.raises(HandoffError, match="no-break space"):
        read_file(path)


def test_another_encoding_is_named(read):
    """It is not guessed."""
    with pytest.raises(AnswersUnreadable, match=r"line 2: .* save it as UTF-8"):
        read("- task: ask\n  choose: Grüße\n", "cp1252")


def test_a_json_file_is_read_as_json(tmp_path):
    """YAML 1.1 would make the number text, and refuse the escaped emoji."""
    path = tmp_path / "answers.json"
    form = {"rate": 1e-05, "note": "\N{THUMBS UP SIGN}"}
    path.write_text(json.dumps([{"task": "ask", "choose": "OK", "form": form}]))
    assert read_answers(path)[0].form == form
    path.write_text('[{"task": "first", "task": "second", "choose": "OK"}]')
    with pytest.raises(AnswersUnreadable, match="'task' is repeated"):
        read_answers(path)
