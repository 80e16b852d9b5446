"""Immutable, JSON-serializable models for questions, answers and votes."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Literal

import jsonschema
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, model_validator

from airflow_handoff.hitl.digest import hash_question, matches_question

#: Keys reserved by Airflow's serialization. A value that contains one cannot be deserialized.
SERIALIZATION_KEYS = frozenset(
    {"__classname__", "__version__", "__data__", "__id__", "__cache__", "__type", "__source", "__var"}
)
#: Extra keys sent with the form fields: the comment, the question that the page displayed, and a flag that
#: the API server resumes answered tasks immediately.
COMMENT = "comment"
SEEN_KEY = "handoff:seen"
RESUMES_KEY = "handoff:resumes"
#: Names that no form field can have, because the Airflow UI and Handoff's endpoints use them.
FORBIDDEN_FIELDS = frozenset({"_options", SEEN_KEY, RESUMES_KEY})
#: Keys of a result whose form fields get a prefix. In particular, a result never has the comment.
RESERVED_FIELDS = FORBIDDEN_FIELDS | {"map_index", COMMENT}
MAX_COMMENT_CHARS = 4_096
MAX_INPUT_BYTES = 64 * 1024
MAX_DEPTH = 32
#: The integer range of MessagePack. A larger number in an answer crashes Airflow's supervisor.
SMALLEST_INTEGER = -(2**63)
LARGEST_INTEGER = 2**64 - 1


def to_field_name(key: str) -> str:
    """Return the name of the form field that corrects *key* of a result."""
    return f"result.{key}" if key in RESERVED_FIELDS else key


def extract_comment(values: Mapping[str, Any]) -> str | None:
    """Return the comment among form values. A declared ``comment`` field may be blank or of another type."""
    comment = values.get(COMMENT)
    return comment if isinstance(comment, str) and comment.strip() else None


def drop_comment(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields or values that approvers must agree on. Each of them has their own comment."""
    return {name: value for name, value in values.items() if name != COMMENT}


class Respondent(BaseModel):
    """An assignee or respondent: the auth manager's user ID as a string, and a display name."""

    model_config = ConfigDict(defer_build=True, frozen=True, coerce_numbers_to_str=True)

    id: str
    name: str

    @model_validator(mode="before")
    @classmethod
    def _fill_id_and_name(cls, value: Any) -> Any:
        if type(value) is dict and "id" in value and "name" in value:  # The stored form.
            return value
        if isinstance(value, Mapping):
            user = value.get("id", value.get("name"))
            return {"id": user, "name": value.get("name", user)}
        if isinstance(value, Respondent):
            return value
        return {"id": value, "name": value}

    @classmethod
    def from_value(cls, value: object) -> Respondent:
        """Create a respondent from an ID, or from a mapping with an ID or a name."""
        return cls.model_validate(value)

    @property
    def known_by(self) -> frozenset[str]:
        """The identifiers that refer to this user: the ID, and the name unless it is numeric.

        Many auth managers use sequential IDs, so a numeric name could be another user's ID.
        """
        identifiers = {self.id}
        if not self.name.isdecimal():
            identifiers.add(self.name)
        # An auth manager may return an empty name, which must not match anyone.
        return frozenset(identifiers - {""})

    def is_same_as(self, other: Respondent) -> bool:
        """Return whether both are the same user. A shared name alone is not a match.

        An ID may match a name, because Dags and signed links identify users by username even if the auth
        manager's IDs are numeric.
        """
        return self.id in other.known_by or other.id in self.known_by

    def is_one_of(self, users: Iterable[Respondent]) -> bool:
        """Return whether this user is in *users*, by ID or name."""
        known_by = self.known_by
        return any(known_by & other.known_by for other in users)


@dataclass(frozen=True)
class FormField:
    """A form field.

    :param schema: The JSON Schema for the value. An empty schema allows any JSON value.
    :param has_default: Whether *value* is used if the field is omitted. If not, the field is required.
    """

    name: str
    schema: dict[str, Any] = field(default_factory=dict)
    description: str | None = None
    has_default: bool = False
    value: Any = None


class Question(BaseModel):
    """The content of a request and the answers that it allows.

    :param body: Details in Markdown.
    :param multiple: Whether more than one option may be chosen.
    :param form: The form fields, by name.
    :param assigned_users: The assignees. If empty, any user authorized by Airflow may answer.
    """

    model_config = ConfigDict(frozen=True)

    subject: str
    body: str | None = None
    options: tuple[str, ...]
    multiple: bool = False
    form: dict[str, FormField] = Field(default_factory=dict)
    assigned_users: tuple[Respondent, ...] = ()

    def filled_in(self, values: Mapping[str, Any]) -> Question:
        """Return a copy with *values* as the form's defaults."""
        fields_to_fill = {name: field for name, field in self.form.items() if name in values}
        filled = {
            name: replace(field, has_default=True, value=values[name])
            for name, field in fields_to_fill.items()
        }
        return self.model_copy(update={"form": {**self.form, **filled}})

    @property
    def digest(self) -> str:
        """The digest of the question's content; see :mod:`.digest`.

        Assignees are not included, because a change in group membership does not change the question.
        """
        return hash_question(self)

    def has_digest(self, digest: str) -> bool:
        """Return whether *digest* matches this question under any formula."""
        return matches_question(digest, self)


#: Outcomes that count as an approval.
APPROVED_OUTCOMES = ("approved", "approved_by_rule", "auto_approved")
APPROVE = "Approve"
REJECT = "Reject"


#: Task results use the standard provider's key for the respondent.
_RESPONDENT = AliasChoices("respondent", "responded_by_user")


class Answer(BaseModel):
    """A user's answer. ``Answer.model_validate`` also accepts the result of a HITL task.

    :param params_input: The form values.
    :param respondent: The user who answered, or ``None`` if defaults were applied on timeout.
    :param channel: How the answer was submitted, for example ``page`` or ``cli``.
    :param timedout: Whether the request timed out. This and the following fields are set only in task
        results.
    :param outcome: For example ``approved``, ``rejected`` or ``timed_out``.
    :param code: The name of the error that failed the task, if any.
    :param digest: The SHA-256 digest of the question.
    :param votes: The votes in chronological order.
    """

    model_config = ConfigDict(frozen=True)

    chosen_options: tuple[str, ...]
    params_input: dict[str, Any] = Field(default_factory=dict)
    respondent: Respondent | None = Field(None, validation_alias=_RESPONDENT)
    responded_at: datetime | None = None
    comment: str | None = None
    channel: str | None = Field(None, validation_alias=AliasChoices("channel", "door"))
    # Result-only fields are not stored with an answer.
    timedout: bool = Field(default=False, exclude=True)
    outcome: str | None = Field(default=None, exclude=True)
    code: str | None = Field(default=None, exclude=True)
    digest: str | None = Field(default=None, exclude=True)
    votes: tuple[Vote, ...] = Field(default=(), exclude=True)

    @property
    def door(self) -> str | None:
        """The older name of ``channel``."""
        return self.channel

    @property
    def approved(self) -> bool:
        """Whether the request was approved by users, by a rule, or automatically on timeout."""
        if self.outcome is None:
            return self.chosen_options == (APPROVE,)
        return self.outcome in APPROVED_OUTCOMES


class Vote(Answer):
    """An answer that counts toward a quorum.

    :param level: The escalation level when the vote was cast, starting at 0.
    :param on_behalf_of: The delegator, if the respondent voted as a delegate.
    :param changed: The fields that the approver corrected, as ``{name: (old, new)}``.
    """

    level: int = 0
    on_behalf_of: Respondent | None = None
    changed: dict[str, tuple[Any, Any]] = Field(default_factory=dict)

    @property
    def counts_for(self) -> Respondent:
        """The user on whose behalf the vote is counted."""
        return self.on_behalf_of or self.respondent or ANONYMOUS

    @property
    def plain(self) -> Answer:
        """The answer without the vote-specific fields."""
        return Answer(**self.model_dump(exclude={"level", "on_behalf_of", "changed"}))

    @property
    def verb(self) -> Literal["approved", "rejected"]:
        """The decision, as a past-tense verb."""
        return "approved" if APPROVE in self.chosen_options else "rejected"


#: Placeholder for a missing respondent.
ANONYMOUS = Respondent.model_construct(id="", name="nobody")
# Resolve the forward reference to Vote here, because subclasses in other modules cannot.
Answer.model_rebuild()


def find_option_problems(options: Sequence[Any]) -> list[str]:
    """Validate *options* and return the error messages."""
    if not options:
        return ['"options" cannot be empty. Provide at least one option.']
    if invalid_options := [option for option in options if not isinstance(option, str) or not option]:
        return [f'"options" must contain only non-empty strings, got {invalid_options!r}.']
    if problems := find_json_problems(options):
        return [f'"options" {problems[0]}.']
    if duplicates := sorted({option for option in options if options.count(option) > 1}):
        return [f'"options" contains duplicates: {duplicates!r}.']
    return []


def find_default_problems(defaults: Sequence[Any], options: Sequence[str], multiple: bool) -> list[str]:
    """Validate *defaults* against the options and return the error messages."""
    problems = []
    if unknown := [default for default in defaults if default not in options]:
        expected = f"a subset of options {list(options)!r}"
        problems.append(f"defaults {list(defaults)!r} should be {expected}, not {unknown!r}.")
    if not multiple and len(defaults) > 1:
        problems.append('More than one defaults given when "multiple" is set to False.')
    return problems


def find_form_problems(form: Mapping[str, FormField]) -> list[str]:
    """Return error messages for reserved field names, invalid schemas and non-JSON defaults."""
    problems = []
    for name, form_field in form.items():
        if name in FORBIDDEN_FIELDS or name in SERIALIZATION_KEYS:
            problems.append(
                f'"{name}" is not allowed in params because the name is reserved. Rename the field.'
            )
        try:
            jsonschema.Draft202012Validator.check_schema(form_field.schema)
        except jsonschema.SchemaError as error:
            problems.append(f"the schema of field {name!r} is not a valid JSON Schema: {error.message}.")
        problems += [
            f"the schema of field {name!r} {problem}." for problem in find_json_problems(form_field.schema)
        ]
        problems += [
            f"the default of field {name!r} {problem}." for problem in find_json_problems(form_field.value)
        ]
    return problems


def find_json_problems(value: object) -> list[str]:
    """Return the reasons why Airflow cannot store or serialize *value* as JSON."""
    return list(dict.fromkeys(_walk_json_problems(value, depth=0)))


def _walk_json_problems(value: object, depth: int) -> Iterator[str]:
    if depth > MAX_DEPTH:
        yield f"is nested deeper than {MAX_DEPTH} levels"
    elif isinstance(value, Mapping):
        for key, item in value.items():
            if key in SERIALIZATION_KEYS:
                yield f"uses the key {key!r}, which Airflow's serialization reserves"
            elif isinstance(key, str):
                yield from _walk_json_problems(key, depth)
            else:
                yield f"has the key {key!r}, which is not a string"
            yield from _walk_json_problems(item, depth + 1)
    elif isinstance(value, (list, tuple)):
        for item in value:
            yield from _walk_json_problems(item, depth + 1)
    else:
        yield from _find_scalar_problems(value)


def _find_scalar_problems(value: object) -> Iterator[str]:
    if isinstance(value, str):
        if "\0" in value:
            yield "contains a NUL character, which cannot be stored in the database"
        if re.search("[\ud800-\udfff]", value):
            yield "contains an unpaired surrogate, which is not valid Unicode"
    elif isinstance(value, int):
        if not SMALLEST_INTEGER <= value <= LARGEST_INTEGER:
            yield "contains an integer of more than 64 bits, which Airflow cannot pass to a task"
    elif isinstance(value, float):
        if not math.isfinite(value):
            yield f"contains the number {value}, which is not valid JSON"
    elif value is not None:
        yield f"contains a {type(value).__name__}, which is not JSON serializable"
