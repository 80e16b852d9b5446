"""Select the interpreter that builds a Python bundle, and remember it for local runs of that bundle.

The bundle itself has no path of this machine, so that it is reproducible and runs on any worker.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
from pathlib import Path

from airflow_handoff.bundles.hashing import hash_range

PYTHON_VARIABLE = "AIRFLOW_HANDOFF_PYTHON"


def select_build_interpreter() -> str:
    """Return the interpreter that the variable names, or else Handoff's own."""
    return locate_interpreter(os.environ.get(PYTHON_VARIABLE) or sys.executable)


def locate_interpreter(command: str) -> str:
    """Return an absolute path, if there is one. Links stay, because they select a virtual environment."""
    command = os.path.expanduser(command)
    path = command if os.sep in command else shutil.which(command)
    return os.path.abspath(path) if path else command


def remember_interpreter(bundle: Path, interpreter: str) -> None:
    """Note which interpreter has built a bundle. A build does not need a writable cache."""
    with contextlib.suppress(OSError):
        record = _get_record_path(bundle)
        record.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        record.write_bytes(os.fsencode(interpreter))


def select_run_interpreter(bundle: Path) -> str:
    """Return the interpreter that the variable names, or else the one that has built a bundle."""
    if configured := os.environ.get(PYTHON_VARIABLE):
        return locate_interpreter(configured)
    with contextlib.suppress(OSError):
        record = _get_record_path(bundle)
        interpreter = os.fsdecode(record.read_bytes())
        if record.stat().st_uid == os.getuid() and shutil.which(interpreter):
            return interpreter
    return "python3"


def _get_record_path(bundle: Path) -> Path:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))
    with bundle.open("rb") as stream:
        digest = hash_range(stream, 0, bundle.stat().st_size)
    return cache / "airflow-handoff" / "interpreters" / digest
