"""Keep the drafts of a task with ``revise``, so that a retry does not generate them again.

A draft that cannot be kept or read never fails the task. The log says why, and a retry calls the function.
"""

from __future__ import annotations

import base64
import json
import zlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._results import display
from airflow_handoff._results.before_fields import has_masked_fields
from airflow_handoff._results.encoding import prepare_for_xcom
from airflow_handoff._results.values import to_jsonable
from airflow_handoff._schema import formats
from airflow_handoff.compat import comms, secrets
from airflow_handoff.hitl.masking import build_form_masker, mask_passwords
from airflow_handoff.hitl.presentation.result import get_correction_field_names
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow_handoff._request.session import RequestSession

_MAX_ATTACHED_CHARS = 20_000


class Draft(msgspec.Struct, frozen=True):
    """What the decorated function or ``revise`` has returned.

    :param key: Identifies the request for changes that it answers. The first draft has none.
    :param digest: The digest of the request that showed it.
    :param fields: The fields of its ``Question``, each serialized like an XCom.
    :param is_complete: Whether that was a complete question, which keeps nothing of the previous one.
    """

    key: str
    digest: str
    try_number: int
    fields: dict[str, Any]
    is_complete: bool = False
    version: int = formats.DRAFT.version

    def load_fields(self) -> dict[str, Any]:
        """Return the fields as they were returned.

        :raises DraftUnavailable: If a class has changed or moved, for example.
        """
        try:
            return {name: comms.deserialize_xcom(value) for name, value in self.fields.items()}
        except Exception as error:
            raise DraftUnavailable(f"deserializing it raised {type(error).__name__}") from error


class DraftUnavailable(Exception):
    """Raised with the reason why a draft cannot be kept or restored."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(reason)
        self.advice = advice


class RoundDrafts:
    """The drafts that the attempts since the last clear have for one round."""

    def __init__(self, session: RequestSession, round_number: int) -> None:
        self._session = session
        self._ti = session.context["ti"]
        self._round = round_number
        self._stored: plugin_calls.StoredDrafts | None = None

    def read_drafts(self) -> list[Draft]:
        """Return the readable drafts, latest first."""
        try:
            contents = self._fetch_stored_drafts()["contents"]
        except Exception as error:
            self.log_lost_draft(error)
            return []
        drafts = []
        for content in reversed(contents):
            try:
                drafts.append(_decode_draft(content))
            except Exception as error:
                self.log_lost_draft(error)
        return drafts

    def log_lost_draft(self, error: Exception) -> None:
        """Explain why a stored draft is not used."""
        self._session.log.warning(
            "A draft of round %d cannot be restored, because %s.", self._round, _explain_error(error)
        )

    def keep_draft(
        self, state: RequestState, fields: Mapping[str, Any], key: str = "", *, is_complete: bool = False
    ) -> None:
        """Store a draft before any user sees it.

        :param state: The request that shows it.
        """
        try:
            stored = self._fetch_stored_drafts()
            if not stored["may_store"]:
                raise DraftUnavailable("Airflow has no Fernet key and [handoff] audit_snapshots is off")
            _check_content(state, fields, is_complete=is_complete)
            serialized = {name: comms.serialize_xcom(prepare_for_xcom(item)) for name, item in fields.items()}
            content = _encode_draft(Draft(key, state.digest, self._ti.try_number, serialized, is_complete))
            if len(content) > stored["max_bytes"]:
                raise DraftUnavailable("it is too large for an audit log entry")
            if _has_masked_values(state, fields):  # A retry that skips the function would not know them.
                raise DraftUnavailable("it has masked values")
            plugin_calls.record_draft(self._ti, self._round, content)
        except Exception as error:
            self._session.log.warning(
                "The draft of round %d is not kept, because %s. A retry generates it again.",
                self._round,
                _explain_error(error),
            )
            if isinstance(error, DraftUnavailable) and error.advice:
                self._session.log.warning("%s", error.advice)

    def _fetch_stored_drafts(self) -> plugin_calls.StoredDrafts:
        if self._stored is None:
            self._stored = plugin_calls.fetch_drafts(self._ti, self._session.arguments.retries, self._round)
        if self._stored is None:
            raise DraftUnavailable("the API server has no Handoff plugin")
        return self._stored


def _check_content(state: RequestState, fields: Mapping[str, Any], *, is_complete: bool) -> None:
    _check_attachments(fields.get("attachments") or {})
    if fields.get("form") and not is_complete:  # Params and classes cannot be serialized.
        raise DraftUnavailable("it has a new form")
    if state.result and state.result.value is None:
        raise DraftUnavailable("its result is too large to be shown")


def _check_attachments(attachments: Mapping[str, Any]) -> None:
    advice = 'Pass such files as the "attachments" of the decorator or operator, which keeps drafts.'
    if not all(isinstance(content, str) for content in attachments.values()):
        raise DraftUnavailable("it has attachments that are not strings", advice)
    if sum(map(len, attachments.values())) > _MAX_ATTACHED_CHARS:
        raise DraftUnavailable(f"its attachments have more than {_MAX_ATTACHED_CHARS:,} characters", advice)


def _has_masked_values(state: RequestState, fields: Mapping[str, Any]) -> bool:
    if has_masked_fields(fields.get("before")):
        return True
    not_secret = state.result.not_secret if state.result else ()
    other_fields = dict(fields)
    # A file name such as "password-reset.txt" does not make its content a secret.
    attachments = other_fields.pop("attachments", None) or {}
    for value in (*other_fields.values(), *attachments, *attachments.values()):
        plain = to_jsonable(value)
        if secrets.redact_in_task(mask_passwords(plain, display.infer_schema([value])), not_secret) != plain:
            return True
    # A field of the form can have the format "password" from the function's annotation.
    names = state.question.form if fields.get("form") else get_correction_field_names(state)
    form = {name: state.question.form[name] for name in names}
    values = get_default_values(form)
    return build_form_masker(secrets.redact_in_task, form, not_secret=not_secret)(values) != values


def _encode_draft(draft: Draft) -> str:
    text = json.dumps(msgspec.structs.asdict(draft))
    return base64.b64encode(zlib.compress(text.encode())).decode()


def _decode_draft(content: str | None) -> Draft:
    if content is None:
        raise DraftUnavailable("the Fernet key cannot decrypt it")
    record = json.loads(zlib.decompress(base64.b64decode(content)))
    formats.DRAFT.check_version(record)
    return msgspec.convert(record, Draft)


def _explain_error(error: Exception) -> str:
    """Return a reason that is safe to log.

    Only the type of a foreign error is named, because its message may quote the draft.
    """
    if isinstance(error, DraftUnavailable):
        return str(error)
    return f"{type(error).__name__} was raised"
