"""Authorize respondents through the auth manager and the current rules, for every channel."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import variables
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import CALLBACK_ID, delegation
from airflow_handoff.hitl.delivery import revocations
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.fields import MESSAGE_FORMATS
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.policy import Excluded, Rules, needed_approvals
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users import first_logins, identity
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, resolve_account, to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)

Delegations = tuple[delegation.DelegationGrant, ...]


def find_link_denial(user: SignedUser, dag_id: str) -> str | None:
    """Return why a link is no longer valid for its user, or ``None``. Blocks on the database.

    A link has its user's current permissions, if the auth manager can check them without a login.
    """
    approver = user.respondent
    claim = user.claim
    if claim is None:
        return None
    variable_value = variables.read_from_database(revocations.VARIABLE)
    names = identity.list_aliases(accounts.Account.from_user(resolve_account(user) or user))
    if revoked_at := revocations.find_revocation_time(variable_value, (*names, claim.user), claim.created_at):
        time = format_datetime(revoked_at.replace(second=0, microsecond=0), MESSAGE_FORMATS)
        return f"All links of {approver.name} created before {time} were revoked."
    try:
        account = accounts.load_active_user(approver.id, approver.name)
    except accounts.AccountNotFound as error:
        if not error.certain:
            return (
                f"{approver.name} has no active account yet. Log in to Airflow once, then reopen this link."
            )
        return (
            f"This link is disabled because {approver.name} has no active account. If this is a mistake, "
            "contact your Airflow administrator."
        )
    if account is not None and _was_sent_to_earlier_account(account, claim):
        return f"This link is disabled because it was sent to an earlier account named {approver.name}."
    if account is not None and not apiserver.may_access(account, "PUT", "HITL_DETAIL", dag_id):
        return f"This link is disabled because {approver.name} may not answer requests of the Dag {dag_id}."
    return None


def _was_sent_to_earlier_account(account: BaseUser, claim: LinkClaim) -> bool:
    """Return whether a link was sent to an earlier account with the same name."""
    if claim.created_at is None or not accounts.is_created_after(account, claim.created_at):
        return False
    user = claim.user
    name = user.id if accounts.find_accounts([user.id]) else user.name
    return bool(first_logins.record_accounts_and_find_stale_references([(name, claim.created_at)]))


def matches_assignees(user: AnyUser, assignees: Iterable[Respondent]) -> bool:
    """Ask the auth manager whether *user* may answer a request assigned to *assignees*.

    This does not check the permission on the Dag; see :func:`airflow_handoff._airflow.apiserver.may_access`.

    :param user: The auth manager's user, or a :class:`SignedUser`.
    :param assignees: The assignees. If empty, the request is unrestricted.
    """
    assignees = list(assignees)
    account = resolve_account(user)
    if account is None:
        # Without an account, match the assignees directly. The worker created the link for one of them.
        return not assignees or (isinstance(user, SignedUser) and user.respondent.is_one_of(assignees))
    ids: list[Any] = [approver.id for approver in assignees]
    # Auth managers compare only IDs, without converting types. Add the user's own if they match otherwise.
    if to_respondent(account, assignees).is_one_of(assignees):
        ids.append(account.get_id())
    return not assignees or apiserver.is_authorized_assignee(account, ids)


def find_unknown_users(assignees: Iterable[Respondent]) -> tuple[Respondent, ...] | None:
    """Return the *assignees* that match no user by ID or name, or ``None`` if users cannot be listed."""
    assignees = [user for user in assignees if user.id != CALLBACK_ID]
    users = apiserver.filter_known_users({name for user in assignees for name in (user.id, user.name)})
    if users is None:
        return None
    return tuple(user for user in assignees if not {user.id, user.name} & users)


def can_verify_user(name: str) -> bool:
    """Return whether the auth manager supports checking that a user exists."""
    return find_unknown_users([Respondent.from_value(name)]) is not None


def describe_unknown_user(user: Respondent) -> str:
    """Return the warning about an unknown assignee."""
    label = user.id if user.id == user.name else f"{user.id} or {user.name}"
    return f"Unknown user {label} is assigned to this request. Check the username."


def refresh_delegations_and_requester(
    request: StoredRequest,
    user: AnyUser,
    delegations: Delegations | None = None,
    *,
    identifies_requester: bool = True,
) -> StoredRequest:
    """Update a request's state with the current delegations and the requester's identity.

    The copies in the resume kwargs may be outdated. Blocks on the database.

    :param delegations: The result of :func:`read_delegations`, to share it between requests.
    :param identifies_requester: Whether to look up a requester of whom the task knew only the name.
    """
    if (state := request.state) is None:
        return request
    if state.question.assigned_users:
        if delegations is None:
            delegations = read_delegations()
        active = delegation.select_for_request(delegations, state, datetime.now(UTC))
        if active != state.delegations:
            state = state.model_copy(update={"delegations": active})
    if state.policy is not None and identifies_requester:
        state = _add_exclusions(state, _iter_additional_exclusions(request, state.policy, user))
    return replace(request, state=extend_exclusions_to_account(user, state))


def read_delegations_variable() -> str | None:
    """Read the Variable from the database, or else from a secrets backend."""
    name = delegation.VARIABLE
    return variables.read_from_database(name) or variables.read_from_secrets_backends(name)


def read_delegations() -> Delegations:
    """Read all delegations, or none if they are unreadable."""
    try:
        return drop_delegations_of_deleted_accounts(delegation.parse_delegations(read_delegations_variable()))
    except HandoffError as error:
        log.error("Ignoring all delegations: %s", error)
        return ()


def drop_delegations_of_deleted_accounts(delegations: Delegations) -> Delegations:
    """Drop the delegations from or to a deleted account whose name a new account has taken."""
    references = {
        grant: {(grant.delegator, grant.at), (grant.receiver, grant.at)} for grant in delegations if grant.at
    }
    stale_references = first_logins.record_accounts_and_find_stale_references(
        set().union(*references.values())
    )
    return tuple(grant for grant in delegations if stale_references.isdisjoint(references.get(grant, ())))


def _iter_additional_exclusions(request: StoredRequest, rules: Rules, user: AnyUser) -> Iterator[Excluded]:
    """Exclude the requester if the task knew only their name, and *user* if they could be excluded."""
    approver = to_respondent(user)
    is_user = False
    if name_exclusion := rules.excludes_by_name(request.record.started_by):
        requester = identity.identify_requester(request.record)
        aliases = [alias for account in requester.candidates for alias in identity.list_aliases(account)]
        yield from (Excluded(person=alias, reason=name_exclusion.reason) for alias in aliases)
        if requester.is_unknown:
            reason = f"The account of {name_exclusion.person.name}, who triggered this run, is unknown, so "
            yield Excluded(
                person=approver, reason=f"{reason}self-approval cannot be ruled out. Trigger a new run."
            )
        is_user = requester.is_user
    if not (isinstance(user, SignedUser) and user.claim and resolve_account(user) is None):
        return
    excluded_users = [
        exclusion.person for exclusion in rules.excluded if is_user or exclusion is not name_exclusion
    ]
    if not _is_distinguishable(approver, excluded_users, rules):
        reason = "This link does not identify your account, which this approval requires. Log in to answer."
        yield Excluded(person=approver, reason=reason)


def _is_distinguishable(user: Respondent, excluded_users: Sequence[Respondent], rules: Rules) -> bool:
    """Return whether a link without an account certainly belongs to no excluded user and no other voter."""
    if not rules.first and needed_approvals(rules) > 1:
        return False  # There are no assignees through which a link and a login could be matched.
    for user_id in {excluded_user.id for excluded_user in excluded_users}:
        names = {
            name
            for excluded_user in excluded_users
            if excluded_user.id == user_id
            for name in (excluded_user.id, excluded_user.name)
        }
        if any(names & assignee.known_by for assignee in rules.first):
            continue  # They are listed as another assignee.
        if "@" in user.id:
            is_comparable = any("@" in name for name in names)
        else:
            is_comparable = len(names) > 1 or user.id == user.name
        if not is_comparable:
            return False
    return True


def extend_exclusions_to_account(user: AnyUser, state: RequestState) -> RequestState:
    """Extend an exclusion under any of *user*'s names to their account ID."""
    if state.policy is None or not state.policy.excluded or (account := resolve_account(user)) is None:
        return state
    listed_name = to_respondent(account, (exclusion.person for exclusion in state.policy.excluded)).name
    names = filter(
        None, (*apiserver.list_recorded_names(account), accounts.get_trusted_email(account), listed_name)
    )
    reasons = filter(None, (state.policy.excludes(Respondent.from_value(name)) for name in names))
    return _add_exclusions(state, (Excluded(person=to_respondent(user), reason=reason) for reason in reasons))


def _add_exclusions(state: RequestState, exclusions: Iterable[Excluded]) -> RequestState:
    rules = state.policy
    if rules is None or not (added := tuple(exclusions)):
        return state
    rules = rules.model_copy(update={"excluded": (*rules.excluded, *added)})
    return state.model_copy(update={"policy": rules})


def find_unauthorized_recipients(users: Iterable[Respondent], dag_id: str) -> list[str]:
    """Return the IDs of the users who must not be sent a Dag's requests, as far as accounts are known.

    The others are about to get links, so this also records their accounts.
    """
    users = list(users)
    first_logins.record_accounts([user.id for user in users])
    unauthorized_ids = []
    for user in users:
        try:
            account = accounts.load_active_user(user.id, user.name)
        except accounts.AccountNotFound as error:
            if error.certain:
                unauthorized_ids.append(user.id)
        else:
            if account is not None and not apiserver.may_access(account, "GET", "HITL_DETAIL", dag_id):
                unauthorized_ids.append(user.id)
    return unauthorized_ids
