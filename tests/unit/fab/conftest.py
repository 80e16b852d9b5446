"""An in-process API server with the FAB auth manager."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import pytest

pytest.importorskip("airflow.providers.fab", reason="needs the FAB auth manager: an environment of its own")

from tests.unit.server.conftest import Api, api, create_app, dag_id, environment, running

__all__ = ["api", "dag_id"]

#: Name to role, in the order of their ids, which are numbers from 1.
USERS = {"admin": "Admin", "alice": "User", "bob": "User", "carol": "User", "olaf": "Op", "viewer": "Viewer"}
_FAB = {
    "AIRFLOW__CORE__AUTH_MANAGER": "airflow.providers.fab.auth_manager.fab_auth_manager.FabAuthManager",
    # A change of an account is seen with the next request, not half a minute later.
    "AIRFLOW__FAB__CACHE_TTL": "0",
}


@pytest.fixture(scope="session")
def built(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Api, Mapping[str, str]]]:
    """Airflow's application and the environment that it was built in."""
    with running({**environment(tmp_path_factory.mktemp("fab")), **_FAB}, build) as found:
        yield found


def build() -> Api:
    """Create the application, and the users with their tokens."""
    from airflow.providers.fab.auth_manager.models import Role, User
    from airflow.utils.session import create_session
    from sqlalchemy import select

    app, manager = create_app()
    with create_session() as session:
        for name, role in USERS.items():
            roles = list(session.scalars(select(Role).where(Role.name == role)).unique())
            named = {
                "username": name,
                "first_name": name.title(),
                "last_name": "Example",
                "email": f"{name}@example.org",
            }
            session.add(User(**named, active=True, roles=roles))
            session.flush()
        found: Any = list(session.scalars(select(User)).unique())
        return Api(app, {user.username: manager.generate_jwt(user) for user in found})
