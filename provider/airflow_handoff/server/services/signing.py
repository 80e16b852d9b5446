"""Signing keys: Airflow's for cookies and form tokens, and Handoff's for links and callbacks."""

from __future__ import annotations

import hashlib
import logging

import itsdangerous

from airflow_handoff.compat import secrets
from airflow_handoff.hitl.delivery.token import LinkKeys, WeakKey

log = logging.getLogger(__name__)


def load_link_keys() -> LinkKeys:
    """Return the keys in ``[handoff] secret_key``; none if it is not set or too weak."""
    try:
        return LinkKeys.parse(secrets.read_link_keys())
    except WeakKey as error:
        log.error("Signed links and callbacks are disabled: %s", error)
        return LinkKeys()


def build_serializer(salt: str) -> itsdangerous.URLSafeTimedSerializer | None:
    """Return a serializer that signs with ``[api] secret_key``, or ``None`` if that is not set.

    All API servers share this key. Links are signed with a different one.

    :param salt: Separates uses of the key. A value signed with one salt is invalid for another.
    """
    key = secrets.read_api_secret()
    if not key:
        return None
    options = {"digest_method": hashlib.sha256, "key_derivation": "hmac"}
    return itsdangerous.URLSafeTimedSerializer(key, salt=salt, signer_kwargs=options)
