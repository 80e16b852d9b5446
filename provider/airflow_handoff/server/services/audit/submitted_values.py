"""The form values in an answer's entry: masked for its readers, and encrypted for a retry."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff._schema.formats import ENCRYPTED_ANSWER, FormatTooNew
from airflow_handoff._store import audit_log
from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.tables.correction import Redact

_FIELD = "params_input"


class SubmittedValues(NamedTuple):
    """The real values of an answer, as far as they are known."""

    values: dict[str, Any]
    is_complete: bool


def record_values(details: entries.Answer, values: Mapping[str, Any], mask_values: Redact) -> None:
    """Put an answer's values into its entry."""
    details.params_input = dict(mask_values(values))
    if details.params_input == values:
        return
    details.omitted = [_FIELD]
    if audit_log.can_encrypt():
        details.encrypted = audit_log.encrypt_value({"version": ENCRYPTED_ANSWER.version, _FIELD: values})


def read_values(details: entries.Answer) -> SubmittedValues:
    """Return an answer's values. Without a readable copy, the fields that have a mask are missing."""
    values = details.params_input or {}
    if _FIELD not in details.omitted:
        return SubmittedValues(values, is_complete=True)
    if details.encrypted is not None:
        with contextlib.suppress(ValueError, FormatTooNew):  # The Fernet key or the release has changed.
            copy = audit_log.decrypt_value(details.encrypted)
            ENCRYPTED_ANSWER.check_version(copy)
            return SubmittedValues(copy[_FIELD], is_complete=True)
    unmasked = {name: value for name, value in values.items() if MASK not in json.dumps(value)}
    return SubmittedValues(unmasked, is_complete=False)
