"""Request and response models of the REST API."""

from __future__ import annotations

from datetime import date, datetime, timedelta
from typing import Any, Literal

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    StrictBool,
    StrictInt,
    StrictStr,
    create_model,
    model_serializer,
)

from airflow_handoff.hitl import export
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import MAX_COMMENT_CHARS
from airflow_handoff.hitl.state import RequestKind
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.hitl.votes import VoteProgress

_EXAMPLE_RUN = {"dag_id": "expenses", "run_id": "manual__2026-01-01T00:00:00+00:00"}


#: A delegation must end in the future, so the example cannot have a fixed date.
_EXAMPLE_END_TIME = f"{date.today() + timedelta(days=30)}T18:00:00Z"


def _configure_example(**fields: Any) -> ConfigDict:
    """Return a model config with an OpenAPI example."""
    return ConfigDict(json_schema_extra={"examples": [fields]})


class _IterationModel(BaseModel):
    """Adds the loop iteration, which is omitted for tasks outside a loop."""

    iteration: int | None = Field(
        None, description="The loop iteration (Airflow 3.4+). Omitted outside loops."
    )

    @model_serializer(mode="wrap")
    def _omit_empty_iteration(self, handler: Any):  # type: ignore[no-untyped-def]  # a type would be the schema
        data = handler(self)
        if self.iteration is None:
            data.pop("iteration", None)
        return data


class _TaskInstance(_IterationModel):
    dag_id: str
    run_id: str
    task_id: str
    map_index: int


class _AnswerBody(BaseModel, extra="forbid"):
    data: dict[str, Any] = Field(default_factory=dict, description="Values of the form's fields.")
    comment: StrictStr | None = Field(
        None, max_length=MAX_COMMENT_CHARS, description="Saved in the audit log."
    )
    final: StrictBool = Field(
        default=False, description="With a rejection, ends the review instead of starting another round."
    )
    keep_totals: list[StrictStr] = Field(
        default_factory=list, description="The totals that stay, although the rows now have another sum."
    )
    digest: StrictStr | None = Field(
        None, max_length=128, description="The expected question digest. A mismatch returns 409."
    )
    try_number: StrictInt | None = Field(None, description="The expected try number. A mismatch returns 409.")


class Approval(_AnswerBody):
    """Approve or reject."""

    model_config = _configure_example(approved=True, data={"amount": 120}, comment="Fine")

    approved: StrictBool


class Choice(_AnswerBody):
    """Choose options."""

    model_config = _configure_example(options=["publish"], comment="Checked")

    options: list[StrictStr] = Field(min_length=1, max_length=1000)


class Person(BaseModel):
    """A user."""

    id: str
    name: str


class AnswerTaken(_TaskInstance):
    """An accepted answer."""

    model_config = _configure_example(
        **_EXAMPLE_RUN,
        task_id="manager",
        map_index=-1,
        approval_key="manager",
        try_number=1,
        chosen_options=["Approve"],
        responded_by={"id": "7", "name": "mona"},
        responded_at="2026-01-01T08:00:00Z",
        digest="9f86d081884c7d65",
    )

    approval_key: str
    try_number: int
    chosen_options: list[str]
    responded_by: Person | None
    responded_at: datetime | None
    digest: str
    progress: str | None = Field(None, description="For a vote, the progress toward the quorum.")


class EndedDelegation(BaseModel, extra="forbid"):
    """The delegation to end."""

    delegator: StrictStr | None = Field(
        None, alias="from", min_length=1, max_length=250, description="Defaults to the caller."
    )
    receiver: StrictStr = Field(alias="to", min_length=1, max_length=250)


class NewDelegation(EndedDelegation):
    """The delegation to create."""

    model_config = _configure_example(**{"from": "ada", "to": "bob", "until": _EXAMPLE_END_TIME})

    until: datetime = Field(description="Interpreted as UTC if it has no time zone.")
    start: datetime | None = Field(None, description="Interpreted in the same way. Defaults to now.")


class DelegationShown(BaseModel):
    """A delegation, which lets one user answer on behalf of another."""

    delegator: str = Field(alias="from")
    receiver: str = Field(alias="to")
    until: datetime
    start: datetime | None = Field(None, description="Null if it took effect when it was created.")
    by: str | None = Field(description="The user who created the delegation.")
    at: datetime | None


class Delegations(BaseModel):
    """The active and scheduled delegations."""

    delegations: list[DelegationShown]


_CHECKED_DESCRIPTION = (
    "Whether the recipient's account was verified. False if the auth manager cannot look up users."
)


class DelegationMade(BaseModel):
    """The created delegation."""

    delegation: DelegationShown
    open_requests: int = Field(description="The number of pending requests that the delegate can now answer.")
    limits: list[str] = Field(description="Why the delegate cannot answer the other pending requests.")
    replaced: list[DelegationShown] = Field(
        default_factory=list,
        description="The delegations that it has shortened, as they were.",
    )
    checked: bool = Field(description=_CHECKED_DESCRIPTION)


class DelegationEnded(BaseModel):
    """The result of ending a delegation."""

    open_requests: int


class HandOver(BaseModel):
    """The reassignment to make."""

    model_config = {"extra": "forbid", **_configure_example(to="bob", note="Bob ordered the chairs.")}

    delegator: StrictStr | None = Field(
        None,
        alias="from",
        min_length=1,
        max_length=250,
        description="The assignee to replace. Defaults to the caller.",
    )
    receiver: StrictStr = Field(
        alias="to", min_length=1, max_length=250, description="A user ID or username."
    )
    note: StrictStr = Field("", max_length=MAX_COMMENT_CHARS, description="Saved in the audit log.")


class AskAgain(BaseModel):
    """Whether to ask again, and which finished tasks to repeat."""

    model_config = ConfigDict(extra="forbid")

    dry_run: StrictBool = Field(True, description="Only return what would be cleared.")
    rerun: list[StrictStr] = Field([], description="The IDs of tasks in kept that should run again.")


class AffectedInstance(BaseModel):
    """A task instance, with its state before the clear."""

    task_id: str
    map_index: int
    state: str | None


class AskedAgain(BaseModel):
    """The effect of asking again."""

    dry_run: bool
    cleared: list[AffectedInstance] = Field(description="The request, and the tasks that can then run.")
    kept: list[AffectedInstance] = Field(description="The later tasks that have run, and are not repeated.")


class HandedOver(BaseModel):
    """The completed reassignment."""

    delegator: str = Field(alias="from")
    receiver: str = Field(alias="to")
    checked: bool = Field(description=_CHECKED_DESCRIPTION)


class WhoseLinks(BaseModel):
    """The user whose signed links to revoke."""

    model_config = {"extra": "forbid", **_configure_example(person="ada")}

    person: StrictStr = Field(min_length=1, max_length=250, description="A user ID or username.")


class LinksEnded(BaseModel):
    """The result of revoking a user's signed links."""

    person: str
    ended_at: datetime
    open_requests: int = Field(description="The user's pending requests that use signed links.")


class CallbackTaken(_TaskInstance):
    """An accepted callback. Repeating the callback returns the same response.

    ``held`` is true if it was queued because the task was not waiting yet.
    """

    callback_key: str
    status: Literal["progress", "success", "fatal"]
    received_at: datetime
    held: bool


class Interrupt(_IterationModel):
    """The metadata of a pending request in a Dag run."""

    approval_key: str
    kind: RequestKind
    task_id: str
    map_index: int
    try_number: int
    created_at: datetime
    expires_at: datetime | None


class RunError(_IterationModel):
    """Why a run failed."""

    code: str = Field(description="Such as HumanRejected, HumanTimeout, RequestSuperseded or TaskFailed.")
    approval_key: str | None = None
    task_id: str | None = None
    map_index: int = -1


class RunStatus(BaseModel):
    """The status of a Dag run."""

    model_config = _configure_example(
        **_EXAMPLE_RUN,
        status="Interrupted",
        interrupt={
            "approval_key": "manager",
            "kind": "approval",
            "task_id": "manager",
            "map_index": -1,
            "try_number": 1,
            "created_at": "2026-01-01T07:00:00Z",
            "expires_at": "2026-01-02T07:00:00Z",
        },
        interrupts=[],
        outcome=None,
        error=None,
        result=None,
    )

    dag_id: str
    run_id: str
    status: Literal["Running", "Interrupted", "Completed", "Failed"]
    interrupt: Interrupt | None = Field(description="The first item of interrupts.")
    interrupts: list[Interrupt]
    outcome: str | None = Field(
        description="It is approved only if every approval was, or its summary has passed."
    )
    comment: str | None = Field(
        None, description="The comment of the answer that decided it. Requires permission to read requests."
    )
    error: RunError | None = Field(
        description="Why the run failed. If it is completed, a request that failed undecided."
    )
    result: dict[str, Any] | None = Field(
        description="The return values of the leaf tasks, by task ID. Requires permission to read XComs."
    )
    result_omitted: str | None = Field(
        None, description="An explanation, if the result is too large to include."
    )


class Problem(BaseModel):
    """An error message, with additional fields for some errors."""

    model_config = {
        "extra": "allow",
        **_configure_example(
            detail="'maybe' is not a valid option: choose from 'Approve', 'Reject'.",
            reasons=["'maybe' is not a valid option: choose from 'Approve', 'Reject'."],
            allowed={"options": ["Approve", "Reject"], "multiple": False, "fields": {}},
        ),
    }

    detail: str


class Vote(BaseModel):
    """A counted or invalid answer in the current attempt."""

    by: str | None
    at: datetime | None
    options: list[str]
    comment: str | None = None
    reasons: list[str] = Field(default_factory=list)
    for_whom: str | None = Field(None, description="The delegator, if the user answered as a delegate.")
    level: int = Field(0, description="The escalation level.")
    channel: str | None = Field(None, description="How the answer was submitted, if known.")


class TableFacts(BaseModel):
    """The table of a request. The body has only its first rows."""

    key: str | list[str] | None = Field(
        description="The column or columns that identify a row. If null, rows are numbered from 1."
    )
    editable: list[str]
    allow_exclude: bool
    rows: int = Field(description="The number of proposed rows.")
    released_rows: int = Field(description="The number of rows that an approval releases.")


class Files(BaseModel):
    """The files of a request."""

    files: list[Upload | File]


class Obstacle(BaseModel):
    """Something that blocks a request or the tasks after it."""

    code: Literal["paused", "dag_gone", "no_slot", "no_assignee", "no_quorum", "work_blocked"]
    title: str
    detail: str
    remedy: str = Field(description="Who can fix it, and how.")


class Reply(BaseModel):
    """An answer that counts."""

    by: str
    for_whom: str | None = Field(description="The delegator, if the user answered as a delegate.")
    options: list[str]
    at: datetime | None


class Requirement(BaseModel):
    """A line of the checklist of a pending request."""

    group: str | None = Field(description="Null for the approvals that any assignee can give.")
    filled: int
    required: int
    waiting_for: list[str] = Field(description="The assignees and delegates who can give a missing approval.")


class RequestDescription(BaseModel):
    """The facts about a request that every page and message shows. Texts may be reworded."""

    status: str = Field(description="pending, approved, rejected, answered or closed.")
    text: str = Field(description="Who is still needed, who has decided, or why it is closed.")
    asked_at: datetime | None = Field(description="When it was first asked.")
    answers: list[Reply]
    checklist: list[Requirement]
    lines: list[str] = Field(description="The checklist in words. Empty if `text` says as much.")
    turned_away: list[str] = Field(description="The users whose answer was not saved.")
    notice: str | None = Field(
        description="Sentences about those users, and about answers that a retry has lost."
    )
    asked_again: str | None = Field(description="Why it is asked again after a clear or a retry.")
    due_at: datetime | None = Field(description="Its deadline, or the Dag run's timeout if that is earlier.")
    at_deadline: str | None = Field(description="A sentence about what happens then.")
    body: str | None = Field(description="What to show instead of the stored body, if that is outdated.")
    sums: list[str] = Field(description="The sums of its table after corrections, in English.")


class TimelineEvent(BaseModel):
    """Something that has happened to a request."""

    at: datetime | None
    user: str
    action: str
    comment: str | None
    changes: list[str] = Field(description="The first ten of the `change_count` corrections.")
    change_summaries: list[str] = Field(
        description="Like `changes`, with only the changed passages of long texts."
    )
    change_count: int
    notes: list[str]


class HandoffFacts(BaseModel):
    """The fields that Handoff adds to Airflow's HITL detail."""

    approval_key: str
    kind: RequestKind
    digest: str
    level: int
    asked_at: datetime | None = Field(
        None, description="When the request was created. Airflow's created_at changes with each vote."
    )
    expires_at: datetime | None
    answerable_at: datetime | None = Field(description="Earlier answers are delayed until this time.")
    mine: bool = Field(description="Whether the caller may answer.")
    assigned: list[Person]
    waiting_for: list[Person] = Field(description="The assignees and delegates whose answer is still needed.")
    assigned_checked: bool = Field(
        description="Whether the assignees were verified. False if the auth manager cannot look up users."
    )
    warnings: list[str] = Field(description="Possible mistakes, such as an unknown assignee.")
    votes: list[Vote]
    progress: VoteProgress | None = Field(
        None, description="The voting progress. Null without an approval policy."
    )
    voted: str | None = Field(None, description="The caller's vote, and the approvals still needed.")
    refused: list[Vote]
    files: list[Upload | File] = Field(
        description="The attachments, the table's rows and the uploaded files."
    )
    table: TableFacts | None = None


class AuditEntry(_IterationModel):
    """One answer."""

    id: int = Field(description="The ID of the entry in Airflow's audit log.")
    when: datetime
    who: str | None
    dag_id: str
    run_id: str | None
    task_id: str | None
    map_index: int
    try_number: int | None
    approval_key: str | None
    chosen_options: list[str]
    params_input: dict[str, Any]
    comment: str | None
    channel: str | None = Field(description="How it was submitted, such as airflow, approve, answer or link.")
    digest: str | None
    for_whom: str | None = Field(None, description="The delegator, if the user answered as a delegate.")
    requester: str | None = Field(None, description="The user who triggered the Dag run.")
    question: dict[str, Any] | None = Field(None, description="The recorded subject, body and form values.")


_FULL_FIELDS: dict[str, Any] = {
    name: (column.annotation, Field(description=column.description))
    for name, column in export.COLUMNS.items()
    if name not in AuditEntry.model_fields
}
AuditDecision: Any = create_model(
    "AuditDecision",
    __base__=AuditEntry,
    __doc__="A vote or other decision, with its effect. A field is null if its entry cannot supply it.",
    **_FULL_FIELDS,
)


class Audit(BaseModel):
    """Answers, oldest first."""

    entries: list[AuditDecision | AuditEntry]
    next_offset: int | None = Field(description="The offset of the next page, or null on the last page.")
    next_cursor: str | None = Field(
        None, description="A faster alternative to the offset. Pages read by cursor can be short or empty."
    )
    full: bool = Field(False, description="Whether `full` was requested.")
    withheld: str | None = Field(
        None, description="Names the Dags for which only the caller's answers are listed."
    )
    incomplete: list[str] = Field(
        default_factory=list, description="Describes entries that cannot be read, and missing decisions."
    )
    user: str | None = Field(None, description="With `full`, the caller's username.")
    oldest: datetime | None = Field(None, description="With `full`, the time of the oldest retained entry.")


class StoredEntry(BaseModel):
    """An entry with the columns of Airflow's audit log."""

    id: int
    when: datetime
    event: str
    owner: str | None
    owner_display_name: str | None
    dag_id: str | None
    run_id: str | None
    task_id: str | None
    map_index: int | None
    try_number: int | None
    extra: str | None = Field(description="The details, exactly as they are stored.")


class StoredEntries(BaseModel):
    """Entries in the order of their IDs."""

    entries: list[StoredEntry]
    next_cursor: int | None = Field(description="Null on the last page.")
    incomplete: list[str] = Field(
        default_factory=list, description="The entries that the caller may not read."
    )


class Requests(BaseModel):
    """A page of Airflow's HITL details, each with four additional fields.

    ``mine`` is true if the caller may answer. ``handoff`` contains Handoff's details, and is null for
    requests from other providers. ``obstacles`` lists what blocks the request, and ``description``
    has its status or outcome.
    """

    hitl_details: list[dict[str, Any]]
    total_entries: int


class PendingRequests(BaseModel):
    """A page of pending requests, with the question and task instance fields of :class:`Requests`."""

    hitl_details: list[dict[str, Any]]
    next_cursor: str | None = Field(description="Null on the last page. Other pages can be short or empty.")


class Finding(BaseModel):
    """One result of one check, as ``handoff doctor`` shows it."""

    check: str
    level: str
    subject: str
    said: str
    advice: str


class Health(BaseModel):
    """The results of the API server's configuration checks."""

    errors: int
    warnings: int
    findings: list[Finding]


class Service(BaseModel):
    """The Handoff version and settings of an API server."""

    version: str
    settle_seconds: float
    guard_airflow_api: bool
