"""The copy of a question, with its values and its result, in an audit log entry."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff._store import dags
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import secrets
from airflow_handoff.hitl import callback
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import type_of
from airflow_handoff.hitl.question import COMMENT, FormField, Question, field_name
from airflow_handoff.hitl.result import by_field
from airflow_handoff.hitl.state import ShownResult
from airflow_handoff.hitl.values import shortened
from airflow_handoff.server.models import AuditTable

#: The size limits of the subject, of the body, and of the values as JSON.
MAX_SUBJECT_CHARS, MAX_BODY_CHARS, MAX_VALUES_CHARS = 500, 4_000, 16_000


def of(
    record: RequestRecord, question: Question, values: Mapping[str, Any], result: ShownResult | None
) -> dict[str, Any]:
    """Return a snapshot with secrets masked.

    :param values: The submitted form values.
    """
    fields = {name: field for name, field in question.form.items() if name != COMMENT}
    form = {name: values.get(name, field.value) for name, field in fields.items()}
    if not values and callback.RECEIVED in question.options and _is_callback(record):
        form = {}  # The defaults are not what was sent.
    about_result: dict[str, Any] = {}
    if result is not None:
        released, types = by_field(
            result, {name: form[name] for name in form if form[name] != fields[name].value}
        )
        editing = {field_name(key) for key in result.edited if key in released}
        # A field of the request's own form must not replace a value of the result.
        own = {f"form.{name}" if name in released else name: name for name in form if name not in editing}
        form = released | {key: form[name] for key, name in own.items()}
        types |= {key: fields[name].schema for key, name in own.items()}
        about_result = {"types": types, "body_is_result": not result.is_private}
    shown = secrets.redacted_on_server(
        {"subject": question.subject, "body": _audited_body(record, question), "values": form}
    )
    text = json.dumps(shown["values"], ensure_ascii=False)
    fits = len(text) <= MAX_VALUES_CHARS and (result is None or result.value is not None)
    snapshot = {
        "subject": shortened(shown["subject"], MAX_SUBJECT_CHARS),
        "body": shortened(shown["body"], MAX_BODY_CHARS),
        "values": shown["values"] if len(text) <= MAX_VALUES_CHARS else shortened(text, MAX_VALUES_CHARS),
        **(about_result if fits else {}),
    }
    is_complete = fits and (len(shown["body"]) <= MAX_BODY_CHARS or snapshot.get("body_is_result"))
    return snapshot if is_complete else {**snapshot, "truncated": True}


def in_entry(facts: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return an entry's snapshot. For a callback, its values are what the audit log has of the request."""
    snapshot: dict[str, Any] | None = facts.get("question")
    if "body_sha256" not in facts or snapshot is None:
        return snapshot
    received = {"status": facts.get("status"), "payload_recorded": False, "body_sha256": facts["body_sha256"]}
    return {**snapshot, "values": received}


def tables(values: Any, schema: Mapping[str, Any], field: str = "") -> Iterator[AuditTable]:
    """Yield every list of rows in the values of a snapshot."""
    if isinstance(values, Mapping):
        for name, value in values.items():
            member = schema.get("properties", {}).get(name, {})
            yield from tables(value, member, f"{field}.{name}" if field else name)
    elif values and isinstance(values, list) and all(isinstance(row, dict) for row in values):
        kind = type_of(schema)
        row = kind.item if isinstance(kind, ListOf) else None
        record = row if isinstance(row, Record) else Record({}, members={})
        columns = {name: record.member(name).schema.get("format") for name in record.names(*values)}
        yield AuditTable(field=field, columns=columns, rows=values)


def description(snapshot: Mapping[str, Any]) -> str:
    """Return a snapshot's body, unless the values repeat it."""
    return "" if snapshot.get("body_is_result") else snapshot.get("body") or ""


def values_as_markdown(snapshot: Mapping[str, Any], formats: Formats) -> str:
    """Format a snapshot's values. Truncated values are JSON text."""
    values, types = snapshot.get("values") or {}, snapshot.get("types") or {}
    values = values if isinstance(values, Mapping) else {"beginning_of_the_values": values}
    return display.as_markdown(
        {name: FormField(name, schema) for name, schema in types.items()}, values, formats
    )


def _audited_body(record: RequestRecord, question: Question) -> str:
    """Return the body without a callback's payload or progress message, which are never audited."""
    body = question.body or ""
    is_waiting = callback.RECEIVED in question.options
    before, prefix, _ = body.partition(callback.PROGRESS_PREFIX if is_waiting else callback.FATAL_PREFIX)
    # A requester must not be able to hide the body of another request by quoting the prefix.
    if not prefix or not _is_callback(record):
        return body
    return before.rstrip() if is_waiting else f"{before}{prefix} (payload omitted)"


def _is_callback(record: RequestRecord) -> bool:
    task = dags.read_dag(record.dag_id, record.dag_version_id).get(record.task_id)
    return task is None or dags.is_callback(task)
