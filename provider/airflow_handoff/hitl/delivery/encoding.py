"""Encode JSON for URLs and XCom keys."""

from __future__ import annotations

import base64
import json
from typing import Any

from airflow_handoff._utils.text import decode_unpadded_base64


def encode_json(value: object) -> str:
    """Encode a value as URL-safe base64 JSON."""
    text = json.dumps(value, separators=(",", ":"))
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def decode_json(text: str) -> Any:
    """Decode the output of :func:`encode_json`.

    :raises ValueError: If the input is malformed.
    """
    return json.loads(decode_unpadded_base64(text))
