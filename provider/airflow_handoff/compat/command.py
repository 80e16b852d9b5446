"""Add ``airflow handoff`` to the Airflow CLI (Airflow 3.2 and later)."""

from __future__ import annotations

import argparse
import pkgutil
from typing import Any


def _run_handoff_cli(arguments: argparse.Namespace) -> Any:
    return pkgutil.resolve_name("airflow_handoff.cli:run_in_airflow")(arguments)


def airflow_commands() -> list[Any]:
    """Return a command that forwards its arguments to ``handoff``.

    Airflow calls this for every CLI invocation, so the implementation is imported lazily.
    """
    from airflow.cli.cli_config import ActionCommand, Arg

    make_argument: Any = Arg  # not annotated by Airflow
    remaining_arguments = make_argument(
        ("arguments",),
        nargs=argparse.REMAINDER,
        metavar="COMMAND ...",
        help="A Handoff command and its options. Run `airflow handoff help` to list the commands",
    )
    return [
        ActionCommand(
            name="handoff",
            help="Manage human-in-the-loop requests and non-Python tasks",
            func=_run_handoff_cli,
            args=(remaining_arguments,),
        )
    ]
