"""What a ``@task.asking`` function records about its questions, and how a replay is compared with that.

The SDKs implement the same comparison. ``sdks/questions.yaml`` has the examples that test all of them.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, TypedDict

from airflow_handoff._schema import formats
from airflow_handoff.hitl.digest import hash_value

_EXACT_COPY_KEY = "conversation"
#: The resume argument in which 0.11 and 0.12 stored the questions of each finished ``once``.
PASSED_KEY = "passed"


class QuestionRecord(TypedDict, total=False):
    """One call of ``ask``."""

    #: The ``name`` argument, or else the subject.
    name: str
    options: list[str]
    fields: list[str]
    #: This and the digest of the subject and the body are missing in format version 1.
    subject: str
    digest: str
    #: The digest of the form's initial values, if it has fields.
    values_digest: str
    #: The digests of the names of the ``once`` calls around it, outermost first, if there are any.
    once_names: list[str]
    #: Present only if a replay has given the answer to a call that did not match exactly.
    is_change_reported: bool
    #: The earlier calls that had the same name, subject and body in the run that asked this question.
    twins: list[int]
    #: Whether one of them also had the same options and form values.
    is_repeated: bool
    #: ``None`` after a timeout, which ``reason`` then explains. Both are missing while the request is open.
    answer: dict[str, Any] | None
    reason: str | None


class Progress(TypedDict):
    """What a function needs to continue in another process."""

    answered: list[QuestionRecord]
    asked: QuestionRecord
    #: The answers and timeouts of earlier attempts that no question has used yet.
    known: list[dict[str, Any]]
    #: The results of ``once``, by name.
    done: dict[str, Any]


def serialize_progress(progress: Progress) -> dict[str, Any]:
    """Return the resume kwargs.

    The answers and the results of ``once`` are stored as text, because databases reorder the keys of JSON
    objects and rewrite numbers. A question that shows such a value would otherwise change.
    """
    answers = [record["answer"] for record in progress["answered"]]
    exact_copy = {"version": formats.CONVERSATION.version, "answers": answers, "done": progress["done"]}
    return {
        "answered": progress["answered"],
        "asked": progress["asked"],
        "known": progress["known"],
        _EXACT_COPY_KEY: json.dumps(exact_copy),
    }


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
    progress["answered"] = insert_passed_questions(progress["answered"], kwargs.get(PASSED_KEY))
    return progress


def insert_passed_questions(answered: Sequence[QuestionRecord], passed: str | None) -> list[QuestionRecord]:
    """Return all answered questions in order, given the two resume arguments that have them."""
    records = list(answered)
    if passed is None:
        return records
    content = json.loads(passed)
    formats.PASSED_QUESTIONS.check_version(content)
    for question in content["questions"]:
        records.insert(question["index"], question["record"])
    return records


def is_inside_once(record: QuestionRecord, once_names: Collection[str]) -> bool:
    """Return whether a question was asked inside a ``once`` whose name has one of these digests."""
    return any(name in once_names for name in record.get("once_names", ()))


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
    """Describe a change of the subject, the body or the ``once`` around it, as far as they are recorded."""
    if not _is_in_same_once(recorded, current):
        return f"{recorded['name']!r} was asked inside a once() with another name."
    if recorded.get("digest") in (None, current["digest"]):
        return None
    if recorded["subject"] != current["subject"]:
        return f"its subject changed from {recorded['subject']!r} to {current['subject']!r}."
    return f"the body of {current['subject']!r} is not the one that was shown."


def _is_in_same_once(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    return recorded.get("once_names") in (None, current.get("once_names"))


def has_same_values(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    """Return whether two forms start with the same values. A record without their digest matches any."""
    return recorded.get("values_digest") in (None, current.get("values_digest"))


def has_differed_before(recorded: QuestionRecord) -> bool:
    """Return whether an earlier replay has given the answer to a call that did not match exactly."""
    return "is_change_reported" in recorded


def hash_name(name: str) -> str:
    """Identify a call in the audit log, which must not have its subject unless snapshots are on."""
    return hash_value(name)[:32]


def shows_same_text(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    """Return whether two questions have the same name, subject and body, inside the same ``once``."""
    if not _is_in_same_once(recorded, current):
        return False
    return (recorded["name"], recorded.get("digest")) == (current["name"], current.get("digest"))


def find_moved_question(
    records: Sequence[QuestionRecord], position: int, current: QuestionRecord, *, allows_changes: bool
) -> int | None:
    """Return the number of the answered question that a changed one has become, starting at 1.

    :param allows_changes: Whether ``strict`` is false. A loop that repeats one question with live data then
        shows the latest text at every position, and nothing has moved.
    """
    for other_position, record in enumerate(records, start=1):
        earlier_position, later_position = sorted((position, other_position))
        are_twins = earlier_position in records[later_position - 1].get("twins", ())
        if shows_same_text(record, current) and not (allows_changes and are_twins):
            return other_position
    return None
