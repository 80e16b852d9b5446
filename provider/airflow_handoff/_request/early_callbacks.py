"""Read the callbacks that arrived before their task was waiting."""

from __future__ import annotations

import dataclasses
import json
import logging
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._schema.keys import decode_earliest_creation_time
from airflow_handoff._store import variables
from airflow_handoff.hitl.delivery import callback

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)


class EarlyCallbacks:
    """A task instance's queue, which stays in its Variable until the task has finished."""

    def __init__(self, ti: RuntimeTaskInstanceProtocol, address: callback.Address, dag_run: Any) -> None:
        self.ti = ti
        self.address = address
        self._dag_run = dag_run
        # A callback may name the task instead of its key, and may omit the iteration of a loop.
        self._variable_names = {
            dataclasses.replace(address, key=key, iteration=iteration).variable
            for key in (address.key, ti.task_id)
            for iteration in (address.iteration, None)
        }
        self._seen_posts: list[Mapping[str, Any]] = []

    def has_accepted_result(self) -> bool:
        """Return whether the API server has accepted a result. The queue should then have it."""
        attempts = plugin_calls.fetch_attempts(self.ti)
        return bool(attempts and attempts["has_early_result"])

    def read_new(self) -> list[Mapping[str, Any]]:
        """Return the valid callbacks that this process has not read yet."""
        queued_posts = [
            post
            for name in sorted(self._variable_names)
            for post in callback.parse_queue(variables.read_in_task(name))
        ]
        new_posts = [post for post in queued_posts if post not in self._seen_posts]
        if not new_posts:
            return []
        self._seen_posts += new_posts
        attempts = plugin_calls.fetch_attempts(self.ti)
        if attempts is None:
            # A later attempt could not tell a retry from a clear, so it must not find these.
            self.discard()
            own_posts = [post for post in new_posts if post.get("attempt") in (None, str(self.ti.id))]
            return [
                post
                for post in own_posts
                if datetime.fromisoformat(post["at"]) >= self._estimate_run_creation()
            ]
        return [post for post in new_posts if _is_valid(post, attempts)]

    def _estimate_run_creation(self) -> datetime:
        """Estimate when the Dag run was created. Earlier callbacks were for a deleted run with its ID."""
        times: list[datetime | None] = [decode_earliest_creation_time([self.ti.id])]
        # These task instances are younger than their run.
        if self.ti.try_number > 1 or self.address.map_index >= 0 or self.address.iteration is not None:
            times.append(self._dag_run.start_date)
            if self._dag_run.run_type == "manual":
                times.append(self._dag_run.run_after)
        return min(filter(None, times))

    def requeue_fatal(self, post: callback.Post) -> None:
        """Queue an escalated callback again, or a retried task would wait for it forever."""
        entry = callback.build_queue_entry(post, utcnow(), idempotency="", attempt=str(self.ti.id))
        variables.set_in_task(self.address.variable, json.dumps([entry]))

    def discard(self, _context: object = None) -> None:
        """Delete the queue."""
        for name in self._variable_names:
            if variables.read_in_task(name) is not None:
                variables.delete_in_task(name)


def _is_valid(post: Mapping[str, Any], attempts: plugin_calls.AttemptsInfo) -> bool:
    """Check a callback against the audit log, because Variables can be edited and outlive their run."""
    if post.get("attempt") is not None:
        return post["attempt"] in attempts["ids"] and post["status"] == "fatal"
    digest = callback.compute_content_digest(post["status"], post["payload"])
    if attempts["callbacks"].get(post["idempotency"], "") in (None, digest):
        return True
    log.warning(
        "Ignoring the callback queued at %s: it is outdated or differs from the audit log.", post["at"]
    )
    return False
