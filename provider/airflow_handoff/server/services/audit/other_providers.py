"""Read what Airflow keeps of other providers' requests as Handoff's own entries. Blocks on the database."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from airflow_handoff._airflow import accounts
from airflow_handoff._schema import entries
from airflow_handoff._store import airflow_answers, inbox, requesters, tries
from airflow_handoff._store.audit_log import AnyLogEntry, LogEntry
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.usernames import RequesterUsernames


def load_any_tries(ti_ids: Sequence[str]) -> dict[str, RequestRecord]:
    """Read current and earlier tries by ID."""
    current = inbox.load_records(ti_ids)
    return current | tries.load_earlier_tries(set(ti_ids) - current.keys())


def has_timed_out(record: RequestRecord) -> bool:
    """Return whether another provider's task has failed without an answer after its deadline."""
    if record.state != "failed" or record.row is None or record.row.responded_at or record.non_python:
        return False
    if not (record.times_out_at and record.updated_at and record.times_out_at <= record.updated_at):
        return False
    # Handoff's tasks also use that time for reminders, and record their timeouts.
    return record.task_id not in approval_keys.read_approval_keys(record.dag_id, record.dag_version_id)


def read_respondent_names(task_records: Collection[RequestRecord]) -> dict[str, str]:
    """Return the username of the user who answered each attempt. Its row can have a display name."""
    users = {
        record.ti_id: record.row.responded_by
        for record in task_records
        if record.row and record.row.responded_by
    }
    usernames = {
        user_id: account.username
        for user_id, account in accounts.find_accounts({str(user["id"]) for user in users.values()}).items()
    }
    return {ti_id: usernames.get(str(user["id"]), user["name"]) for ti_id, user in users.items()}


def read_requester_usernames(
    task_records: Collection[RequestRecord], known_usernames: RequesterUsernames
) -> dict[str, str | None]:
    """Return who triggered the run of each attempt. Handoff records that only for Dags that use it."""
    accounts_by_attempt = requesters.read_requesters(list(task_records)) if task_records else {}
    usernames: dict[str, str | None] = {}
    for record in task_records:
        username = accounts_by_attempt.get(record.ti_id, {}).get("username")
        usernames[record.ti_id] = username or (record.started_by and known_usernames[record.started_by])
    return usernames


def convert_tries(task_records: Collection[RequestRecord]) -> list[AnyLogEntry]:
    """Return the entry that Handoff would have written for the decision of each try. Its ID is negative."""
    if not task_records:
        return []
    usernames = read_respondent_names(task_records)
    requester_usernames = read_requester_usernames(task_records, RequesterUsernames())
    return [
        _convert_try(record, usernames.get(record.ti_id), requester_usernames[record.ti_id], -number)
        for number, record in enumerate(task_records, 1)
    ]


def _convert_try(
    record: RequestRecord, username: str | None, requester: str | None, entry_id: int
) -> AnyLogEntry:
    row = record.row
    assert row is not None  # noqa: S101 - it was found by its row
    details: entries.Decision
    if row.responded_by and username:
        respondent = entries.User(id=row.responded_by["id"], name=username)
        details = entries.Answer(
            respondent=respondent, responded_at=row.responded_at, channel="airflow", expects_outcome=False
        )
    else:
        details = entries.Outcome(outcome="answered" if row.responded_at else "timed_out", timedout=True)
    values = dict(StoredRequest(record, state=None).build_masker()(row.params_input))
    details.ti_id = record.ti_id
    details.chosen_options = list(row.chosen_options)
    details.question = entries.Snapshot(subject=row.subject, body=row.body, values=values)
    details.requester = entries.Requester(
        name=record.started_by, username=requester, run_type=record.run_type
    )
    return LogEntry(
        row.responded_at or record.updated_at or row.created_at,
        details.event,
        username,
        *record.task_key[:4],
        record.try_number,
        entries.encode_details(details),
        record.iteration,
        entry_id,
    )


def read_earlier_tries(task_key: TaskKey) -> list[AnyLogEntry]:
    """Return the decisions of a task instance's earlier tries that are not in the audit log."""
    return convert_tries(tries.read_unlogged_earlier_tries(task_key))


def read_unconfirmed_by_id(entry_ids: Collection[int]) -> dict[int, AnyLogEntry]:
    """Read some of Airflow's entries for answers."""
    log_entries = airflow_answers.read_by_id(entry_ids) if entry_ids else ()
    return {entry.id: convert_unconfirmed(entry) for entry in log_entries}


def read_unconfirmed_answers(reader: Reader, task_key: TaskKey) -> list[AnyLogEntry]:
    """Read the answers to a task instance that Airflow has logged, and that no row confirms."""
    log_entries = map(
        convert_unconfirmed, airflow_answers.read_unconfirmed(task_key, reader.entry_conditions)
    )
    return [entry for entry in log_entries if entry.map_index == task_key.map_index]


def convert_unconfirmed(entry: AnyLogEntry) -> AnyLogEntry:
    """Keep only the options of Airflow's entry. Its values are neither validated nor masked."""
    sent = entry.details if isinstance(entry.details, entries.AirflowAnswer) else entries.AirflowAnswer()
    options = sent.chosen_options if isinstance(sent.chosen_options, list) else []
    details = entries.AirflowAnswer(chosen_options=list(map(str, options)))
    map_index = -1 if sent.map_index is None else sent.map_index
    return replace(entry, map_index=map_index, extra=entries.encode_details(details))
