"""Mask what an XCom would hold, for a user who may not read the Dag's XComs."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff._store import records
from airflow_handoff.compat.masking import MASK
from airflow_handoff.compat.secrets import redact_on_server
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.server.services.answers.shown_question import parse_task_key
from airflow_handoff.server.services.request import is_handled_by_handoff

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class Reader:
    """The user of one call. Each method changes the content in place, and returns whether it did.

    :param get_user: Called only if there is something to mask.
    """

    def __init__(self, get_user: Callable[[], BaseUser | None]) -> None:
        self._get_user = get_user
        self._may_access = functools.cache(self._check_access)

    def _check_access(self, method: apiserver.Method, entity: apiserver.Entity, dag_id: str) -> bool:
        user = self._get_user()
        return user is not None and apiserver.may_access(user, method, entity, dag_id)

    def mask_results(self, dag_id: str, content: dict[str, Any]) -> bool:
        """Mask the results of ``once()`` in a response of the task state store."""
        entries = content.get("task_state_store", [content])
        results = [entry for entry in entries if entry.get("key", "").startswith(keys.ONCE_RESULT)]
        if not results or self.may_read_xcoms(dag_id):
            return False
        for entry in results:
            entry["value"] = MASK
        return True

    def may_read_xcoms(self, dag_id: str) -> bool:
        """Return whether nothing in a Dag needs to be masked."""
        return self._may_access("GET", "XCOM", dag_id)

    def mask_hitl_details(self, details: Sequence[dict[str, Any]]) -> bool:
        """Mask the password fields of Handoff's requests."""
        changes = {}
        for index, detail in enumerate(details):
            task_key = parse_task_key(detail)
            masked = _mask_form(detail)
            has_secret = any(value != (detail.get(name) or {}) for name, value in masked.items())
            if task_key and has_secret and not self.may_read_xcoms(task_key.dag_id):
                if self._may_answer(detail, task_key.dag_id):
                    del masked["params"]
                changes[index] = (task_key, {name: masked[name] for name in masked.keys() & detail.keys()})
        if not changes:
            return False
        other_tasks = set()
        for record in records.read_requests([task_key for task_key, _ in changes.values()]):
            with contextlib.suppress(HandoffError):
                if not is_handled_by_handoff(record):
                    other_tasks.add(record.task_key)
        for index, (task_key, masked) in changes.items():
            if task_key not in other_tasks:
                details[index].update(masked)
        return True

    def _may_answer(self, detail: Mapping[str, Any], dag_id: str) -> bool:
        user = self._get_user()
        if user is None or detail.get("response_received"):
            return False
        assignee_ids = [assignee["id"] for assignee in detail.get("assigned_users") or ()]
        is_assigned = not assignee_ids or str(user.get_id()) in assignee_ids
        return is_assigned and self._may_access("PUT", "HITL_DETAIL", dag_id)


def _mask_form(detail: Mapping[str, Any]) -> dict[str, Any]:
    """Return the form of a HITL detail and its answer, with their password fields masked."""
    params = detail.get("params") or {}

    def mask(name: str, value: Any) -> Any:
        if name in PATCH_FIELDS or value in (None, ""):
            return value
        param = params.get(name)
        schema = param.get("schema") or {} if isinstance(param, Mapping) else {}
        return redact_on_server({name: mask_passwords(value, schema)})[name]

    return {
        "params": {
            name: {**param, "value": mask(name, param["value"])}
            if isinstance(param, Mapping) and "value" in param
            else mask(name, param)
            for name, param in params.items()
        },
        "params_input": {
            name: mask(name, value) for name, value in (detail.get("params_input") or {}).items()
        },
    }
