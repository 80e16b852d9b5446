"""Create signed links to requests."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import urlencode

import pytest
from dev import rows

from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.question import Respondent

KEY = "unit-test-key-unit-test-key"
EVIL = "</textarea><script>alert(1)</script>\"'><img src=x onerror=alert(1)>"
MONA = Respondent(id="7", name="mona")


@pytest.fixture(autouse=True)
def _keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Set the keys that sign links and forms."""
    from airflow_handoff.compat import secrets

    monkeypatch.setattr(secrets, "read_link_keys", lambda: KEY)
    monkeypatch.setattr(secrets, "read_api_secret", lambda: "the-secret-of-the-api-server")


def address(dag_id: str, **more: Any) -> str:
    """The answer page of the task ``ask``."""
    return "/handoff/answer?" + urlencode({"dag_id": dag_id, "run_id": "run", "task_id": "ask", **more})


def token_of(ti_id: str, digest: str, **changed: Any) -> str:
    """A token as a notifier makes it."""
    facts = {
        "ti_id": ti_id,
        "digest": digest,
        "user": MONA,
        "expires_at": datetime.now(UTC) + timedelta(hours=1),
        **changed,
    }
    return LinkKeys.parse(KEY).sign_claim(LinkClaim(**facts))


def linked(dag_id: str, **asked: Any) -> tuple[str, str]:
    """Create a request that takes links; return its attempt and its digest."""
    question = asked.pop("asked", None) or rows.build_question()
    ti_id = rows.add_task(dag_id, "run", "ask", asked=question, signed_links=True, **asked)
    return ti_id, question.digest
