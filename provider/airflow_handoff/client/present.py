"""Format requests and answers for the terminal."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import click
from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from airflow_handoff.client import times
from airflow_handoff.client.request import Request
from airflow_handoff.hitl import CALLBACK_ID, PATCH_FIELDS
from airflow_handoff.hitl.fields import command_line
from airflow_handoff.hitl.presentation import channels
from airflow_handoff.hitl.presentation.markdown import as_text

#: Rich's layout is too slow for longer tables.
_MAX_WRAPPED_ROWS = 500


def table(requests: Sequence[Request], otherwise: str, header: bool = True) -> None:
    """Print a table of requests with callbacks last, or *otherwise* if there are none."""
    if not requests:
        click.echo(otherwise)
        return
    headings = ("request", "subject", "options", "assignees", "created")
    _print_table(headings, map(_cells, sorted(requests, key=is_callback)), header)
    for request in requests:
        warn(request)


def warn(request: Request) -> None:
    """Print a request's warnings to stderr."""
    for warning in request.warnings:
        click.echo(_on_one_line(f"{request.ref}: {warning}"), err=True)


def line(request: Request) -> None:
    """Print one request on one line."""
    click.echo("  ".join(_cells(request)))
    warn(request)


def is_callback(request: Request) -> bool:
    """Return whether the request is waiting for an external callback."""
    return any(user.get("id") == CALLBACK_ID for user in request.assigned_users)


def _cells(request: Request) -> tuple[str, ...]:
    if is_callback(request):
        users = "external callback"
    else:
        users = ", ".join(str(user.get("name") or user.get("id")) for user in request.assigned_users)
    cells = (
        str(request.ref),
        request.subject,
        " | ".join(request.options),
        users or "anyone",
        times.ago(request.asked_at),
    )
    return tuple(map(_on_one_line, cells))


def _on_one_line(text: str) -> str:
    return plain(text).replace("\n", " ")


def plain(text: str) -> str:
    """Replace control characters, because request content is untrusted."""
    return "".join(char if char.isprintable() or char == "\n" else " " for char in text)


def detail(request: Request, url: str) -> None:
    """Print the details of a request."""
    status = (request.progress or {}).get("sentence")
    # The body ends with the status, for the Airflow UI.
    body = as_text(request.body, None).removesuffix(status or "").rstrip()
    rows: list[tuple[str, Any]] = [
        ("request", request.ref),
        ("state", f"{request.state}, try {request.try_number}"),
        ("digest", request.digest),
        ("subject", request.subject),
        ("body", body or None),
        ("options", " | ".join(request.options) + (" (several allowed)" if request.multiple else "")),
        ("defaults", " | ".join(request.defaults or ()) or None),
        (
            "assigned",
            ", ".join(str(p.get("name") or p.get("id")) for p in request.assigned_users) or "anyone",
        ),
        ("created", times.local(request.asked_at)),
        ("status", status),
        *(("vote", vote) for vote in _votes(request)),
        ("you", _capital(request.voted)),
        ("level", _level(request)),
        ("due", times.local((request.handoff or {}).get("expires_at")) or None),
        ("page", request.page(url)),
        ("note", _unchecked(request)),
        *(("warning", warning) for warning in request.warnings),
    ]
    if request.response_received:
        rows += _answer(request)
    for name, value in rows:
        if value is not None:
            first, *more = plain(str(value)).split("\n")
            click.echo(
                "\n".join([f"{name + ':':<10}{first}", *(f"{'':<10}{line}".rstrip() for line in more)])
            )
    if not request.response_received:
        _print_fields(request)


def _answer(request: Request) -> list[tuple[str, Any]]:
    who = request.responded_by or {}
    inputs = {
        name: value for name, value in request.params_input.items() if value or name not in PATCH_FIELDS
    }
    return [
        ("answered", " | ".join(request.chosen_options or ())),
        ("by", who.get("name") or who.get("id") or "default (timed out)"),
        ("at", times.local(request.responded_at)),
        *(("input", f"{name} = {command_line.shown(value)}") for name, value in inputs.items()),
    ]


def _print_fields(request: Request) -> None:
    table = (request.handoff or {}).get("table")
    for name, field in request.form.items():
        if table and name in PATCH_FIELDS:
            continue
        value = field.get("value")
        described = field.get("description") or ""
        now = "" if value in (None, "") else f"  default {command_line.shown(value)}"
        summary = (
            f"  --set {name}=<{command_line.describe_input(field.get('schema'), value)}>{now}  {described}"
        )
        click.echo(_on_one_line(summary).rstrip())
    if table:
        _print_table_options(request, table["editable"])


def _print_table_options(request: Request, editable: Sequence[str]) -> None:
    """Print the options that add to a table's corrections, because ``--set`` would replace them."""
    changes, excluded = PATCH_FIELDS
    options = []
    if changes in request.form:
        options.append(f"""--change ROW '{{"COLUMN": VALUE}}'  Editable columns: {", ".join(editable)}""")
    if excluded in request.form:
        options.append("--exclude ROW REASON")
    if options:
        click.echo("To correct rows, add to handoff approve:")
    for option in options:
        click.echo(_on_one_line(f"  {option}"))


def _votes(request: Request) -> Iterable[str]:
    for vote in (request.handoff or {}).get("votes") or ():
        who = f"{vote.get('by')} for {vote['for_whom']}" if vote.get("for_whom") else vote.get("by")
        text = f"{who}: {' | '.join(vote.get('options') or ())}, {times.local(vote.get('at'))}"
        yield f"{text}, {vote['comment']}" if vote.get("comment") else text


def _capital(text: str | None) -> str | None:
    return f"{text[:1].upper()}{text[1:]}" if text else None


def _level(request: Request) -> str | None:
    found = request.progress or {}
    return f"{found.get('level')} of {found['levels']}" if found.get("levels") else None


def _unchecked(request: Request) -> str | None:
    known = request.handoff
    if not known or not request.assigned_users or known.get("assigned_checked", True):
        return None
    return "Assignees were not verified because the auth manager cannot list users."


def audit(pages: Iterable[Sequence[Mapping[str, Any]]], full: bool = False) -> None:
    """Print a table of answers, page by page. With *full*, they include other decisions and their effects."""
    headings = ("time", "user", "request", "answer", "comment", "channel", "try")
    more = ("decision", "counted", "outcome") if full else ()
    for number, page in enumerate(pages):
        _print_table((*headings, *more), (_audit_cells(entry, more) for entry in page), header=number == 0)


def _audit_cells(entry: Mapping[str, Any], more: Sequence[str]) -> list[str]:
    entry = {**entry, "channel": channels.label(entry.get("channel") or "")}
    entry["counted"] = {True: "yes", False: "no"}.get(entry.get("counted", ""))
    cells = (
        times.clock(entry.get("when")),
        f"{entry.get('who')} for {entry['for_whom']}" if entry.get("for_whom") else entry.get("who"),
        entry.get("request"),
        " | ".join(entry.get("chosen_options") or ()),
        *(entry.get(name) for name in ("comment", "channel", "try_number", *more)),
    )
    return [_on_one_line(str("" if cell is None else cell)) for cell in cells]


def _print_table(headline: Sequence[str], rows: Iterable[Sequence[str]], header: bool = True) -> None:
    """Print a table that fits the terminal. In a pipe or a long listing, each row is one line."""
    rows = list(rows)
    console = Console(soft_wrap=True)
    if not console.is_terminal or len(rows) > _MAX_WRAPPED_ROWS:
        widths = [max(map(cell_len, column)) for column in zip(headline, *rows, strict=True)]
        for row in [headline, *rows] if header else rows:
            click.echo("  ".join(map(set_cell_size, row, widths)).rstrip())
        return
    shown = Table(box=None, show_header=header, header_style="bold", pad_edge=False)
    for column, name in enumerate(headline):
        # Never wrap the request name, because users copy it into the next command.
        full_width = max((cell_len(row[column]) for row in rows), default=0) if name == "request" else None
        shown.add_column(name, min_width=full_width, overflow="fold")
    for row in rows:
        shown.add_row(*map(escape, row))
    console.print(shown)
