"""The details of each kind of audit log entry, and the only code that knows their stored form.

Every field has a default, because earlier releases wrote fewer of them. Only the fields that were set are
stored. Unknown fields are ignored, so adding one needs no new format version.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, ClassVar

from pydantic import AliasChoices, AwareDatetime, BaseModel, ConfigDict, Field, ValidationError
from pydantic_core import from_json

from airflow_handoff._schema.formats import AUDIT_ENTRY, OBJECT, RECOVERY, FormatTooNew
from airflow_handoff._schema.keys import Event

#: The fields that are dropped from an oversized entry, in this order. They are listed in ``omitted``.
_DROPPABLE_FIELDS = (
    "question",
    "params_input",
    "encrypted",
    "encrypted_types",
    "value",
    "votes",
    "changed",
    "note",
    "comment",
)
#: Finds the attempt of a damaged entry, as the history's queries do.
_ATTEMPT_ID_PATTERN = re.compile(r'"ti_id": "(.{36})')


@dataclass(frozen=True)
class Exported:
    """Marks a field that the export for auditors copies to a column of the same name."""

    heading: str
    width: int
    description: str


class _Model(BaseModel):
    model_config = ConfigDict(defer_build=True, populate_by_name=True, coerce_numbers_to_str=True)


# -- Parts of entries


class User(_Model):
    """A user, as a request refers to them."""

    id: str
    name: str


class Requester(_Model):
    """Who triggered the Dag run.

    :param name: What Airflow recorded, which may be a display name.
    """

    id: str | None = None
    name: str | None = None
    username: str | None = None
    run_type: str | None = None


class Voter(_Model):
    """An answer that counted. Before 0.3 it has no time.

    :param stands_in_for: The delegator whose slot this assignee's own approval has filled.
    """

    name: str
    options: list[str]
    at: AwareDatetime | None = None
    stands_in_for: str | None = None


class StoredFile(_Model):
    """The description of a file whose content is in other entries, in an XCom or in object storage.

    :param uploaded_to: The run of a file that a user has uploaded.
    """

    name: str
    size: int
    sha256: str
    uploaded_to: str | None = None


class StoredObject(_Model):
    """A file in object storage. Its Dag, its run and its hash determine its path."""

    version: int
    size: int


class StoredTable(_Model, extra="allow"):
    """The table of a result. It also has the other fields of ``hitl.state.ShownTable``."""

    field: str | None = None
    columns: str
    proposed: StoredFile
    before: StoredFile | None = None
    released: StoredFile
    patch: StoredFile | None = None
    rows: int
    released_rows: int = 0


class Snapshot(_Model, extra="allow"):
    """A copy of a question with its values, in which secrets are masked.

    :param values: The result and the form values, or the beginning of their JSON if that is too long.
    :param file: Has all *values* and *types* if they are too large for the entry.
    :param attached_values: The attachment with the *values* and *types* that were too large to be shown.
    :param types: The JSON Schema of each value.
    :param body_is_result: Whether the body only repeats the result. ``None`` if there is no result.
    :param cells: Values of the rows that only files have, for the history's search.
    """

    subject: str
    body: str | None = None
    values: dict[str, Any] | str | None = None
    attachments: list[StoredFile] = Field(default_factory=list)
    table: StoredTable | None = None
    file: StoredFile | None = None
    attached_values: StoredFile | None = None
    truncated: bool = False
    types: dict[str, Any] | None = None
    body_is_result: bool | None = None
    cells: str | None = None

    @property
    def has_result(self) -> bool:
        """Whether it is known to be about the result of ``@task.approval``."""
        return self.body_is_result is not None or self.table is not None


class ChangedValue(_Model):
    """A value that an answer changed. An added, removed or excluded row has one for each column."""

    action: str = Field(
        default="changed", description="changed, added, removed, excluded, restored or calculated."
    )
    field: str
    row: int | str | None = Field(default=None, description="The row's key, or else its number.")
    row_label: str | None = Field(default=None, description="What the timeline calls a row that has no key.")
    column: str | None = None
    before: Any = None
    after: Any = None
    reason: str | None = Field(default=None, description="Why the row was excluded.")
    format: Any = Field(
        default=None, description="The JSON Schema format of the values, such as decimal or date."
    )


class Recovery(_Model):
    """What a later attempt cannot work out again, because its question and its rules may differ.

    The fields are those of ``hitl.past_events.PastEvent``.
    """

    version: int
    question_number: int
    call_name: str | None = None
    once_names: list[str] | None = None
    is_repeated: bool = False
    is_correction: bool = False
    rejects: bool = False
    result_digest: str | None = None


# -- Entries


class Details(_Model):
    """What every entry may have.

    :param ti_id: The ID of the attempt. Some entries of version 1 lack it.
    :param omitted: The fields that did not fit into the column on MySQL. It also lists masked
        ``params_input``, because the masks are not the answer.
    """

    event: ClassVar[str] = ""

    ti_id: str | None = None
    omitted: list[str] = Field(default_factory=list)

    @property
    def is_truncated(self) -> bool:
        """Whether a field is missing, and not only masked."""
        return not self.model_fields_set.issuperset(self.omitted)


class Unreadable(Details):
    """A placeholder for an entry that is damaged, or that a later release wrote."""

    problem: str
    is_too_new: bool = False


class AboutRequest(Details):
    """An entry that describes its request, so that it stays readable after the run is deleted.

    :param attempts: After a retry, the IDs of all attempts since the last clear.
    """

    approval_key: str | None = None
    requester: Requester | None = None
    iteration: int | None = None
    attempts: list[str] = Field(default_factory=list)
    dag_version: Annotated[int | None, Exported("Dag version", 14, "The version of the Dag that asked.")] = (
        None
    )
    bundle_version: Annotated[
        str | None, Exported("Bundle version", 20, "The version of a versioned bundle, such as a Git commit.")
    ] = None
    question: Snapshot | None = None


class Requested(AboutRequest):
    """A task has opened a request."""

    event = Event.REQUESTED


class Decision(AboutRequest):
    """An answer, or the end of a request."""

    # 0.1 wrote "door".
    channel: str | None = Field(default=None, validation_alias=AliasChoices("channel", "door"))
    digest: str | None = None
    chosen_options: list[str] | None = None
    recovery: Recovery | None = None


class Receipt(Details):
    """What is recorded of a callback, from which its response can be repeated. It has no payload.

    :param held: Whether it was queued, because its task was not waiting yet.
    """

    respondent: User | None = None
    idempotency: str | None = None
    body_sha256: str | None = None
    content_sha256: str | None = None
    status: str | None = None
    received_at: AwareDatetime | None = None
    held: bool = False


class Answer(Decision, Receipt):
    """A user or a callback has answered. The entry has enough to recover a vote after a retry.

    :param params_input: The submitted values. Up to 0.8, their secrets were not masked.
    :param encrypted: The real values, if any was masked and Airflow has a Fernet key.
    :param final: For a rejection before the last round, whether it is final. Otherwise it requests changes.
    :param kept_totals: The outdated totals that the user has confirmed.
    :param delegators: The members of groups for whom this assignee's own approval may stand in.
    :param changed: For a vote, the old and new value of each corrected form field.
    :param changes: The corrections, cell by cell. If there are many, they are in *changes_file*.
    :param threads: The Slack message that shows the request at each address, which a retry must update.
    :param expects_outcome: Whether the task records how the request ends.
    :param responded_at: The time that the answer has in its vote. The entry itself is slightly later.
    """

    event = Event.ANSWER

    params_input: dict[str, Any] | None = None
    encrypted: str | None = None
    comment: str | None = None
    final: bool | None = None
    kept_totals: list[str] = Field(default_factory=list)
    level: int | None = None
    on_behalf_of: User | None = None
    delegators: list[User] = Field(default_factory=list)
    changed: dict[str, Any] | None = None
    changes: list[ChangedValue] = Field(default_factory=list)
    changes_file: StoredFile | None = None
    threads: dict[str, str] = Field(default_factory=dict)
    expects_outcome: bool = False
    arrived_at: Annotated[
        AwareDatetime | None,
        Exported("Sent (UTC)", 20, "When a delayed answer was sent. The deadline applies to this time."),
    ] = None
    responded_at: AwareDatetime | None = None

    @property
    def is_vote(self) -> bool:
        """Whether it is known to count toward a quorum. Releases before 0.3 did not record that."""
        return self.changed is not None

    @property
    def requests_changes(self) -> bool:
        """Whether it is a rejection that asks for a new draft."""
        return self.final is False

    @property
    def is_callback(self) -> bool:
        """Whether an external system sent it."""
        return self.body_sha256 is not None

    @property
    def awaits_outcome(self) -> bool:
        """Whether an outcome follows if the task reads this answer. Earlier releases imply it at best."""
        return self.expects_outcome or self.is_vote or bool(self.question and self.question.has_result)


class Closing(Decision):
    """The end of a request.

    :param voters: The answers that counted, or ``None`` if they are unknown.
    """

    voters: list[Voter] | None = None


class Outcome(Closing):
    """A task has reported how its request ended.

    :param code: The name of the error that fails the task.
    """

    event = Event.OUTCOME

    outcome: str | None = None
    code: str | None = None
    timedout: bool | None = None
    kind: str | None = None


class Withdrawn(Closing):
    """The requester has withdrawn a request."""

    event = Event.WITHDRAWN

    note: str | None = None


class Marked(Closing):
    """A user has marked a request's task as successful."""

    event = Event.MARKED


class MarkedSkipped(Details):
    """A user has marked a deciding task as skipped."""

    event = Event.MARKED_SKIPPED


class AskedAgain(Details):
    """A user has cleared a closed approval with "Ask again".

    :param cleared: The IDs of the other tasks that were cleared with it.
    :param rerun: Those of them that had run, and that the user has named.
    """

    event = Event.ASKED_AGAIN

    cleared: list[str] | None = None
    rerun: list[str] | None = None


class BranchMarked(Details):
    """A user has marked a branch that can skip an approval as successful or skipped."""

    event = Event.BRANCH_MARKED

    state: str | None = None


class Callback(Receipt):
    """A progress update or an early callback has arrived."""

    event = Event.CALLBACK

    channel: str | None = None
    iteration: int | None = None


class Reassigned(Details):
    """An assignee was replaced in one request."""

    event = Event.REASSIGNED

    detail: str | None = None
    note: str | None = None
    delegator: str | None = Field(default=None, validation_alias="from", serialization_alias="from")
    receiver: str | None = Field(default=None, validation_alias="to", serialization_alias="to")


class Delegation(Details, extra="allow"):
    """A delegation was created or ended. A new one has the fields of ``hitl.delegation.Delegated``.

    :param detail: In the entry of an affected request, the delegations that now apply to it.
    """

    event = Event.DELEGATION

    detail: str | None = None
    delegator: str | None = Field(default=None, validation_alias="from", serialization_alias="from")
    receiver: str | None = Field(default=None, validation_alias="to", serialization_alias="to")
    ended: AwareDatetime | None = None


class LinksRevoked(Details):
    """The signed links of a user were revoked."""

    event = Event.LINKS_REVOKED

    person: str
    ended: AwareDatetime


class AirflowAnswer(Details):
    """A call of Airflow's answer endpoint that Handoff has served. The values are not validated."""

    event = Event.AIRFLOW_ANSWER

    chosen_options: Any = None
    params_input: Any = None
    map_index: int | None = None
    refused: bool = False
    responded_at: AwareDatetime | None = None


class InvalidAnswer(Details):
    """An answer through the Airflow UI was not accepted."""

    event = Event.INVALID_ANSWER

    channel: str | None = None
    code: str | None = None
    reason: Any = None


class UnknownAssignee(Details):
    """An assignee matches no user."""

    event = Event.UNKNOWN_ASSIGNEE

    detail: str | None = None


class StartDenied(Details):
    """The start check has stopped a task because of the task *approval*."""

    event = Event.START_DENIED

    detail: str
    approval: str


class EditDenied(Details):
    """A user has tried to change a record from which Handoff decides.

    :param store: ``xcom`` or ``state_store``.
    :param key: The key of the record, or ``None`` for all of the task's records.
    """

    event = Event.EDIT_DENIED

    detail: str
    method: str
    store: str
    key: str | None = None


class RunTriggered(Details):
    """A user has created or reconfigured a Dag run."""

    event = Event.RUN_TRIGGERED

    account: dict[str, Any]


class Once(Details):
    """A ``once()`` call has run. Version 1 has its *value*, and later ones have it *encrypted*."""

    event = Event.ONCE

    name: str
    encrypted: str | None = None
    #: The paths of its decimals, dates, times and durations.
    encrypted_types: str | None = None
    value: Any = None

    @property
    def has_plain_value(self) -> bool:
        """Whether *value* is the result, which may be ``None``."""
        return "value" in self.model_fields_set


class Draft(Details):
    """A task with ``revise`` has a draft for a round. Only its retries read it."""

    event = Event.DRAFT

    round: int
    encrypted: str | None = None


class FilePart(Details):
    """A part of a compressed file in Base64. The part -1 has only the *name* of an attachment.

    :param stored_object: In that part, if the attachment is in ``[handoff] files_path``.
    """

    event = Event.FILE

    sha256: str
    name: str | None = None
    part: int = 0
    data: str
    stored_object: StoredObject | None = None


class Uploaded(Details):
    """A user has uploaded a file. Only an answer that names it makes it a file of the request.

    :param is_first: Whether the store did not have the object, so that no earlier record can depend on it.
    """

    event = Event.UPLOAD

    respondent: User
    file: StoredFile
    is_first: bool = False


class Ticket(Details):
    """Takes, renews or releases the place of a delayed answer. Times are those of ``tickets.Ticket``.

    :param question_number: The round or ``ask()`` call that the answer was meant for.
    :param digest: The digest of that question. Tickets of 0.7.0 and earlier have none.
    """

    event = Event.TICKET

    key: str
    place: float = 0
    arrived_at: AwareDatetime | None = None
    expires: float = 0
    released: bool = False
    respondent: User | None = None
    question_number: int = 1
    digest: str | None = None


def _walk_subclasses(model: type[Details]) -> Iterable[type[Details]]:
    for subclass in model.__subclasses__():
        yield subclass
        yield from _walk_subclasses(subclass)


#: The model of each event.
MODELS_BY_EVENT = {model.event: model for model in _walk_subclasses(Details) if model.event}


def parse_details(event: str, text: str | None) -> Details:
    """Read the column ``extra`` of an entry, as any release wrote it. Never raises."""
    try:
        fields = load_json(text or "")
    except (ValueError, RecursionError):
        match = _ATTEMPT_ID_PATTERN.search(text or "")
        ti_id = match[1] if match else None
        return Unreadable(ti_id=ti_id, problem="Its details are not valid JSON.")
    if not isinstance(fields, dict):
        return Unreadable(problem="Its details are not a JSON object.")
    ti_id = fields.get("ti_id")
    if not isinstance(ti_id, str):
        ti_id = None
    try:
        AUDIT_ENTRY.check_version(fields)
        RECOVERY.check_version(fields.get("recovery"))
        OBJECT.check_version(fields.get("stored_object"))
        return MODELS_BY_EVENT[event].model_validate(fields)
    except FormatTooNew as error:
        return Unreadable(ti_id=ti_id, problem=str(error), is_too_new=True)
    except ValidationError as error:
        invalid_fields = [str(problem["loc"][0]) for problem in error.errors() if problem["loc"]]
        names = ", ".join(dict.fromkeys(invalid_fields))
        return Unreadable(ti_id=ti_id, problem=f"It has an invalid value for {names}.")


def load_json(text: str | bytes) -> Any:
    """Parse stored JSON into values that any export can write.

    Earlier releases wrote Infinity and NaN without quotes. These become text, and a lone surrogate a ``?``.
    """
    try:
        return from_json(text, allow_inf_nan=False)
    except (TypeError, ValueError):  # Only the slower parser accepts these, and deep nesting.
        value = json.loads(text, parse_constant=str)
        return json.loads(json.dumps(value, ensure_ascii=False).encode(errors="replace"))


def encode_details(details: Details, max_bytes: int | None = None) -> str:
    """Serialize the details of an entry.

    :param max_bytes: The size of the column, if it is limited.
    """
    fields = {"version": AUDIT_ENTRY.version, **details.model_dump(by_alias=True, exclude_unset=True)}
    # Move these two to the end: the history's search reads the text between them.
    for name in ("question", "responded_at"):
        if name in fields:
            fields[name] = fields.pop(name)
    if max_bytes is None:
        return json.dumps(fields, default=datetime.isoformat)
    for name in _DROPPABLE_FIELDS:
        if name in fields and len(_dump_unescaped_json(fields).encode()) > max_bytes:
            del fields[name]
            fields["omitted"] = [*fields.get("omitted", ()), name]
    return _dump_unescaped_json(fields)


def _dump_unescaped_json(stored: dict[str, Any]) -> str:
    return json.dumps(stored, ensure_ascii=False, default=datetime.isoformat)
