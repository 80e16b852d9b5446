"""A later process masks the secrets that the function of ``once()`` has read."""

from __future__ import annotations

import json

import pytest

from airflow_handoff._request.attempts.once import OnceResult
from airflow_handoff._results.once import mask_recorded_secrets, record_secrets
from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import MASK, Masker

SECRET = "hunter22"


@pytest.mark.parametrize(
    "value",
    [
        SECRET,
        [1, {"uri": f"db://etl:{SECRET}@host"}],
        {f"db://etl:{SECRET}@host": 3},
        [{"sources": {SECRET: ["orders"]}}],
    ],
)
def test_a_secret_in_a_value_or_a_key_is_known_again(monkeypatch, value):
    """The result is stored as JSON in between."""
    masked = []
    masker = Masker(lambda part: part.replace(SECRET, MASK) if isinstance(part, str) else part)
    monkeypatch.setattr(secrets, "build_task_masker", lambda: masker)
    monkeypatch.setattr(secrets, "mask_in_logs", masked.append)
    stored = json.dumps(record_secrets(OnceResult(value, {})))
    assert mask_recorded_secrets(OnceResult(*json.loads(stored))) == {}
    assert masked == [SECRET]
