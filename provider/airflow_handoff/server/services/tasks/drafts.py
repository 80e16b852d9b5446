"""Keep the drafts of a task with ``revise`` in the audit log. See ``_results/rounds/drafts.py``."""

from __future__ import annotations

from airflow_handoff._airflow.plugin_calls import StoredDrafts
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log, sql
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import settings
from airflow_handoff.server.services.tasks import recovery

#: By default, nginx refuses a request of more than 1 MB.
_MAX_BYTES = 1_000_000
#: Encryption adds a third, and the column holds 65,535 bytes.
_MAX_MYSQL_BYTES = 48_000


def _may_store_drafts() -> bool:
    return audit_log.can_encrypt() or settings.get_boolean("audit_snapshots")


def store_draft(record: RequestRecord, round_number: int, content: str) -> None:
    """Add the entry of a draft, unless it would show readers of the audit log more than they see."""
    if _may_store_drafts():
        details = entries.Draft(round=round_number, encrypted=audit_log.encrypt_value(content))
        audit_log.append_entry(details, record, record.task_id)


def read_drafts(record: RequestRecord, after_try: int, round_number: int) -> StoredDrafts:
    """Return the drafts of one round since the last clear, and whether another can be stored."""
    attempts = recovery.read_attempts_since_clear(record, after_try)
    log_entries = recovery.read_attempt_entries(record, Event.DRAFT, from_attempts=attempts)
    drafts = [entry.details for entry in audit_log.filter_by_kind(log_entries, entries.Draft)]
    return StoredDrafts(
        contents=[_decrypt_draft(draft) for draft in drafts if draft.round == round_number],
        may_store=_may_store_drafts(),
        max_bytes=_MAX_MYSQL_BYTES if sql.get_dialect() == "mysql" else _MAX_BYTES,
    )


def _decrypt_draft(draft: entries.Draft) -> str | None:
    try:
        return str(audit_log.decrypt_value(draft.encrypted or ""))
    except ValueError:
        return None
