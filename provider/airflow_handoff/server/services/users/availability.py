"""Find out whether assignees are able to answer. This blocks on the database."""

from __future__ import annotations

import functools
import time
from collections.abc import Iterable

from airflow_handoff._airflow import apiserver
from airflow_handoff._store.cache import LruCache
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.users import identity, permissions

#: Loading an account with its roles is slow. A remembered permission only delays a warning.
_PERMISSION_CACHE_SECONDS = 60.0
#: When each user was last found to have the permission to answer, by user and Dag.
_permitted_at: LruCache[tuple[Respondent, str], float] = LruCache(16_384)


class Availability:
    """The lookups that all requests of one response share. Never use it to authorize an answer."""

    def __init__(self) -> None:
        #: ``None`` if the auth manager cannot tell, for example because an assignee may be a group.
        self._is_active: dict[Respondent, bool | None] = {}
        self._denied: set[tuple[Respondent, str]] = set()
        self._find_account = functools.cache(identity.find_account)

    def load_accounts(self, users: Iterable[Respondent]) -> None:
        """Look up with one query which of these users are active."""
        new_users = {user for user in users if user not in self._is_active}
        if not new_users:
            return
        active_names = apiserver.filter_known_users(
            {name for user in new_users for name in (user.id, user.name)}
        )
        for user in new_users:
            # The assignee of a callback contains a colon and has no account.
            if active_names is None or ":" in user.id:
                self._is_active[user] = None
            else:
                self._is_active[user] = user.id in active_names or user.name in active_names

    def is_inactive(self, user: Respondent) -> bool:
        """Return whether a user is known to have no active account."""
        self.load_accounts([user])
        return self._is_active[user] is False

    def can_answer(self, user: Respondent, dag_id: str) -> bool:
        """Return false only if a user is known to be inactive, or to lack the permission on a Dag."""
        key = (user, dag_id)
        if self.is_inactive(user) or key in self._denied:
            return False
        if self._is_active[user] is None:
            return True
        permitted_at = _permitted_at.get(key)
        if permitted_at is not None and time.monotonic() - permitted_at < _PERMISSION_CACHE_SECONDS:
            return True
        if not permissions.has_answer_permission(self._find_account(user), dag_id):
            self._denied.add(key)
            return False
        _permitted_at.put(key, time.monotonic())
        return True
