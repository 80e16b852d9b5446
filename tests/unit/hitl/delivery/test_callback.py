"""Callback signatures."""

from __future__ import annotations

import pytest
from tests.forged import forged_posts

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address, InvalidSignature
from airflow_handoff.hitl.delivery.token import LinkKeys

KEY, NOW = "a key for callbacks that is long enough", 1_800_000_000
ADDRESS = Address("sales", "run", "paid")
BODY = b'{"status": "success", "payload": {"id": 7}}'


def test_invalid_signatures_are_rejected() -> None:
    """Ten thousand forged, altered, late or swapped signatures fail, and the real one passes."""
    keys = LinkKeys.parse(KEY)
    forged = set(forged_posts(KEY, ADDRESS, BODY, NOW, 10_000))
    assert len(forged) > 9_000, "nearly all differ"
    for body, signature in forged:
        with pytest.raises(InvalidSignature):
            callback.verify_signature(keys, ADDRESS, signature, body, NOW)
    genuine = callback.sign_body(callback.create_sender_secret(keys, ADDRESS), BODY, NOW)
    assert callback.verify_signature(keys, ADDRESS, genuine, BODY, NOW)
    with pytest.raises(InvalidSignature):
        callback.verify_signature(keys, ADDRESS, genuine, BODY, NOW, "a key that was not signed")


def test_secrets_of_earlier_releases_stay_valid():
    """Release 0.4.0 computed these values, which external systems and Variables still hold."""
    secret = callback.create_sender_secret(LinkKeys.parse(KEY), ADDRESS)
    assert secret == "e311183daa.c47c87fc9f36b685612bd9f078de171c5e3e58443db06d7b0c9efe9930190f17"
    assert ADDRESS.compute_id() == "e4c95598137bbbf268b443d6a13690b4201b145e"
