"""The body, the result and the submitted values on the request page. May block on the database."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from airflow_handoff._store import keys
from airflow_handoff.hitl import result
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.question import COMMENT
from airflow_handoff.server.pages.html import markdown
from airflow_handoff.server.pages.status import Status
from airflow_handoff.server.services import audit, snapshots
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

#: The vote count that a task appends to the HITL row's body. It is outdated once the request has closed.
_VOTE_COUNT = re.compile(r"(\A|\n\n)\*\*\d+ \w+ \d+\\?: .*\.\*\*\Z")
#: The HITL row of a closed request has a body and a result.
_MAX_ROW_CHARS = 3 * MAX_CHARS


def of(request: OpenRequest, status: Status, formats: Formats) -> dict[str, Any]:
    """Return the HTML of each part."""
    state, row, form = request.state, request.record.row, request.question.form
    if row is None:
        return {}
    is_pending = status.kind == "pending"
    values = display.defaults(form) | ({} if status.kind == "closed" else dict(row.params_input))
    values.pop(COMMENT, None)
    page: dict[str, Any] = {
        "submitted": "" if is_pending else markdown(display.as_markdown(form, values, formats))
    }
    if state is not None and (shown := state.result) is not None:
        if not is_pending and values != display.defaults(form):
            shown = shown.model_copy(update={"is_outdated": True})
        return page | {
            "body": markdown(result.description(state)),
            "released": markdown(result.rendered(shown, formats, shown.in_form), None),
            "recalculated": is_pending and bool(shown.edited) and '"readOnly"' in shown.types,
            "is_current": True,
        }
    if request.status is RequestStatus.OVER and (snapshot := _final_result(request)):
        submitted = markdown(snapshots.values_as_markdown(snapshot, formats))
        return {"body": markdown(snapshots.description(snapshot)), "submitted": submitted, "is_current": True}
    # For a callback, the row's body includes the latest progress update.
    body = (row.body if state and state.callback else request.question.body) or ""
    limit = MAX_CHARS if is_pending else _MAX_ROW_CHARS
    page["body"] = markdown(body if state or is_pending else _VOTE_COUNT.sub("", body), limit)
    return page | {"truncated": len(body) > limit}


def _final_result(request: OpenRequest) -> Mapping[str, Any] | None:
    """Return the snapshot of a finished task's result, which includes the last correction."""
    entries = audit.read_entries(request.task_key, keys.Event.OUTCOME, limit=1000)
    own = (one.facts for one in reversed(entries) if one.facts.get("ti_id") == request.record.ti_id)
    snapshot: Mapping[str, Any] = next(own, {}).get("question") or {}
    return snapshot if "types" in snapshot and not snapshot.get("truncated") else None
