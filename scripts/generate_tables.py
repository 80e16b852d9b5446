"""Render the tables of commands, limits, doctor codes and telemetry.

Descriptions that the provider does not need at run time are in ``scripts/reference/``.
"""

from __future__ import annotations

import pkgutil
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import yaml

from airflow_handoff.cli import COMMANDS, HEADINGS
from airflow_handoff.client.cli import EXIT_CODES

DESCRIPTIONS = Path(__file__).resolve().parent / "reference"
#: Handoff's pages and errors write MB for 1,048,576 bytes. Compressed content is stored in Base64.
BYTES_BY_UNIT = {"KiB": 1024, "MiB": 1024 * 1024, "MB": 1024 * 1024, "KiB compressed": 1024 * 4 / 3}
#: A constant in a limit, with an optional unit.
PLACEHOLDER = re.compile(r"\{([\w.]+)(?::([\w ]+))?\}")


def render_table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    header, *lines = (f"| {' | '.join(cells)} |" for cells in (headings, *rows))
    return "\n".join([header, "|---" * len(headings) + "|", *lines]) + "\n"


def format_names(names: Iterable[str]) -> str:
    """Return names as a list of code spans."""
    return ", ".join(f"`{name}`" for name in names)


def load_descriptions(name: str) -> Any:
    """Return the content of a file in ``scripts/reference/``."""
    return yaml.safe_load((DESCRIPTIONS / f"{name}.yaml").read_text(encoding="utf-8"))


def read_constant(path: str) -> Any:
    """Return a constant of the provider, such as ``hitl.policy.MAX_REMINDERS``."""
    return pkgutil.resolve_name(f"airflow_handoff.{path}")


def format_constant(path: str, unit: str | None) -> str:
    """Return a number of the provider, converted from bytes if there is a unit."""
    value = read_constant(path)
    return f"{value / BYTES_BY_UNIT[unit]:,.0f} {unit}" if unit else f"{value:,.10g}"


def render_limits() -> str:
    """Return a section for each group of limits, with their values from the code."""
    sections = []
    for heading, limits in load_descriptions("limits").items():
        rows = [
            (subject, PLACEHOLDER.sub(lambda match: format_constant(match[1], match[2]), limit), consequence)
            for subject, limit, consequence in limits
        ]
        sections.append(f"## {heading}\n\n{render_table(('What', 'Limit', 'Beyond it'), rows)}")
    return "\n".join(sections)


def render_commands() -> str:
    """Return the commands, in the groups of ``handoff --help``."""
    lines = []
    for name, (_, _, summary) in COMMANDS.items():
        if name in HEADINGS:
            lines += ["", f"### {HEADINGS[name]}", ""]
        lines.append(f"- `handoff {name}`: {summary}")
    return "\n".join(lines).lstrip() + "\n"


def render_exit_codes() -> str:
    """Return the table of the client's exit codes."""
    return render_table(("Code", "Meaning"), ((str(code), text) for code, text in EXIT_CODES.items()))


def render_doctor_codes() -> str:
    """Return the table of the doctor's warnings and errors."""
    rows = [(format_names(entry["codes"]), entry["problem"]) for entry in load_descriptions("doctor")]
    return render_table(("Code", "Problem"), rows)


def render_telemetry() -> dict[str, str]:
    """Return the tables of metrics, reasons and span events, by marker."""
    telemetry = load_descriptions("telemetry")
    metrics = [
        (
            f"`{read_constant(metric['constant'])}`",
            metric["type"],
            metric["unit"],
            format_names(metric["tags"]),
            metric["description"],
        )
        for metric in telemetry["metrics"]
    ]
    reasons = [(format_names(entry["reasons"]), entry["description"]) for entry in telemetry["reasons"]]
    events = [
        (f"`{event['name']}`", format_names(event["attributes"]), event["description"])
        for event in telemetry["events"]
    ]
    return {
        "metrics": render_table(("Name", "Type", "Unit", "Tags", "Description"), metrics),
        "reasons": render_table(("Reason", "Meaning"), reasons),
        "events": render_table(("Event", "Attributes", "Description"), events),
    }
