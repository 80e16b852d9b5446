"""Forms of our pages: reading what a browser sends, and checking that it comes from our page."""

from __future__ import annotations

import hashlib
from typing import Any
from urllib.parse import parse_qsl

import itsdangerous
from msgspec import UNSET
from starlette.datastructures import QueryParams
from starlette.requests import Request

from airflow_handoff.hitl.question import COMMENT, Question
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.widgets import read
from airflow_handoff.server.services import signing
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.validation import Submission

#: Seconds after which the form of an open page is refused.
MAX_AGE = 24 * 3600
#: A form as the browser sent it.
Sent = QueryParams
_SALT = "airflow_handoff.server.pages"
_MAX_FIELDS = 5_000


async def sent_by(request: Request) -> Sent:
    """Read the form that a browser sent."""
    # For browsers without this header the mark of the form has to do.
    if request.headers.get("sec-fetch-site", "same-origin") not in ("same-origin", "none"):
        raise ApiError(403, "This form was sent by another site: nothing was done.")
    kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind != "application/x-www-form-urlencoded":
        raise ApiError(415, "Send the form as application/x-www-form-urlencoded.")
    try:
        text = (await request.body()).decode()
        return Sent(parse_qsl(text, keep_blank_values=True, max_num_fields=_MAX_FIELDS, errors="strict"))
    except ValueError:
        raise ApiError(400, "The form cannot be read: no UTF-8, or too many fields.") from None


def control(index: int) -> str:
    """Return the name of a field's control; the field's own name may be anything."""
    return f"field-{index}"


def inputs(sent: Sent, question: Question) -> dict[str, Any]:
    """Return the form's values, without those of empty fields."""
    zone = sent.get("zone")
    found: dict[str, Any] = {}
    for index, (name, field) in enumerate(question.form.items()):
        value = read(field, sent.getlist(control(index)), zone)
        if value is not UNSET:
            found[name] = value
    if comment := sent.get("comment", "").replace("\r\n", "\n").strip():
        found[COMMENT] = comment
    return found


def given(user: Any, sent: Sent, asked: OpenRequest, channel: str) -> Submission:
    """WriteLimiter a form into an answer to the question that its reader saw."""
    expected = {"ti_id": sent.get("ti_id", ""), "digest": sent.get("digest", "")}
    filled = inputs(sent, asked.question) if asked.record.row is not None else {}
    return Submission(user, tuple(sent.getlist("option")), filled, channel, expected)


def mark(who: str) -> str:
    """Return a signed text that proves that a form comes from our page for this reader."""
    return str(_serializer().dumps(_digest(who)))


def sealed(value: Any, who: str) -> str:
    """Sign what the next page is to tell this reader, for its address."""
    return str(_serializer().dumps([_digest(who), value]))


def unsealed(text: str, who: str) -> Any:
    """Return what :func:`sealed` has signed for this reader within the last day, else ``None``."""
    try:
        reader, value = _serializer().loads(text, max_age=MAX_AGE)
    except (itsdangerous.BadData, ValueError):
        return None
    return value if reader == _digest(who) else None


def check_mark(sent: Sent, who: str) -> None:
    """Refuse a form that does not come from our page for this reader, or from one older than a day."""
    try:
        found = _serializer().loads(sent.get("mark", ""), max_age=MAX_AGE)
    except itsdangerous.SignatureExpired:
        raise ApiError(403, "This page has been open for too long: load it again.") from None
    except itsdangerous.BadData:
        found = None
    if found != _digest(who):
        raise ApiError(403, "This form is of no page that was made for you: nothing was done.")


def _digest(who: str) -> str:
    return hashlib.sha256(who.encode()).hexdigest()[:32]


def _serializer() -> itsdangerous.URLSafeTimedSerializer:
    found = signing.serializer(_SALT)
    if found is None:
        raise ApiError(503, "This page needs [api] secret_key: set it, the same for all api-servers.")
    return found
