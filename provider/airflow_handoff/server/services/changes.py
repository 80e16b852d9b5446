"""The corrections of an answer, cell by cell, as the audit log records them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields import display, field_type
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.question import FormField, without_comment
from airflow_handoff.server.models import AuditChange


def of_form(form: Mapping[str, FormField], values: Mapping[str, Any]) -> Iterator[AuditChange]:
    """Compare submitted values with those that the form showed. Secrets are masked."""
    for name, shown in without_comment(display.defaults(form)).items():
        kind = field_type(form[name])
        if name in values and not kind.same(shown, values[name]):
            old, new = (secrets.redacted_on_server({name: side})[name] for side in (shown, values[name]))
            found = [cell for one in display.differences(kind, old, new, (name,)) for cell in _cells(one)]
            yield from found or [AuditChange(field=name, before="***", after="***")]


def _cells(difference: display.Difference) -> Iterator[AuditChange]:
    """Yield one change, or one for each column of an added or removed row."""
    path, _, kind, old, new, *_ = difference
    at = next((index for index, part in enumerate(path) if isinstance(part, int)), len(path))
    field, column = (".".join(map(str, parts)) for parts in (path[:at], path[at + 1 :]))
    place: dict[str, Any] = {"field": field, "row": path[at] if path[at:] else None}
    if at + 1 != len(path) or not isinstance(kind, Record):
        text_format = kind.schema.get("format")
        yield AuditChange(**place, column=column or None, before=old, after=new, format=text_format)
        return
    action, side = ("added", "after") if old is None else ("removed", "before")
    for name, value in (old or new or {}).items():
        text_format = kind.member(name).schema.get("format")
        yield AuditChange(**place, action=action, column=name, format=text_format, **{side: value})
