"""Immutable, JSON-serializable models for questions, answers and votes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Literal

from pydantic import (
    AliasChoices,
    BaseModel,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    model_serializer,
)

from airflow_handoff.hitl import FINAL_KEY as FINAL_KEY
from airflow_handoff.hitl.digest import hash_question, matches_question
from airflow_handoff.hitl.question_parts import COMMENT as COMMENT
from airflow_handoff.hitl.question_parts import FORBIDDEN_FIELDS
from airflow_handoff.hitl.question_parts import MAX_COMMENT_CHARS as MAX_COMMENT_CHARS
from airflow_handoff.hitl.question_parts import RESUMES_KEY as RESUMES_KEY
from airflow_handoff.hitl.question_parts import SEEN_KEY as SEEN_KEY
from airflow_handoff.hitl.question_parts import SERIALIZATION_KEYS as SERIALIZATION_KEYS
from airflow_handoff.hitl.question_parts import FormField as FormField
from airflow_handoff.hitl.question_parts import find_form_problems as find_form_problems
from airflow_handoff.hitl.question_parts import find_json_problems as find_json_problems
from airflow_handoff.hitl.respondent import Respondent as Respondent

#: Keys of a result whose form fields get a prefix. In particular, a result never has the comment.
RESERVED_FIELDS = FORBIDDEN_FIELDS | {"map_index", COMMENT}
MAX_INPUT_BYTES = 64 * 1024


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


class Question(BaseModel):
    """The content of a request and the answers that it allows.

    :param body: Details in Markdown.
    :param multiple: Whether more than one option may be chosen.
    :param form: The form fields, by name.
    :param assigned_users: The assignees. If empty, any user authorized by Airflow may answer.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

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
#: The only option of a plain form. Its button is called "Send".
OK = "OK"


#: Task results use the standard provider's key for the respondent.
_RESPONDENT = AliasChoices("respondent", "responded_by_user")


class Answer(BaseModel):
    """A user's answer. ``Answer.model_validate`` also accepts the result of a HITL task.

    :param params_input: The form values.
    :param respondent: The user who answered, or ``None`` if defaults were applied on timeout.
    :param channel: How the answer was submitted, for example ``page`` or ``cli``.
    :param final: Whether it is a rejection that declines the remaining rounds of ``revise``.
    :param kept_totals: The totals that the user has confirmed, although their rows have another sum.
    :param timedout: Whether the request timed out. This and the following fields are set only in task
        results.
    :param outcome: For example ``approved``, ``rejected`` or ``timed_out``.
    :param code: The name of the error that failed the task, if any.
    :param digest: The SHA-256 digest of the question.
    :param votes: The votes in chronological order.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

    chosen_options: tuple[str, ...]
    params_input: dict[str, Any] = Field(default_factory=dict)
    respondent: Respondent | None = Field(None, validation_alias=_RESPONDENT)
    responded_at: datetime | None = None
    comment: str | None = None
    channel: str | None = Field(None, validation_alias=AliasChoices("channel", "door"))
    final: bool = False
    kept_totals: tuple[str, ...] = ()
    # Result-only fields are not stored with an answer.
    timedout: bool = Field(default=False, exclude=True)
    outcome: str | None = Field(default=None, exclude=True)
    code: str | None = Field(default=None, exclude=True)
    digest: str | None = Field(default=None, exclude=True)
    votes: tuple[Vote, ...] = Field(default=(), exclude=True)

    @model_serializer(mode="wrap")
    def _omit_unused_fields(self, serialize: SerializerFunctionWrapHandler):  # type: ignore[no-untyped-def]
        """Leave out the fields that few answers use. A return type would replace the JSON Schema."""
        fields = serialize(self)
        for name in self._list_unused_fields():
            fields.pop(name, None)
        return fields

    def _list_unused_fields(self) -> tuple[str, ...]:
        return tuple(name for name in ("final", "kept_totals") if not getattr(self, name))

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
    :param changed: The fields that the approver corrected, as ``{name: (old, new)}``. A rejection has
        the edits that ``revise`` gets.
    :param delegators: The assignees whose slot in a group this approval by another assignee may fill instead.
    :param stands_in_for: The one of them whose slot it has filled, once the request is approved.
    """

    level: int = 0
    on_behalf_of: Respondent | None = None
    changed: dict[str, tuple[Any, Any]] = Field(default_factory=dict)
    delegators: tuple[Respondent, ...] = ()
    stands_in_for: Respondent | None = None

    def _list_unused_fields(self) -> tuple[str, ...]:
        names = super()._list_unused_fields()
        return names if self.delegators else (*names, "delegators", "stands_in_for")

    @property
    def represented(self) -> Respondent | None:
        """The other user for whom the vote was cast, or whose slot it has filled."""
        return self.on_behalf_of or self.stands_in_for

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
