"""Payloads and signatures of callbacks from external systems.

Each callback's secret is derived from the deployment key and the callback's address. A secret is therefore
valid for one callback only, and can be computed before the waiting task starts.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field, field_validator

from airflow_handoff._schema import formats
from airflow_handoff._schema.keys import Variable
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import CALLBACK_ID
from airflow_handoff.hitl.delivery.token import LinkKeys, NoKey, compute_key_id
from airflow_handoff.hitl.question import FormField, Respondent
from airflow_handoff.hitl.state import PAYLOAD as PAYLOAD
from airflow_handoff.hitl.state import STATUS as STATUS

#: The respondent that Airflow records for a callback.
CALLBACK_RESPONDENT = Respondent(id=CALLBACK_ID, name="callback")
#: The option that a callback chooses.
RECEIVED = "Received"
#: These precede the sender's text in a request body. The first is part of stored digests.
FATAL_PREFIX = "The callback reported a fatal result:"
PROGRESS_PREFIX = "**Progress** at "
#: Maximum difference, in seconds, between a signature's timestamp and the API server's clock.
MAX_SKEW_SECONDS = 300
#: Not a module path. Changing it invalidates the secret of every pending callback.
_SALT = "airflow_handoff.hitl.callback"
# Replays are detected by comparing headers, so each signature must have exactly one valid spelling.
_HEADER = re.compile(r"t=([1-9][0-9]{0,11}),k=([0-9a-f]{10}),v1=([0-9a-f]{64})")

OnFatal = Literal["fail", "skip", "hitl_escalate"]
Status = Literal["progress", "success", "fatal"]


class InvalidSignature(HandoffError):
    """Raised when a callback's signature is missing or invalid."""


class Post(BaseModel):
    """The body of a callback.

    :param status: ``progress`` keeps the task waiting; ``success`` and ``fatal`` resume it.
    :param payload: Any JSON value. On success it must match the schema, and becomes the task's return value.
    :param message: One line of text for the request page and the task log.
    """

    model_config = ConfigDict(defer_build=True, frozen=True, extra="forbid")

    status: Status = "success"
    payload: Any = None
    message: str | None = Field(default=None, max_length=500)

    @field_validator("message")
    @classmethod
    def _collapse_whitespace(cls, value: str | None) -> str | None:
        if value is None:
            return None
        return " ".join(value.split())


def build_queue_entry(
    post: Post, received_at: datetime, idempotency: str, attempt: str | None = None
) -> dict[str, Any]:
    """Serialize a callback for the Variable that queues it until its task is ready.

    :param attempt: The only attempt that may consume it, or ``None`` for the next attempt that waits.
    """
    return {
        **post.model_dump(),
        "at": received_at.isoformat(),
        "idempotency": idempotency,
        "attempt": attempt,
    }


@dataclass(frozen=True)
class Address:
    """Identifies a callback.

    :param map_index: -1 if the task is not mapped.
    :param iteration: The loop iteration. Defaults to the latest.
    """

    dag_id: str
    run_id: str
    key: str
    map_index: int = -1
    iteration: int | None = None

    def compute_id(self) -> str:
        """Return an opaque identifier for this address."""
        return hashlib.sha256(self._encode_with_salt()).hexdigest()[:40]

    @property
    def variable(self) -> str:
        """The name of the Variable that queues early callbacks."""
        return Variable.EARLY_CALLBACKS + self.compute_id()

    def derive_secret(self, key: str) -> str:
        """Derive this callback's secret (64 hexadecimal digits) from a deployment key."""
        return hmac.new(key.encode(), self._encode_with_salt(), hashlib.sha256).hexdigest()

    def _encode_with_salt(self) -> bytes:
        parts = [self.dag_id, self.run_id, self.key, self.map_index]
        if self.iteration is not None:
            parts.append(self.iteration)
        return f"{_SALT}:{json.dumps(parts)}".encode()


def create_sender_secret(keys: LinkKeys, address: Address) -> str:
    """Return the signing secret for the external system, as ``<key ID>.<secret>``.

    :raises NoKey: If no key is configured.
    """
    if not keys:
        raise NoKey("Callbacks require a signing key. Set [handoff] secret_key on workers and API servers.")
    return f"{compute_key_id(keys.keys[0])}.{address.derive_secret(keys.keys[0])}"


def sign_body(secret: str, body: bytes, now: int, idempotency_key: str = "") -> str:
    """Return the ``Handoff-Signature`` header value: ``t=TIME,k=KEY ID,v1=HMAC``.

    :param secret: The result of :func:`create_sender_secret`.
    :param now: Unix time in seconds.
    """
    signing_key_id, _, key = secret.partition(".")
    text = f"{now}.{idempotency_key}.".encode() + body
    return f"t={now},k={signing_key_id},v1={hmac.new(key.encode(), text, hashlib.sha256).hexdigest()}"


def verify_signature(
    keys: LinkKeys, address: Address, header: str, body: bytes, now: float, idempotency_key: str = ""
) -> str:
    """Return the ID of the key that signed *body* for *address*.

    :raises InvalidSignature: If verification fails. The message never reveals the expected signature.
    """
    if (match := _HEADER.fullmatch(header)) is None:
        raise InvalidSignature('The signature must have the format "t=SECONDS,k=KEY ID,v1=HMAC".')
    timestamp = int(match[1])
    signing_key_id = match[2]
    if abs(now - timestamp) > MAX_SKEW_SECONDS:
        raise InvalidSignature(
            f"The signature's timestamp differs from the server time by more than {MAX_SKEW_SECONDS} seconds."
        )
    key = keys.find_key(signing_key_id)
    # An unknown key takes the same steps as a known one.
    secret = address.derive_secret(key or "no key")
    expected = sign_body(f"{signing_key_id}.{secret}", body, timestamp, idempotency_key)
    if not hmac.compare_digest(expected, header) or key is None:
        raise InvalidSignature("The signature does not match.")
    return signing_key_id


def build_form() -> dict[str, FormField]:
    """Return the form fields of a callback request. Their descriptions are part of stored digests."""
    statuses = {"type": "string", "enum": ["success", "fatal"]}
    return {
        STATUS: FormField(STATUS, statuses, "How it ended", has_default=True, value="success"),
        PAYLOAD: FormField(
            PAYLOAD, schema={}, description="What the system returned, as JSON", has_default=True, value=None
        ),
    }


def build_post(values: Mapping[str, Any]) -> Post:
    """Build a callback from form values."""
    return Post(status=values.get(STATUS) or "success", payload=values.get(PAYLOAD))


def parse_queue(variable_value: str | None) -> list[dict[str, Any]]:
    """Parse the Variable that queues early callbacks."""
    posts = json.loads(variable_value or "[]")
    formats.EARLY_CALLBACKS.check_version(posts)
    return list(posts)


def compute_content_digest(status: str, payload: Any) -> str:
    """Return the digest with which a task verifies a queued callback."""
    return hashlib.sha256(json.dumps([status, payload], sort_keys=True).encode()).hexdigest()
