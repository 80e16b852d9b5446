"""Airflow with its default settings, in an environment with or without Handoff."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path

from dev.stack import Stack

DAGS_FOLDER = Path(__file__).parent / "dags"
#: The settings of ``Stack`` that isolate a deployment, or keep it working on a busy machine.
_KEPT = (
    "API__BASE_URL",
    "API__SECRET_KEY",
    "API_AUTH__JWT_SECRET",
    "CORE__DAGBAG_IMPORT_TIMEOUT",
    "CORE__DAGS_FOLDER",
    "CORE__FERNET_KEY",
    "CORE__MIGHT_CONTAIN_DAG_CALLABLE",
    "CORE__SIMPLE_AUTH_MANAGER_PASSWORDS_FILE",
    "CORE__SIMPLE_AUTH_MANAGER_USERS",
    "DAG_PROCESSOR__DAG_FILE_PROCESSOR_TIMEOUT",
    "DAG_PROCESSOR__MIN_FILE_PROCESS_INTERVAL",
    "DATABASE__SQL_ALCHEMY_CONN",
    "WORKERS__EXECUTION_API_TIMEOUT",
)


class DefaultAirflow(Stack):
    """A running Airflow that loads the example Dags. They stay paused, because some contact other hosts."""

    def __init__(self, version: str, venv: Path, dag_files: Sequence[str] = ()) -> None:
        super().__init__(version, DAGS_FOLDER, dag_files=dag_files)
        self.venv = venv

    def _build_environment(self) -> dict[str, str]:
        kept = {
            name: value
            for name, value in super()._build_environment().items()
            if not name.startswith("AIRFLOW__") or name.removeprefix("AIRFLOW__") in _KEPT
        }
        return {
            **kept,
            # Otherwise, the order of the files decides which log gets a warning from an imported module.
            "AIRFLOW__DAG_PROCESSOR__PARSING_PRE_IMPORT_MODULES": "False",
            # An example times out after a second, and fails if it resumes before its first process exits.
            "AIRFLOW__CORE__PARALLELISM": "1",
        }


def without_handoff(venv: Path, folder: Path) -> Path:
    """Create an environment in *folder* that links to every package of *venv* except Handoff."""
    copy = folder / venv.name
    (packages,) = venv.glob("lib/*/site-packages")
    linked = copy / packages.relative_to(venv)
    linked.mkdir(parents=True)
    for entry in packages.iterdir():
        if "handoff" not in entry.name:
            (linked / entry.name).symlink_to(entry)
    (copy / "bin").mkdir()
    (copy / "bin" / "python").symlink_to((venv / "bin" / "python").resolve())
    shutil.copy(venv / "pyvenv.cfg", copy)
    command = copy / "bin" / "airflow"
    command.write_text(
        f"#!{copy}/bin/python\nfrom airflow.__main__ import main\nif __name__ == '__main__':\n    main()\n"
    )
    command.chmod(0o755)
    return copy
