"""Run ``make demo`` and ``make test`` on the last commit, under the conditions of someone else's machine.

The project is an archive without ``.git``, in a path with a space and an accent. The user is not root, lives
in another time zone, and has the newest Python but no Git, compiler or browser.
"""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts.installer import ROOT, install_python

#: The newest Python that Airflow supports, and the newest that a newcomer may have.
PYTHONS = ("3.14", "3.15")
#: The only programs on ``PATH``, besides Python.
PROGRAMS = (
    "bash cat chmod cp date dirname echo env false grep ls make mkdir mv ps realpath rm sed sh sleep tr "
    "touch true uname"
)
#: Prefixes of the variables that describe how to reach the package index.
NETWORK_VARIABLES = ("PIP_CERT", "PIP_INDEX", "UV_", "SSL_", "REQUESTS_", "HTTP_", "HTTPS_", "NO_PROXY")


def extract_project(home: Path) -> Path:
    """Unpack the last commit, and return its folder."""
    project = home / "My Projects" / "café"
    project.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", "HEAD"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=project, check=True)
    return project


def link_programs(home: Path, python: str) -> Path:
    """Create the only folder on the user's ``PATH``."""
    folder = home / "bin"
    folder.mkdir()
    for name in PROGRAMS.split():
        if program := shutil.which(name):
            (folder / name).symlink_to(program)
    (folder / "python3").symlink_to(install_python(python, home / "python"))
    return folder


def run_commands(python: str) -> int:
    """Run both commands with a version of Python, and return the exit code of Make."""
    with tempfile.TemporaryDirectory(prefix="handoff-newcomer-") as folder:
        home = Path(folder)
        project = extract_project(home)
        variables = {
            name: text for name, text in os.environ.items() if name.upper().startswith(NETWORK_VARIABLES)
        }
        variables |= {"HOME": folder, "PATH": str(link_programs(home, python)), "TZ": "Pacific/Chatham"}
        identity: dict[str, Any] = {}
        if os.geteuid() == 0:
            user = pwd.getpwnam("nobody")
            identity = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
            for path in (home, project, *project.rglob("*")):
                os.lchown(path, user.pw_uid, user.pw_gid)
        command = ["make", "demo", "test"]
        return subprocess.call(command, cwd=project, env=variables, stdin=subprocess.DEVNULL, **identity)


def main() -> int:
    """Try the versions on the command line, or else all, and return the worst exit code."""
    return max(map(run_commands, sys.argv[1:] or PYTHONS))


if __name__ == "__main__":
    sys.exit(main())
