"""Run the tools that build a project, and the packer of a Python project."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol, TypeVar

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff.bundles.interpreters import PYTHON_VARIABLE
from airflow_handoff.bundles.metadata import rejected
from airflow_handoff.exceptions import BundleError

ProgressReporter = Callable[[str], None]
_RUSTUP_COMMAND = "curl https://sh.rustup.rs -sSf | sh"
_INSTALL_ADVICE = {
    "go": "install Go 1.27 or later with `brew install go` or `sudo snap install go --classic`, or from "
    "https://go.dev/dl/",
    "cargo": f"install Rust with `{_RUSTUP_COMMAND}`",
    "rustc": f"install Rust with `{_RUSTUP_COMMAND}`",
}


class Program(Protocol):
    """One program of a Go or Rust project."""

    @property
    def name(self) -> str:
        """What ``--program`` calls it."""

    @property
    def project(self) -> Path:
        """The folder whose ``bundles`` or ``dags`` gets the bundle."""

    @property
    def source(self) -> Path:
        """The file with its function ``main``."""

    def compile(self, platform: str | None, scratch: Path, report_progress: ProgressReporter) -> Path:
        """Build it for the workers. *platform* defaults to what the toolchain is configured to build for."""

    def compile_for_host(self, scratch: Path) -> Path:
        """Build it for this machine, only to read its manifest."""

    def find_sdk_folder(self) -> Path | None:
        """Return the SDK with which it is built, unless that comes from Git or a registry."""

    def list_upgrade_commands(self) -> list[str]:
        """Return what must be run after the SDK's folder has been replaced."""


_Program = TypeVar("_Program", bound=Program)


def select_program(directory: Path, programs: Sequence[_Program], name: str | None) -> _Program:
    """Return the program with this name, or else the only one.

    :raises BundleError: If there is not exactly one.
    """
    names = sorted(program.name for program in programs)
    matches = [program for program in programs if name in (None, program.name)]
    if len(matches) == 1:
        return matches[0]
    if not programs:
        raise rejected(directory, "has no program, only libraries")
    if not matches:
        raise rejected(
            directory, f"has no program {name!r}{format_suggestion(name, names, list_choices=True)}"
        )
    listed = ", ".join(f"{match.name} ({os.path.relpath(match.source, directory)})" for match in matches)
    raise rejected(directory, f"has several programs: {listed}; pass the directory of one, or --program NAME")


def pack_python(project: Path, python: str, scratch: Path, options: Sequence[str]) -> Path:
    """Import a Python project with an interpreter, as a worker does, and return its bundle."""
    if shutil.which(python) is None:
        raise rejected(project, f"`{python}` was not found; correct {PYTHON_VARIABLE}")
    bundle = scratch / re.sub(r"\W", "_", project.resolve().name)
    given_folders = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    search_path = os.pathsep.join([str(python_sdk_path()), *given_folders])
    command = [python, "-m", "airflow_handoff_sdk.pack", str(project.resolve()), "-o", str(bundle)]
    try:
        run_tool([*command, *options], scratch, {"PYTHONPATH": search_path})
    except BundleError as error:
        raise rejected(project, "it could not be packed, so no bundle was changed") from error
    return bundle


def run_tool(
    command: Sequence[str],
    project: Path,
    variables: Mapping[str, str] | None = None,
    *,
    is_quiet: bool = False,
) -> str:
    """Return the standard output of a command. Its other output goes to the terminal, unless *is_quiet*."""
    tool = command[0]
    if shutil.which(tool) is None:
        raise rejected(project, f"`{tool}` was not found; {_INSTALL_ADVICE.get(tool, 'install it')}")
    process = subprocess.run(  # noqa: S603  # The user's own toolchain.
        command,
        cwd=project,
        env={**os.environ, **(variables or {})},
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL if is_quiet else None,
        check=False,
    )
    if process.returncode:
        raise rejected(project, f"`{tool}` exited with code {process.returncode}, so no bundle was changed")
    return os.fsdecode(process.stdout)
