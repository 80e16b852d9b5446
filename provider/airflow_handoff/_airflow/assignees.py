"""Detect requests whose assignees can no longer log in."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import inbox


def abandoned() -> list[inbox.Key]:
    """Return the open requests that have no active assignee, oldest first."""
    keys = [key for key in inbox.keys(inbox.Filters(), "oldest") if key.is_open]
    distinct = list({key.assignees for key in keys})
    inactive = dict(zip(distinct, have_left([json.loads(text) or () for text in distinct]), strict=True))
    return [key for key in keys if inactive[key.assignees]]


def have_left(lists: Sequence[Sequence[Mapping[str, Any]]]) -> list[bool]:
    """Return, for each list of assignees, whether the auth manager knows that none of them is active."""
    aliases = [{str(user.get(part)) for user in users for part in ("id", "name")} for users in lists]
    known = apiserver.known_users(set().union(*aliases)) if any(aliases) else None
    if known is None:
        return [False] * len(aliases)
    # The assignee of a callback contains a colon and has no account.
    return [bool(names) and not names & known and not any(":" in name for name in names) for names in aliases]
