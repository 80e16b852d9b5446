"""What a ``@task.asking`` function records about its questions, and how a replay is compared with that.

The SDKs implement the same comparison. ``sdks/questions.yaml`` has the examples that test all of them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, TypedDict

from airflow_handoff._schema import formats
from airflow_handoff.hitl.digest import hash_value
from airflow_handoff.hitl.question import APPROVE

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
    #: The digest of those that the call passes itself. Only a call without a name has it, since 0.13.
    passed_digest: str
    #: The digest of the descriptions and schemas of its fields, if it has any, since 0.13.
    form_digest: str
    #: The IDs of the users, and the roles and groups, that the call assigns, since 0.13.
    assignees: list[str]
    #: The digests of the names of the ``once`` calls around it, outermost first, if there are any.
    once_names: list[str]
    #: Present only if a replay has given the answer to a call that did not match exactly.
    is_change_reported: bool
    #: Whether it replaces a question that changed after its answer.
    is_asked_again: bool
    #: Whether the function has stopped asking it, which only a question with one option allows.
    is_dropped: bool
    #: The earlier calls that had the same name and content in the run that asked this question.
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
    #: The paths of the decimals, dates, times and durations in each of them that has any.
    done_types: dict[str, Any]


def serialize_progress(progress: Progress) -> dict[str, Any]:
    """Return the resume kwargs.

    The answers and the results of ``once`` are stored as text, because databases reorder the keys of JSON
    objects and rewrite numbers. A question that shows such a value would otherwise change.
    """
    answers = [record["answer"] for record in progress["answered"]]
    exact_copy = {
        "version": formats.CONVERSATION.version,
        "answers": answers,
        "done": progress["done"],
        "done_types": progress["done_types"],
    }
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
        done_types={},
    )
    if _EXACT_COPY_KEY in kwargs:
        exact_copy = json.loads(kwargs[_EXACT_COPY_KEY])
        formats.CONVERSATION.check_version(exact_copy)
        progress["done"] = exact_copy["done"]
        progress["done_types"] = exact_copy.get("done_types", {})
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
    """Describe a change of the name, the options or the form's fields, to which no answer ever applies."""
    has_no_names = all(record["name"] == record.get("subject") for record in (recorded, current))
    for key in ("name", "options", "fields"):
        if recorded[key] != current[key]:
            part = "subject" if key == "name" and has_no_names else key
            return f"its {part} changed from {recorded[key]!r} to {current[key]!r}."
    return None


def describe_content_change(recorded: QuestionRecord, current: QuestionRecord) -> str | None:
    """Describe a change of the text, the form or the ``once`` around it, as far as recorded."""
    if not _is_in_same_once(recorded, current):
        return f"{recorded['name']!r} was asked inside a once() with another name."
    if recorded.get("digest") in (None, current["digest"]):
        if not _agrees(recorded, current, "form_digest"):
            return f"the form of {current['subject']!r} has other descriptions, choices or limits."
        if _agrees(recorded, current, "passed_digest"):
            return None
        return f"the form of {current['subject']!r} has other initial values than those that were shown."
    if recorded["subject"] != current["subject"]:
        return f"its subject changed from {recorded['subject']!r} to {current['subject']!r}."
    return f"the body of {current['subject']!r} is not the one that was shown."


def _agrees(recorded: QuestionRecord, current: QuestionRecord, *keys: str) -> bool:
    """Return whether two records are equal in those of *keys* that both have."""
    return all(recorded.get(key) == current.get(key) for key in keys if key in recorded and key in current)


def _describe_lost_assignment(recorded: QuestionRecord, current: QuestionRecord) -> str | None:
    """Describe a change of the assignees after which the user who has answered may not be one."""
    if "assignees" not in recorded or not is_answered_by_user(recorded):
        return None
    before, now = set(recorded["assignees"]), set(current["assignees"])
    user = (recorded["answer"] or {})["respondent"]
    # A delegate or a member of a role is not listed.
    if before == now or (before and before <= now) or now & {user["id"], user["name"]}:
        return None
    return f"{current['subject']!r} is now assigned to other users than {user['name']}."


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


def shows_same_content(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    """Return whether two questions have the same name, text and passed values, inside the same ``once``."""
    if not _is_in_same_once(recorded, current) or not _agrees(
        recorded, current, "passed_digest", "form_digest"
    ):
        return False
    return (recorded["name"], recorded.get("digest")) == (current["name"], current.get("digest"))


def has_one_option(record: QuestionRecord) -> bool:
    """Return whether an answer can only acknowledge the question, and so decides nothing."""
    return len(set(record["options"])) == 1


def is_answered_by_user(record: QuestionRecord) -> bool:
    """Return whether a user has ended the question, as opposed to a timeout."""
    return bool(record["answer"] and record["answer"].get("respondent"))


def find_refused_change(
    records: Sequence[QuestionRecord], position: int, current: QuestionRecord, *, is_strict: bool
) -> str | None:
    """Describe the change because of which the answer at a position must not apply to a call."""
    recorded = records[position - 1]
    content_change = describe_content_change(recorded, current)
    if content_change or _has_swapped_values(records, recorded, current):
        for other_position, other in enumerate(records, start=1):
            # A loop that repeats one question with live data shows the latest text at every position.
            is_repeated = not is_strict and _are_twins(records, position, other_position)
            if _is_equal(other, current) and not is_repeated:
                return (
                    f"it now equals question {other_position}, {current['subject']!r}, which would get the "
                    "wrong answer. If they differ only in a count or a time, give each its own name."
                )
    identity_change = describe_identity_change(recorded, current)
    if identity_change or not is_strict:
        return identity_change
    return content_change or _describe_lost_assignment(recorded, current)


def _has_swapped_values(
    records: Sequence[QuestionRecord], recorded: QuestionRecord, current: QuestionRecord
) -> bool:
    """Before 0.13, a record has only the digest of all initial values, and some of those may change."""
    if "passed_digest" in recorded or "passed_digest" not in current or has_same_values(recorded, current):
        return False
    return any(_is_equal(other, current) for other in records)


def _is_equal(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    lacks_passed_values = "passed_digest" in current and "passed_digest" not in recorded
    if lacks_passed_values and not has_same_values(recorded, current):
        return False
    return shows_same_content(recorded, current)


def _are_twins(records: Sequence[QuestionRecord], first_position: int, second_position: int) -> bool:
    earlier_position, later_position = sorted((first_position, second_position))
    return earlier_position in records[later_position - 1].get("twins", ())


def find_position(
    records: Sequence[QuestionRecord], unread: Iterable[int], current: QuestionRecord, *, is_strict: bool
) -> int | None:
    """Return the position of the question that a call repeats, or ``None`` if the call is new.

    The *unread* positions before it have one option, and are no longer asked.
    """
    same_name = []
    reworded = []
    blocking = []
    for position in unread:
        recorded = records[position - 1]
        if recorded["name"] == current["name"]:
            if find_refused_change(records, position, current, is_strict=is_strict) is None:
                return position
            same_name.append(position)
        elif position == len(records) and may_be_same_question(recorded, current):
            reworded.append(position)
        if not has_one_option(recorded):
            blocking.append(position)
            break
    return next(iter(same_name + reworded + blocking), None)


def may_be_same_question(recorded: QuestionRecord, current: QuestionRecord) -> bool:
    """Return whether a call can be a new version of a question, as opposed to another question."""
    if recorded["name"] == current["name"]:
        return True
    if is_named(recorded) or is_named(current):
        return False
    # Steps such as "Fix the file" and "Upload the rates" all have the same option. And if another question
    # replaced one that was not approved, its approval would overrule that answer.
    is_approved = list((recorded["answer"] or {}).get("chosen_options", ())) == [APPROVE]
    may_be_reworded = is_approved and not has_one_option(recorded)
    if not may_be_reworded and _drop_digits(recorded["name"]) != _drop_digits(current["name"]):
        return False
    return (recorded["options"], recorded["fields"]) == (current["options"], current["fields"])


def _drop_digits(name: object) -> str:
    return re.sub("[0-9]", "", str(name))


def is_named(record: QuestionRecord) -> bool:
    """Return whether the name of a question differs from its subject, which may then change."""
    return record["name"] != record.get("subject", record["name"])
