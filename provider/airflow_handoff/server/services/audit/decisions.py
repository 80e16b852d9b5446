"""List every vote and other decision with its effect, for auditors. These functions block on the database."""

from __future__ import annotations

import copy
import functools
import logging
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import dags, history
from airflow_handoff._store.audit_log import Line, only
from airflow_handoff._store.inbox import Filters
from airflow_handoff.hitl.export import RECORDED, AuditSum
from airflow_handoff.hitl.presentation.markdown import as_text
from airflow_handoff.hitl.tables.amounts import plan_sums
from airflow_handoff.hitl.tables.review import Review
from airflow_handoff.hitl.tables.sums import describe_skipped, sum_column
from airflow_handoff.server.models import Audit, AuditDecision
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import corrected_cells, effects, masking, reading, snapshots
from airflow_handoff.server.services.audit.effects import Effect

log = logging.getLogger(__name__)
#: What unexpected content of an entry can raise. A failure of the database must still end the export.
_CONTENT_ERRORS = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError)
#: A page with released rows ends once it has this many.
_MAX_PAGE_ROWS = 5_000
#: The fields of an :class:`AuditDecision`, as dictionaries, lists and scalars.
Row = dict[str, Any]


def read(user: Any, query: reading.AuditQuery) -> Audit:
    """List one page of decisions."""
    lines, page = reading.select(user, query, effects.EVENTS)
    page.user = str(user.get_name())
    page.oldest = history.oldest_entry()
    others = reading.readable(user, {line.dag_id or "" for line in lines})[1] if query.rows else ()
    rows = 0
    listed = []
    for number, (line, row) in enumerate(described(lines, effects.read(lines), others, rows=query.rows), 1):
        listed.append(line)
        if row is not None:
            page.entries.append(AuditDecision(**row))
            rows += sum(len(table["rows"]) for table in row["tables"]) + len(row["changes"])
        if query.rows and rows >= _MAX_PAGE_ROWS and number < len(lines):
            page.next_cursor = reading.cursor_after(line)
            page.next_offset = None if query.cursor else query.offset + number
            break
    page.incomplete = reading.unreadable_among(listed)
    if query.cursor is None and not query.offset:
        page.incomplete += gaps(user, query.filters)
    return page


def gaps(user: Any, filters: Filters) -> list[str]:
    """Describe the decisions that the export cannot list. Filters by text and approver do not apply."""
    found = []
    unrecorded = history.count_unrecorded_answers(filters)
    audited = permitted_dags(user, {dag_id for dag_id, _ in unrecorded}, ("GET", "AUDIT_LOG"))
    tasks = [
        f"{dag_id}/{task_id} ({count:,})"
        for (dag_id, task_id), count in unrecorded.items()
        if dag_id in audited
    ]
    if tasks:
        found.append(
            f"Answers to {reading.few(tasks, 'tasks')} went to Airflow's own endpoint without passing through "
            f"Handoff, and may be missing. Airflow's audit log has them as {Event.AIRFLOW_ANSWER}."
        )
    named = history.dags_with(effects.EVENTS, filters)
    missing = named - dags.read_teams(named).keys()
    if deleted := [name for name in missing if apiserver.may_access(user, "GET", "AUDIT_LOG", name)]:
        found.append(
            f"The decisions of deleted Dags are not listed: {reading.few(deleted, 'Dags')}. `handoff backup` "
            "saves their audit log entries."
        )
    return found


def described(
    lines: Iterable[Line], known: Mapping[int, Effect], only_own: Container[str], *, rows: bool
) -> Iterator[tuple[Line, Row | None]]:
    """Yield each entry with its decision, if it is one. A damaged entry is yielded as unreadable.

    :param known: The effects of the decisions.
    :param only_own: The Dags whose other answers the caller cannot see.
    :param rows: Whether to add the released rows, once per request.
    """
    plain = functools.cache(as_text)
    for line in lines:
        effect = known.get(line.id, Effect())
        kind = "answer" if effect.voter else effects.kind_of(line.details)
        if kind is None:
            yield line, None
            continue
        try:
            row = _row(line, effect, plain, has_rows=rows and (effect.is_last or line.dag_id in only_own))
        except _CONTENT_ERRORS:
            log.exception("Could not export the audit log entry %s", line.id)
            line = _mark_unreadable(line)
            row = _row(line, Effect(effect.counted, effect.outcome), plain, has_rows=False)
            kind = "unreadable"
        row["decision"] = kind
        yield line, row


def _mark_unreadable(line: Line) -> Line:
    marked = copy.copy(line)
    details = entries.Unreadable(ti_id=line.details.ti_id, problem="Its values or rows are damaged.")
    object.__setattr__(marked, "details", details)
    return marked


def _row(line: Line, effect: Effect, plain: Callable[[str], str], *, has_rows: bool) -> Row:
    row: Row = reading.fields_of(line) | {name: getattr(line.details, name, None) for name in RECORDED}
    row |= {"counted": effect.counted, "outcome": effect.outcome, **_people_and_notes(line, effect)}
    own = snapshots.in_entry(line.details) if isinstance(line.details, entries.Decision) else None
    final, lacks_release = _release(line, own, effect)
    asked = own or final
    row["subject"] = asked.subject if asked else None
    row["body"] = (plain(snapshots.description(asked)) if asked else None) or None
    last = final or own
    row["values"] = (last and last.values) or _submitted(row["params_input"], own)
    row["files"] = [vars(file) for file in snapshots.files_in(last, is_released=final is not None)]
    is_whole = _add_rows_and_changes(row, line, final if has_rows else None)
    is_cut = last is not None and snapshots.is_truncated(last)
    row["truncated"] = lacks_release or is_cut or not is_whole or bool(line.details.omitted)
    return row


def _people_and_notes(line: Line, effect: Effect) -> Row:
    """Return the fields in which a decision differs from the plain entry."""
    details = line.details
    found: Row = {}
    # Airflow may record a display name, which could not be compared with the approver's username.
    if isinstance(details, entries.Decision) and details.requester and details.requester.username:
        found["requester"] = details.requester.username
    if effect.voter:
        found |= {"who": effect.voter.name, "chosen_options": effect.voter.options}
    elif line.event == Event.OUTCOME:
        found["who"] = None
    if isinstance(details, entries.Withdrawn):
        found["comment"] = details.note or None
    elif isinstance(details, entries.Unreadable):
        found["comment"] = f"This {line.event} entry cannot be read. {details.problem}"
    return found


def _release(
    line: Line, own: entries.Snapshot | None, effect: Effect
) -> tuple[entries.Snapshot | None, bool]:
    """Return the snapshot with the values that a decision released, and whether it was lost."""
    if effect.released is None:
        return None, False
    final = effect.released.question
    if own is None or (final is not None and (final.has_result or not own.has_result)):
        return final, final is None and "question" in effect.released.omitted
    # Earlier releases recorded no result with the outcome of a retry. The answer has it, but without the
    # corrections of a table that it made itself.
    is_corrected = any(
        one.details.changes or one.details.changes_file for one in only([line], entries.Answer)
    )
    return (None, True) if own.table and is_corrected else (own, False)


def _submitted(values: Mapping[str, Any], own: entries.Snapshot | None) -> dict[str, Any]:
    """Return what the user sent, for an entry that has no other values."""
    return masking.masked(values) if values and not (own and own.table) else {}


def _add_rows_and_changes(row: Row, line: Line, released: entries.Snapshot | None) -> bool:
    """Return whether all their files are still stored."""
    parts = [corrected_cells.recorded(answer) for answer in only([line], entries.Answer)]
    tables = snapshots.released(line.task_key, released) if released else []
    row["tables"] = [vars(table) for table in tables or ()]
    if released and released.table and tables:
        review = request_files.read_table(line.task_key, snapshots.shown_table(released.table))
        if review is None:
            parts.append(None)
        else:
            parts.append(corrected_cells.list_calculated(review))
            row["tables"][0]["sums"] = [vars(total) for total in _sum_release(review)]
    row["changes"] = [vars(change) for part in parts for change in part or ()]
    return tables is not None and None not in parts


def _sum_release(review: Review) -> Iterator[AuditSum]:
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
