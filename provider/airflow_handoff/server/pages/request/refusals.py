"""Mark the fields for which a task has refused an answer."""

from __future__ import annotations

import re
from collections.abc import Iterable

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.server.pages.request.controls import Form

#: A reason has one sentence for each error of a model.
_NEXT_ERROR = re.compile(r"(?<=\.) (?=field '[^']+': )")
_FIELD_ERROR = re.compile(r"field '([^']+)': (.+)", re.DOTALL)


def mark_fields(form: Form, reasons: Iterable[str]) -> list[tuple[str, str]]:
    """Attach each error to its control, and return it with a link to that."""
    lines = []
    for error in (error for reason in reasons for error in _NEXT_ERROR.split(reason)):
        match = _FIELD_ERROR.fullmatch(error)
        name, *path = match[1].split(".") if match else [""]
        # The index of a row may not fit the rows that the form has now.
        if match and name in form.controls and not any(map(str.isdecimal, path)):
            control = form.controls[name].find_control(tuple(path))
            control.errors.append(capitalize_first(match[2]))
            lines.append((f"{control.label}: {control.errors[-1]}", f"#{control.id}"))
        else:
            lines.append((capitalize_first(error), ""))
    return lines
