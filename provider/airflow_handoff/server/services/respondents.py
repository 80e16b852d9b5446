"""Identify respondents and authorize them through the auth manager, for every channel."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import variables
from airflow_handoff.hitl import CALLBACK_ID, revocations
from airflow_handoff.hitl.people import Eligibility, eligibility, open_to
from airflow_handoff.hitl.policy import Excluded
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.token import LinkClaim


@dataclass(frozen=True)
class SignedUser:
    """A respondent without a login: the user of a signed link, or the sender of a signed callback.

    Implements ``get_id`` and ``get_name`` like an auth manager's user.

    :param claim: The link's claims, or ``None`` for a callback.
    """

    person: Respondent
    claim: LinkClaim | None = None

    @classmethod
    def of(cls, claim: LinkClaim) -> SignedUser:
        """Return the link's user, identified by their account if it can be found."""
        account = _account_of(cls(claim.person, claim))
        return cls(claim.person if account is None else respondent(account), claim)

    def get_id(self) -> str:
        """Return the id."""
        return self.person.id

    def get_name(self) -> str:
        """Return the name."""
        return self.person.name


def respondent(user: Any) -> Respondent:
    """Return *user* as a respondent. Auth managers differ in id types, so ids are compared as text."""
    return Respondent(id=str(user.get_id()), name=str(user.get_name()))


def _account_of(user: Any) -> Any:
    """Return the current account of *user*, or ``None`` for a callback or an unknown user."""
    if not isinstance(user, SignedUser):
        return user
    try:
        return accounts.account(user.person.id, user.person.name) if user.claim else None
    except accounts.NoAccount:
        return None


def barred(user: SignedUser, dag_id: str) -> str | None:
    """Return why a link is no longer valid for its user, or ``None``. Blocks on the database.

    A link has its user's current permissions, if the auth manager can check them without a login.
    """
    person, claim = user.person, user.claim
    if claim is None:
        return None
    stored = variables.stored(revocations.VARIABLE)
    if ended := revocations.ended_at(stored, (person, claim.person), claim.made_at):
        return f"All links of {person.name} created before {ended:%Y-%m-%d %H:%M} UTC were revoked."
    try:
        account = accounts.account(person.id, person.name)
    except accounts.NoAccount:
        return (
            f"This link is disabled because {person.name} has no active account. If this is a mistake, "
            "contact your Airflow administrator."
        )
    if account is not None and not apiserver.may_access(account, "PUT", "HITL_DETAIL", dag_id):
        return f"This link is disabled because {person.name} may not answer requests of the Dag {dag_id}."
    return None


def may_answer(user: Any, people: Iterable[Respondent]) -> bool:
    """Ask the auth manager whether *user* may answer a request assigned to *people*.

    This does not check the permission on the Dag; see :func:`airflow_handoff._airflow.apiserver.may_access`.

    :param user: The auth manager's user, or a :class:`SignedUser`.
    :param people: The assignees. If empty, the request is unrestricted.
    """
    people, account = list(people), _account_of(user)
    if account is None:
        # Without an account, match the assignees directly. The worker created the link for one of them.
        return not people or user.person.is_one_of(people)
    asked = asked_about(account, people)
    return not asked or apiserver.admits(account, [person["id"] for person in asked])


def asked_about(user: Any, people: Iterable[Respondent]) -> list[dict[str, Any]]:
    """Convert *people* to the assignee list for the auth manager.

    Airflow's auth managers compare IDs only, without converting types. If *user* matches by name or by an ID
    of another type, their actual ID is therefore added.
    """
    people = list(people)
    asked: list[dict[str, Any]] = [{"id": person.id, "name": person.name} for person in people]
    if respondent(user).is_one_of(people):
        asked.append({"id": user.get_id(), "name": str(user.get_name())})
    return asked


def with_exclusions(user: Any, state: RequestState) -> RequestState:
    """Return *state* with any exclusion of *user* extended to their respondent identity.

    The task knows the triggering user only by the name that Airflow recorded, which may be a display name.
    """
    account = _account_of(user)
    if state.policy is None or account is None:
        return state
    called = [Respondent(id=name, name=name) for name in apiserver.names(account)]
    reasons = filter(None, map(state.policy.excludes, called))
    mine = [Excluded(person=respondent(user), reason=reason) for reason in reasons]
    if not mine:
        return state
    excluded = (*state.policy.excluded, *mine)
    return state.model_copy(update={"policy": state.policy.model_copy(update={"excluded": excluded})})


def eligibility_of(user: Any, state: RequestState) -> Eligibility:
    """Apply the rules of the request to *user*, with the auth manager's decision."""
    state, now = with_exclusions(user, state), datetime.now(timezone.utc)
    return eligibility(state, respondent(user), now, admitted=may_answer(user, open_to(state, now)))


def unknown_people(people: Iterable[Respondent]) -> tuple[Respondent, ...] | None:
    """Return the *people* that match no user by ID or name, or ``None`` if users cannot be listed."""
    people = [person for person in people if person.id != CALLBACK_ID]
    users = apiserver.known_users({name for person in people for name in (person.id, person.name)})
    if users is None:
        return None
    return tuple(person for person in people if not {person.id, person.name} & users)


def unknown_warning(person: Respondent) -> str:
    """Return the warning about an unknown assignee."""
    called = person.id if person.id == person.name else f"{person.id} or {person.name}"
    return f"Unknown user {called} is assigned to this request. Check the username."
