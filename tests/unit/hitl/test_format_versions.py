"""Readers name a stored format that is too new."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store.audit_log import LogEntry, require_supported_format
from airflow_handoff.hitl import delegation
from airflow_handoff.hitl.delivery import callback, revocations, token

KEY, NOW = "a-key-for-tests-only", datetime.now(UTC)


@pytest.mark.parametrize(
    "read",
    [
        delegation.parse_delegations,
        revocations.parse_revocations,
        callback.parse_queue,
        lambda text: require_supported_format(
            [LogEntry(NOW, "handoff_answer", "ada", "dag", "run", "ask", -1, 1, text)]
        ),
        lambda text: token.LinkKeys.parse(KEY).verify_token(
            token._sign_body(KEY, token.encode_json(json.loads(text))), NOW
        ),
    ],
)
def test_later_version_is_reported(read):
    """It must not look like empty or corrupt data."""
    with pytest.raises(FormatTooNew, match="version 9"):
        read('{"version": 9}')
