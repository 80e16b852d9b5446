"""Decide which values a page shows as links."""

from __future__ import annotations

import re

from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.presentation.text import reveal_invisible

#: A user name, a backslash or a letter of another script could disguise the host.
_WEB_ADDRESS = re.compile(r"(?ai:https?://([\w.-]+|\[[0-9a-f:]+\])(:\d+)?)([/?#][^\s<>\\]*)?")


def is_web_address(value: object) -> bool:
    """Return whether a value is wholly an HTTP(S) URL, of which nothing is masked or invisible."""
    if not isinstance(value, str) or not _WEB_ADDRESS.fullmatch(value):
        return False
    return MASK not in value and reveal_invisible(value) == value
