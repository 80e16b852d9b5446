"""Display names, and the user picker for reassignments. These functions block on the database."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import accounts
from airflow_handoff._airflow.accounts import Account
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.respondents import find_unknown_users

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

_MAX_LISTED_USERS = 500
_MAX_SUGGESTIONS = 5
_NAME_WITH_USERNAME = re.compile(r".* \((.+)\)")


def build_header_context(user: BaseUser) -> dict[str, Any]:
    """Return the template variables that name the logged-in user."""
    account = Account.from_user(user)
    return {"who": account.username, "display_name": account.full_name}


def list_reassignment_candidates(request: StoredRequest) -> list[Account]:
    """Return the active users who are neither assigned to the request nor excluded from it.

    An assignee whose place is reassigned is listed, because choosing them takes that back.
    """
    reassigned_ids = {entry.delegator for entry in request.state.reassignments} if request.state else set()
    ineligible_users = [user for user in request.question.assigned_users if user.id not in reassigned_ids]
    if request.state and request.state.policy:
        ineligible_users += [exclusion.person for exclusion in request.state.policy.excluded]
    users = accounts.search_accounts("", _MAX_LISTED_USERS)
    return [
        user for user in users if not Respondent(id=user.id, name=user.username).is_one_of(ineligible_users)
    ]


def list_other_names(user: BaseUser) -> list[str]:
    """Return the names of the other active users, as :func:`resolve_username` accepts them."""
    usernames = [
        account.username
        for account in accounts.search_accounts("", _MAX_LISTED_USERS)
        if account.id != str(user.get_id())
    ]
    return sorted((name for _, name in DisplayNames().list_pairs(usernames)), key=str.casefold)


def search_usernames(text: str) -> list[str]:
    """Return the usernames of the active users whose full name contains *text*."""
    return [
        account.username
        for account in accounts.search_accounts(text, _MAX_LISTED_USERS)
        if text.lower() in account.full_name.lower()
    ]


def identify_approvers(text: str) -> tuple[list[str], list[str]]:
    """Return the usernames and email addresses of the users that a text matches, and their IDs."""
    matches = accounts.find_accounts([text, *search_usernames(text)]).values()
    names = {name for account in matches for name in (account.username, account.email) if name}
    return sorted(names), sorted({account.id for account in matches})


def list_lowercase_aliases(text: str) -> frozenset[str]:
    """Return all names of the users that a username, an email address or part of a full name matches."""
    matches = accounts.find_accounts([text]) or accounts.find_accounts(search_usernames(text))
    names = {text}
    for account in matches.values():
        names.update((account.id, account.username, account.email))
    return frozenset(name.lower() for name in names if name)


def resolve_username(text: str) -> str:
    """Return the username for a username, email address or full name, ignoring case.

    :raises ApiError: With suggestions, if the text matches only partly or is ambiguous.
    """
    matches = accounts.search_accounts(text, _MAX_LISTED_USERS)
    # Users can edit their full name, so it must not take precedence over another user's username or email.
    for field in ("username", "email", "full_name"):
        exact_matches = [user for user in matches if getattr(user, field).casefold() == text.casefold()]
        if len(exact_matches) == 1:
            return exact_matches[0].username
    if (match := _NAME_WITH_USERNAME.fullmatch(text)) and DisplayNames()[match[1]] == text:
        return match[1]
    if not matches or not find_unknown_users([Respondent.from_value(text)]):
        return text
    names = ", ".join(f"{user.full_name} ({user.username})" for user in matches[:_MAX_SUGGESTIONS])
    raise ApiError(400, f"{text} does not identify one user. Did you mean: {names}?")
