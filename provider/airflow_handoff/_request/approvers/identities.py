"""Recognize the assignees of a running task that are one account."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from airflow_handoff._airflow import accounts
from airflow_handoff.hitl.policy import Excluded
from airflow_handoff.hitl.respondent import Respondent


def build_account_normalizer(users: Sequence[Respondent]) -> Callable[[Respondent], Respondent]:
    """Return a function that gives all references to one account the same form.

    An account can be listed by ID, username and email address, and through roles and groups.
    """
    id_formats = {_classify_id(user) for user in users}
    emails = _fetch_email_addresses(users) if len(id_formats) > 1 else {}
    account_by_id = {user.id: user for user in users if user.id != user.name}
    user_by_key: dict[str, Respondent] = {}
    fold_case = str.lower if accounts.ignores_case_on_worker() else str

    def list_account_keys(user: Respondent) -> list[str]:
        account_id = user.id
        if user.id == user.name:
            matches = [account for account in account_by_id.values() if user.id in account.known_by]
            if len(matches) == 1:  # A name that several accounts share identifies none of them.
                account_id = matches[0].id
        keys = [f"id:{fold_case(account_id)}"]
        if email := emails.get(user.id):
            keys.append(f"email:{email.lower()}")
        elif "@" in user.id:
            keys.append(f"email:{user.id.lower()}")
        return keys

    def normalize_user(user: Respondent) -> Respondent:
        return next((user_by_key[key] for key in list_account_keys(user) if key in user_by_key), user)

    # Prefer the form that has both an ID and a name, and then usernames, by which notifiers list addresses.
    for user in sorted(users, key=lambda user: (user.id == user.name, "@" in user.id, user.id.isdecimal())):
        user_by_key.update(dict.fromkeys(list_account_keys(user), normalize_user(user)))
    return normalize_user


def _classify_id(user: Respondent) -> str:
    if "@" in user.id:
        return "email"
    return "number" if user.id.isdecimal() else "username"


def add_case_variants(excluded: Sequence[Excluded], users: Sequence[Respondent]) -> tuple[Excluded, ...]:
    """Extend exclusions to the *users* who are listed under the same username in another case."""
    if not accounts.ignores_case_on_worker():
        return tuple(excluded)
    spellings = (
        Excluded(person=Respondent(id=exclusion.person.id, name=user.id), reason=exclusion.reason)
        for exclusion in excluded
        for user in users
        if user.id.lower() == exclusion.person.name.lower() and not exclusion.matches(user)
    )
    return (*excluded, *spellings)


def _fetch_email_addresses(users: Sequence[Respondent]) -> Mapping[str, str]:
    from airflow.sdk import get_current_context

    from airflow_handoff._airflow import plugin_calls

    return plugin_calls.fetch_email_addresses(get_current_context()["ti"], users)
