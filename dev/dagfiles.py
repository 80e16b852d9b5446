"""Restrict Airflow to selected Dag files, so that it starts faster."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

_WANTED = """\
from pathlib import Path

NAMES = {names!r}


def wanted(file_path, zip_file=None):
    return Path(file_path).name in NAMES
"""


def parse_only(names: Iterable[str], home: Path) -> str:
    """Write a filter that accepts only the given file names.

    :returns: the value of ``[core] might_contain_dag_callable``.
    """
    folder = home / "config"  # Airflow has it on the path
    folder.mkdir(exist_ok=True)
    (folder / "handoff_dag_files.py").write_text(_WANTED.format(names=sorted(names)))
    return "handoff_dag_files.wanted"
