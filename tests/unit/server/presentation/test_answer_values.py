"""The line of an earlier answer has the changed values, and counts the rest."""

from __future__ import annotations

from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.question import FormField
from airflow_handoff.server.presentation.answer_values import describe_values, summarize_answer

DEFAULTS = {"host": "h" * 70, "reason": "word " * 40, "ticket": None, "amount": 100}
FORM = {name: FormField(name, has_default=True, value=value) for name, value in DEFAULTS.items()}


def summarize(**entered):
    """Summarize an answer to the form."""
    return summarize_answer("", describe_values(FORM, entered, (), ENGLISH))


def test_changed_values_come_first():
    """A replaced default precedes a filled blank."""
    answer = summarize(ticket="OPS-1", amount=99_000)
    assert answer.line == f"Amount: 99000; Ticket: OPS-1; Host: {'h' * 70}"
    assert (answer.omitted_count, answer.shortened_count) == (1, 0)
    assert answer.parts[-1].count("word") == 40


def test_long_changes_do_not_displace_others():
    """Removing a value is a change too."""
    answer = summarize(host="", reason="other " * 50, ticket="T" * 80, amount=99_000)
    assert "Host: (empty)" in answer.line
    assert "Amount: 99000" in answer.line
    assert (answer.omitted_count, answer.shortened_count) == (0, 1)


def test_a_list_is_written_as_its_items():
    """Checkboxes have labels, not JSON."""
    schema = {"type": "array", "items": {"enum": ["x", "y"]}}
    form = {"tags": FormField("tags", schema, has_default=True, value=[])}
    assert describe_values(form, {"tags": ["x", "y"]}, (), ENGLISH)[0].text == "Tags: x, y"
