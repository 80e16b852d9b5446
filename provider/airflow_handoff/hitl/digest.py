"""Digests that identify exactly what a user answered.

A formula never changes; a new formula gets a new prefix. Fields added to a model are not hashed until a
formula lists them, so the digest in an old audit log entry can always be recomputed.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from datetime import date
from decimal import Decimal
from typing import Any

from pydantic import BaseModel
from pydantic_core import to_jsonable_python

#: The prefixes of the formulas. Requests with a result or files use the second. Older digests have none.
V2_PREFIX = "v2:"
V3_PREFIX = "v3:"
#: The fields that every formula covers.
_HASHED_FIELD_ATTRIBUTES = {"name", "schema", "description", "has_default", "value"}
_HASHED_QUESTION_FIELDS: dict[str, Any] = {
    **dict.fromkeys(("subject", "body", "options", "multiple"), True),
    "form": {"__all__": _HASHED_FIELD_ATTRIBUTES},
}
#: JSON implementations may lose integer precision from this value up.
_EXACT_INTEGER_LIMIT = 2**53


def hash_question(question: BaseModel, result_digest: str | None = None) -> str:
    """Return the digest of a question and of the result pending approval, if there is one.

    :param result_digest: The digest of that result, from :func:`hash_value`.
    """
    content = question.model_dump(mode="json", include=_HASHED_QUESTION_FIELDS)
    if result_digest is not None:
        content["held"] = result_digest
    return V2_PREFIX + _hash_json(_normalize_value(content))


def hash_content(question: BaseModel, result_digest: str | None, files: Sequence[tuple[str, str]]) -> str:
    """Return the digest of a question, its result and its files. It does not depend on any layout.

    :param question: Its body must be the Dag's own text, and not a presentation of the result.
    :param files: The name and SHA-256 of each file.
    """
    content = question.model_dump(mode="json", include=_HASHED_QUESTION_FIELDS)
    return V3_PREFIX + _hash_json(_normalize_value({**content, "held": result_digest, "files": files}))


def matches_question(digest: str, question: BaseModel, result_digest: str | None = None) -> bool:
    """Return whether *digest* matches *question* under any formula.

    The unprefixed formulas do not cover *result_digest*.
    """
    if digest.startswith(V2_PREFIX):
        return digest == hash_question(question, result_digest)
    content = question.model_dump(mode="json", include=_HASHED_QUESTION_FIELDS)
    users = question.model_dump(mode="json", include={"assigned_users": {"__all__": {"id", "name"}}})
    return digest in (_hash_json(content), _hash_json(content | users))


def hash_value(value: Any, encode: Callable[[Any], Any] | None = None, *, computed: bool = True) -> str:
    """Return the SHA-256 of a value's canonical JSON, which is stable across an XCom round trip.

    :param encode: Converts objects that are not JSON serializable.
    :param computed: Whether to include the computed fields of models.
    """
    return _hash_json(_normalize_value(value, encode, round_trip=not computed))


def _hash_json(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True, separators=(",", ":")).encode()).hexdigest()


def _normalize_value(
    value: Any, encode: Callable[[Any], Any] | None = None, *, round_trip: bool = False
) -> Any:
    """Normalize a value for hashing, because databases change the representation of JSON numbers."""

    def normalize(value: Any) -> Any:
        if isinstance(value, dict):  # Most cells of a table are text, and need no call.
            return {str(key): item if type(item) is str else normalize(item) for key, item in value.items()}
        if value is None or isinstance(value, (str, bool)):
            return value
        if isinstance(value, (int, float)):
            is_integer = isinstance(value, int) or value.is_integer()
            return int(value) if is_integer and abs(value) < _EXACT_INTEGER_LIMIT else float(value)
        if type(value) in (Decimal, date):  # These are frequent in tables, and Pydantic writes the same.
            return str(value)
        if isinstance(value, BaseModel):
            return normalize(value.model_dump(by_alias=True, round_trip=round_trip))
        if isinstance(value, Mapping):
            return normalize(dict(value))
        if isinstance(value, (set, frozenset)):
            return sorted(map(normalize, value), key=json.dumps)
        if isinstance(value, (list, tuple)):
            return list(map(normalize, value))
        return to_jsonable_python(value, by_alias=True, round_trip=round_trip, fallback=encode)

    return normalize(value)
