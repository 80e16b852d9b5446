"""The names under which Handoff stores data. They never change. Every Airflow process imports this."""

import re
from collections.abc import Iterable
from datetime import UTC, datetime
from uuid import UUID

#: The key of the request state in a task's resume kwargs.
STATE = "handoff"
#: The method with which Handoff's SDKs resume after ``ask_human``.
ASK_METHOD = "handoff_sdk.ask_human"
#: The prefix of ``once()`` results in the task state store.
ONCE_RESULT = "handoff_once_"
#: See :func:`build_object_key`.
OBJECT_SUFFIX = "_object"
#: The XComs with the corrections and the excluded rows of a result. Unlike those of :class:`XCom`, they are
#: only outputs, which Handoff never reads.
DIFF = "diff"
EXCLUDED = "excluded"


class Event:
    """Events in Airflow's audit log."""

    PREFIX = "handoff_"
    RUN_TRIGGERED = "handoff_run_triggered"
    REQUESTED = "handoff_requested"
    ANSWER = "handoff_answer"
    #: Airflow's own event for an answer.
    AIRFLOW_ANSWER = "update_hitl_detail"
    OUTCOME = "handoff_outcome"
    #: A progress update or an early callback.
    CALLBACK = "handoff_callback"
    REASSIGNED = "handoff_handed_over"
    WITHDRAWN = "handoff_withdrawn"
    MARKED = "handoff_marked_success"
    MARKED_SKIPPED = "handoff_marked_skipped"
    ASKED_AGAIN = "handoff_asked_again"
    BRANCH_MARKED = "handoff_branch_marked"
    DELEGATION = "handoff_delegation"
    LINKS_REVOKED = "handoff_links_ended"
    INVALID_ANSWER = "handoff_refused"
    UNKNOWN_ASSIGNEE = "handoff_unknown_assignee"
    ONCE = "handoff_once"
    #: A draft of a task with ``revise``, for its retries.
    DRAFT = "handoff_draft"
    START_DENIED = "handoff_start_denied"
    #: A user has tried to change an XCom or a state store entry from which Handoff decides.
    EDIT_DENIED = "handoff_edit_denied"
    #: A part of a table or an attachment.
    FILE = "handoff_file"
    #: A user has uploaded a file, which their answer may then name.
    UPLOAD = "handoff_upload"
    #: Takes, renews or releases the place of a delayed answer.
    TICKET = "handoff_ticket"


#: If Handoff serves Airflow's answer endpoint, it writes the entry itself, which begins with one of these.
SERVED_ANSWER_PREFIXES = ('{"version": ', '{"ti_id": ')


class Variable:
    """Airflow Variables."""

    DELEGATIONS = "handoff_delegations"
    FIRST_LOGINS = "handoff_first_logins"
    RESERVATIONS = "handoff_reservations"
    REVOKED_LINKS = "handoff_ended_links"
    #: A prefix, followed by a hash of the callback's address.
    EARLY_CALLBACKS = "handoff_callback_"
    #: A prefix, followed by a hash of a directory that has been used as ``[handoff] files_path``.
    USED_DIRECTORY = "handoff_directory_"


class XCom:
    """XComs that tasks push."""

    OUTCOME = "handoff"
    #: Pushed in addition if a custom XCom backend stores the outcome where the API server cannot read it.
    OUTCOME_SUMMARY = "handoff_outcome"
    PENDING_RESULT = "handoff_result"
    #: The rows that the pending result replaces.
    BEFORE = "handoff_before"
    #: The exclusions and corrections of the rounds that have ended.
    ROUND_RECORD = "handoff_round_record"
    #: A prefix, followed by the SHA-256 of a table or an attachment. See :func:`build_file_part_key`.
    FILE = "handoff_file_"
    VOTES = "votes"
    #: The digest of the question that these votes are for.
    VOTED_ON = "handoff_voted_on"
    #: The plugin stores each item of its value as an XCom of the task. It says that it will, with a
    #: variable of this name in its reply to the task's start.
    BATCH = "handoff_batch"
    INVALID_ANSWERS = "handoff_refused"
    #: The shared downstream tasks that one map index votes to skip.
    SKIP_VOTES = "handoff_skip"
    #: Why the task failed instead of opening its request.
    NOT_OPENED = "handoff_not_opened"
    #: The downstream tasks that a decision excludes, for the start check.
    ROUTING = "handoff_routing"
    #: The downstream tasks that have the map indexes of a mapped task, for the start check.
    ITEMS = "handoff_items"
    #: Airflow's own record, from which the scheduler skips tasks again after they are cleared.
    SKIPPED = "skipmixin_key"
    #: The plugin appends this to the note of the Dag run.
    RUN_NOTE = "handoff_note"
    #: The plugin copies this to the audit log.
    ONCE = "handoff_once"
    #: The plugin moves its value to the audit log.
    DRAFT = "handoff_draft"


class Call:
    """Virtual XComs that workers read to call the plugin. An argument follows a trailing underscore."""

    PAST_EVENTS = "handoff_past_events_after_try_"
    CLEARED_ITEM_EVENTS = "handoff_cleared_item_events_"
    DELEGATIONS = "handoff_current_delegations"
    ONCE_RESULTS = "handoff_done_after_try_"
    DRAFTS = "handoff_drafts_of_"
    UNAVAILABLE_USERS = "handoff_left_among_"
    TASK_DETAILS = "handoff_task_details"
    PARAMS = "handoff_params"
    REQUESTER_CONTACTS = "handoff_run_started_by"
    REASSIGNMENTS = "handoff_handed_over"
    THREADS = "handoff_threads"
    LAST_OPENING = "handoff_last_opening"
    REQUESTER = "handoff_requester"
    EMAIL_ADDRESSES = "handoff_email_addresses_"
    DISPLAY_NAMES = "handoff_display_names_"
    SHARED_NAME = "handoff_shared_name_for_"
    ROLE_MEMBERS = "handoff_role_members_"
    EARLIER_DECISION = "handoff_earlier_decision_"
    EARLIER_RESULT = "handoff_had_result_for_"
    TURNED_AWAY = "handoff_turned_away"
    ATTEMPTS = "handoff_attempts"
    CURRENT_ATTEMPTS = "handoff_current_attempts_of_"
    CHECKS_STARTS = "handoff_checks_starts"
    SUPERSEDED_BY = "handoff_superseded_"
    EARLIER = "handoff_earlier_for_"
    RESUME_OLDER = "handoff_resume_older_"
    DELAYED_ANSWERS = "handoff_delayed_answers"
    READ_BACK = "handoff_read_back_"
    CHECK_FILE = "handoff_check_file_"


CALLS = tuple(key for name, key in vars(Call).items() if name.isupper())
#: Every request offers these keys, unless its result has its own.
DECISION_KEYS = ("outcome", "comment")
#: Likewise, but it is read from the outcome, and is no XCom of its own.
RESPONDENT = "responded_by_user"
#: Airflow does not quote a key in its URLs. Its column has 512 characters, and no emoji on MySQL.
_SAFE_NAME = r"(?!\.+\Z)[^/\\?#%\x00-\x1f\x7f\ud800-\udfff\U00010000-\U0010ffff]{1,512}"
#: With this header, the reply that starts a task has the value of ``Call.TASK_DETAILS`` as a variable.
OPTIONS_HEADER = "handoff-task-details"
#: The XComs that tasks push in the ordinary way. The others are read from the database.
_BACKEND_XCOM_KEYS = (
    XCom.OUTCOME,
    XCom.PENDING_RESULT,
    XCom.BEFORE,
    XCom.ROUND_RECORD,
    XCom.VOTES,
    XCom.INVALID_ANSWERS,
    XCom.SKIP_VOTES,
)
_ALL_XCOM_KEYS = {key for name, key in vars(XCom).items() if name.isupper()}
_DIRECT_XCOM_KEYS = _ALL_XCOM_KEYS.union(CALLS).difference(_BACKEND_XCOM_KEYS)


def bypasses_xcom_backend(key: str) -> bool:
    """Return whether an XCom is read and written without a custom XCom backend."""
    return key in _DIRECT_XCOM_KEYS or any(
        prefix.endswith("_") and key.startswith(prefix) for prefix in _DIRECT_XCOM_KEYS
    )


def build_file_part_key(sha256: str, number: int) -> str:
    """Return the key of the XCom that has one part of a file. They are numbered from 0."""
    if number == 0:
        return f"{XCom.FILE}{sha256}"
    return f"{XCom.FILE}{sha256}_{number}"


def build_object_key(sha256: str) -> str:
    """Return the key of the XCom that records that a file is in ``[handoff] files_path``."""
    return f"{XCom.FILE}{sha256}{OBJECT_SUFFIX}"


def decode_earliest_creation_time(attempt_ids: Iterable[object]) -> datetime:
    """Return when the first of these attempts was created. Their IDs are UUIDv7, which contain the time."""
    uuids = (UUID(str(attempt_id)) for attempt_id in attempt_ids)
    timestamps_ms = [uuid.int >> 80 for uuid in uuids if uuid.version == 7]
    return datetime.fromtimestamp(min(timestamps_ms, default=0) / 1000, UTC)


def is_safe_in_url(name: str) -> bool:
    """Return whether an XCom can have this name."""
    return re.fullmatch(_SAFE_NAME, name) is not None
