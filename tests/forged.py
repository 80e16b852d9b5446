"""Tokens and signatures that nobody has made: altered, cut, swapped and spelled in another way."""

from __future__ import annotations

import base64
import random
import string
from collections.abc import Iterator
from dataclasses import replace

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys

_ALPHABET = string.ascii_letters + string.digits + "-_.%/=+ \0é"


def forged_tokens(genuine: str, other: str, count: int) -> set[str]:
    """Return *count* tokens, the same each time.

    :param genuine: a token that is good.
    :param other: another one, for another person say.
    """
    chance = random.Random(13)
    named, body, signature = genuine.split(".")
    forged = {
        ".".join((other.split(".")[0], body, other.split(".")[2])),
        f"{named}.{other.split('.')[1]}.{signature}",
        f"{named}.{body}",
        f"{named}.{body}.",
        "",
        "." * 4_000,
    }
    # Another spelling of the same bytes: the last letter of a signature has two bits that are not used.
    raw = base64.urlsafe_b64decode(signature + "=")
    forged |= {
        f"{named}.{body}.{signature[:-1]}{last}"
        for last in string.ascii_letters + string.digits + "-_"
        if base64.urlsafe_b64decode(signature[:-1] + last + "=") == raw and last != signature[-1]
    }
    while len(forged - {genuine, other}) < count:
        letters = list(chance.choice((genuine, other)))
        for _ in range(chance.randint(1, 4)):
            place = chance.randrange(max(len(letters), 1))
            what = chance.randrange(4) if letters else 1
            if what == 0:
                letters[place] = chance.choice(_ALPHABET)
            elif what == 1:
                letters.insert(place, chance.choice(_ALPHABET))
            elif what == 2:
                del letters[place]
            else:
                letters = letters[:place] or ["."]
        forged.add("".join(letters))
    return forged - {genuine, other}


def forged_posts(
    key: str, address: Address, body: bytes, now: int, count: int
) -> Iterator[tuple[bytes, str]]:
    """Yield bodies with signatures that do not fit: forged, altered, late, of another callback or key.

    :param key: of the deployment.
    :param body: JSON in which a 7 may become another number.
    """
    chance = random.Random(7)
    keys = LinkKeys.parse(key)
    secret = callback.create_sender_secret(keys, address)
    good = callback.sign_body(secret, body, now)
    for number in range(count):
        kind = number % 6
        if kind == 0:
            yield body, f"t={now},k={secret[:10]},v1={chance.randbytes(32).hex()}"
        elif kind == 1:
            at = chance.randrange(len(good) - 64, len(good))
            digit = chance.choice("0123456789abcdef".replace(good[at], ""))
            yield body, good[:at] + digit + good[at + 1 :]
        elif kind == 2:
            yield body.replace(b"7", str(chance.randrange(8, 10**6)).encode()), good
        elif kind == 3:
            late = now - callback.MAX_SKEW_SECONDS - 1 - chance.randrange(10**6)
            yield body, callback.sign_body(secret, body, late)
        elif kind == 4:
            other = replace(address, key=f"other{number}")
            yield body, callback.sign_body(callback.create_sender_secret(keys, other), body, now)
        else:
            foreign = LinkKeys.parse(f"{key} {number}")
            yield body, callback.sign_body(callback.create_sender_secret(foreign, address), body, now)
