"""Check that a target's requests name the task instance that the supervisor started."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from airflow_handoff.conformance.match import abbreviate_value
from airflow_handoff.wire.messages import REQUESTS

#: The requests that can only concern the sender's own task and map index.
_OWN_XCOMS = ("SetXCom", "DeleteXCom")


def check_identity(requests: Iterable[Any], task_instance: Mapping[str, Any]) -> list[str]:
    """
    Return one problem for each field that names another Dag, run or task instance.

    This applies only to targets, whose tasks all stay within their own Dag run.

    :param task_instance: The field ``ti`` of the startup details.
    """
    problems: dict[str, str] = {}
    for request in requests:
        for field, source in _list_identity_fields(request).items():
            value = request.get(field)
            if field == "map_index" and value is None:
                value = -1
            if value != task_instance[source]:
                name = f"{request['type']}.{field}"
                problems[name] = (
                    f"{name} must equal ti.{source} of the startup details: "
                    f"sent {abbreviate_value(task_instance[source])}, "
                    f"got {abbreviate_value(request.get(field))}"
                )
    return list(problems.values())


def _list_identity_fields(request: object) -> dict[str, str]:
    """Map the fields of a request to the fields of ``ti`` that they must repeat."""
    if not isinstance(request, dict) or str(request.get("type")) not in REQUESTS:
        return {}  # The session reports invalid requests.
    sources = {"ti_id": "id", "dag_id": "dag_id", "run_id": "run_id"}
    if request["type"] in _OWN_XCOMS:
        sources |= {"task_id": "task_id", "map_index": "map_index"}
    declared_fields = REQUESTS[request["type"]].__struct_fields__
    return {field: source for field, source in sources.items() if field in declared_fields}
