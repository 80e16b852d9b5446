"""Parse submitted forms, and protect them against cross-site request forgery (CSRF)."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import hmac
import json
import logging
import zlib
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

import itsdangerous
from cryptography.fernet import Fernet, InvalidToken
from starlette.datastructures import QueryParams, UploadFile
from starlette.requests import ClientDisconnect, Request

from airflow_handoff.hitl.files import format_size
from airflow_handoff.hitl.question import FINAL_KEY, REJECT
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import MAX_BODY_BYTES
from airflow_handoff.server.pages.request.controls import normalize_newlines
from airflow_handoff.server.services import signing
from airflow_handoff.server.services.users.identity import AnyUser

if TYPE_CHECKING:
    from airflow_handoff._store.records import RequestRecord

log = logging.getLogger(__name__)

#: The lifetime of a CSRF token, in seconds.
TOKEN_LIFETIME_SECONDS = 24 * 3600
#: A form as the browser sent it.
FormData = QueryParams
_SALT = "airflow_handoff.server.pages"
_GENUINE_FORM_KEY = "airflow_handoff.genuine_form"
_MAX_FIELDS = 20_000
#: Browsers also send the file inputs that are empty.
_MAX_FILES = 100
#: A button sends only one field, and a final rejection needs two.
_FINAL_BUTTON = ("option", FINAL_KEY)


class InvalidForm(ApiError):
    """Raised when form controls contain invalid input."""


async def read_form_data(request: Request) -> FormData:
    """Read the form that a browser sent."""
    _require_same_origin(request)
    content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if content_type != "application/x-www-form-urlencoded":
        raise ApiError(415, "Send the form as application/x-www-form-urlencoded.")
    try:
        text = (await request.body()).decode()
        fields = parse_qsl(text, keep_blank_values=True, max_num_fields=_MAX_FIELDS, errors="strict")
    except ValueError:
        raise ApiError(400, "The form is not valid UTF-8 or has too many fields.") from None
    return _build_form_data(fields)


def is_multipart(request: Request) -> bool:
    """Return whether a form may have files."""
    return request.headers.get("content-type", "").startswith("multipart/form-data")


@contextlib.asynccontextmanager
async def open_form(request: Request) -> AsyncIterator[tuple[FormData, dict[str, UploadFile]]]:
    """Like :func:`read_form_data`, but also yield the chosen files of a multipart form, by input."""
    if not is_multipart(request):
        yield await read_form_data(request), {}
        return
    _require_same_origin(request)
    try:
        parts = await request.form(max_files=_MAX_FILES, max_fields=_MAX_FIELDS)
    except (ValueError, ClientDisconnect):
        raise ApiError(400, "The form is incomplete or damaged. Send it again.") from None
    except OSError as error:
        log.error("Could not keep an uploaded file in the temporary directory: %s", error)
        text = "Nothing was saved, because the server has no room for your file now. Try again later."
        raise ApiError(503, text, retry_after=10, code="file_store") from error
    try:
        fields = [(name, part) for name, part in parts.multi_items() if isinstance(part, str)]
        if sum(len(name) + len(text) for name, text in fields) > MAX_BODY_BYTES:
            raise ApiError(413, f"The text in a form must not exceed {format_size(MAX_BODY_BYTES)}.")
        files = {name: part for name, part in parts.items() if isinstance(part, UploadFile) and part.filename}
        yield _build_form_data(fields), files
    finally:
        await parts.close()


def _require_same_origin(request: Request) -> None:
    # Browsers without this header are protected by the CSRF token alone.
    if request.headers.get("sec-fetch-site", "same-origin") not in ("same-origin", "none"):
        raise ApiError(403, "This form was submitted from another site and was ignored.")


def _build_form_data(fields: list[tuple[str, str]]) -> FormData:
    if _FINAL_BUTTON in fields:
        fields.remove(_FINAL_BUTTON)
        fields += [("option", REJECT), (FINAL_KEY, "true")]
    return FormData(fields)


def build_notice_query(
    user: AnyUser,
    title: str,
    text: str = "",
    forget: str = "",
    back: str = "",
    run: tuple[str, str] | None = None,
    subject: str = "",
) -> str:
    """Return the query parameter that shows a confirmation on the next page.

    :param forget: The storage key of the changes that were sent, which that page removes from the browser.
    :param back: The URL of the answered request, if the next page shows something else.
    :param run: The Dag ID and the run ID of the answered request, for a page that waits for the next one.
    :param subject: The subject of the answered request, for :func:`is_lookalike`.
    """
    fields = [title, text, forget, back, run, _hash_subject(subject) if subject else ""]
    encrypted_notice = encrypt_value(fields, f"notice:{user.get_id()}")
    return f"sent={encrypted_notice}"


def read_notice(parameter: str, user: AnyUser) -> dict[str, Any] | None:
    """Return the confirmation created by :func:`build_notice_query`, if it is valid for this user."""
    fields = decrypt_value(parameter, f"notice:{user.get_id()}")
    if not fields:
        return None
    names = ("title", "text", "forget", "back", "run", "subject_hash")
    return {"kind": "good", **dict(zip(names, fields, strict=False))}


def is_lookalike(record: RequestRecord, notice: Mapping[str, Any] | None) -> bool:
    """Return whether a request has the subject of the one that *notice* confirms, but is in another run."""
    if notice is None or record.row is None or notice.get("run") == [record.dag_id, record.run_id]:
        return False
    return notice.get("subject_hash") == _hash_subject(record.row.subject)


def _hash_subject(subject: str) -> str:
    """Shorten a subject, which can be too long for a URL."""
    return hashlib.sha256(ascii(subject).encode()).hexdigest()[:12]


def create_csrf_token(audience: str) -> str:
    """Return a CSRF token for a user or link."""
    return str(_require_serializer().dumps(_hash_audience(audience)))


def sign_value(value: object, audience: str) -> str:
    """Sign a value for one user or purpose, to pass it to the next page in the URL."""
    return str(_require_serializer().dumps([_hash_audience(audience), value]))


def read_signed_value(text: str, audience: str, *, accepts_expired: bool = False) -> Any:
    """Verify the output of :func:`sign_value`. Return ``None`` if it is invalid or has expired."""
    max_age = None if accepts_expired else TOKEN_LIFETIME_SECONDS
    try:
        audience_hash, value = _require_serializer().loads(text, max_age=max_age)
    except (itsdangerous.BadData, ValueError):
        return None
    return value if audience_hash == _hash_audience(audience) else None


def encrypt_value(value: object, audience: str) -> str:
    """Like :func:`sign_value`, for a value with a subject or a name. Access logs keep URLs."""
    token = _build_cipher(audience).encrypt(zlib.compress(json.dumps(value).encode()))
    return token.decode().rstrip("=")


def decrypt_value(text: str, audience: str) -> Any:
    """Reverse :func:`encrypt_value`. Return ``None`` if the text is invalid or has expired."""
    token = text.encode(errors="replace") + b"=" * (-len(text) % 4)
    try:
        content = _build_cipher(audience).decrypt(token, TOKEN_LIFETIME_SECONDS)
    except InvalidToken:
        return None
    return json.loads(zlib.decompress(content))


def _build_cipher(audience: str) -> Fernet:
    secret = _require_serializer().secret_key
    key = hmac.digest(secret, f"{_SALT} url {audience}".encode(), "sha256")
    return Fernet(base64.urlsafe_b64encode(key))


def verify_csrf_token(form_data: FormData, audience: str) -> None:
    """Verify a form's CSRF token."""
    if not _has_csrf_token(form_data, audience, max_age=None):
        raise ApiError(403, "This form is not valid for your session. Reload the page and try again.")
    if not _has_csrf_token(form_data, audience, max_age=TOKEN_LIFETIME_SECONDS):
        raise ApiError(403, "This page has expired. Open it again, and repeat your last step.")


def keep_genuine_form(request: Request, form_data: FormData, audience: str) -> None:
    """Keep a form for an error page, if its CSRF token is genuine. The token may have expired."""
    if "mark" in form_data and _has_csrf_token(form_data, audience, max_age=None):
        request.scope[_GENUINE_FORM_KEY] = form_data


def get_genuine_form(request: Request) -> FormData | None:
    """Return the form of :func:`keep_genuine_form`, if there is one."""
    return request.scope.get(_GENUINE_FORM_KEY)


def _has_csrf_token(form_data: FormData, audience: str, *, max_age: int | None) -> bool:
    try:
        audience_hash: object = _require_serializer().loads(form_data.get("mark", ""), max_age=max_age)
    except itsdangerous.BadData:
        return False
    return audience_hash == _hash_audience(audience)


def _hash_audience(audience: str) -> str:
    return hashlib.sha256(audience.encode()).hexdigest()[:32]


def _require_serializer() -> itsdangerous.URLSafeTimedSerializer:
    serializer = signing.build_serializer(_SALT)
    if serializer is None:
        raise ApiError(503, "This page requires [api] secret_key. Set the same value on all API servers.")
    return serializer


def read_options(form_data: FormData, offered: Sequence[str]) -> tuple[str, ...]:
    """Return the chosen options as they were offered. A browser sends every line break as CRLF."""
    option_by_text = {normalize_newlines(option): option for option in offered}
    return tuple(option_by_text.get(normalize_newlines(text), text) for text in form_data.getlist("option"))
