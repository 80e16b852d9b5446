"""Readers name a stored format that is too new."""

from __future__ import annotations

import json
from datetime import datetime, timezone

import pytest

from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff._store.formats import FormatTooNew
from airflow_handoff.hitl import callback, delegation, revocations, token

KEY, NOW = "a-key-for-tests-only", datetime.now(timezone.utc)


@pytest.mark.parametrize(
    "read",
    [
        delegation.read,
        revocations.read,
        callback.queued,
        lambda text: LogEntry(NOW, "handoff_answer", "ada", "dag", "run", "ask", -1, 1, text).facts,
        lambda text: token.LinkKeys.parse(KEY).read(token._signed(KEY, token.encoded(json.loads(text))), NOW),
    ],
)
def test_later_version_is_reported(read):
    """It must not look like empty or corrupt data."""
    with pytest.raises(FormatTooNew, match="version 9"):
        read('{"version": 9}')
