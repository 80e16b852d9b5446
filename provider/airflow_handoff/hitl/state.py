"""The state of a pending request, stored as a versioned dictionary in the task's resume kwargs."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Annotated, Any, Literal

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    model_serializer,
    model_validator,
)
from pydantic_core import to_jsonable_python

from airflow_handoff._schema import formats, keys
from airflow_handoff._schema.envelopes import strip_envelopes, unwrap_mapping
from airflow_handoff.exceptions import UnknownStateVersion
from airflow_handoff.hitl import digest as digests
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import FormField, Question, Respondent, Vote

HANDOFF_KEY = keys.STATE
STATE_VERSION = formats.REQUEST_STATE.version
#: The task fails after this many invalid answers.
MAX_INVALID_ANSWERS = 20
#: Events beyond this limit are dropped.
MAX_EVENTS = 100
#: The number of recent progress updates stored for a callback.
MAX_PROGRESS_UPDATES = 20
#: Marks a resume event that makes the task resolve its assignees again.
REFRESH_ASSIGNEES_KEY = "look_up"
#: Marks a resume event that makes the task notify a new assignee.
NOTIFY_KEY = "tell"
#: The ``error_type`` of the resume event for a withdrawn request. The event also has ``by`` and ``note``.
WITHDRAWN_ERROR_TYPE = "withdrawn"
#: The XCom key that a task reads to get the previous attempt's ``threads``.
THREADS = keys.Call.THREADS
#: Form fields that a callback fills in.
STATUS = "status"
PAYLOAD = "payload"

RequestKind = Literal["hitl", "entry", "branch", "approval", "callback"]
EventName = Literal[
    "asked",
    "notified",
    "reminded",
    "escalated",
    "answered",
    "voted",
    "refused",
    "progressed",
    "timed_out",
    "resumed",
]


class _FrozenModel(BaseModel):
    model_config = ConfigDict(defer_build=True, frozen=True)


class InvalidAnswer(_FrozenModel):
    """An answer that failed validation in the task, with one message per error.

    :param totals: The outdated totals that it has not confirmed, one for each reason. Such an answer does not
        count toward :data:`MAX_INVALID_ANSWERS`.
    """

    reasons: tuple[str, ...]
    chosen_options: tuple[str, ...] = ()
    respondent: Respondent | None = None
    at: datetime | None = None
    totals: tuple[str, ...] = ()

    def __str__(self) -> str:
        name = self.respondent.name if self.respondent else "unknown user"
        time_suffix = f" at {self.at.isoformat(timespec='seconds')}" if self.at else ""
        return f"{name}{time_suffix}: {' '.join(self.reasons)}"


class _StringListModel(_FrozenModel):
    """A model stored as a list of strings, which both of Airflow's serializers leave unchanged."""

    @model_validator(mode="before")
    @classmethod
    def _from_strings(cls, value: Any) -> Any:
        if isinstance(value, (list, tuple)):
            return dict(zip(cls.model_fields, value, strict=True))
        return value

    @model_serializer
    def _to_strings(self) -> list[str]:
        return [value.isoformat() if isinstance(value, datetime) else value for _, value in self]


class Delegation(_StringListModel):
    """Allows *receiver* to answer on behalf of *delegator* until a given time. Both are IDs or names."""

    delegator: str
    receiver: str
    until: datetime


class TraceEvent(_StringListModel):
    """An event in a request's trace.

    :param detail: A channel, reason code or number. Never user-provided text.
    """

    at: datetime
    name: EventName
    detail: str = ""


class TurnedAway(_FrozenModel):
    """A user whose answer was not saved, and when they last tried."""

    user: Respondent
    tried_at: datetime


class FailedDelivery(_FrozenModel):
    """One message that one notifier could not deliver to one recipient.

    :param notifier: The notifier's key, from ``_request/notifying/notifier_keys.py``.
    :param recipient: A user's ID or a shared address. Empty for all who get every event of the notifier.
    :param name: What the request page calls the recipient.
    :param is_approver: Whether the recipient gets the message only while they have a reason to answer.
    :param digest: The digest of the question when the message was first sent, at *sent_at*.
    :param stage: The :attr:`RequestState.stage` at that time.
    :param note: The note of the reassignment that the message announces.
    :param again_at: The time of the next attempt, or ``None`` if there is none.
    :param inboxes: The email addresses that it goes to. Defaults to all that the recipient has.
    """

    notifier: str
    recipient: str
    event: str
    name: str = ""
    is_approver: bool = False
    digest: str
    stage: tuple[int, ...]
    sent_at: datetime
    note: str = ""
    cause: str = ""
    tries: int = 0
    again_at: datetime | None = None
    inboxes: tuple[str, ...] = ()


class Undelivered(_FrozenModel):
    """Notifications that could not be delivered. Version 1 has only the four fields that summarize them.

    :param reasons: Each error, with its recipients.
    :param nobody: Whether every delivery failed, so that no assignee knows about the question.
    :param tries: The highest number of delivery attempts.
    :param again_at: The time of the next attempt, or ``None`` if there is none.
    :param notifiers: The keys of all notifiers of the request, to recognize them after a deployment.
    :param failed_notifiers: The names of those that have raised, even if their deliveries were dropped.
    """

    reasons: tuple[str, ...]
    nobody: bool = False
    tries: int = 1
    again_at: datetime | None = None
    version: int = 1
    failures: tuple[FailedDelivery, ...] = ()
    notifiers: tuple[str, ...] = ()
    failed_notifiers: tuple[str, ...] = ()

    @model_validator(mode="before")
    @classmethod
    def _check_version(cls, value: Any) -> Any:
        formats.UNDELIVERED.check_version(value)
        return value

    def __str__(self) -> str:
        summary = "Some assignees could not be notified"
        if self.nobody:
            summary = "No assignee could be notified"
        retry_note = f" Retrying at {self.again_at:%H:%M} UTC." if self.again_at else ""
        return f"{summary}: {'; '.join(self.reasons)}.{retry_note}"


class CallbackSettings(_FrozenModel):
    """The settings of a callback request.

    :param schema_: The JSON Schema for a success payload. An empty schema allows any payload.
    :param manual: Whether a user may answer instead of the external system.
    :param extends: Seconds from a progress update to the new deadline. ``None`` leaves the deadline
        unchanged.
    """

    schema_: dict[str, Any] = Field(default_factory=dict)
    manual: bool = False
    extends: float | None = None

    def find_payload_errors(self, payload: Any) -> tuple[str, ...]:
        """Validate a payload and return the error messages."""
        from airflow_handoff.hitl.values import describe_schema_errors

        return tuple(describe_schema_errors(FormField(name=PAYLOAD, schema=self.schema_), payload))


#: Each process must write the same HITL row.
_RowKeys = Annotated[frozenset[str], PlainSerializer(sorted, return_type=list[str])]


class MaskedCells(_FrozenModel):
    """The editable cells that hide a secret. Only the task can tell them from cells with a literal ``***``.

    :param columns: The name of each column, with the keys of those rows. ``None`` stands for any row.
    """

    version: int = formats.MASKED_CELLS.version
    columns: tuple[tuple[str, _RowKeys | None], ...]

    @model_validator(mode="before")
    @classmethod
    def _check_version(cls, value: Any) -> Any:
        formats.MASKED_CELLS.check_version(value)
        return value

    def has_cell(self, key: str, column: str) -> bool:
        """Return whether a proposed cell may hide a secret."""
        return any(
            name == column and (row_keys is None or key in row_keys) for name, row_keys in self.columns
        )


class ShownTable(_FrozenModel):
    """The table in a result. Its rows are files, each a JSON list of objects with secrets masked.

    :param field: The field of the result that has the rows, or ``None`` if the result is the list itself.
    :param key: The column or columns that identify each row. If ``None``, rows are numbered.
    :param columns: The JSON Schema of each column by name, as JSON text.
    :param before: The rows that the proposed ones replace.
    :param before_digest: The digest of those rows with their secrets, like :attr:`RequestState.held`.
    :param released: The rows after applying *patch*, a file with the form values that correct them.
    :param differences: The number of ``changed``, ``added`` and ``removed`` rows, relative to *before*.
    :param changes: The first of the *change_count* corrections and exclusions, in English.
    :param preview: The first *preview_rows* released rows, in Markdown.
    :param hidden: The columns in which a value is masked.
    :param sum_columns: The columns that the Dag's author wants summed. If ``None``, the page chooses.
    :param sum_by: The column whose values must be summed separately, such as a currency.
    :param sums: The sums of the released rows, for ``parse_sums``. Before 0.8, tables have none.
    """

    label: str
    field: str | None = None
    key: str | tuple[str, ...] | None = None
    columns: str
    editable: tuple[str, ...] = ()
    allow_exclude: bool = False
    proposed: File
    before: File | None = None
    before_digest: str | None = None
    released: File
    patch: File | None = None
    rows: int
    released_rows: int = 0
    differences: dict[str, int] = Field(default_factory=dict)
    changes: tuple[str, ...] = ()
    change_count: int = 0
    preview: str = ""
    preview_rows: int = 0
    hidden: tuple[str, ...] = ()
    masked_cells: MaskedCells | None = None
    sum_columns: tuple[str, ...] | None = None
    sum_by: str | None = None
    sums: str | None = None

    @property
    def key_columns(self) -> tuple[str, ...]:
        """The columns that identify each row. There are none if rows are numbered."""
        if isinstance(self.key, str):
            return (self.key,)
        return self.key or ()

    @property
    def files(self) -> tuple[File, ...]:
        """All files of the table."""
        return tuple(filter(None, (self.proposed, self.before, self.released, self.patch)))

    def get_masked_cells(self) -> MaskedCells:
        """Return the cells that may hide a secret. Before 0.10, tables have recorded only their columns."""
        if self.masked_cells is not None:
            return self.masked_cells
        return MaskedCells(columns=tuple((name, None) for name in self.hidden if name in self.editable))


class AttachedFields(_FrozenModel):
    """The fields beside a table that are too large for a page.

    :param file: The attachment that has their ``values`` and ``types``.
    :param placeholders: The text that is shown instead of each.
    """

    file: File
    placeholders: dict[str, str]


class StatedTotal(_FrozenModel):
    """A number in a result that equals the sum of a column.

    :param path: The keys that lead to it. *rows_path* leads to the rows.
    :param value: Its value before any correction.
    :param columns: The columns that have this sum.
    """

    path: tuple[str, ...]
    value: str
    rows_path: tuple[str, ...]
    columns: tuple[str, ...]

    @property
    def name(self) -> str:
        """The name by which an answer confirms it."""
        return ".".join(self.path)


class ShownResult(_FrozenModel):
    """The result that an approval releases, as approvers see it.

    :param value: The result with secrets masked, or ``None`` if it is too large. This and *types* are JSON
        text, because databases reorder keys and reformat numbers.
    :param types: A JSON Schema with the labels and formats of its fields.
    :param edited: The keys that the form can correct.
    :param in_form: Those of them that the form shows completely.
    :param is_private: Whether the Dag provides a body, which messages show instead of the result.
    :param markdown: Whether the result is text to render as Markdown.
    :param is_outdated: Whether a vote has corrected the form since the task computed *value*.
    :param notice: Why the request was opened again, in Markdown.
    :param table: The result's table, whose rows are not in *value*.
    :param not_secret: The keys and columns that are shown although their name is sensitive.
    :param stored_digest: The digest of the proposed result without its computed fields, which may depend on
        the day. Before 0.4, requests have none, and their result was not compared with its XCom.
    :param attached: The fields that are in an attachment, because they are too large for *value*.
    :param proposed_value: *value* before any correction, if it has changed since, and either has asterisks.
    :param comparison: How the fields differ from those of ``before``, as the JSON of a ``FieldComparison``.
    :param totals: The totals that work may read and nothing recalculates. The task also checks any others.
    """

    value: str | None = None
    types: str = "{}"
    edited: tuple[str, ...] = ()
    in_form: tuple[str, ...] = ()
    is_private: bool = False
    markdown: bool = False
    is_outdated: bool = False
    notice: str = ""
    table: ShownTable | None = None
    not_secret: tuple[str, ...] = ()
    stored_digest: str | None = None
    attached: AttachedFields | None = None
    proposed_value: str | None = None
    comparison: str | None = None
    totals: tuple[StatedTotal, ...] = ()

    @property
    def is_correctable(self) -> bool:
        """Whether approvers can change the result."""
        return bool(self.edited or (self.table and (self.table.editable or self.table.allow_exclude)))


class Revisions(_FrozenModel):
    """What a task with ``revise`` announces. A task that writes this record accepts final rejections.

    :param takes_review: Whether ``revise`` gets the edits of the deciding rejection.
    :param previous_body: The body of the previous round, unless it only presented the result.
    :param previous_result: The masked :attr:`ShownResult.value` at the end of the previous round.
    """

    version: int = formats.REVISIONS.version
    takes_review: bool = False
    previous_body: str | None = None
    previous_result: str | None = None

    @model_validator(mode="before")
    @classmethod
    def _check_version(cls, value: Any) -> Any:
        formats.REVISIONS.check_version(value)
        return value


class RequestState(_FrozenModel):
    """The state of a request while its task is suspended.

    :param defaults: The options chosen on timeout. If ``None``, a timeout fails the task.
    :param policy: The resolved policy. If ``None``, the first valid answer decides.
    :param refused: The invalid answers received in this attempt.
    :param level: The last announced escalation level, starting at 0.
    :param asked_at: When this round started. Timers are relative to it.
    :param first_asked_at: When the first round started. Before 0.8, requests have only *asked_at*.
    :param reminded_at: When each reminder was sent. Only the timeline reads it.
    :param wakes_at: The latest time at which a timer resumes the task.
    :param round: The revision round, starting at 1.
    :param revisions: Set only if the task has ``revise``. The digest does not cover it.
    :param earlier: Votes on earlier versions of the question.
    :param rejected_drafts: The digest of the result, or else of the question, of each earlier round.
    :param reassignments: Reassignments, which apply only to this task's requests.
    :param held: The digest of the result pending approval, if that is stored elsewhere.
    :param result: That result, for display. Requests from before 0.3 have only their body.
    :param masked_form: The initial or revised form values in which the task has masked a secret, as JSON.
    :param masked_texts: The shown and the real text of the subject or body, if the task has masked a secret.
    :param masked_files: For the SHA-256 of an attached text with a masked secret, that of the real text.
    :param result_round: The round in which that result was stored. Before 0.3, no revision replaced it.
    :param asked_again: Why this question replaces one that has been answered. The digest does not cover it.
    :param ti_id: The task instance ID, which changes with each attempt.
    :param row_people: The assignees in Airflow's HITL row, which Airflow's endpoint uses for authorization.
        They differ from the question's assignees if Airflow kept the row of an earlier question.
    :param admitted: IDs of the users that the auth manager authorized, if *row_people* is outdated.
    :param people_at: When the resolver was last called, or ``None`` if assignees are listed by ID.
    :param channel: The channel of the answer that resumes the task, if the plugin received it.
    :param events: Trace events. Recorded only if tracing is enabled on the worker.
    :param asked_in: The ``traceparent`` of the span that created the request.
    :param callback: The callback settings, or ``None`` if a user answers.
    :param progress: The timestamp and message of each recent progress update.
    :param fatal: The JSON payload of a fatal callback that was escalated to a user.
    :param notified: Maps each notified user ID or address to the digest of the question that was sent.
        An empty key stands for unknown recipients.
    :param bystanders: The keys of *notified* that have only had a copy for a user who cannot answer.
    :param undelivered: The notifications that could not be delivered.
    :param turned_away: The users who tried to answer, as of the last notifications. Only those read it.
    :param threads: Maps each address to the message that follow-ups reply to.
    :param slack_members: The Slack members who can answer, each with their user's ID or name.
    :param dag_params: The Dag's params, if the standard operators would add them to the form (Airflow 3.1).
    :param routing: The ``TaskRules`` with the routing that the task resolved, for an approval or a branch.
    :param routing_dag_version: The ID of the Dag version in which it did so.
    """

    # Aliases are the names in the stored format.
    model_config = ConfigDict(populate_by_name=True, serialize_by_alias=True)

    approval_key: str
    kind: RequestKind
    question: Question
    defaults: tuple[str, ...] | None = None
    policy: Rules | None = None
    votes: tuple[Vote, ...] = ()
    refused: tuple[InvalidAnswer, ...] = ()
    level: int = 0
    asked_at: datetime | None = None
    first_asked_at: datetime | None = None
    reminders: int = 0
    reminded_at: tuple[datetime, ...] = ()
    wakes_at: datetime | None = None
    round: int = 1
    revisions: Revisions | None = None
    earlier: tuple[Vote, ...] = ()
    rejected_drafts: tuple[str, ...] = ()
    delegations: tuple[Delegation, ...] = ()
    reassignments: Annotated[tuple[Delegation, ...], Field(alias="handed")] = ()
    deadline: datetime | None = None
    digest: str = ""
    held: str | None = None
    result: ShownResult | None = None
    masked_form: str | None = None
    masked_texts: dict[str, tuple[str, str]] = Field(default_factory=dict)
    masked_files: dict[str, str] = Field(default_factory=dict)
    result_round: int = 1
    asked_again: str | None = None
    try_number: int = 1
    ti_id: Annotated[str, BeforeValidator(str)] | None = None
    row_people: tuple[Respondent, ...] = ()
    admitted: tuple[str, ...] = ()
    people_at: datetime | None = None
    signed_links: bool = False
    channel: str | None = None
    events: tuple[TraceEvent, ...] = ()
    asked_in: str | None = None
    callback: CallbackSettings | None = None
    progress: tuple[tuple[str, str], ...] = ()
    fatal: str | None = None
    notified: Annotated[dict[str, str], Field(alias="told")] = Field(default_factory=dict)
    bystanders: tuple[str, ...] = ()
    undelivered: Annotated[Undelivered | None, Field(alias="untold")] = None
    turned_away: tuple[TurnedAway, ...] = ()
    threads: dict[str, str] = Field(default_factory=dict)
    slack_members: tuple[tuple[str, str], ...] = ()
    dag_params: tuple[str, ...] = ()
    attachments: tuple[File, ...] = ()
    routing: str | None = None
    routing_dag_version: str | None = None

    @property
    def table(self) -> ShownTable | None:
        """The table under review, if there is one."""
        return self.result.table if self.result else None

    @property
    def real_question(self) -> Question:
        """The question without the masks in its subject and body. Only digests and the Dag's code get it."""
        real_texts = {
            name: real
            for name, (shown, real) in self.masked_texts.items()
            if getattr(self.question, name) == shown
        }
        return self.question.model_copy(update=real_texts) if real_texts else self.question

    @property
    def files(self) -> tuple[File, ...]:
        """The attachments and the files of the table."""
        if self.table is None:
            return self.attachments
        return (*self.attachments, *self.table.files)

    @property
    def allows_delegation(self) -> bool:
        """Whether a delegate or the receiver of a reassignment may answer."""
        return self.policy is None or self.policy.allow_delegation

    @property
    def rounds_left(self) -> int:
        """How many more rounds a rejection can start."""
        return max(self.policy.max_rounds - self.round, 0) if self.policy else 0

    @property
    def required_rejections(self) -> int:
        """How many rejections end a round."""
        return self.policy.required_rejections if self.policy else 1

    @property
    def offers_final_rejection(self) -> bool:
        """Whether a user can choose between requesting changes and rejecting."""
        return self.revisions is not None and self.rounds_left > 0

    @property
    def stage(self) -> tuple[int, ...]:
        """The counters that tell the messages about one question apart. The first is the round."""
        return (self.round, self.level, self.reminders, len(self.refused), len(self.earlier))

    @property
    def informed(self) -> dict[str, str]:
        """Like *notified*, but only approvers, their delegates and shared addresses."""
        return {key: digest for key, digest in self.notified.items() if key not in self.bystanders}

    @property
    def failed_deliveries(self) -> tuple[FailedDelivery, ...]:
        """The messages that have not arrived."""
        return self.undelivered.failures if self.undelivered else ()

    def to_kwargs(self) -> dict[str, Any]:
        """Return the resume kwargs: JSON values only, under the key ``handoff``."""
        return {
            HANDOFF_KEY: {
                **self.model_dump(mode="json"),
                "version": STATE_VERSION,
                "fields": list(self.question.form),  # PostgreSQL does not keep the order of a mapping.
            }
        }

    @classmethod
    def from_kwargs(
        cls, next_kwargs: Mapping[str, Any] | None, *, plain: bool = False
    ) -> RequestState | None:
        """Load the state from resume kwargs, either deserialized or as stored in the database.

        :param plain: Whether the kwargs have no envelopes. Searching for them takes as long as parsing.
        :returns: ``None`` if the task was not suspended by Handoff.
        :raises UnknownStateVersion: If a newer version of Handoff wrote the state.
        """
        kwargs = next_kwargs if plain else strip_envelopes(next_kwargs)
        if not isinstance(kwargs, Mapping):
            return None
        stored_state = kwargs.get(HANDOFF_KEY)
        if not isinstance(stored_state, Mapping):
            return None
        version = stored_state.get("version")
        if not isinstance(version, int) or version > STATE_VERSION:
            raise UnknownStateVersion(version, STATE_VERSION)
        state = cls.model_validate(stored_state)
        form = state.question.form
        # The database does not preserve the order of keys. Validation made a copy, so reorder it in place.
        for name in dict.fromkeys((*(stored_state.get("fields") or ()), *form)):
            if name in form:
                form[name] = form.pop(name)
        return state

    @staticmethod
    def amend_kwargs(
        next_kwargs: Any,
        *,
        admitted: Iterable[str] = (),
        event: TraceEvent | None = None,
        progress: tuple[str, str] | None = None,
        **fields: Any,
    ) -> Any:
        """Return a copy of serialized resume kwargs with an updated state.

        :param admitted: User IDs to append. *event* and *progress* are also appended.
        :param fields: New values for ``channel``, ``deadline``, ``delegations`` or ``reassignments``.
            ``None`` is ignored.
        :raises ValueError: If the kwargs have an unexpected encoding.
        """
        new_kwargs = copy.deepcopy(next_kwargs)
        stored_state = unwrap_mapping(unwrap_mapping(new_kwargs).get(HANDOFF_KEY))
        # Both of Airflow's serializers leave strings and lists unchanged.
        for name, value in fields.items():
            if value is not None:
                stored_state[RequestState.model_fields[name].alias or name] = to_jsonable_python(value)
        stored_state["admitted"] = list(dict.fromkeys([*(stored_state.get("admitted") or ()), *admitted]))
        if event is not None:
            stored_state["events"] = [*(stored_state.get("events") or ()), event.model_dump()][:MAX_EVENTS]
        if progress is not None:
            stored_state["progress"] = [*(stored_state.get("progress") or ()), list(progress)][
                -MAX_PROGRESS_UPDATES:
            ]
        return new_kwargs

    @staticmethod
    def remove_from_kwargs(next_kwargs: Any) -> Any:
        """Return a copy of serialized resume kwargs without the state."""
        new_kwargs = copy.deepcopy(next_kwargs)
        del unwrap_mapping(new_kwargs)[HANDOFF_KEY]
        return new_kwargs

    def replace_question(self, question: Question, *, held: str | None = None) -> RequestState:
        """Return a copy with a new question and, optionally, a new digest of the pending result."""
        changed = self.model_copy(update={"question": question, "held": held or self.held})
        # A request keeps the formula with which it began.
        began_earlier = self.held is not None and not self.digest.startswith(digests.V3_PREFIX)
        if self.files or (changed.held is not None and not began_earlier):
            digest = changed._compute_content_digest()
        else:
            digest = digests.hash_question(changed.real_question, changed.held)
        return changed.model_copy(update={"digest": digest})

    def has_digest(self, digest: str) -> bool:
        """Return whether *digest* matches the current question under any formula that covers its files."""
        if digest.startswith(digests.V3_PREFIX) or self.files:
            return digest == self._compute_content_digest()
        return digests.matches_question(digest, self.real_question, self.held)

    def _compute_content_digest(self) -> str:
        question = self.real_question
        result = self.result
        table = self.table
        if result is not None and not result.is_private:  # The body only presents the result.
            question = question.model_copy(update={"body": result.notice or None})
        files = list(self.attachments)
        if table is not None:
            files.append(table.proposed)
            if table.before is not None:
                files.append(table.before)
        hashes = [(file.name, self.get_real_hash(file)) for file in files]
        return digests.hash_content(question, self.held, hashes)

    def get_real_hash(self, file: File) -> str:
        """Return the SHA-256 of a file without its masks. Which secrets a process knows changes no digest."""
        return self.masked_files.get(file.sha256, file.sha256)

    def add_event(self, event: TraceEvent) -> RequestState:
        """Return a copy with *event* appended."""
        return self.model_copy(update={"events": (*self.events, event)[:MAX_EVENTS]})

    def find_vote(self, user: Respondent) -> Vote | None:
        """Return the vote cast by or on behalf of *user*, or else the one that fills their slot."""
        own_votes = (vote for vote in self.votes if vote.respondent and vote.respondent.is_same_as(user))
        delegated_votes = (
            vote for vote in self.votes if vote.on_behalf_of and user.is_one_of([vote.on_behalf_of])
        )
        slots = self.find_matching_assignees(user) if self.votes else set()
        same_slot_votes = (
            vote for vote in self.votes if slots & self.find_matching_assignees(vote.counts_for)
        )
        return next(own_votes, None) or next(delegated_votes, None) or next(same_slot_votes, None)

    def find_matching_assignees(self, user: Respondent) -> set[Respondent]:
        """Return the assignees that *user* may be. A link and a login can have different IDs."""
        assignees = self.question.assigned_users
        if exact_matches := set(filter(user.is_same_as, assignees)):
            return exact_matches
        return {assignee for assignee in assignees if user.is_one_of([assignee])}
