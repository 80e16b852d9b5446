"""Create and verify the tokens of signed links.

A token is valid for one user, question and task attempt until it expires, and can be limited to one option.
Anyone with the link can answer, and anyone with the key can create links, so Handoff uses a dedicated key.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime

from airflow_handoff._schema import formats
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.delivery.encoding import decode_json, encode_json
from airflow_handoff.hitl.question import Respondent

#: Shorter keys are too easy to guess.
MIN_KEY_CHARS = 16
#: Not a module path. Changing it invalidates every link that has been sent.
_SALT = "airflow_handoff.hitl.token"
# The length limit is above that of any valid token.
_TOKEN_PATTERN = re.compile(r"([0-9a-f]{10})\.([A-Za-z0-9_-]{1,4000})\.[A-Za-z0-9_-]{43}")


class WeakKey(HandoffError):
    """Raised when a key in ``[handoff] secret_key`` is too short."""


class NoKey(HandoffError):
    """Raised when no signing key is configured."""


class InvalidLink(HandoffError):
    """Raised when a token is invalid or has expired."""

    def __init__(self, message: str, *, expired: bool = False) -> None:
        super().__init__(message)
        self.expired = expired


@dataclass(frozen=True)
class LinkClaim:
    """The claims in a signed link.

    :param ti_id: The task attempt. Clearing or retrying the task changes it.
    :param expires_at: The expiry time, with a precision of one second.
    :param option: The only option that the link may choose, or ``None`` for any.
    :param created_at: The creation time. ``None`` for links from 0.1.
    """

    ti_id: str
    digest: str
    user: Respondent
    expires_at: datetime
    option: str | None = None
    created_at: datetime | None = None


@dataclass(frozen=True)
class LinkKeys:
    """The keys in ``[handoff] secret_key``. The first is used for signing, and all for verification."""

    keys: tuple[str, ...] = field(default=(), repr=False)

    @classmethod
    def parse(cls, text: str | None) -> LinkKeys:
        """Parse a comma-separated list of keys, newest first.

        :raises WeakKey: If a key has fewer than 16 characters.
        """
        keys = tuple(part.strip() for part in (text or "").split(",") if part.strip())
        for number, key in enumerate(keys, 1):
            if len(key) < MIN_KEY_CHARS:
                raise WeakKey(
                    f"Key number {number} of [handoff] secret_key has {len(key)} characters. Use at "
                    f"least {MIN_KEY_CHARS} random characters, for example from `openssl rand -hex 32`."
                )
        return cls(keys)

    def __bool__(self) -> bool:
        return bool(self.keys)

    def sign_claim(self, claim: LinkClaim) -> str:
        """Return a URL-safe token for *claim*.

        :raises NoKey: If no key is configured.
        """
        if not self.keys:
            raise NoKey(
                "Signed links require a signing key. Set [handoff] secret_key on workers and API servers."
            )
        user = claim.user
        expires = int(claim.expires_at.timestamp())
        claims: list[object] = [claim.ti_id, claim.digest, user.id, user.name, expires, claim.option]
        if claim.created_at is not None:
            claims.append(claim.created_at.timestamp())
        return _sign_body(self.keys[0], encode_json(claims))

    def verify_token(self, token: str, now: datetime) -> LinkClaim:
        """Verify *token* and return its claims. Does not check whether the request is still pending.

        :raises InvalidLink: If the signature is invalid or the token has expired.
        """
        if (match := _TOKEN_PATTERN.fullmatch(token)) is None:
            raise InvalidLink("This link is incomplete. Open it again from the original message.")
        key = self.find_key(match[1])
        body = match[2]
        # Compare the encoded strings, because base64 has several encodings of the same bytes.
        if key is None or not hmac.compare_digest(_sign_body(key, body), token):
            raise InvalidLink("This link is invalid, or its signing key is no longer in use.")
        claims = decode_json(body)
        formats.LINK_TOKEN.check_version(claims)
        ti_id, digest, user_id, name, expires, option, *optional_claims = claims
        expires_at = datetime.fromtimestamp(expires, UTC)
        created_at = None
        if optional_claims:
            (created_timestamp,) = optional_claims
            created_at = datetime.fromtimestamp(created_timestamp, UTC)
        if now >= expires_at:
            raise InvalidLink("This link has expired.", expired=True)
        return LinkClaim(ti_id, digest, Respondent(id=user_id, name=name), expires_at, option, created_at)

    def sign_file_token(self, link_token: str) -> str:
        """Return a token with the claims of a verified link, which can only read its files.

        It depends on the link's own key, so that removing that key revokes both.
        """
        key_id, body, _ = link_token.split(".")
        key = self.find_key(key_id)
        if key is None:
            raise InvalidLink("The signing key of this link is no longer in use.")
        return _sign_body(_derive_file_key(key), body)

    def derive_file_keys(self) -> LinkKeys:
        """Return the keys that verify the tokens of :meth:`sign_file_token`, and no others."""
        return LinkKeys(tuple(map(_derive_file_key, self.keys)))

    def find_key(self, identifier: str) -> str | None:
        """Return the key with this :func:`compute_key_id`, if it is still in use."""
        return next((key for key in self.keys if compute_key_id(key) == identifier), None)


def compute_key_id(key: str) -> str:
    """Return an identifier for a key that does not reveal it."""
    return hashlib.sha256(f"{_SALT}.key-id:{key}".encode()).hexdigest()[:10]


def _derive_file_key(key: str) -> str:
    return hmac.digest(key.encode(), f"{_SALT}.files".encode(), "sha256").hex()


def _sign_body(key: str, body: str) -> str:
    # Imported lazily, because only signing needs this dependency.
    import itsdangerous

    signer = itsdangerous.Signer(key, salt=_SALT, key_derivation="hmac", digest_method=hashlib.sha256)
    return signer.sign(f"{compute_key_id(key)}.{body}").decode()
