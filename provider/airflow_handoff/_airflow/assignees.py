"""Detect requests whose assignees can no longer log in."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import inbox


def find_abandoned_requests() -> list[inbox.RequestKey]:
    """Return the open requests that have no active assignee, oldest first."""
    keys = [key for key in inbox.read_keys(inbox.RequestFilters(), "oldest") if key.is_open]
    encoded_lists = list({key.assignees for key in keys})
    assignee_lists = [json.loads(text) or () for text in encoded_lists]
    is_inactive = dict(zip(encoded_lists, _flag_inactive_assignee_lists(assignee_lists), strict=True))
    return [key for key in keys if is_inactive[key.assignees]]


def _flag_inactive_assignee_lists(assignee_lists: Sequence[Sequence[Mapping[str, Any]]]) -> list[bool]:
    """Return, for each list of assignees, whether the auth manager knows that none of them is active."""
    name_sets = [_collect_ids_and_names(assignees) for assignees in assignee_lists]
    active_names = None
    if any(name_sets):
        active_names = apiserver.filter_known_users(set().union(*name_sets))
    if active_names is None:
        return [False] * len(name_sets)
    return [_are_all_inactive(names, active_names) for names in name_sets]


def _collect_ids_and_names(assignees: Sequence[Mapping[str, Any]]) -> set[str]:
    return {str(user.get(field)) for user in assignees for field in ("id", "name")}


def _are_all_inactive(names: set[str], active_names: frozenset[str]) -> bool:
    # The assignee of a callback contains a colon and has no account.
    if not names or any(":" in name for name in names):
        return False
    return names.isdisjoint(active_names)
