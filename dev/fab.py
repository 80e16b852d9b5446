"""Create the environment and users for an Airflow with the FAB auth manager."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CLASSPATH = "airflow.providers.fab.auth_manager.fab_auth_manager.FabAuthManager"

#: Creates all users in one process, which is faster than calling ``airflow users create`` for each.
#: Like that command, it must load the provider configuration first.
_CREATE = """
import json, sys
from airflow.providers.fab.auth_manager.cli_commands.utils import get_application_builder
from airflow.utils.providers_configuration_loader import providers_configuration_loaded

@providers_configuration_loaded
def create(users):
    with get_application_builder() as builder:
        for name, role, password in users:
            found = builder.sm.find_role(role)
            mail = f"{name}@example.org"
            assert found and builder.sm.add_user(name, name, "Example", mail, found, password), (name, role)

create(json.load(sys.stdin))
"""


def prepare_environment(version: str) -> Path:
    """Return the FAB environment for an Airflow version, creating it if necessary."""
    subprocess.run(
        [sys.executable, str(ROOT / "scripts" / "environment.py"), f"{version}-fab"], cwd=ROOT, check=True
    )
    return ROOT / f".venv-{version}-fab"


def create_users(
    venv: Path, env: Mapping[str, str], users: Mapping[str, str], passwords: Mapping[str, str]
) -> None:
    """Create the users in a migrated database; their ids are numbers, in the order given, from 1.

    :param users: name to role: ``admin``, ``op``, ``user`` or ``viewer``.
    """
    rows = [(name, role.capitalize(), passwords[name]) for name, role in users.items()]
    done = subprocess.run(
        [str(venv / "bin" / "python"), "-c", _CREATE],
        input=json.dumps(rows),
        env=dict(env),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"FAB's users could not be created:\n{done.stdout[-4000:]}"
