"""An Airflow that is configured like a managed service. It contacts no cloud service.

It follows Amazon MWAA's public image: Airflow 3.3.1 on PostgreSQL, Celery with two fixed queues, gunicorn,
and FAB with a remote user. Users and workers reach it through nginx, with its default limits and a path
prefix. ``python -m dev.managed DAGS_FOLDER`` starts one for your own Dags.
"""

from __future__ import annotations

import argparse
import contextlib
import getpass
import os
import signal
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import httpx
import psutil

from dev.processes import find_free_port
from dev.rest import StackError
from dev.services import ToolMissing, find_tool
from dev.stack import Stack

VERSION = "3.3.1"
PREFIX = "/airflow"
#: Tasks get the first queue by default. A coordinator can use the second.
QUEUES = ("celery-queue", "default")
#: The header in which a login proxy would name the user. This nginx trusts its clients on loopback.
USER_HEADER = "X-Remote-User"

_WEBSERVER_CONFIG = """
from airflow.providers.fab.auth_manager.security_manager.override import FabAirflowSecurityManagerOverride
from flask_appbuilder.const import AUTH_REMOTE_USER as AUTH_TYPE

AUTH_REMOTE_USER_ENV_VAR = "HTTP_X_REMOTE_USER"


class SecurityManager(FabAirflowSecurityManagerOverride):
    def auth_user_remote_user(self, username):
        if self.find_user(username=username) is None:
            role = self.find_role("Admin" if username == "admin" else "User")
            self.add_user(username, username, "Example", f"{username}@example.org", role)
        return super().auth_user_remote_user(username)


SECURITY_MANAGER_CLASS = SecurityManager
"""
_NGINX_CONFIG = """
daemon off;
user {user};
pid {home}/nginx.pid;
error_log stderr;
events {{}}
http {{
    access_log {home}/access.log;
    client_body_temp_path {home}/nginx-body;
    proxy_temp_path {home}/nginx-proxy;
    fastcgi_temp_path {home}/nginx-fastcgi;
    uwsgi_temp_path {home}/nginx-uwsgi;
    scgi_temp_path {home}/nginx-scgi;
    server {{
        listen 127.0.0.1:{port};
        proxy_set_header Host $http_host;
        location {prefix}/execution/ {{ proxy_pass http://127.0.0.1:{execution_port}; }}
        location {prefix}/ {{ proxy_pass http://127.0.0.1:{api_port}; }}
    }}
}}
"""


class ManagedStack(Stack):
    """The managed configuration. A user gets an account when :meth:`client` first logs them in.

    :param refresh_interval: Seconds after which gunicorn replaces its workers.
    """

    def __init__(
        self,
        dags_folder: Path | str | Sequence[Path | str],
        *,
        env: Mapping[str, str] | None = None,
        dag_files: Sequence[str] = (),
        refresh_interval: int = 43200,
    ) -> None:
        settings = {
            "API__SERVER_TYPE": "gunicorn",
            "API__WORKERS": "2",
            "API__WORKER_REFRESH_INTERVAL": str(refresh_interval),
            "API__WORKER_REFRESH_BATCH_SIZE": "1",
            "API_AUTH__JWT_ALGORITHM": "HS256",
            "CELERY__WORKER_ENABLE_REMOTE_CONTROL": "False",
            "CORE__EXECUTE_TASKS_NEW_PYTHON_INTERPRETER": "True",
            "OPERATORS__DEFAULT_QUEUE": QUEUES[0],
            "SCHEDULER__SCHEDULE_AFTER_TASK_EXECUTION": "False",
        }
        super().__init__(
            VERSION,
            dags_folder,
            database="postgresql",
            executor="CeleryExecutor",
            queues=QUEUES,
            env={**{f"AIRFLOW__{name}": value for name, value in settings.items()}, **(env or {})},
            users={},
            auth_manager="fab",
            dag_files=dag_files,
            path=PREFIX,
        )
        self._api_port = find_free_port()
        self._execution_port = self._api_port

    @property
    def component_names(self) -> tuple[str, ...]:
        """Airflow's components and the proxy."""
        return (*super().component_names, "nginx")

    def _build_environment(self) -> dict[str, str]:
        (self.home / "webserver_config.py").write_text(_WEBSERVER_CONFIG)
        return {
            **super()._build_environment(),
            "AIRFLOW__CORE__EXECUTION_API_SERVER_URL": f"{self.url}/execution",  # Without a final slash.
        }

    def _build_command(self, name: str) -> list[str]:
        server = [str(self.venv / "bin" / "airflow"), "api-server", "--host", "127.0.0.1", "--port"]
        if name == "api-server":
            return [*server, str(self._api_port)]
        if name == "execution-api":
            return [*server, str(self._execution_port), "--apps", "execution", "--workers", "1"]
        if name != "nginx":
            return super()._build_command(name)
        if (nginx := find_tool("nginx")) is None:
            raise ToolMissing("nginx")
        return [nginx, "-e", "stderr", "-c", str(self._write_nginx_config())]

    def _write_nginx_config(self) -> Path:
        path = self.home / "nginx.conf"
        ports = {"port": self.port, "api_port": self._api_port, "execution_port": self._execution_port}
        path.write_text(_NGINX_CONFIG.format(user=getpass.getuser(), home=self.home, prefix=PREFIX, **ports))
        return path

    def client(self, user: str = "admin") -> httpx.Client:
        """Return an HTTP client that has logged in through the proxy's header."""
        if user not in self._clients:
            options = {"base_url": self.url, "timeout": 120, "trust_env": False}
            with httpx.Client(headers={USER_HEADER: user}, **options) as browser:  # type: ignore[arg-type]
                login = browser.get("/auth/login/", follow_redirects=True)
                token = browser.cookies.get("_token")
            if token is None:
                raise StackError(f"{user} cannot log in: {login.status_code} {login.text[:500]}")
            headers = {"Authorization": f"Bearer {token}"}
            self._clients[user] = httpx.Client(headers=headers, **options)  # type: ignore[arg-type]
        return self._clients[user]

    def list_api_workers(self) -> set[int]:
        """Return the process IDs of gunicorn's workers."""
        return {child.pid for child in psutil.Process(self.pids["api-server"]).children()}

    def use_execution_api_without_plugin(self) -> None:
        """Send workers to a second API server, which loads no plugin because of ``--apps execution``."""
        self._execution_port = find_free_port()
        self.start("execution-api")
        self._write_nginx_config()
        os.kill(self.pids["nginx"], signal.SIGHUP)

        def has_switched() -> bool:
            probe = f"{self.url}/execution/handoff-start-check"
            return httpx.get(probe, timeout=60, trust_env=False).status_code == 404

        self.until("nginx to use the second server", has_switched)


def main() -> None:
    """Run the managed configuration until it is interrupted."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dags_folder", type=Path)
    options = parser.parse_args()
    with contextlib.suppress(KeyboardInterrupt), ManagedStack(options.dags_folder) as stack:
        print(f"Log in at {stack.url}/auth/login/ with the header {USER_HEADER}: admin.")  # noqa: T201
        while True:
            stack.check()
            time.sleep(1)


if __name__ == "__main__":
    main()
