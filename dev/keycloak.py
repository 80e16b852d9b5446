"""A temporary Keycloak server on loopback, with a realm for Airflow."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import httpx

from dev.processes import Component, find_free_port, kill_components
from dev.services import ToolMissing

VERSION = "26.7.3"
REALM = CLIENT = "airflow"
_HOME = Path(__file__).resolve().parents[1] / ".tools" / f"keycloak-{VERSION}"


class Keycloak(NamedTuple):
    """A running server. *password* is that of the administrator, of every user and of the client."""

    url: str
    password: str

    def end_sessions(self) -> None:
        """Invalidate the access tokens of all users."""
        login = {
            "grant_type": "password",
            "client_id": "admin-cli",
            "username": "admin",
            "password": self.password,
        }
        with httpx.Client(base_url=self.url, timeout=120, trust_env=False) as client:
            token = client.post("/realms/master/protocol/openid-connect/token", data=login).json()[
                "access_token"
            ]
            client.post(
                f"/admin/realms/{REALM}/logout-all", headers={"Authorization": f"Bearer {token}"}
            ).raise_for_status()


@contextlib.contextmanager
def run_keycloak(users: Sequence[Mapping[str, Any]]) -> Iterator[Keycloak]:
    """Start Keycloak with *users*, given in the format of its realm export."""
    port, password = find_free_port(), secrets.token_hex(16)
    imports = _install_keycloak() / "data" / "import"
    imports.mkdir(parents=True, exist_ok=True)
    (imports / "realm.json").write_text(json.dumps(_build_realm(users, password)))
    env = {
        **os.environ,
        "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
        "KC_BOOTSTRAP_ADMIN_PASSWORD": password,
        "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
    }
    options = [
        "--http-host=127.0.0.1",
        f"--http-port={port}",
        "--cache=local",
        "--db=dev-mem",
        "--import-realm",
    ]
    with tempfile.TemporaryDirectory() as folder:
        command = [str(_HOME / "bin" / "kc.sh"), "start-dev", *options]
        server = Component("keycloak", command, env=env, log=Path(folder) / "keycloak.log")
        try:
            deadline = time.monotonic() + 600
            while "Listening on" not in server.tail():
                if server.returncode() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"Keycloak did not start:\n{server.tail()}")
                time.sleep(0.5)
            yield Keycloak(f"http://127.0.0.1:{port}", password)
        finally:
            kill_components([server])


def _install_keycloak() -> Path:
    if not _HOME.exists():
        if (maven := shutil.which("mvn")) is None:
            raise ToolMissing("mvn")
        with tempfile.TemporaryDirectory(dir=_HOME.parent) as folder:
            artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
            subprocess.run(
                [maven, "-q", "dependency:copy", artifact, "-DoutputDirectory=."], cwd=folder, check=True
            )
            shutil.unpack_archive(next(Path(folder).glob("*.tar.gz")), folder)
            Path(folder, _HOME.name).rename(_HOME)
    return _HOME


def _build_realm(users: Sequence[Mapping[str, Any]], password: str) -> dict[str, Any]:
    client = {
        "clientId": CLIENT,
        "secret": password,
        "redirectUris": ["*"],
        "directAccessGrantsEnabled": True,
        "serviceAccountsEnabled": True,
        "authorizationServicesEnabled": True,
        "authorizationSettings": {"decisionStrategy": "AFFIRMATIVE"},
    }
    login = {"enabled": True, "emailVerified": True, "credentials": [{"type": "password", "value": password}]}
    return {
        "realm": REALM,
        "enabled": True,
        "accessTokenLifespan": 3600,
        "roles": {"realm": [{"name": name} for name in ("Viewer", "User", "Op", "Admin", "SuperAdmin")]},
        "clients": [client],
        "users": [{**login, **user} for user in users],
    }
