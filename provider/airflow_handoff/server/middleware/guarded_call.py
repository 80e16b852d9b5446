"""What every guard needs to know about a call of Airflow's API: its user, and the Dag's approvals."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING

from anyio import from_thread
from fastapi import HTTPException
from starlette.types import Scope

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff._store import dags
from airflow_handoff.hitl.guards.graph import Graph, UnreadableDag
from airflow_handoff.server.known_dags import KNOWN_DAGS, suppress_errors_without_approvals
from airflow_handoff.server.services.tasks import graphs

if TYPE_CHECKING:
    from uuid import UUID

    from airflow_handoff._store.airflow_types import BaseUser


class GuardedCall:
    """One HTTP request. Its methods block, so they must run in a worker thread."""

    def __init__(self, scope: Scope) -> None:
        self.scope = {**scope}
        self._is_op_by_dag: dict[str, bool] = {}
        #: Marking a run asks for each of its task instances.
        self._read_latest_version = functools.cache(dags.read_latest_version)
        self._is_pinned = functools.cache(dags.is_run_pinned)
        self._read_cached_graph = functools.cache(self._read_graph)
        self.read_run_graph = functools.cache(self._read_run_graph)

    @functools.cached_property
    def user(self) -> BaseUser | None:
        """The caller, or ``None`` if they cannot be identified."""
        user: BaseUser | None = None
        with contextlib.suppress(RuntimeError):  # An endpoint that runs in the event loop cannot wait.
            user = from_thread.run(apiserver.authenticate_request, self.scope)
        return user

    def is_op(self, dag_id: str) -> bool:
        """Return whether the user may edit global Variables, or those of the Dag's team."""
        if self.user is None:
            return False
        if dag_id not in self._is_op_by_dag:
            is_op = apiserver.may_edit_variable(self.user, keys.Variable.DELEGATIONS, dag_id)
            self._is_op_by_dag[dag_id] = is_op
        return self._is_op_by_dag[dag_id]

    def _read_run_graph(self, dag_id: str, run_id: str, dag_version_id: UUID | str | None) -> Graph | None:
        """Return the structure of the Dag that a run uses. A task instance can name an earlier version."""
        with suppress_errors_without_approvals(dag_id):
            latest_version_id = self._read_latest_version(dag_id)
            if dag_version_id != latest_version_id and self._is_pinned(dag_id, run_id):
                return self._read_cached_graph(dag_id, dag_version_id)
            return self._read_cached_graph(dag_id, latest_version_id)
        return None

    def _read_graph(self, dag_id: str, dag_version_id: UUID | str | None) -> Graph | None:
        """Return the structure of a Dag version, or of the latest one if that is missing.

        :raises HTTPException: 409 if neither is stored and the Dag is known to use Handoff, or 503 if its
            approvals cannot be read.
        """
        try:
            for version in (dag_version_id, None):
                with contextlib.suppress(graphs.DagVersionNotFound):
                    return graphs.read_graph(dag_id, version)
        except UnreadableDag as error:
            if not self.is_op(dag_id):
                raise HTTPException(503, f"{error} Upgrade Handoff.") from error
        if dag_id not in KNOWN_DAGS or self.is_op(dag_id):
            return None
        raise HTTPException(
            409,
            f"Dag {dag_id} has no serialized version, so its approvals cannot be checked. Wait until it is "
            "parsed again, or ask a user with permission to edit Variables.",
        )
