"""Read the user ID from an API token."""

from __future__ import annotations

import binascii
import json

from airflow_handoff._utils.text import decode_unpadded_base64
from airflow_handoff.client.errors import InvalidUse


def extract_user_id(token: str) -> str:
    """Return the user id (``sub``, or ``user_id`` with Keycloak) of a JSON Web Token, unverified.

    Use it only for filtering. The server performs authorization.

    :raises InvalidUse: If the token has no such claim.
    """
    try:
        payload = token.split(".")[1]
        claims = json.loads(decode_unpadded_base64(payload))
        if "sub" in claims:
            return str(claims["sub"])
        return str(claims["user_id"])
    except (IndexError, KeyError, TypeError, ValueError, binascii.Error):
        raise InvalidUse("The token contains no user ID. Specify your user with --user.") from None
