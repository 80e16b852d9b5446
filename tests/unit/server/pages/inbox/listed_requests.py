"""Create requests, and read them from a list page."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import urlencode

import pytest
from dev import rows
from tests.unit.server.conftest import Api

from airflow_handoff.hitl.question import Respondent


@pytest.fixture(autouse=True)
def _secret(monkeypatch: pytest.MonkeyPatch) -> None:
    """A key for the forms."""
    from airflow_handoff.compat import secrets

    monkeypatch.setattr(secrets, "read_api_secret", lambda: "the-secret-of-the-api-server")


def ask(dag_id: str, name: str, **rest: Any) -> str:
    """Create a request whose subject is its task's name."""
    people = tuple(Respondent.from_value(person) for person in rest.pop("people", ()))
    question = rows.build_question(
        name, form=rest.pop("form", {}), assigned_users=people, body=rest.pop("body", None)
    )
    return rows.add_task(dag_id, "run", name, asked=question, **rest)


async def subjects(
    api: Api, dag_id: str, user: str = "admin", where: str = "inbox", **query: Any
) -> list[str]:
    """The subjects on a page, in order."""
    path = f"/handoff/{where}?{urlencode({'dag': dag_id, **query})}"
    shown = await api.call("GET", path, user=user, cookie=True)
    assert shown.status_code == 200, shown.text
    return re.findall(r'<a href="[^"]*/answer\?[^"]*">([^<]*)</a>', shown.text)
