"""Revoked signed links, and the lookup of deactivated users.

Only the API server can read user accounts. To find out who should no longer be notified, a task requests a
virtual XCom whose key encodes the users.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from datetime import datetime, timedelta

from pydantic import AwareDatetime, ConfigDict, TypeAdapter

from airflow_handoff._schema import formats, keys
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.delivery.encoding import decode_json, encode_json
from airflow_handoff.hitl.question import Respondent

#: The Variable that maps users to revocation times: ``{"ada": "2026-12-24T09:00:00+00:00"}``.
VARIABLE = keys.Variable.REVOKED_LINKS
#: The maximum value of ``[handoff] link_lifetime``.
MAX_LINK_LIFETIME = timedelta(days=365)


_REVOCATIONS_ADAPTER: TypeAdapter[dict[str, datetime]] = TypeAdapter(
    dict[str, AwareDatetime], config=ConfigDict(defer_build=True)
)


class InvalidRevocationList(HandoffError):
    """Raised when the revocation list is invalid, which disables all signed links."""


def parse_revocations(variable_value: str | None) -> dict[str, datetime]:
    """Parse the revocation list.

    :raises InvalidRevocationList: If the Variable's value is invalid.
    """
    try:
        revocations = json.loads(variable_value or "{}")
        formats.REVOKED_LINKS.check_version(revocations)
        return _REVOCATIONS_ADAPTER.validate_python(revocations)
    except ValueError:
        raise InvalidRevocationList(
            f"All signed links are disabled because the revocation list is invalid. Variable {VARIABLE} "
            "must be a JSON object that maps users to timestamps. Fix it, or delete it (this "
            "re-enables revoked links)."
        ) from None


def add_revocation(variable_value: str | None, name: str, now: datetime) -> str:
    """Add a revocation to the serialized list, and drop entries older than any valid link."""
    retained = {
        user: revoked_at
        for user, revoked_at in parse_revocations(variable_value).items()
        if now - revoked_at < MAX_LINK_LIFETIME
    }
    return _REVOCATIONS_ADAPTER.dump_json({**retained, name: now}).decode()


def find_revocation_time(
    variable_value: str | None, identities: Iterable[Respondent], created_at: datetime | None
) -> datetime | None:
    """Return when a link was revoked, or ``None`` if it was not.

    :param identities: The link's user, as identified by the link and by the auth manager.
    :param created_at: When the link was created. Links from 0.1 have no timestamp, so any revocation applies.
    """
    names = {name for identity in identities for name in identity.known_by}
    revocation_times = [
        revoked_at
        for name, revoked_at in parse_revocations(variable_value).items()
        if name in names and (created_at is None or created_at <= revoked_at)
    ]
    return max(revocation_times, default=None)


def encode_users_key(users: Iterable[Respondent]) -> str:
    """Return the XCom key under which the API server reports which of *users* are deactivated."""
    return keys.Call.UNAVAILABLE_USERS + encode_json([[user.id, user.name] for user in users])


def decode_users_key(key: str) -> list[Respondent]:
    """Decode a key created by :func:`encode_users_key`.

    :raises ValueError: If the key is malformed.
    """
    pairs = decode_json(key.removeprefix(keys.Call.UNAVAILABLE_USERS))
    users = TypeAdapter(list[tuple[str, str]]).validate_python(pairs)
    return [Respondent(id=user_id, name=name) for user_id, name in users]
