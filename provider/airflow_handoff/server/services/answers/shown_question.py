"""Tie an answer to the question that was displayed, so that a stale tab cannot answer a newer one.

The Airflow UI builds the answer URL from the task instance in the HITL detail. Handoff appends Unicode spaces
that identify the question to its map index. They are invisible, and the UI, Airflow and every version of
Handoff still parse the index as a number. Each browser tab therefore has its own marker.

A browser that does not identify the originating page gets a cookie scoped to the request's URL instead. Other
clients send the marker in a header.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

import msgspec

from airflow_handoff._store.records import TaskKey
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

#: U+2000 to U+2007, one for each digit: Python, JavaScript and Airflow's validation strip them from a number.
_DIGIT_SPACES = [chr(code) for code in range(0x2000, 0x2008)]
#: 33 bits.
_MARKER_DIGITS = 11
#: Header for clients other than browsers.
HEADER = "handoff-seen"
#: Cookie for browsers that do not identify the originating page.
COOKIE = "handoff-seen"
#: The marker of a question that is no longer pending.
CLOSED_MARKER = "not open"
_API_PATHS = ("/api/", "/handoff/", "/execution/")


@dataclass(frozen=True)
class ShownQuestion:
    """Identifies the question that a user saw. Only the fields that their client has sent are compared.

    :param created_at: The exact creation time of the HITL row, in ISO format.
    :param marker_spaces: The result of :func:`encode_as_spaces`.
    :param asked_at: A creation time that the row has had, which clients of Airflow 3.4 send.
    """

    ti_id: str | None = None
    try_number: int | None = None
    digest: str | None = None
    created_at: str | None = None
    marker_spaces: str | None = None
    asked_at: datetime | None = None


def build_marker(request: StoredRequest) -> str:
    """Identify the pending question by its attempt and, once the task is suspended, its digest.

    A vote does not change the marker. A clear, a retry or a new question does.
    """
    row = request.record.row
    if request.state is not None:
        return f"{request.record.ti_id}:{request.digest}"
    if row is None:
        return f"{request.record.ti_id}:"
    # A non-Python task may ask twice in one attempt, so the timestamp distinguishes its questions.
    return f"{request.record.ti_id}:@{row.created_at.isoformat()}"


def encode_as_spaces(marker: str) -> str:
    """Encode a truncated hash of a marker as Unicode spaces."""
    number = int.from_bytes(hashlib.sha256(marker.encode()).digest()[:8], "big") % 8**_MARKER_DIGITS
    return "".join(_DIGIT_SPACES[int(digit)] for digit in f"{number:0{_MARKER_DIGITS}o}")


def extract_marker_spaces(map_index: str) -> str | None:
    """Return the marker spaces at the end of a map index, if any."""
    number = map_index.rstrip("".join(_DIGIT_SPACES))
    return map_index[len(number) :] or None


def matches_marker_spaces(request: StoredRequest, spaces: str) -> bool:
    """Return whether *spaces* marks the pending question, as read before or after suspension."""
    record = request.record
    digest_marker = f"{record.ti_id}:{request.digest}"
    time_marker = f"{record.ti_id}:@{record.row.created_at.isoformat()}" if record.row else ""
    return spaces in (encode_as_spaces(digest_marker), encode_as_spaces(time_marker))


def get_answer_path(scope: Mapping[str, Any]) -> str:
    """Return the answer endpoint's path as the browser sent it, or an empty string."""
    path = scope.get("raw_path", b"").decode("latin-1").partition("?")[0]
    root = scope.get("root_path", "")
    if not path.endswith("/hitlDetails") or "/taskInstances/" not in path:
        return ""
    if not path.startswith(root):  # A proxy may have stripped the prefix.
        path = root + path
    # Remove the URL-encoded marker spaces.
    return re.sub("(%E2%80%8[0-7])+", "", path, flags=re.IGNORECASE)


def parse_marker(marker: object) -> ShownQuestion:
    """Parse a marker. An invalid marker matches nothing."""
    ti_id, colon, digest = str(marker).partition(":")
    if digest.startswith("@"):
        return ShownQuestion(ti_id=ti_id, created_at=digest[1:])
    if not colon:
        ti_id = ""
    return ShownQuestion(ti_id=ti_id, digest=digest or None)


def is_from_browser_page(headers: Mapping[str, str]) -> bool:
    """Check whether a page in a browser sent the request, rather than a program."""
    if headers.get("sec-fetch-site") == "same-origin":
        return True
    try:
        referer = urlsplit(headers.get("referer", ""))
    except ValueError:
        return False
    return bool(referer.netloc) and not any(part in referer.path for part in _API_PATHS)


def add_markers(details: Iterable[Any], requests: Mapping[TaskKey, StoredRequest]) -> None:
    """Add the markers of *requests* to *details*, which Airflow loaded earlier."""
    for detail in details:
        if (marker := _find_marker(detail, requests)) is None:
            continue
        task = detail["task_instance"]
        if task["map_index"] < 0 and task.get("rendered_map_index") is None:
            # Airflow 3.3 would show the index, as it is not -1 any more.
            task["rendered_map_index"] = ""
        task["map_index"] = f"{task['map_index']}{encode_as_spaces(marker or CLOSED_MARKER)}"


def build_marker_cookie(detail: Any, requests: Mapping[TaskKey, StoredRequest], path: str) -> str | None:
    """Return the marker cookie for *path*, if *detail* is a pending Handoff request."""
    if ";" in path:
        return None
    marker = _find_marker(detail, requests)
    if marker is None:
        return None
    return f"{COOKIE}={marker or 'not-open:'}; Path={path}; HttpOnly; SameSite=Strict"


def parse_task_key(detail: Any) -> TaskKey | None:
    """Return the task instance key in a HITL detail."""
    if not isinstance(detail, Mapping):
        return None
    task = detail.get("task_instance")
    if not isinstance(task, Mapping):
        return None
    iteration = (task.get("loop_iteration") or {}).get("iteration")
    return TaskKey(task["dag_id"], task["dag_run_id"], task["task_id"], task["map_index"], iteration)


def _find_marker(detail: Any, requests: Mapping[TaskKey, StoredRequest]) -> str | None:
    """Return a pending request's marker, or an empty string if *detail* is already outdated."""
    task_key = parse_task_key(detail)
    request = requests.get(task_key) if task_key else None
    if request is None or detail.get("response_received"):
        return None
    if request.status not in (RequestStatus.OPEN, RequestStatus.BUSY) and request.vote_being_counted is None:
        return None
    task = detail["task_instance"]
    record = request.record
    if "id" in task:
        is_same_attempt = str(task["id"]) == record.ti_id
    else:  # Airflow's endpoint for a specific try returns no ID.
        is_same_attempt = task.get("try_number") == record.try_number
    asked_at = msgspec.convert(detail["created_at"], datetime)
    if is_same_attempt and record.row and asked_at == record.row.created_at:
        return build_marker(request)
    return ""
