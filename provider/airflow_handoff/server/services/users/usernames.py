"""Find the username behind the name that Airflow has recorded for a run. This blocks on the database."""

from __future__ import annotations

from airflow_handoff._store import requesters
from airflow_handoff.compat.versions import HAS_DISPLAY_NAMES


class RequesterUsernames(dict[str, str]):
    """Maps the names of requesters to usernames, looking each one up once.

    A name stays as it is unless exactly one account has triggered runs under it, according to the audit log.
    """

    def __missing__(self, name: str) -> str:
        usernames = requesters.find_usernames_by_display_name(name) if HAS_DISPLAY_NAMES else set()
        self[name] = usernames.pop() if len(usernames) == 1 else name
        return self[name]
