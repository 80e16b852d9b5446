"""Add ``airflow handoff`` to the Airflow CLI (Airflow 3.2 and later)."""

from __future__ import annotations

import argparse
from typing import Any


def airflow_commands() -> list[Any]:
    """Return a command that forwards its arguments to ``handoff``.

    Airflow calls this for every CLI invocation, so the implementation is imported lazily.
    """
    from airflow.cli.cli_config import ActionCommand, Arg, lazy_load_command

    make_argument: Any = Arg  # not annotated by Airflow
    everything = make_argument(
        ("arguments",),
        nargs=argparse.REMAINDER,
        metavar="COMMAND ...",
        help="A Handoff command and its options. Run `airflow handoff help` to list the commands",
    )
    return [
        ActionCommand(
            name="handoff",
            help="Manage human-in-the-loop requests and non-Python tasks",
            func=lazy_load_command("airflow_handoff.cli.run_in_airflow"),
            args=(everything,),
        )
    ]
