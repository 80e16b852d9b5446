"""Decide whether a user may answer a request. Every list, page and endpoint asks :class:`Viewer`."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff.hitl.approvers import Ineligible, evaluate_eligibility, list_assignees_and_delegates
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import list_closed_options
from airflow_handoff.hitl.votes import release_early_vote
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, resolve_account, to_respondent
from airflow_handoff.server.services.users.respondents import (
    Delegations,
    find_link_denial,
    matches_assignees,
    read_delegations,
    refresh_delegations_and_requester,
)


@dataclass(frozen=True)
class Denial:
    """Why a user may not answer.

    :param code: The error code of the REST API, or ``None`` if the permission on the Dag is missing.
    """

    reason: str
    code: str | None
    ineligibility: Ineligible | None = None


@dataclass(frozen=True)
class Access:
    """A user's access to one request.

    :param request: The request with the current delegations and exclusions.
    :param on_behalf_of: The delegator for whom the user would answer.
    """

    request: StoredRequest
    respondent: Respondent
    denial: Denial | None = None
    on_behalf_of: Respondent | None = None

    @property
    def has_voted(self) -> bool:
        """Whether the user or their delegator has a vote that counts."""
        state = self.request.state
        if state is None:
            return False
        state = release_early_vote(state, self.respondent, datetime.now(UTC))
        return bool(state.find_vote(self.respondent) or state.find_vote(self.on_behalf_of or self.respondent))

    @property
    def is_awaited(self) -> bool:
        """Whether the user may answer and has not voted."""
        return self.denial is None and not self.has_voted

    @property
    def closed_options(self) -> tuple[str, ...]:
        """The options that the user cannot choose with any form values."""
        if self.denial is not None:
            return self.request.question.options
        state = self.request.state
        if state is None:
            return ()
        return list_closed_options(state, self.respondent, self.on_behalf_of)


class Viewer:
    """A user, with the lookups that all requests of one response share. Its methods block on the database.

    :param user: The auth manager's user, or a :class:`SignedUser`.
    """

    _identifies_requesters = True

    def __init__(self, user: AnyUser) -> None:
        self.user = user
        self._dag_denials: dict[str, Denial | None] = {}
        self._assignment_cache: dict[tuple[Respondent, ...], tuple[Respondent, bool]] = {}

    @functools.cached_property
    def delegations(self) -> Delegations:
        """All current delegations."""
        return read_delegations()

    def check_access(self, request: StoredRequest) -> Access:
        """Return whether the user may answer, whatever the answer is."""
        has_assignees = request.state is not None and bool(request.state.question.assigned_users)
        delegations = self.delegations if has_assignees else ()
        request = refresh_delegations_and_requester(
            request, self.user, delegations, identifies_requester=self._identifies_requesters
        )
        state = request.state
        now = datetime.now(UTC)
        assignees = list_assignees_and_delegates(state, now) if state else ()
        approver, is_admitted = self.check_assignment(assignees)
        if denial := self.find_dag_denial(request.record.dag_id):
            return Access(request, approver, denial)
        if state is None:
            return Access(request, approver, self._find_row_denial(request))
        user_eligibility = evaluate_eligibility(state, approver, now, admitted=is_admitted)
        if isinstance(user_eligibility, Ineligible):
            return Access(
                request, approver, Denial(user_eligibility.reason, user_eligibility.cause, user_eligibility)
            )
        return Access(
            request,
            approver,
            self._find_inherited_vote_denial(state, approver),
            user_eligibility.on_behalf_of,
        )

    def check_assignment(self, assignees: Iterable[Respondent]) -> tuple[Respondent, bool]:
        """Return the user as these assignees refer to them, and whether the auth manager admits them."""
        key = tuple(assignees)
        if key not in self._assignment_cache:
            self._assignment_cache[key] = to_respondent(self.user, key), matches_assignees(self.user, key)
        return self._assignment_cache[key]

    def assume_permission(self, dag_ids: Iterable[str]) -> None:
        """Record Dags for which the caller has already checked the permission to answer."""
        self._dag_denials.update(dict.fromkeys(dag_ids))

    def find_dag_denial(self, dag_id: str) -> Denial | None:
        """Return why the user may not answer any request of a Dag."""
        if accounts.is_deactivated(self.user):
            return Denial("Your account is deactivated.", code=None)
        if dag_id not in self._dag_denials:
            self._dag_denials[dag_id] = self._look_up_dag_denial(dag_id)
        return self._dag_denials[dag_id]

    def _look_up_dag_denial(self, dag_id: str) -> Denial | None:
        if isinstance(self.user, SignedUser):
            reason = find_link_denial(self.user, dag_id)
            return Denial(reason, "barred") if reason else None
        if apiserver.may_access(self.user, "PUT", "HITL_DETAIL", dag_id):
            return None
        return Denial(f"You may not answer requests of the Dag {dag_id}.", code=None)

    def _find_row_denial(self, request: StoredRequest) -> Denial | None:
        """Apply Airflow's rule, which compares only IDs, to another provider's or a program's request."""
        row = request.record.row
        assignee_ids = [assignee["id"] for assignee in row.assignees] if row else []
        if isinstance(self.user, SignedUser) or (
            assignee_ids and not apiserver.is_authorized_assignee(self.user, assignee_ids)
        ):
            return Denial(f"{self.user.get_name()} is not assigned to this request.", "not_assigned")
        return None

    def _find_inherited_vote_denial(self, state: RequestState, approver: Respondent) -> Denial | None:
        """Keep a new account from changing the vote of a deleted account with the same name."""
        vote = state.find_vote(approver)
        if (
            vote is None
            or vote.responded_at is None
            or not accounts.is_created_after(resolve_account(self.user), vote.responded_at)
        ):
            return None
        return Denial(
            f"An earlier account named {approver.name} has already voted on this request.", "excluded"
        )


class ListViewer(Viewer):
    """A logged-in user who reads a list. Never use it to authorize an answer.

    It recognizes a requester by what the task has stored and by their current names. Finding their former
    names takes a search of the audit log for each request.
    """

    _identifies_requesters = False
