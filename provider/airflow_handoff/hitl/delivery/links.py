"""URLs for a request: the Airflow UI, Handoff's request page and the callback endpoint."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs, quote, urlencode, urlsplit

from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.question_parts import find_json_problems

if TYPE_CHECKING:
    from airflow_handoff.hitl.delivery.callback import Address


class NoBaseUrl(HandoffError, ValueError):
    """Raised when a link cannot be built because Airflow's base URL is missing or invalid."""


def build_required_actions_url(
    base_url: str,
    *,
    dag_id: str,
    run_id: str,
    task_id: str,
    map_index: int = -1,
    options: str | Sequence[str] | None = None,
    params_input: Mapping[str, Any] | None = None,
    region: Mapping[str, Any] | None = None,
) -> str:
    """Return the URL of a task instance's Required Actions page in the Airflow UI.

    :param options: The option or options to preselect.
    :param params_input: Values to prefill. ``None`` values are omitted.
    :param region: The query parameters that Airflow needs to find a task instance inside a loop.
    """
    query = {}
    if options:
        # The page decodes this value a second time after the query has been parsed.
        chosen = [options] if isinstance(options, str) else list(options)
        query["_options"] = _format_query_value(chosen).replace("%", "%25")
    values = {**(region or {}), **(params_input or {})}
    query |= {name: _format_query_value(value) for name, value in values.items() if value is not None}
    path = f"{build_task_path(dag_id, run_id, task_id, map_index)}/required_actions"
    return join_url(base_url, path, urlencode(query, quote_via=quote))


def build_run_path(dag_id: str, run_id: str) -> str:
    """Return the path of a Dag run in the Airflow UI."""
    return f"/{_join_path('dags', dag_id, 'runs', run_id)}"


def build_task_path(dag_id: str, run_id: str, task_id: str, map_index: int = -1) -> str:
    """Return the path of a task instance in the Airflow UI, which opens on its log."""
    index_segments = ["mapped", str(map_index)] if map_index >= 0 else []
    return f"{build_run_path(dag_id, run_id)}/{_join_path('tasks', task_id, *index_segments)}"


def build_answer_page_url(
    base_url: str,
    *,
    dag_id: str,
    run_id: str,
    task_id: str,
    map_index: int = -1,
    iteration: int | None = None,
) -> str:
    """Return the URL of Handoff's page for a request.

    :param iteration: The loop iteration. Defaults to the latest.
    """
    query = build_request_query(dag_id, run_id, task_id, map_index, iteration)
    return join_url(base_url, "/handoff/answer", query)


def build_signed_link_url(base_url: str, token: str) -> str:
    """Return the URL of a signed link."""
    return join_url(base_url, "/handoff/link", f"token={token}")


def build_callback_path(address: Address) -> str:
    """Return the path of a callback endpoint, relative to Airflow's base URL."""
    path = _join_path("dags", address.dag_id, "runs", address.run_id, "callbacks", address.key)
    query = urlencode(_build_instance_params(address.map_index, address.iteration))
    if query:
        return f"/handoff/v1/{path}?{query}"
    return f"/handoff/v1/{path}"


def build_request_query(
    dag_id: str, run_id: str, task_id: str, map_index: int = -1, iteration: int | None = None
) -> str:
    """Return the query string that identifies a request."""
    params = {
        "dag_id": dag_id,
        "run_id": run_id,
        "task_id": task_id,
        **_build_instance_params(map_index, iteration),
    }
    return urlencode(params, quote_via=quote, safe="")


def _build_instance_params(map_index: int, iteration: int | None) -> dict[str, int]:
    params = {}
    if map_index >= 0:
        params["map_index"] = map_index
    if iteration is not None:
        params["iteration"] = iteration
    return params


def _join_path(*parts: str) -> str:
    return "/".join(quote(part, safe="") for part in parts)


def join_url(base_url: str, path: str, query: str) -> str:
    """Append a path and query to *base_url*, preserving its path prefix."""
    base = urlsplit(base_url)
    if base.scheme not in ("http", "https") or not base.netloc:
        example = "https://airflow.example.org"
        raise NoBaseUrl(f"base_url must be an absolute http(s) URL such as {example}, got {base_url!r}")
    return base._replace(path=base.path.rstrip("/") + path, query=query, fragment="").geturl()


def _format_query_value(value: object) -> str:
    if isinstance(value, str):
        return value
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), default=str)


def prefill_fields(fields: Mapping[str, Any], query: str) -> dict[str, Any]:
    """Prefill form fields from the query string of a link to the Airflow UI.

    :param fields: The params as Airflow stores them: ``{name: {"value", "description", "schema"}}``.
    """
    query_values = parse_qs(query, keep_blank_values=True)
    filled_fields = dict(fields)
    for name, field in fields.items():
        if name in query_values and isinstance(field, Mapping) and "value" in field:
            value = parse_query_value(query_values[name][-1], field.get("schema") or {})
            filled_fields[name] = {**field, "value": value}
    return filled_fields


def parse_query_value(text: str, schema: Mapping[str, Any]) -> Any:
    """Parse a query parameter according to the field's schema."""
    types = schema.get("type") or ()
    if isinstance(types, str):
        types = [types]
    if "string" in types or text in (schema.get("enum") or ()):
        return text
    try:
        value = json.loads(text)
    except ValueError:
        return text
    # Python accepts values such as NaN that a browser's JSON parser does not.
    return text if find_json_problems(value) else value
