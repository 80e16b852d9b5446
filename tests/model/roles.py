"""Users with the roles of ``docs/operations/accounts.md``."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from airflow.providers.fab.auth_manager.models import Action, Permission, Resource, Role
from airflow.utils.session import create_session
from sqlalchemy import select

DOCS = (Path(__file__).parents[2] / "docs" / "operations" / "accounts.md").read_text()


def add_user(airflow, name, documented_role, dags="DAGs", without=None):
    """Create a user whose role has the permissions that the documented commands grant.

    :param without: a resource to leave out.
    """
    with create_session() as session:
        role = Role(name=name)
        for line in re.findall(rf"add-perms {documented_role} --action (.*)", DOCS):
            action, _, *resources = shlex.split(line.replace("DAGs", dags))
            query = select(Permission).join(Action).join(Resource).where(Action.name == action)
            role.permissions += [
                session.scalars(query.where(Resource.name == one)).unique().one()
                for one in resources
                if one != without
            ]
        session.add(role)
    airflow.user_ids[name] = airflow.add_user(name, name)
