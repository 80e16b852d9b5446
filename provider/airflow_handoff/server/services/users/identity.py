"""User identity, shared by assignees, votes, links, delegations and self-approval.

A user is their account ID. A request may refer to them by that ID, by username or by email address. Display
names never grant anything, because users can edit them.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from airflow_handoff._airflow import accounts
from airflow_handoff._airflow.accounts import Account
from airflow_handoff._store import requesters
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.errors import ApiError

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


@dataclass(frozen=True)
class SignedUser:
    """A respondent without a login: the user of a signed link, or the sender of a signed callback.

    Implements ``get_id`` and ``get_name`` like an auth manager's user.

    :param claim: The link's claims, or ``None`` for a callback.
    """

    respondent: Respondent
    claim: LinkClaim | None = None

    @classmethod
    def from_claim(cls, claim: LinkClaim) -> SignedUser:
        """Return the link's user, identified by their account if it can be found."""
        account = find_account(claim.user)
        if account is None:
            return cls(claim.user, claim)
        return cls(to_respondent(account, [claim.user]), claim)

    def get_id(self) -> str:
        """Return the ID."""
        return self.respondent.id

    def get_name(self) -> str:
        """Return the name."""
        return self.respondent.name


#: A logged-in user, or one who is identified by a signature.
AnyUser: TypeAlias = "BaseUser | SignedUser"


def to_respondent(user: AnyUser, assignees: Iterable[Respondent] = ()) -> Respondent:
    """Return *user* with their account ID, under the name by which *assignees* refer to them.

    That is the username, unless they are listed in another case or only by email address. Tasks cannot look
    up accounts, so this is how they match the answer to its assignee.
    """
    approver = Respondent(id=str(user.get_id()), name=str(user.get_name()))
    assignees = list(assignees)
    if not assignees or approver.is_one_of(assignees):
        return approver
    # Only the IDs of assignees are compared, because a name next to an ID may be a display name.
    listed_name = next(
        (assignee.id for assignee in assignees if assignee.id.lower() == approver.name.lower()), None
    )
    if listed_name is not None and accounts.ignores_case():
        return Respondent(id=approver.id, name=listed_name)
    if not (email := accounts.get_trusted_email(user)):
        return approver
    listed_emails = (
        name for assignee in assignees for name in assignee.known_by if name.lower() == email.lower()
    )
    return Respondent(id=approver.id, name=next(listed_emails, approver.name))


def normalize_username(name: str) -> str:
    """Correct the capitalization of a username to that of its account."""
    account = accounts.find_accounts([name]).get(name)
    if account and account.username.lower() == name.lower():
        return account.username
    return name


def require_session(user: AnyUser) -> None:
    """Raise 401 if the user's session has expired. Call this before omitting anything from a response.

    The Keycloak auth manager then denies every permission, so an empty result would look complete.
    """
    if accounts.is_session_expired(user):
        raise ApiError(401, "Your session has expired. Log in again.")


def list_aliases(account: Account) -> list[Respondent]:
    """Return each way in which a request can refer to an account."""
    return [Respondent(id=account.id, name=name) for name in (account.username, account.email) if name]


def find_account(user: Respondent) -> BaseUser | None:
    """Return the auth manager's active user, or ``None`` if there is none or it cannot look users up."""
    try:
        account: BaseUser | None = accounts.load_active_user(user.id, user.name)
    except accounts.AccountNotFound:
        return None
    return account


def resolve_account(user: AnyUser) -> BaseUser | None:
    """Return the auth manager's user behind a login or a link, if there is one."""
    if not isinstance(user, SignedUser):
        return user
    return find_account(user.respondent) if user.claim else None


class Requester(NamedTuple):
    """Who triggered a Dag run.

    :param candidates: The recorded account, or else every account that has or had the run's user name.
    :param is_user: Whether a logged-in user triggered the run, as opposed to the scheduler or the CLI.
    """

    candidates: tuple[Account, ...]
    is_user: bool

    @property
    def is_unknown(self) -> bool:
        """Whether any user could be the requester."""
        return self.is_user and not self.candidates and accounts.has_user_directory()

    def could_be_user(self, user: AnyUser) -> bool:
        """Return whether *user* is one of the candidates."""
        return any(
            to_respondent(user).is_same_as(list_aliases(candidate)[0]) for candidate in self.candidates
        )


def identify_requester(record: RequestRecord, *, is_for_exclusion: bool = True) -> Requester:
    """Identify the requester of a task's Dag run. Blocks on the database.

    :param is_for_exclusion: Whether to search all Dags for former owners of the name, even if no user has
        triggered the run.
    """
    name = record.started_by
    if not name:
        return Requester((), is_user=False)
    if account := requesters.read_requester(record):
        return Requester((Account(**account),), is_user=True)
    is_user = record.triggered_by in ("ui", "rest_api")
    usernames = requesters.find_usernames_by_display_name(name) if is_user or is_for_exclusion else ()
    return Requester(tuple(accounts.find_accounts_by_name(name, usernames)), is_user)
