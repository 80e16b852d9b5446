"""Read answers from the audit endpoint and format them as CSV."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from airflow_handoff.client.calls import NO_ROUTES, Call, Operation, ask, part
from airflow_handoff.client.errors import RequestNotFound
from airflow_handoff.client.reference import RequestRef

#: Entries per page.
PAGE = 500

COLUMNS = (
    *("when", "who", "request", "dag_id", "run_id", "task_id", "map_index", "try_number", "approval_key"),
    *("chosen_options", "params_input", "comment", "channel", "digest", "for_whom"),
    "door",  # The former name of "channel", retained for existing scripts.
)


def read(
    *,
    since: str | None = None,
    dag_id: str | None = None,
    run_id: str | None = None,
    task_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    warn: Callable[[str], object] = lambda sentence: None,
) -> Operation[list[dict[str, Any]]]:
    """Return all answers that the caller can view, oldest first.

    :param since: An RFC 3339 timestamp. Defaults to UTC if it has no offset.
    :param map_index: Filter by map index.
    :param iteration: Filter by loop iteration.
    :param warn: Called once if some answers are hidden from the caller.
    :raises RequestNotFound: If the plugin is not loaded.
    """
    chosen = {
        "since": since, "dag_id": dag_id, "run_id": run_id, "task_id": task_id, "iteration": iteration
    }  # fmt: skip
    filters = {name: value for name, value in chosen.items() if value is not None}
    entries: list[dict[str, Any]] = []
    offset: int | None = 0
    warned = False
    while offset is not None:
        call = Call("GET", "/handoff/v1/audit", {**filters, "limit": PAGE, "offset": offset})
        try:
            page = yield from ask(call)
        except RequestNotFound:
            raise RequestNotFound(NO_ROUTES, status=404) from None
        entries += [_named(entry) for entry in part(page, "entries", list) if isinstance(entry, Mapping)]
        if page.get("withheld") and not warned:
            warn(str(page["withheld"]))
            warned = True
        offset = page.get("next_offset")
    return [entry for entry in entries if map_index is None or entry.get("map_index") == map_index]


def _named(entry: Mapping[str, Any]) -> dict[str, Any]:
    dag_id, run_id, task_id = (str(entry.get(name) or "") for name in ("dag_id", "run_id", "task_id"))
    map_index, iteration = entry.get("map_index"), entry.get("iteration")
    ref = RequestRef(dag_id, run_id, task_id, map_index if isinstance(map_index, int) else -1, iteration)
    # Depending on its version, the API server might send only one of "door" and "channel".
    return {"request": str(ref), "channel": entry.get("door"), "door": entry.get("channel"), **entry}


def flat(entry: Mapping[str, Any]) -> dict[str, str]:
    """Return one entry as text cells for CSV.

    Comments and form values are user input, so cells that look like formulas get a leading apostrophe.
    """
    return {name: _cell(entry.get(name)) for name in COLUMNS}


def _cell(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        text = " | ".join(value)
    elif isinstance(value, (dict, list)):
        text = json.dumps(value, sort_keys=True)
    else:
        return str(value) if isinstance(value, int) else _safe(str(value))
    return _safe(text)


def _safe(text: str) -> str:
    return f"'{text}" if text[:1] in ("=", "+", "-", "@", "\t", "\r") else text
