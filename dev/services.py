"""Temporary database and broker servers that listen on free loopback ports."""

from __future__ import annotations

import functools
import getpass
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from types import TracebackType

from dev.processes import Component, find_free_port, kill_components


class ToolMissing(RuntimeError):
    """An optional tool of the test suite is not installed."""

    def __init__(self, tool: str) -> None:
        super().__init__(f"{tool} is not installed: run `make tools`")
        self.tool = tool


def _find_unprivileged_user() -> str | None:
    """Return an unprivileged user for servers that cannot run as root."""
    if os.geteuid() != 0:
        return None
    for name in ("postgres", "nobody"):
        try:
            pwd.getpwnam(name)
        except KeyError:
            continue
        return name
    return None


def find_postgres() -> Path | None:
    """Return the folder of the PostgreSQL server programs, newest version first."""
    candidates = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda p: -float(p.parts[4]))
    if candidates:
        return candidates[0].parent
    initdb = shutil.which("initdb")
    return Path(initdb).resolve().parent if initdb else None


def has_tool(name: str) -> bool:
    """Return whether an optional program, or the ``postgresql`` server, is installed."""
    return (find_postgres() if name == "postgresql" else find_tool(name)) is not None


def find_tool(name: str) -> str | None:
    """Return the path of a program. Debian installs servers outside the ``PATH`` of ordinary users."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin")


class Postgres:
    """A private PostgreSQL cluster in a temporary folder.

    :raises ToolMissing: If the server is not installed.
    """

    def __init__(self) -> None:
        self.port = 0
        self.home = Path()
        self._server: Component | None = None

    def __enter__(self) -> Postgres:
        binaries = find_postgres()
        if binaries is None:
            raise ToolMissing("postgresql")
        self.home = Path(tempfile.mkdtemp(prefix="handoff-pg-"))
        user = _find_unprivileged_user()
        if user is not None:
            shutil.chown(self.home, user)
        data = self.home / "data"
        env = {"PATH": os.environ.get("PATH", ""), "LC_ALL": "C.UTF-8"}
        try:
            subprocess.run(
                [
                    str(binaries / "initdb"),
                    "-D",
                    str(data),
                    "-U",
                    "handoff",
                    "--auth=trust",
                    "-E",
                    "UTF8",
                    "--no-sync",
                ],
                check=True,
                capture_output=True,
                user=user,
                env=env,
                cwd=self.home,
            )
            self.port = find_free_port()
            settings = {
                "listen_addresses": "127.0.0.1",
                "unix_socket_directories": "",
                "fsync": "off",
                "synchronous_commit": "off",
                "full_page_writes": "off",
                "max_connections": "200",
            }
            options = [part for item in settings.items() for part in ("-c", "=".join(item))]
            log = self.home / "postgres.log"
            self._start = functools.partial(
                Component,
                "postgres",
                [str(binaries / "postgres"), "-D", str(data), "-p", str(self.port), *options],
                env=env,
                log=log,
                cwd=self.home,
                user=user,
            )
            self._server = self._start()
            self._wait(binaries)
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def restart(self) -> None:
        """Abort all connections and transactions, and start the server again."""
        assert self._server is not None
        self._server.process.send_signal(signal.SIGINT)
        self._server.process.wait(timeout=120)
        self._server = self._start()
        self._wait(self._binaries)

    def _wait(self, binaries: Path) -> None:
        assert self._server is not None
        deadline = time.monotonic() + 60
        ready = [str(binaries / "pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(self.port)]
        while subprocess.run(ready, check=False).returncode != 0:
            if self._server.returncode() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"PostgreSQL did not start:\n{self._server.tail()}")
            time.sleep(0.1)
        self._binaries = binaries

    def create(self, name: str) -> str:
        """Create a database and return its SQLAlchemy URL."""
        self._run("createdb", name)
        return f"postgresql+psycopg2://handoff@127.0.0.1:{self.port}/{name}"

    def dump(self, name: str, file: Path) -> None:
        """Write a database as SQL."""
        self._run("pg_dump", "--no-owner", "--file", str(file), name)

    def load(self, name: str, file: Path) -> None:
        """Restore a :meth:`dump` into an empty database."""
        self._run("psql", "--quiet", "--set", "ON_ERROR_STOP=1", "--file", str(file), name)

    def _run(self, program: str, *arguments: str) -> None:
        at = ["-h", "127.0.0.1", "-p", str(self.port), "-U", "handoff"]
        subprocess.run([str(self._binaries / program), *at, *arguments], check=True, capture_output=True)

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._server is not None:
            kill_components([self._server])
            self._server = None
        shutil.rmtree(self.home, ignore_errors=True)


class Redis:
    """A private Redis server without persistence.

    :raises ToolMissing: If the server is not installed.
    """

    def __init__(self) -> None:
        self.url = ""
        self._server: Component | None = None
        self.home = Path()

    def __enter__(self) -> Redis:
        program = shutil.which("redis-server")
        if program is None:
            raise ToolMissing("redis-server")
        self.home = Path(tempfile.mkdtemp(prefix="handoff-redis-"))
        user = _find_unprivileged_user()
        if user is not None:
            shutil.chown(self.home, user)
        port = find_free_port()
        self.url = f"redis://127.0.0.1:{port}/0"
        options = ["--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]
        self._server = Component(
            "redis",
            [program, *options],
            env={"PATH": os.environ.get("PATH", ""), "USER": user or getpass.getuser()},
            log=self.home / "redis.log",
            cwd=self.home,
            user=user,
        )
        try:
            self._wait()
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def _wait(self) -> None:
        assert self._server is not None
        deadline = time.monotonic() + 30
        while "Ready to accept connections" not in self._server.tail():
            if self._server.returncode() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"Redis did not start:\n{self._server.tail()}")
            time.sleep(0.05)

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._server is not None:
            kill_components([self._server])
            self._server = None
        shutil.rmtree(self.home, ignore_errors=True)
