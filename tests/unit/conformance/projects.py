"""Run commands in generated projects."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner

from airflow_handoff.cli import handoff

ROOT = Path(__file__).resolve().parents[3]


def run(*arguments):
    """Run ``handoff``."""
    return CliRunner().invoke(handoff, [str(argument) for argument in arguments])
