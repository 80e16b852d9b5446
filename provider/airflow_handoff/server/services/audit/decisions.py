"""List every vote and other decision with its effect, for auditors. These functions block on the database."""

from __future__ import annotations

import copy
import functools
import logging
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import airflow_answers, history
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.export import RECORDED_COLUMNS, AuditSum, DecisionKind
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.presentation.markdown import render_text
from airflow_handoff.hitl.presentation.rounds import REQUESTED_CHANGES
from airflow_handoff.hitl.presentation.status import classify_answer, describe_choice
from airflow_handoff.hitl.tables.amounts import plan_sums
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.hitl.tables.sums import describe_skipped, sum_column
from airflow_handoff.server.models import Audit, AuditDecision
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import (
    corrected_cells,
    effects,
    gaps,
    other_providers,
    reading,
    snapshots,
)
from airflow_handoff.server.services.audit.effects import Effect
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.usernames import RequesterUsernames

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)
#: What unexpected content of an entry can raise. A failure of the database must still end the export.
_CONTENT_ERRORS = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError)
#: A page with released rows ends once it has this many.
_MAX_PAGE_ROWS = 5_000
#: The events that an export reads.
EVENTS = (*effects.EVENTS, Event.AIRFLOW_ANSWER)


class UserNames:
    """The names that one export has looked up."""

    def __init__(self) -> None:
        self.display = DisplayNames()
        self.requesters = RequesterUsernames()


class DecisionRow(reading.AuditFields, total=False):
    """The fields of an :class:`AuditDecision`. It also has one for each field that is marked ``Exported``."""

    decision: DecisionKind
    counted: bool | None
    outcome: str | None
    subject: str | None
    body: str | None
    values: dict[str, Any] | str
    files: list[dict[str, Any]]
    tables: list[dict[str, Any]]
    changes: list[dict[str, Any]]
    truncated: bool
    summary: str
    who_name: str | None
    for_whom_name: str | None
    requester_name: str | None


def read_decisions(user: BaseUser, query: reading.AuditQuery) -> Audit:
    """List one page of decisions."""
    reader = Reader(user)
    log_entries, page = reading.read_visible_page(reader, query, EVENTS)
    page.user = reader.username
    page.oldest = history.read_oldest_entry_time()
    row_count = 0
    page_entries = []
    decisions = _iter_page_rows(reader, log_entries, include_rows=query.rows)
    for number, (entry, row) in enumerate(decisions, 1):
        page_entries.append(entry)
        if row is not None:
            page.entries.append(AuditDecision(**row))
            row_count += sum(len(table["rows"]) for table in row["tables"]) + len(row["changes"])
        if query.rows and row_count >= _MAX_PAGE_ROWS and number < len(log_entries):
            page.next_cursor = reading.build_next_cursor(entry)
            page.next_offset = None if query.cursor else query.offset + number
            break
    page.incomplete = reading.describe_unreadable_entries(page_entries)
    if query.is_first_page:
        page.incomplete += gaps.describe_bypassed_answers(reader, query.filters)
        page.incomplete += gaps.describe_unlogged_timeouts(reader, query.filters)
    return page


def _iter_page_rows(
    reader: Reader, log_entries: Sequence[AnyLogEntry], *, include_rows: bool
) -> Iterator[tuple[AnyLogEntry, Mapping[str, Any] | None]]:
    """Like :func:`iter_decision_rows`. For an entry of Airflow's, yield the row that confirms it, if any."""
    names = UserNames()
    airflow_ids = {entry.id for entry in log_entries if entry.event == Event.AIRFLOW_ANSWER}
    attempt_ids = airflow_answers.read_confirming_attempts(airflow_ids) if airflow_ids else {}
    confirming_records = other_providers.load_any_tries(list(filter(None, attempt_ids.values())))
    rows_by_attempt = build_rows_from_records(confirming_records.values(), names)
    effects_by_id = effects.read_effects([entry for entry in log_entries if entry.id not in airflow_ids])
    converted_entries = [
        other_providers.convert_unconfirmed(entry) if entry.id in airflow_ids else entry
        for entry in log_entries
    ]
    for entry, row in iter_decision_rows(
        converted_entries, effects_by_id, reader.restricted_dags, names, include_rows=include_rows
    ):
        if entry.id in airflow_ids and entry.id not in attempt_ids:
            yield entry, None
        elif row and (confirmed_row := rows_by_attempt.get(attempt_ids.get(entry.id) or "")):
            yield entry, {**row, **confirmed_row}
        else:
            yield entry, row


def iter_decision_rows(
    log_entries: Sequence[AnyLogEntry],
    effects_by_id: Mapping[int, Effect],
    restricted_dags: Container[str],
    names: UserNames,
    *,
    include_rows: bool,
) -> Iterator[tuple[AnyLogEntry, DecisionRow | None]]:
    """Yield each entry with its decision, if it is one. A damaged entry is yielded as unreadable.

    :param effects_by_id: The effects of the decisions.
    :param restricted_dags: The Dags whose other answers the caller cannot see.
    :param include_rows: Whether to add the released rows, once per request.
    """
    to_plain_text = functools.cache(render_text)
    names.display.load_names({entry.owner for entry in log_entries if entry.owner})
    for entry in log_entries:
        effect = effects_by_id.get(entry.id, Effect())
        kind = "answer" if effect.voter else effects.classify_decision(entry.details)
        if kind is None:
            yield entry, None
            continue
        # The rows go with the last counted answer, which a user with restricted access may not see.
        has_rows = include_rows and (effect.is_last_counted or entry.dag_id in restricted_dags)
        try:
            row = _build_row(entry, effect, to_plain_text, has_rows=has_rows)
        except _CONTENT_ERRORS:
            log.exception("Could not export the audit log entry %s", entry.id)
            entry = _mark_unreadable(entry)
            row = _build_row(entry, Effect(effect.counted, effect.outcome), to_plain_text, has_rows=False)
            kind = "unreadable"
        row["decision"] = kind
        _add_requester(row, entry, names.requesters)
        _add_names_and_summary(row, entry, names.display)
        yield entry, row


def build_rows_from_records(
    task_records: Collection[RequestRecord], names: UserNames
) -> dict[str, dict[str, Any]]:
    """Return the decisions that only HITL rows have, by attempt."""
    decided = [
        record
        for record in task_records
        if (record.row and record.row.responded_at) or other_providers.has_timed_out(record)
    ]
    usernames = other_providers.read_respondent_names(decided)
    requesters = other_providers.read_requester_usernames(decided, names.requesters)
    return {
        record.ti_id: _build_row_from_record(
            record, usernames.get(record.ti_id), requesters[record.ti_id], names.display
        )
        for record in decided
    }


def _build_row_from_record(
    record: RequestRecord, username: str | None, requester: str | None, names: DisplayNames
) -> dict[str, Any]:
    request = StoredRequest.from_record_ignoring_errors(record)
    row = record.row
    assert row is not None  # noqa: S101 - it was found by its row
    options = list(row.chosen_options)
    return {
        "when": row.responded_at or record.updated_at,
        **record.task_key._asdict(),
        "try_number": record.try_number,
        "subject": row.subject,
        "body": render_text(row.body or "") or None,
        "requester": requester,
        "requester_name": requester and names[requester],
        "decision": "answer" if username else "timeout",
        "who": username,
        "who_name": username and names[username],
        "channel": "airflow" if username else None,
        "chosen_options": options,
        "summary": describe_choice(options) if options else "",
        "counted": True,
        "outcome": classify_answer(options) if row.responded_at else "timed_out",
        "values": dict(request.build_masker()(row.params_input)),
        "truncated": False,
    }


def _add_requester(row: DecisionRow, entry: AnyLogEntry, usernames: RequesterUsernames) -> None:
    """Airflow may record a display name, which could not be compared with the approver's username."""
    if isinstance(entry.details, entries.Decision) and (requester := entry.details.requester):
        row["requester"] = requester.username or (requester.name and usernames[requester.name])


def _add_names_and_summary(row: DecisionRow, entry: AnyLogEntry, names: DisplayNames) -> None:
    row["who_name"] = row["who"] and names[row["who"]]
    row["for_whom_name"] = row["for_whom"] and names[row["for_whom"]]
    row["requester_name"] = row["requester"] and names[row["requester"]]
    if isinstance(entry.details, entries.Answer) and entry.details.requests_changes:
        row["summary"] = REQUESTED_CHANGES
    elif row["decision"] == "unconfirmed":
        row["summary"] = "sent, not confirmed"
        row["channel"] = "airflow"
    else:
        row["summary"] = describe_choice(row["chosen_options"]) if row["chosen_options"] else ""


def _mark_unreadable(entry: AnyLogEntry) -> AnyLogEntry:
    entry_copy = copy.copy(entry)
    details = entries.Unreadable(ti_id=entry.details.ti_id, problem="Its values or rows are damaged.")
    object.__setattr__(entry_copy, "details", details)
    return entry_copy


def _build_row(
    entry: AnyLogEntry, effect: Effect, to_plain_text: Callable[[str], str], *, has_rows: bool
) -> DecisionRow:
    copied_fields = {name: getattr(entry.details, name, None) for name in RECORDED_COLUMNS}
    row = cast("DecisionRow", {**reading.extract_audit_fields(entry), **copied_fields})
    row["counted"] = effect.counted
    row["outcome"] = effect.outcome
    _add_users_and_comment(row, entry, effect)

    details = entry.details
    own_snapshot = snapshots.get_entry_snapshot(details) if isinstance(details, entries.Decision) else None
    released_snapshot, lacks_release = _find_released_snapshot(entry, own_snapshot, effect)
    # Export the question as it was asked, but the values as they were released.
    question_snapshot = own_snapshot or released_snapshot
    values_snapshot = released_snapshot or own_snapshot

    row["subject"] = None
    row["body"] = None
    if question_snapshot:
        row["subject"] = question_snapshot.subject
        row["body"] = to_plain_text(snapshots.get_description(question_snapshot)) or None
    if values_snapshot and values_snapshot.values:
        row["values"] = values_snapshot.values
    else:
        row["values"] = _mask_submitted_values(row["params_input"], own_snapshot)
    files = snapshots.list_files(values_snapshot, is_released=released_snapshot is not None)
    row["files"] = [vars(file) for file in files]

    is_shortened = values_snapshot is not None and snapshots.is_truncated(values_snapshot)
    row["truncated"] = lacks_release or is_shortened or entry.details.is_truncated
    _add_changes(row, entry)
    row["tables"] = []
    if has_rows and released_snapshot:
        _add_released_tables(row, entry, released_snapshot)
    return row


def _add_users_and_comment(row: DecisionRow, entry: AnyLogEntry, effect: Effect) -> None:
    """Set the fields in which a decision differs from the plain entry."""
    details = entry.details
    if effect.voter:
        row["who"] = effect.voter.name
        row["chosen_options"] = effect.voter.options
    elif entry.event == Event.OUTCOME:
        row["who"] = None
    if isinstance(details, entries.Withdrawn):
        row["comment"] = details.note or None
    elif isinstance(details, entries.Unreadable):
        row["comment"] = f"This {entry.event} entry cannot be read. {details.problem}"


def _find_released_snapshot(
    entry: AnyLogEntry, own_snapshot: entries.Snapshot | None, effect: Effect
) -> tuple[entries.Snapshot | None, bool]:
    """Return the snapshot with the values that a decision released, and whether it was lost."""
    if effect.released is None:
        return None, False
    released_snapshot = effect.released.question
    if own_snapshot is None:
        is_lost = released_snapshot is None and "question" in effect.released.omitted
        return released_snapshot, is_lost
    if released_snapshot is not None:
        lacks_result = own_snapshot.has_result and not released_snapshot.has_result
        if not lacks_result:
            return released_snapshot, False
    # Earlier releases recorded no result with the outcome of a retry. The answer's snapshot can replace
    # it, unless the answer corrected a table: the snapshot has the rows before those corrections.
    details = entry.details
    is_corrected = isinstance(details, entries.Answer) and bool(details.changes or details.changes_file)
    if own_snapshot.table and is_corrected:
        return None, True
    return own_snapshot, False


def _mask_submitted_values(
    values: Mapping[str, Any], own_snapshot: entries.Snapshot | None
) -> dict[str, Any]:
    """Return what the user sent, for an entry that has no other values."""
    if not values or (own_snapshot and own_snapshot.table):
        return {}
    mask_values = build_form_masker(secrets.redact_on_server, form={})  # Entries up to 0.8 are not masked.
    return dict(mask_values(values))


def _add_changes(row: DecisionRow, entry: AnyLogEntry) -> None:
    """Add the cells that an answer changed. Mark the row as truncated if their file is missing."""
    row["changes"] = []
    if not isinstance(entry.details, entries.Answer):
        return
    changes = corrected_cells.read_changes(cast("effects.AnswerEntry", entry))
    if changes is None:
        row["truncated"] = True
        return
    row["changes"] = [vars(change) for change in changes]


def _add_released_tables(row: DecisionRow, entry: AnyLogEntry, snapshot: entries.Snapshot) -> None:
    """Add the released rows, sums and calculated cells. Mark the row as truncated if a file is missing."""
    tables = snapshots.read_released_tables(entry.task_key, snapshot)
    if tables is None:
        row["truncated"] = True
        return
    row["tables"] = [vars(table) for table in tables]
    if snapshot.table is None:
        return
    review = request_files.load_table_review(entry.task_key, snapshots.to_shown_table(snapshot.table))
    if review is None:
        row["truncated"] = True
        return
    row["changes"] += [vars(cell) for cell in corrected_cells.list_calculated_cells(review)]
    reviewed_table = row["tables"][0]
    reviewed_table["sums"] = [vars(total) for total in _sum_released_rows(review)]


def _sum_released_rows(review: TableReview) -> Iterator[AuditSum]:
    plan = plan_sums(review)
    for column in plan.summed:
        total = sum_column(column, review.released.values())
        note = describe_skipped(total.skipped) or None
        if note and not total.by_group:
            yield AuditSum(column=column.name, note=note)
        for group, amount in sorted(total.by_group.items()):
            yield AuditSum(
                column=column.name,
                currency=group.currency or None,
                group=dict(group.cells),
                sum=f"{amount:f}",
                note=note,
            )
    for name, reason in plan.withheld.items():
        yield AuditSum(column=name, note=f"There is no sum, because {reason}.")
