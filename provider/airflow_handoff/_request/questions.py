"""Build and validate the question of a running task."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from airflow_handoff._request.approvers.assignees import parse_users
from airflow_handoff._request.parsing.arguments import deduplicate_options, describe_list_error, flatten_list
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.question_parts import (
    MAX_BODY_CHARS,
    FormField,
    find_default_problems,
    find_form_problems,
    find_json_problems,
    find_option_problems,
)


def build_question(
    *,
    subject: object,
    body: object,
    options: Any,
    defaults: Sequence[str] | None,
    multiple: bool,
    form: Mapping[str, FormField],
    assigned_users: Any,
) -> Question:
    """Build the question from rendered arguments.

    :raises InvalidQuestion: If the arguments are invalid.
    """
    if isinstance(options, (str, Mapping)) or not isinstance(options, Iterable):
        raise InvalidQuestion(describe_list_error("options", options))
    option_names = deduplicate_options(flatten_list(options))
    problems = find_option_problems(option_names)
    if defaults is not None:
        problems += find_default_problems(defaults, option_names, multiple)
    if subject is None:
        problems.append('"subject" is required.')
    if problems:
        raise InvalidQuestion(" ".join(problems))
    new_question = Question(
        subject=str(subject),
        body=None if body is None else str(body),
        options=tuple(option_names),
        multiple=multiple,
        form=dict(form),
        assigned_users=parse_users(assigned_users) if assigned_users else (),
    )
    if problems := find_question_problems(new_question):
        raise InvalidQuestion(" ".join(problems))
    return new_question


def find_question_problems(question: Question) -> list[str]:
    """Return the reasons why a question cannot be stored or displayed."""
    values = question.model_dump(exclude={"form"})
    problems = [f'"{name}" {problem}.' for name in values for problem in find_json_problems(values[name])]
    if (length := len(question.body or "")) > MAX_BODY_CHARS:
        problems.append(
            f'"body" has {length:,} characters, but the page can display only {MAX_BODY_CHARS:,}. Shorten it '
            "and link to the rest, so that approvers see everything they approve."
        )
    return [*problems, *find_form_problems(question.form)]
