"""Find the inputs that hold a password, which no message may repeat and no browser may store."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.masking import has_password_format
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.server.pages.request.controls import Control, Form, GroupControl, TableControl
from airflow_handoff.server.services.request import StoredRequest

_JSON_KEY = re.compile(r'"([^"]+)"\s*:')


def build_name_check(request: StoredRequest) -> Callable[[str], bool]:
    """Return a function that says whether the name of a field or a column is sensitive."""
    result = request.state.result if request.state else None
    return secrets.build_server_masker(result.not_secret if result else ()).is_sensitive


def mark_passwords(form: Form, request: StoredRequest) -> None:
    """Set ``is_secret`` on the controls that have the format ``password`` or are below a sensitive name."""
    is_sensitive = build_name_check(request)
    for name, control in form.controls.items():
        _mark_control(control, is_sensitive, has_sensitive_name=is_sensitive(name))


def _mark_control(control: Control, is_sensitive: Callable[[str], bool], *, has_sensitive_name: bool) -> None:
    if isinstance(control, GroupControl):
        for name, child in control.children.items():
            _mark_control(child, is_sensitive, has_sensitive_name=has_sensitive_name or is_sensitive(name))
    elif isinstance(control, TableControl):
        for row in control.rows:
            _mark_control(row, is_sensitive, has_sensitive_name=has_sensitive_name)
    else:
        control.is_secret = has_sensitive_name or _has_password(control)


def _has_password(control: Control) -> bool:
    """Return whether any part of a control's value is a password. One input can hold a list or JSON."""
    return has_password_format(control.kind.schema) or has_sensitive_key(control.texts)


def list_secret_controls(form: Form, request: StoredRequest) -> list[Control]:
    """Return the passwords, and the controls whose value contains a secret that the task has masked."""
    masked_values = request.build_masker()({name: control.current for name, control in form.controls.items()})
    return [
        secret_control
        for name, control in form.controls.items()
        for secret_control in _find_secret_controls(control, masked_values[name])
    ]


def _find_secret_controls(control: Control, masked_value: Any) -> Iterator[Control]:
    if isinstance(control, GroupControl):
        members = masked_value if isinstance(masked_value, Mapping) else {}
        for name, child in control.children.items():
            yield from _find_secret_controls(child, members.get(name, child.current))
    elif isinstance(control, TableControl):
        items = dict(enumerate(masked_value)) if isinstance(masked_value, list | tuple) else {}
        for position, row in enumerate(control.rows):
            yield from _find_secret_controls(row, items.get(position, row.current))
    # A number that is not masked only sounds like a secret, as in ``max_tokens``.
    elif masked_value != control.current or (control.is_secret and not isinstance(masked_value, int | float)):
        yield control


def is_secret_cell(review: TableReview, key: str, column: str, is_sensitive: Callable[[str], bool]) -> bool:
    """Return whether a cell is masked, or would be once it has a text."""
    kind = review.columns[column]
    if review.table.get_masked_cells().has_cell(key, column) or has_password_format(kind.schema):
        return True
    return kind.control not in ("number", "boolean") and is_sensitive(column)


def has_sensitive_key(texts: Sequence[str]) -> bool:
    """Return whether an input has JSON with a sensitive name. The JSON may be invalid."""
    json_texts = [text for text in texts if text.lstrip().startswith(("{", "["))]
    names = {name for text in json_texts for name in _JSON_KEY.findall(text)}
    return any(map(_is_sensitive_name, names))


def mask_cell(column: str, displayed_texts: Sequence[str], texts: Sequence[str]) -> Sequence[str]:
    """Mask what was typed into a table's cell, if the cell was masked or its column has a sensitive name."""
    if MASK in "".join(displayed_texts) or _is_sensitive_name(column):
        return [MASK]
    return texts


def _is_sensitive_name(name: str) -> bool:
    return secrets.build_server_masker().is_sensitive(name)
