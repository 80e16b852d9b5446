"""What pages call each user. This blocks on the database."""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable, Sequence

from airflow_handoff._airflow import accounts
from airflow_handoff._airflow.accounts import Account
from airflow_handoff.hitl.presentation.checklist import YOU
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.server.services.users.identity import AnyUser

#: Many of their letters look like Latin ones.
_LOOKALIKE_SCRIPTS = ("CYRILLIC", "GREEK")


class DisplayNames(dict[str, str]):
    """Maps usernames and email addresses to the one name that pages use, looking each one up once.

    Users can edit their full name, so it is followed by the username if it could be taken for another user's.

    :param viewer: The logged-in user, who is called "you".
    """

    def __init__(self, viewer: AnyUser | None = None) -> None:
        self.viewer_name = str(viewer.get_name()) if viewer else None

    def __missing__(self, name: str) -> str:
        self.load_names([name])
        return self[name]

    def format_name(self, name: str) -> str:
        """Return ``self[name]``, for functions that take a ``NameFormatter``."""
        return self[name]

    def list_pairs(self, names: Sequence[str]) -> list[list[str]]:
        """Return each name with what it is shown as, for a worker."""
        self.load_names(names)
        return [[name, self[name]] for name in names]

    def load_names(self, names: Iterable[str]) -> None:
        """Look up several users with two queries."""
        new_names = set(names) - self.keys()
        # A numeric username would be looked up as the ID of another user.
        accounts_by_name = accounts.find_accounts([name for name in new_names if not name.isdecimal()])
        named_accounts = {account for account in accounts_by_name.values() if self._shows_full_name(account)}
        shared_ids = accounts.find_shared_names(named_accounts)
        for name in new_names:
            account = accounts_by_name.get(name)
            # Airflow records some users by their display name.
            username = account.username if account else accounts.drop_name_placeholder(name)
            if account is None or account not in named_accounts:
                self[name] = YOU if username == self.viewer_name else username
            elif account.id in shared_ids or _may_imitate_name(account.full_name):
                self[name] = f"{account.full_name} ({username})"
            else:
                self[name] = account.full_name

    def _shows_full_name(self, account: Account) -> bool:
        return account.username != self.viewer_name and account.full_name not in ("", account.username)


def _may_imitate_name(name: str) -> bool:
    """Return whether a name could look like another one, although they are not equal."""
    if name.lower() == YOU or "(" in name or reveal_invisible(name) != name:
        return True
    scripts = {unicodedata.name(char, "").partition(" ")[0] for char in name if char.isalpha()}
    mixes_scripts = "LATIN" in scripts and not scripts.isdisjoint(_LOOKALIKE_SCRIPTS)
    return mixes_scripts or not unicodedata.is_normalized("NFKC", name)
