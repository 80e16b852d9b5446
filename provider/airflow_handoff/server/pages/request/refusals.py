"""Mark the fields for which a task has refused an answer."""

from __future__ import annotations

from collections.abc import Iterable

from airflow_handoff.hitl.presentation.refusals import parse_reasons
from airflow_handoff.server.pages.request.controls import Form


def mark_fields(form: Form, reasons: Iterable[str]) -> list[tuple[str, str]]:
    """Attach each error to its control, and return it with a link to that."""
    lines = []
    for reason in parse_reasons(reasons):
        name, *path = reason.path or [""]
        # The index of a row may not fit the rows that the form has now.
        if name in form.controls and not any(map(str.isdecimal, path)):
            control = form.controls[name].find_control(tuple(path))
            control.errors.append(reason.message)
            lines.append((f"{control.label}: {reason.message}", f"#{control.id}"))
        else:
            lines.append((reason.describe(form.fields), ""))
    return lines
