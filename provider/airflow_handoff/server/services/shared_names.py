"""Find the Dags that a reader could take for another Dag. These functions block on the database."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff._store import dag_names
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.presentation.origin import format_dag_name
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.users.identity import AnyUser, find_account, resolve_account

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class NamedDag(NamedTuple):
    """A Dag, which may have been deleted."""

    dag_id: str
    display_name: str | None

    @property
    def name(self) -> str:
        """What pages and messages call it."""
        return format_dag_name(self.dag_id, self.display_name)


def filter_shared_names(dags: Collection[NamedDag], reader: AnyUser | Respondent | None) -> set[NamedDag]:
    """Return the Dags that have the name of another Dag, unless the reader's account may not read that.

    :param reader: ``None`` for a shared channel, which any Dag can write to, as to a user without an account.
    """
    if not dags:
        return set()
    ids_by_name = defaultdict[str, set[str]](set)
    for dag_id, display_name in dag_names.read_similar_dags({dag.name for dag in dags}).items():
        ids_by_name[format_dag_name(dag_id, display_name).casefold()].add(dag_id)
    namesakes = {dag: ids_by_name[dag.name.casefold()] - {dag.dag_id} for dag in dags}
    known_ids = set[str]().union(*namesakes.values())
    if known_ids and reader and (account := _find_reader_account(reader)):
        known_ids = filter_permitted_dags(account, known_ids)
    return {dag for dag in dags if namesakes[dag] & known_ids}


def _find_reader_account(reader: AnyUser | Respondent) -> BaseUser | None:
    return find_account(reader) if isinstance(reader, Respondent) else resolve_account(reader)


def has_shared_name(record: RequestRecord, recipient: Mapping[str, str] | None) -> bool:
    """Like :func:`filter_shared_names`, for a message about one request."""
    reader = Respondent.from_value(recipient) if recipient else None
    return bool(filter_shared_names([NamedDag(record.dag_id, record.dag_display_name)], reader))
