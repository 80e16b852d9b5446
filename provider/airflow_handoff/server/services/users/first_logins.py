"""Distinguish an account that a first login created from one that replaces a deleted account.

Both are newer than the links and delegations that name them, and FAB keeps no trace of a deleted account.
If logins create accounts, Handoff therefore records the account of each name that has a link or a delegation.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Collection, Mapping
from datetime import UTC, datetime, timedelta
from typing import Literal

from pydantic import BaseModel, ValidationError

from airflow_handoff._airflow import accounts
from airflow_handoff._schema import keys
from airflow_handoff._store import users, variables

log = logging.getLogger(__name__)

#: A worker dates a link with its own clock, shortly before it asks about the recipient.
_CLOCK_TOLERANCE = timedelta(seconds=30)


class Holder(BaseModel):
    """The user of a name.

    :param since: From this time on, the name refers to this user.
    :param account: Identifies their account, or ``None`` before their first login.
    """

    since: datetime
    account: str | None


class Holders(BaseModel):
    """The content of the Variable, by lowercase name."""

    version: Literal[1] = 1
    names: dict[str, Holder] = {}


def record_accounts(names: Collection[str]) -> None:
    """Record the current accounts of users who are about to get a link or a delegation."""
    names = [name for name in names if not name.isdecimal()]  # An ID never refers to a future account.
    if names and accounts.first_login_creates_account():
        _update_holders(names, accounts.read_account_creations(names))


@functools.cache
def watch_new_accounts() -> None:
    """Record accounts as this process creates or deletes them, because one may never use its link."""
    if accounts.has_user_directory():
        users.listen_for_user_changes(on_created=_record_new_account, on_deleted=_record_deleted_account)


def _record_new_account(names: list[str]) -> None:
    try:
        if accounts.first_login_creates_account() and (holders := _read_holders()):
            record_accounts([name for name in names if name.lower() in holders.names])
    except Exception:  # The login must not fail.
        log.exception("Could not record the new account %s", names[0])


def _record_deleted_account(names: list[str]) -> None:
    """Keep the next account from inheriting anything, even if another process created the deleted one."""

    def release_names(text: str | None) -> str:
        holders = _parse_holders(text)
        for name in names:
            if name.lower() in holders.names:
                holders.names[name.lower()] = Holder(since=datetime.now(UTC), account=None)
        return holders.model_dump_json()

    try:
        holders = _read_holders()
        if holders and any(name.lower() in holders.names for name in names):
            variables.update_variable(keys.Variable.FIRST_LOGINS, release_names)
    except Exception:  # The account is already deleted.
        log.exception("Could not record the deletion of the account %s", names[0])


def record_accounts_and_find_stale_references(
    references: Collection[tuple[str, datetime]],
) -> set[tuple[str, datetime]]:
    """Return the references, each a name and a time, that were meant for an earlier account of that name.

    This also records the accounts that first logins have created.
    """
    creations = accounts.read_account_creations({name for name, _ in references})
    predating_references = {
        (name, referenced_at)
        for name, referenced_at in references
        if name in creations and creations[name].is_after(referenced_at)
    }
    if not predating_references or not accounts.first_login_creates_account():
        return predating_references
    if (holders := _read_holders()) is None:
        return predating_references
    recorded_names = {name for name, _ in predating_references if name.lower() in holders.names}
    holders = _update_holders(recorded_names, creations) or Holders()

    def is_first_login(name: str, referenced_at: datetime) -> bool:
        if name not in recorded_names:
            # Earlier releases recorded nothing, and trusted every new account if users can register.
            return accounts.has_self_registration() and not name.isdecimal()
        holder = holders.names.get(name.lower())
        return holder is not None and holder.since <= referenced_at

    return {reference for reference in predating_references if not is_first_login(*reference)}


def _update_holders(
    names: Collection[str], creations: Mapping[str, accounts.AccountCreation]
) -> Holders | None:
    """Store the current account of each name, and return all holders, or ``None`` if they are unreadable."""

    def merge_current_accounts(holders: Holders) -> Holders:
        current_holders = {
            name.lower(): _compute_holder(holders.names.get(name.lower()), creations.get(name))
            for name in names
        }
        return Holders(names={**holders.names, **current_holders})

    holders = _read_holders()
    if holders is None or merge_current_accounts(holders) == holders:
        return holders
    variables.update_variable(
        keys.Variable.FIRST_LOGINS,
        lambda text: merge_current_accounts(_parse_holders(text)).model_dump_json(),
    )
    return _read_holders()


def _compute_holder(previous_holder: Holder | None, creation: accounts.AccountCreation | None) -> Holder:
    account = None if creation is None else f"{creation.id} {creation.created_on}"
    now = datetime.now(UTC)
    if previous_holder is None and accounts.has_self_registration():
        # The links and delegations of earlier releases, which recorded nothing, must stay valid.
        return Holder(since=datetime.fromtimestamp(0, UTC), account=account)
    if previous_holder is None:
        return Holder(since=now - _CLOCK_TOLERANCE, account=account)
    if previous_holder.account in (None, account):
        return Holder(since=previous_holder.since, account=account)
    # Without a tolerance, because even a link of a moment ago may have been sent to the deleted account.
    return Holder(since=now, account=account)


def _read_holders() -> Holders | None:
    try:
        return _parse_holders(variables.read_from_database(keys.Variable.FIRST_LOGINS))
    except (variables.UnreadableVariable, ValidationError) as error:
        log.error(
            "New accounts cannot use earlier links or delegations until Variable %s is repaired: %s",
            keys.Variable.FIRST_LOGINS,
            error,
        )
        return None


def _parse_holders(text: str | None) -> Holders:
    return Holders.model_validate_json(text) if text else Holders()
