"""Approve a table with further corrections, without undoing those of earlier approvers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pydantic_core import to_jsonable_python

from airflow_handoff.client import calls
from airflow_handoff.client.errors import InvalidUse
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.client.request import Request

_CHANGES_FIELD = "row_changes"
_EXCLUSIONS_FIELD = "excluded_rows"


def approve_with_corrections(
    ref: RequestRef,
    *,
    changes: Mapping[str, Mapping[str, Any]] | None = None,
    exclude: Mapping[str, str] | None = None,
    include: Iterable[str] = (),
    data: Mapping[str, Any] | None = None,
    comment: str | None = None,
    try_number: int | None = None,
    digest: str | None = None,
) -> calls.Operation[dict[str, Any]]:
    """Read the request's corrections, add to them, and approve exactly that version of the request.

    :raises InvalidUse: If the request does not allow these corrections.
    :raises NotOpen: If it is closed, or another approver has corrected it in the meantime.
    """
    data = dict(data or {})
    if conflicts := sorted(data.keys() & {_CHANGES_FIELD, _EXCLUSIONS_FIELD}):
        raise InvalidUse(
            f"{conflicts[0]} would replace the earlier corrections, so it cannot be combined with these."
        )
    # The server reads a request's form before its digest. The second form is therefore not older than the
    # first digest, and the server refuses the answer if it is newer.
    first_read = yield from calls.fetch_request(ref)
    second_read = yield from calls.fetch_request(ref)
    if first_read.digest is None and first_read.waiting:
        raise InvalidUse(f"{ref} is not a Handoff request, or the API server does not have the plugin.")
    if first_read.digest is not None:
        data |= _merge_changes(second_read, changes or {})
        included_keys = [include] if isinstance(include, str) else include
        data |= _merge_exclusions(second_read, exclude or {}, included_keys)
    return (
        yield from calls.decide_by_ref(
            ref,
            approved=True,
            data=data,
            comment=comment,
            try_number=try_number,
            digest=digest or first_read.digest,
        )
    )


def _get_current_corrections(request: Request, name: str, action: str) -> dict[str, Any]:
    if name not in request.form or not (request.handoff or {}).get("table"):
        raise InvalidUse(f"{request.ref} has no table whose rows can be {action}.")
    return dict(request.form[name].get("value") or {})


def _merge_changes(request: Request, changes: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    if not changes:
        return {}
    all_changes = _get_current_corrections(request, _CHANGES_FIELD, "corrected")
    for key, cells in changes.items():
        if not isinstance(cells, Mapping):
            raise InvalidUse(f"The change of row {key!r} must map columns to values, got {cells!r}.")
        all_changes[str(key)] = {**all_changes.get(str(key), {}), **to_jsonable_python(dict(cells))}
    return {_CHANGES_FIELD: all_changes}


def _merge_exclusions(request: Request, exclude: Mapping[str, str], include: Iterable[str]) -> dict[str, Any]:
    included_keys = dict.fromkeys(map(str, include))
    new_exclusions = {str(key): reason for key, reason in exclude.items()}
    if not new_exclusions and not included_keys:
        return {}
    earlier_exclusions = _get_current_corrections(request, _EXCLUSIONS_FIELD, "excluded")
    for key in included_keys:
        if key in new_exclusions:
            raise InvalidUse(f"Row {key!r} cannot be both excluded and included.")
        if earlier_exclusions.pop(key, None) is None:
            raise InvalidUse(f"Row {key!r} is not excluded, so it cannot be included again.")
    return {_EXCLUSIONS_FIELD: earlier_exclusions | new_exclusions}
