"""Give a bundle in ``handoff run`` only what it has on a worker."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.bundles import interpreters
from airflow_handoff.bundles.metadata import Bundle
from airflow_handoff.bundles.readers import read_executable, read_python_bundle
from airflow_handoff.conformance.runner import Target, make_target
from airflow_handoff.exceptions import BundleError


@contextlib.contextmanager
def prepare_target(
    command: Sequence[str], env: Mapping[str, str], pass_env: Sequence[str], directory: Path | None
) -> Iterator[Target]:
    """Provide the target for a command. A bundle runs in an empty directory, apart from its project.

    :param directory: The working directory instead of that.
    """
    bundle = _read_bundle(Path(command[0])) if len(command) == 1 else None
    with tempfile.TemporaryDirectory(prefix="handoff-run-") as scratch:
        if bundle and (bundle.kind == "python" or bundle.metadata.sdk.language == "python"):
            # Python also imports from the folder of the bundle.
            path = bundle.path if directory else Path(shutil.copy(bundle.path, scratch))
            target = _make_python_target(path, env, pass_env)
        else:
            target = make_target(command, env=env, pass_env=pass_env)
        if bundle and not directory:
            directory = Path(tempfile.mkdtemp(dir=scratch))
        yield replace(target, directory=str(directory) if directory else None)


def _read_bundle(path: Path) -> Bundle | None:
    """Return a bundle. Any other file, including a damaged bundle, is run as a command."""
    try:
        return read_python_bundle(path) or read_executable(path) if path.is_file() else None
    except BundleError:
        return None


def _make_python_target(bundle: Path, env: Mapping[str, str], pass_env: Sequence[str]) -> Target:
    """Start a bundle as ``PythonCoordinator`` does."""
    chosen = env.get(interpreters.PYTHON_VARIABLE)
    python = (
        interpreters.locate_interpreter(chosen) if chosen else interpreters.select_run_interpreter(bundle)
    )
    command = [python, "-m", "airflow_handoff_sdk.run", os.path.abspath(bundle)]
    target = make_target(command, env=env, pass_env=pass_env)
    given_folders = filter(None, target.environment.get("PYTHONPATH", "").split(os.pathsep))
    search_path = os.pathsep.join([str(python_sdk_path()), *map(os.path.abspath, given_folders)])
    return replace(target, environment={**target.environment, "PYTHONPATH": search_path})
