"""Link tokens are valid only if they are unaltered, unexpired and signed with a configured key."""

from __future__ import annotations

import string
from datetime import UTC, datetime, timedelta

import pytest
from tests.forged import forged_tokens

pytest.importorskip("itsdangerous")

from airflow_handoff.hitl.delivery.token import (
    InvalidLink,
    LinkClaim,
    LinkKeys,
    NoKey,
    WeakKey,
    compute_key_id,
)
from airflow_handoff.hitl.question import Respondent

NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
OLD, NEW = "old-key-old-key-old-key", "new-key-new-key-new-key"
KEYS = LinkKeys.parse(f"{NEW}, {OLD}")


def claim(**changed: object) -> LinkClaim:
    """Return a link claim with the given overrides."""
    facts = {
        "ti_id": "01994f6e-0000-7000-8000-000000000001",
        "digest": "d" * 64,
        "user": Respondent(id="7", name="mona"),
        "expires_at": NOW + timedelta(days=1),
        **changed,
    }
    return LinkClaim(**facts)  # type: ignore[arg-type]


def test_claim_round_trips() -> None:
    """All fields are preserved, including non-Latin names."""
    made = NOW + timedelta(microseconds=123_456)
    for wanted in (
        claim(),
        claim(created_at=made),
        claim(option="a b é"),
        claim(user=Respondent(id="ü", name="Ünal 王")),
    ):
        assert KEYS.verify_token(KEYS.sign_claim(wanted), NOW) == wanted


def test_token_is_url_safe() -> None:
    """The token needs no percent-encoding."""
    assert set(KEYS.sign_claim(claim(option="a b/ü"))) <= set(string.ascii_letters + string.digits + "-_.")


def test_keys_rotate() -> None:
    """The first key signs, all verify; a key that was removed does not any more."""
    old = LinkKeys.parse(OLD).sign_claim(claim())
    assert KEYS.verify_token(old, NOW) == claim()
    assert KEYS.sign_claim(claim()).startswith(compute_key_id(NEW))
    with pytest.raises(InvalidLink, match="no longer in use"):
        LinkKeys.parse(NEW).verify_token(old, NOW)


def test_link_expires() -> None:
    """Expiry is accurate to the second."""
    token = KEYS.sign_claim(claim())
    assert KEYS.verify_token(token, NOW + timedelta(days=1, seconds=-1))
    with pytest.raises(InvalidLink) as refused:
        KEYS.verify_token(token, NOW + timedelta(days=1))
    assert refused.value.expired


def test_weak_and_missing_keys_are_reported() -> None:
    """The error explains the fix. Without a key, nothing is signed or verified."""
    with pytest.raises(WeakKey, match="openssl rand"):
        LinkKeys.parse("short")
    with pytest.raises(NoKey, match="secret_key"):
        LinkKeys.parse("").sign_claim(claim())
    with pytest.raises(InvalidLink):
        LinkKeys.parse(" , ").verify_token(KEYS.sign_claim(claim()), NOW)
    assert not LinkKeys.parse(None)
    assert "key-new" not in repr(KEYS)


@pytest.mark.slow
def test_invalid_tokens_are_rejected() -> None:
    """Ten thousand forged, altered, expired or swapped tokens fail verification."""
    genuine = KEYS.sign_claim(claim())
    other = KEYS.sign_claim(claim(user=Respondent(id="8", name="otto"), option="Approve"))
    named, body, signature = genuine.split(".")
    forged = {
        f"{compute_key_id(OLD)}.{body}.{signature}",
        "A" * 10_000_000,
        LinkKeys.parse("mallory-mallory-mallory").sign_claim(claim()),
        f"{named}." + LinkKeys.parse("mallory-mallory-mallory").sign_claim(claim()).split(".", 1)[1],
        KEYS.sign_claim(claim(expires_at=NOW)),
        KEYS.sign_claim(claim(expires_at=NOW - timedelta(days=400))),
        *forged_tokens(genuine, other, 10_000),
    }
    read = []
    for token in forged:
        try:
            KEYS.verify_token(token, NOW)
        except InvalidLink:
            continue
        read.append(token)
    assert not read
    assert len(forged) >= 9_998
    assert KEYS.verify_token(genuine, NOW), "the genuine one is"
