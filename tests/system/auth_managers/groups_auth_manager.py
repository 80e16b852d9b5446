"""A custom FAB auth manager whose assignee IDs can be groups."""

from __future__ import annotations

from typing import Any

from airflow.providers.fab.auth_manager.fab_auth_manager import FabAuthManager

GROUPS = {"finance": {"carol"}}


class GroupsAuthManager(FabAuthManager):
    """Also interprets an assignee ID as a group name."""

    def is_authorized_hitl_task(self, *, assigned_users: set[str], user: Any) -> bool:
        """Authorize members of an assigned group, and users who are assigned by ID."""
        members = set().union(*(GROUPS.get(name, set()) for name in assigned_users))
        # The base class has this method only from Airflow 3.1.6 on.
        return user.get_name() in members or str(user.get_id()) in assigned_users
