"""Decide which records a user may read. Every page, list, file and export of them asks :class:`Reader`."""

from __future__ import annotations

import functools
from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import accounts, apiserver, permissions
from airflow_handoff._schema import entries
from airflow_handoff._store import deleted_dags
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.server.services.users.identity import require_session

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class Reader:
    """A user, with the lookups that one response shares. Its methods block on the database.

    A permission names a Dag by its ID, which a deleted Dag may have had. So a query of the audit log needs
    both the permitted IDs and :attr:`entry_conditions`.
    """

    def __init__(self, user: BaseUser) -> None:
        self.user = user
        self.username = str(user.get_name())
        self.user_id = str(user.get_id())
        #: Among the Dags passed to :meth:`authorize_dags`, those whose audit log the user may read.
        self.audited_dags = set[str]()
        #: Among the same Dags, those of which the user sees only their own answers.
        self.restricted_dags = set[str]()
        self._checked_dags = set[str]()

    @functools.cached_property
    def may_read_deleted_dags(self) -> bool:
        """Whether the user may read the records of deleted Dags."""
        return apiserver.may_audit_all_dags(self.user)

    @functools.cached_property
    def entry_conditions(self) -> tuple[Any, ...]:
        """The SQL conditions that keep the entries of deleted Dags from a user who may not read them."""
        return () if self.may_read_deleted_dags else (deleted_dags.match_living_dags(),)

    def restrict_filters(self, filters: RequestFilters) -> RequestFilters:
        """Return filters with the :attr:`entry_conditions`."""
        return replace(filters, entry_conditions=self.entry_conditions)

    def filter_deleted_dags(self, dag_ids: Collection[str]) -> set[str]:
        """Return those IDs that no Dag has, if the user may read their records."""
        if not (dag_ids and self.may_read_deleted_dags):
            return set()
        return permissions.filter_audited_deleted_dags(self.user, dag_ids)

    def find_entries_of_deleted_dags(self, log_entries: Collection[AnyLogEntry]) -> set[int]:
        """Return the IDs of those entries that were read for the user, and are about a deleted Dag."""
        if not (log_entries and self.may_read_deleted_dags):
            return set()
        return deleted_dags.filter_entries([entry.id for entry in log_entries])

    def filter_listed_dags(self, dag_ids: set[str]) -> set[str]:
        """Return the Dags whose closed requests the user may read."""
        readable_ids = permissions.filter_permitted_dags(self.user, dag_ids, ("GET", "HITL_DETAIL"))
        return readable_ids | self.filter_deleted_dags(dag_ids - readable_ids)

    def authorize_dags(self, dag_ids: set[str]) -> None:
        """Add the readable Dags to :attr:`audited_dags` or :attr:`restricted_dags`."""
        if not (new_ids := dag_ids - self._checked_dags):
            return
        audited_ids = permissions.filter_permitted_dags(self.user, new_ids, ("GET", "AUDIT_LOG"))
        restricted_ids = permissions.filter_permitted_dags(self.user, new_ids - audited_ids)
        audited_ids |= self.filter_deleted_dags(new_ids - audited_ids - restricted_ids)
        if audited_ids != new_ids:
            require_session(self.user)
        self._checked_dags |= new_ids
        self.audited_dags |= audited_ids
        self.restricted_dags |= restricted_ids

    def may_export(self, entry: AnyLogEntry) -> bool:
        """Return whether the user may read all of an entry, whose Dag must have been authorized."""
        return entry.dag_id in self.audited_dags or (
            entry.dag_id in self.restricted_dags and self.is_author(entry)
        )

    def may_export_row(self, record: RequestRecord) -> bool:
        """Like :meth:`may_export`, for the answer in a HITL row."""
        user = record.row.responded_by if record.row else None
        is_own = user is not None and str(user.get("id")) == self.user_id
        return record.dag_id in self.audited_dags or (is_own and record.dag_id in self.restricted_dags)

    def is_author(self, entry: AnyLogEntry) -> bool:
        """Return whether an entry records what the user did. An answer also has their account ID."""
        details = entry.details
        author_id = (
            details.respondent.id if isinstance(details, entries.Answer) and details.respondent else ""
        )
        # Only FAB has such IDs. A signed link and the simple auth manager record a name in their place.
        if author_id.isdecimal() and self.user_id.isdecimal():
            return author_id == self.user_id and not accounts.is_created_after(self.user, entry.logged_at)
        is_same_user = author_id == self.user_id or entry.owner == self.username
        return is_same_user and not isinstance(details, entries.Outcome)
