"""What a ``@task.asking`` function records about its questions, and how a replay is compared with that.

The SDKs implement the same comparison. ``sdks/questions.yaml`` has the examples that test all of them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, TypedDict

from airflow_handoff._schema import formats
from airflow_handoff.hitl.digest import hash_value

_EXACT_COPY_KEY = "conversation"


class QuestionRecord(TypedDict, total=False):
    """One call of ``ask``."""

    #: The ``name`` argument, or else the subject.
    name: str
    options: list[str]
    fields: list[str]
    #: This and the digest of the subject and the body are missing in format version 1.
    subject: str
    digest: str
    is_change_reported: bool
    #: ``None`` after a timeout, which ``reason`` then explains. Both are missing while the request is open.
    answer: dict[str, Any] | None
    reason: str | None


class Progress(TypedDict):
    """What a function needs to continue in another process."""

    answered: list[QuestionRecord]
    asked: QuestionRecord
    #: The answers of earlier attempts that no question has used yet.
    known: list[dict[str, Any]]
    #: The results of ``once``, by name.
    done: dict[str, Any]


def serialize_progress(progress: Progress) -> dict[str, Any]:
    """Return the resume kwargs, which keep the keys of format version 1.

    They repeat the answers and the results of ``once`` as text, because databases reorder the keys of JSON
    objects and rewrite numbers. A question that shows such a value would otherwise change.
    """
    answers = [record["answer"] for record in progress["answered"]]
    exact_copy = {"version": formats.CONVERSATION.version, "answers": answers, "done": progress["done"]}
    return {
        **progress,
        "done": _quote_large_numbers(progress["done"]),
        _EXACT_COPY_KEY: json.dumps(exact_copy),
    }


def _quote_large_numbers(value: Any) -> Any:
    """PostgreSQL returns 1e22 as an integer, which Airflow cannot send to the resuming task."""
    if isinstance(value, dict):
        return {key: _quote_large_numbers(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_quote_large_numbers(item) for item in value]
    is_too_large = isinstance(value, (int, float)) and not -(2**63) <= value < 2**64
    return str(value) if is_too_large else value


def parse_progress(kwargs: Mapping[str, Any]) -> Progress:
    """Read resume kwargs of any format version.

    :raises FormatTooNew: If a later release wrote them.
    """
    progress = Progress(
        answered=[record.copy() for record in kwargs.get("answered", ())],
        asked=kwargs.get("asked", {}),
        known=list(kwargs.get("known", ())),
        done=dict(kwargs.get("done", {})),
    )
    if _EXACT_COPY_KEY in kwargs:
        exact_copy = json.loads(kwargs[_EXACT_COPY_KEY])
        formats.CONVERSATION.check_version(exact_copy)
        progress["done"] = exact_copy["done"]
        for record, answer in zip(progress["answered"], exact_copy["answers"], strict=True):
            record["answer"] = answer
    return progress


def build_record(
    name: str | None, subject: str, body: object, options: Iterable[str], fields: Iterable[str]
) -> QuestionRecord:
    """Describe a question. As on the page, a body of another type counts as its text."""
    body_text = "" if body is None else str(body)
    return QuestionRecord(
        name=name or subject,
        options=list(options),
        fields=list(fields),
        subject=str(subject),
        digest=hash_value([str(subject), body_text]),
    )


def describe_identity_change(recorded: QuestionRecord, current: QuestionRecord) -> str | None:
    """Describe a change of the name, the options or the form's fields, which is never accepted."""
    for key in ("name", "options", "fields"):
        if recorded[key] != current[key]:
            return f"its {key} changed from {recorded[key]!r} to {current[key]!r}."
    return None


def describe_content_change(recorded: QuestionRecord, current: QuestionRecord) -> str | None:
    """Describe a change of the subject or the body. A record without a digest matches any content."""
    if recorded.get("digest") in (None, current["digest"]):
        return None
    if recorded["subject"] != current["subject"]:
        return f"its subject changed from {recorded['subject']!r} to {current['subject']!r}."
    return f"the body of {current['subject']!r} is not the one that was shown."


def find_position(records: Sequence[QuestionRecord], current: QuestionRecord) -> int | None:
    """Return the number of the first question with the same subject and body, starting at 1."""
    for position, record in enumerate(records, start=1):
        if record.get("digest") == current["digest"]:
            return position
    return None
