"""A temporary MySQL server with default settings, apart from durability."""

from __future__ import annotations

import getpass
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dev.processes import Component, find_free_port, kill_components

INSTALLED = Path(__file__).resolve().parents[1] / ".tools" / "mysql" / "bin"


@contextmanager
def run_mysql(*options: str) -> Iterator[str]:
    """Start a server on loopback and yield the SQLAlchemy URL of an empty database."""
    program = shutil.which("mysqld", path=INSTALLED) or shutil.which("mysqld")
    if program is None:
        raise RuntimeError("MySQL is not installed. Run scripts/install-mysql.sh.")
    with tempfile.TemporaryDirectory(prefix="handoff-mysql-") as folder:
        home, port = Path(folder), find_free_port()
        command = [program, "--no-defaults", f"--user={getpass.getuser()}", f"--datadir={home}/data"]
        subprocess.run([*command, "--initialize-insecure"], check=True, capture_output=True)
        # This collation differs from the connection's default, which exposes queries that mix the two.
        (home / "init.sql").write_text("CREATE DATABASE airflow COLLATE utf8mb4_unicode_ci;\n")
        command += [
            "--bind-address=127.0.0.1",
            f"--port={port}",
            f"--socket={home}/socket",
            "--mysqlx=OFF",
            "--skip-log-bin",
            "--innodb-flush-log-at-trx-commit=0",
            f"--init-file={home}/init.sql",
            *options,
        ]
        server = Component("mysqld", command, env=os.environ, log=home / "mysqld.log", cwd=home)
        try:
            deadline = time.monotonic() + 120
            while "ready for connections" not in server.tail():
                if server.returncode() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"MySQL did not start:\n{server.tail()}")
                time.sleep(0.2)
            yield f"mysql+pymysql://root@127.0.0.1:{port}/airflow"
        finally:
            kill_components([server])
