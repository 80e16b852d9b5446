"""What each kind of request page shows. The templates read these as ``page``."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple

from airflow_handoff.server.pages.notices import NOT_SAVED, Notice, Retry
from airflow_handoff.server.pages.request.attachments import PlacedFiles, Preview, place_files
from airflow_handoff.server.pages.request.content import Content
from airflow_handoff.server.pages.unsent.unsent_input import UnsentInput
from airflow_handoff.server.presentation.stages import Stages

if TYPE_CHECKING:
    from airflow_handoff._airflow.accounts import Account
    from airflow_handoff.hitl.comments import CommentBox
    from airflow_handoff.hitl.fields import Formats
    from airflow_handoff.hitl.presentation.checklist import Item
    from airflow_handoff.hitl.presentation.description import Description
    from airflow_handoff.hitl.presentation.status import Status
    from airflow_handoff.hitl.question import Respondent
    from airflow_handoff.hitl.uploads import Upload
    from airflow_handoff.server.pages.inbox.one_by_one import Navigation
    from airflow_handoff.server.pages.progress import FollowLinks
    from airflow_handoff.server.pages.request.asked_again import AskedAgain
    from airflow_handoff.server.pages.request.controls import Form
    from airflow_handoff.server.pages.request.round_changes import RoundChanges
    from airflow_handoff.server.pages.request.rounds import RoundActions
    from airflow_handoff.server.pages.table.change_groups import ChangeGroup
    from airflow_handoff.server.pages.table.corrections import EarlierChange, FormCorrection
    from airflow_handoff.server.pages.table.grid import Grid
    from airflow_handoff.server.pages.table.summary import Summary
    from airflow_handoff.server.presentation.receipt import TableOutcome
    from airflow_handoff.server.presentation.timeline import TimelineEntry
    from airflow_handoff.server.services.answers.validation import Restriction
    from airflow_handoff.server.services.obstacles import Hold
    from airflow_handoff.server.services.request import StoredRequest
    from airflow_handoff.server.services.tasks.superseding import NewerRequest
    from airflow_handoff.server.services.users.display_names import DisplayNames

OptionWidget = Literal["buttons", "radio", "checkbox"]
_COLLEAGUE = Notice(
    "warning",
    "A colleague opened this request recently,",
    "and may be answering it. You can still answer.",
    id="taken",
    is_local=True,
)


class Target(NamedTuple):
    """Where a page sends its forms, and gets its files.

    :param mark: The CSRF token.
    :param token: That of a signed link.
    :param multipart_action: The URL for a form with files, if it differs from *action*.
    """

    action: str
    mark: str
    file_url: str = ""
    token: str = ""
    multipart_action: str = ""


@dataclass(kw_only=True)
class Page:
    """The status of a request, and the messages above it."""

    template: ClassVar[str]

    #: With a waiting vote counted.
    request: StoredRequest
    description: Description
    status: Status
    names: DisplayNames
    target: Target
    http_status: int = 200
    #: The result of the user's last step.
    notice: Notice | None = None
    receipt: Notice | None = None
    #: The result of a step that concerns another request.
    previous: Notice | None = None
    retry: Retry | None = None
    obstacles: Sequence[Hold] = ()
    #: The input that no form on this page holds.
    unsent: UnsentInput = field(default_factory=UnsentInput)
    #: The key of the browser's copy of an answer that has been saved.
    sent_key: str = ""
    #: The prefix of the keys of the browser's copies that can no longer be sent.
    obsolete_drafts: str = ""
    #: Whether the status is about to change.
    refresh: bool = False
    inbox_url: str = ""
    grid: Grid | None = None

    @property
    def message(self) -> Notice | None:
        """The most urgent message.

        It ends with the others, because each of them explains a disabled button, a delay or a restored value.
        """
        notices = self.list_messages()
        return notices[0]._replace(notes=notices[1:]) if notices else None

    def list_messages(self) -> list[Notice]:
        """Return the messages that apply, the most urgent first."""
        return list(filter(None, [self.notice, self.receipt, *self._describe_obstacles()]))

    def _describe_obstacles(self) -> list[Notice]:
        return [
            Notice("warning", f"{hold.headline}.", hold.explanation, id=hold.code) for hold in self.obstacles
        ]


@dataclass(kw_only=True)
class OutcomePage(Page):
    """The page of a link that has ended."""

    template = "outcome.html"

    title: str = ""
    #: The request's page, which requires a login.
    url: str = ""
    #: The page of the task's pending request, if that is another one.
    current: str | None = None
    comment: str = ""
    comment_need: str = "optional"
    may_reject: bool = False
    may_request_changes: bool = False
    round_actions: str = ""


@dataclass(kw_only=True)
class RequestPage(Page):
    """A page with the content of a request."""

    formats: Formats
    origin: str = ""
    requester: str = ""
    timeline: Sequence[TimelineEntry] = ()
    #: What the timeline leaves out.
    withheld: str | None = None
    stages: Stages = field(default_factory=Stages)
    content: Content = field(default_factory=Content)
    attachments: Sequence[Preview] = ()
    #: The hashes of the files that a change can link to.
    readable_hashes: Collection[str] = ()
    has_table: bool = False
    has_rows: bool = False
    row_changes: Sequence[ChangeGroup] = ()
    table_outcome: TableOutcome | None = None
    comments: Sequence[TimelineEntry] = ()
    read_only: bool = True
    file_problem: str | None = None
    #: Each option, and its effect on the tasks.
    effects: Sequence[tuple[str, str]] = ()
    #: The signed description of the form's inputs, and the signed edits of the table.
    inputs: str = ""
    draft: str = ""
    #: Whether the user has a vote, or has sent the latest answer.
    is_answered: bool = False
    #: Whether the user has edited a value.
    is_unsent: bool = False
    #: Whether the answer from the summary was not accepted.
    is_refused: bool = False

    # Only logged-in users get the rest.
    navigation: Navigation | None = None
    history_url: str | None = None
    follow: FollowLinks | None = None
    ask_again_url: str = ""
    #: Whether the user has just answered a request of another run that has the same subject.
    has_run_changed: bool = False
    #: What the task did after the answer.
    result: str = ""
    #: The paths of Airflow's pages.
    airflow: Mapping[str, str] = field(default_factory=dict)
    conf: str = ""
    may_withdraw: bool = False
    reassignable: Sequence[Respondent] = ()
    reassignment_delay: str = ""
    #: The form of a reassignment that was refused.
    reassignment: Mapping[str, str] = field(default_factory=dict)
    users: Sequence[Account] = ()

    @property
    def lacks_rows(self) -> bool:
        """Whether the request has a table that cannot be read."""
        return self.has_table and not self.has_rows

    @property
    def placed_files(self) -> PlacedFiles:
        """The attachments in the pane, and the others."""
        return place_files(self.attachments, has_table=self.has_table)


@dataclass(kw_only=True)
class ClosedPage(RequestPage):
    """The page of a request that cannot be answered now."""

    template = "closed.html"


@dataclass(kw_only=True)
class PendingPage(RequestPage):
    """The page with the form."""

    template = "pending.html"

    form: Form
    disabled: Restriction
    options: tuple[str, ...] = ()
    pick: OptionWidget = "buttons"
    #: The options that a list selects.
    chosen: Sequence[str] = ()
    comment: str = ""
    comment_box: CommentBox = "shown"
    comment_need: str = "optional"
    masked_fields: Sequence[str] = ()
    withheld_files: Sequence[str] = ()
    #: Whether the form has all attachments itself, so that their viewer follows it on a narrow screen.
    has_only_uploads: bool = False
    checklist: Sequence[Item] = ()
    at_deadline: str = ""
    details: Sequence[tuple[str, str]] = ()
    next_steps: str = ""
    round_actions: RoundActions | None = None
    #: Whether an answer must wait for another one.
    counting: bool = False
    #: The seconds until a new request can save an answer.
    delay: int = 0
    #: Why the task has not accepted the user's last answer.
    refusal: Notice | None = None
    #: Whether an outage, a pause or a correction has kept the user's last answer from being saved.
    was_turned_away: bool = False
    #: Why the request is waiting for the user again.
    returned: Notice | None = None
    restored: Notice | None = None
    #: Whether a colleague has reserved the request.
    is_taken: bool = False

    # "Before you decide".
    asked_again: AskedAgain | None = None
    newer: NewerRequest | None = None
    newer_query: str = ""
    uncounted: str = ""
    round_changes: RoundChanges | None = None
    corrections: Sequence[FormCorrection] = ()
    earlier_changes: Sequence[EarlierChange] = ()
    replaced_files: Sequence[Upload] = ()
    #: The IDs of the form's rows that were corrected.
    marked: Collection[str | None] = ()

    # For unsent.js.
    saved: Mapping[str, Any] | None = None
    secret_inputs: Sequence[str] = ()
    submission: str = ""
    offers_restore: bool = False

    def list_messages(self) -> list[Notice]:
        """Return the messages that apply, the most urgent first."""
        reason = self.disabled.reason
        # The receipt says as much to a voter, and the error to a user who has tried.
        is_repeated = self.receipt or (self.notice and reason == self.notice.text)
        file_problem = None
        if self.file_problem:
            file_problem = Notice(
                "warning", "", self.file_problem, button=("back", "Check again"), id="file-problem"
            )
        hindrances = [
            Notice("neutral", "", reason, id="why") if reason and not is_repeated else None,
            file_problem,
            *self._describe_obstacles(),
        ]
        unsaved = None
        if self.was_turned_away and not (self.notice or self.retry or self.refusal):
            advice = "" if any(hindrances) else "Check the request, and answer again."
            unsaved = Notice("bad", NOT_SAVED, advice)
        candidates = [self.notice, self.refusal, unsaved, self.receipt, self.returned, *hindrances]
        messages = list(filter(None, [*candidates, self.restored]))
        return [_COLLEAGUE] if self.is_taken and not messages else messages


@dataclass(kw_only=True)
class SummaryPage(PendingPage):
    """The page that confirms an answer with changes, or one about a table."""

    template = "summary.html"

    summary: Summary
