"""Format requests and answers for the terminal."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import click
from rich.cells import cell_len, chop_cells, set_cell_size
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.client import times
from airflow_handoff.client.request import Request
from airflow_handoff.hitl import CALLBACK_ID, PATCH_FIELDS
from airflow_handoff.hitl.delivery.links import build_request_query
from airflow_handoff.hitl.fields import command_line
from airflow_handoff.hitl.presentation import channels
from airflow_handoff.hitl.presentation.markdown import render_text
from airflow_handoff.hitl.presentation.prose import Prose
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.presentation.text_changes import MAX_SHORT_CHARS

#: Rich's layout is too slow for longer tables.
_MAX_WRAPPED_ROWS = 500
#: The narrowest terminal in which the other columns of a request fit beside its name, less that name.
_MIN_COLUMNS_WIDTH = 70
#: An earlier answer can contain a whole document, which would push the question off the screen.
_MAX_EARLIER_ANSWER_CHARS = 300


def print_requests(requests: Sequence[Request], empty_message: str, header: bool = True) -> None:
    """Print a table of requests with callbacks last, or *empty_message* if there are none."""
    if not requests:
        click.echo(empty_message)
        return
    has_status = all(request.description for request in requests)
    headings = ("request", "subject", "options", "status" if has_status else "assignees", "created", "due")
    rows = [_format_request_cells(request) for request in sorted(requests, key=is_callback)]
    console = Console()
    name_width = max(cell_len(row[0]) for row in rows)
    is_too_long = len(rows) > _MAX_WRAPPED_ROWS
    if console.is_terminal and (is_too_long or console.width < name_width + _MIN_COLUMNS_WIDTH):
        _print_request_blocks(rows, console.width)
    else:
        _print_table(headings, rows, header)
    for request in requests:
        print_warnings(request)


def _print_request_blocks(rows: Iterable[Sequence[str]], width: int) -> None:
    """Print each name on a line of its own, so that it can be copied, and wrap the rest below it."""
    for name, subject, options, status, created, due in rows:
        click.echo(name)
        details = (options, f"asked {created}", f"due {due}" if due else "")
        for text in (subject, status, " · ".join(filter(None, details))):
            for line in _wrap_text(text, width - 2):
                click.echo(f"  {line}")


def _wrap_text(text: str, width: int) -> Iterator[str]:
    for line in textwrap.wrap(text, max(width, 1)):
        yield from chop_cells(line, max(width, 2))  # Some characters take two cells.


def print_warnings(request: Request) -> None:
    """Print a request's warnings to stderr."""
    for warning in request.warnings:
        click.echo(_sanitize_line(f"{request.ref}: {warning}"), err=True)


def print_request_line(request: Request) -> None:
    """Print one request on one line."""
    click.echo("  ".join(_format_request_cells(request)).rstrip())
    print_warnings(request)


def is_callback(request: Request) -> bool:
    """Return whether the request is waiting for an external callback."""
    return any(user.get("id") == CALLBACK_ID for user in request.assigned_users)


def _format_users(users: Iterable[Mapping[str, str]]) -> str:
    return ", ".join(str(user.get("name") or user.get("id")) for user in users) or "anyone"


def _format_request_cells(request: Request) -> tuple[str, ...]:
    facts = (request.handoff or {}) if request.waiting else {}
    assignees = _format_users(facts.get("waiting_for") or request.assigned_users)
    description = request.description or {}
    subject = " · ".join([request.subject, *description.get("sums", ())])
    if request.partition_key:
        subject += f" (partition {request.partition_key})"
    for obstacle in request.obstacles:
        subject += f" [{obstacle['title']}]"
    due_at = _get_due_time(request) if request.waiting else None
    cells = (
        str(request.ref),
        subject,
        " | ".join(request.options),
        "external callback" if is_callback(request) else _format_status(description) or assignees,
        times.format_relative_time(request.asked_at),
        times.format_relative_time(due_at) if due_at else "",
    )
    return tuple(map(_sanitize_line, cells))


def _get_due_time(request: Request) -> Any:
    return (request.description or {}).get("due_at")


def _describe_deadline(request: Request) -> str | None:
    due_text = times.format_time_with_age(_get_due_time(request))
    return "\n".join(filter(None, (due_text, (request.description or {}).get("at_deadline")))) or None


def render_body_text(request: Request) -> str:
    """Return the body as users read it, without values that the deciding answer has outdated."""
    return render_text((request.description or {}).get("body") or request.body, limit=None)


def _format_status(description: Mapping[str, Any]) -> str:
    """Return the status in one line."""
    text = description.get("text", "")
    if notices := [description[name] for name in ("asked_again", "notice") if description.get(name)]:
        return " ".join([f"{text.removesuffix('.')}.", *notices])
    return str(text)


def _sanitize_line(text: str) -> str:
    return replace_control_characters(text).replace("\n", " ")


def replace_control_characters(text: str) -> str:
    """Replace control characters, because request content is untrusted."""
    return "".join(char if char.isprintable() or char == "\n" else " " for char in text)


def _sanitize_prose(text: str) -> str:
    """Like :func:`replace_control_characters`, but keep the joiners in emoji and in words."""
    chars = list(replace_control_characters(text))
    for index in Prose(text).ordinary:
        if not text[index].isspace():
            chars[index] = text[index]
    return "".join(chars)


def print_request_details(request: Request, url: str) -> None:
    """Print the details of a request."""
    rows = [*_build_question_rows(request), *_build_status_rows(request, url)]
    # While a vote is being counted, Airflow reports it as the response.
    is_answered = request.response_received and not request.pending
    if is_answered:
        rows += _build_answer_rows(request)
    rows += [("timeline", "\n".join(_describe_events(request.timeline)) or None)]
    for name, value in rows:
        if value is not None:
            sanitize = _sanitize_prose if name == "body" else replace_control_characters
            first_line, *other_lines = sanitize(str(value)).split("\n")
            click.echo(f"{name + ':':<9} {first_line}")
            for text in other_lines:
                click.echo(f"{'':<10}{text}".rstrip())
    if not is_answered:
        _print_fields(request)


def _build_question_rows(request: Request) -> list[tuple[str, object]]:
    options = " | ".join(request.options)
    if request.multiple:
        options += " (several allowed)"
    return [
        ("request", request.ref),
        ("partition", request.partition_key),
        ("state", f"{request.state}, try {request.try_number}"),
        ("digest", request.digest),
        ("notice", (request.description or {}).get("asked_again")),
        ("subject", request.subject),
        ("body", render_body_text(request).rstrip() or None),
        ("rows", _describe_download(request)),
        *(("sum", line) for line in (request.description or {}).get("sums", ())),
        *(("earlier", _describe_earlier_answer(answer)) for answer in request.earlier),
        ("earlier", _describe_omitted_answers(request)),
        ("options", options),
        ("defaults", " | ".join(request.defaults or ()) or None),
        ("assigned", _format_users(request.assigned_users)),
        ("created", times.format_time_with_age(request.asked_at)),
    ]


def _build_status_rows(request: Request, url: str) -> list[tuple[str, object]]:
    return [
        ("status", _describe_status(request)),
        ("notice", (request.description or {}).get("notice")),
        *(("blocked", "{title}. {detail}\n{remedy}".format_map(obstacle)) for obstacle in request.obstacles),
        *(("vote", vote) for vote in _describe_votes(request) if not request.timeline),
        ("you", capitalize_first(request.voted) if request.voted else None),
        ("level", _describe_escalation_level(request)),
        ("due", _describe_deadline(request)),
        ("page", _build_page_url(request, url)),
        ("note", _describe_unverified_assignees(request)),
        *(("warning", warning) for warning in request.warnings),
    ]


def _describe_status(request: Request) -> str | None:
    if request.description is None:
        return (request.progress or {}).get("sentence")
    return "\n".join(map(_sanitize_line, request.description["lines"] or [request.description["text"]]))


def _describe_download(request: Request) -> str | None:
    description = request.description or {}
    has_table = (request.handoff or {}).get("table")
    has_corrected_rows = description.get("body") and not request.form.keys().isdisjoint(PATCH_FIELDS)
    if not (has_table or description.get("sums") or has_corrected_rows):
        return None
    return f"To save all of them, run: handoff download {shlex.quote(str(request.ref))}"


def _build_page_url(request: Request, base_url: str) -> str:
    """Return the URL of Handoff's page, if the plugin is there to serve it."""
    if request.description is None and request.handoff is None:
        return request.page(base_url)
    ref = request.ref
    query = build_request_query(ref.dag_id, ref.run_id, ref.task_id, ref.map_index, ref.iteration)
    return f"{base_url}/handoff/answer?{query}"


def _describe_events(events: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    for event in events:
        notes = f" ({', '.join(event['notes'])})" if event["notes"] else ""
        comment = f": {event['comment']}" if event["comment"] else ""
        time = times.format_local_time(event["at"])
        yield _sanitize_line(f"{time}  {event['user']} {event['action']}{notes}{comment}")
        for change in event["change_summaries"]:
            yield _sanitize_line(f"  {change}")
        if omitted_count := event["change_count"] - len(event["changes"]):
            yield f"  and {omitted_count:,} more"


def _describe_omitted_answers(request: Request) -> str | None:
    count = request.earlier_total - len(request.earlier)
    if count <= 0:
        return None
    scope = ["--dag-id", request.ref.dag_id, "--run-id", request.ref.run_id]
    return f"{count:,} more: handoff pending --answered {shlex.join(scope)}"


def _describe_earlier_answer(answer: Mapping[str, Any]) -> str:
    origin = ", ".join(
        filter(None, (answer["by"], answer["at"] and times.format_relative_time(answer["at"])))
    )
    summary = truncate_at_word(answer["answer"], _MAX_EARLIER_ANSWER_CHARS)
    text = f"{answer['subject']} {summary}"
    lines = [f"{text} ({origin})" if origin else text]
    if summary != answer["answer"]:
        lines.append(f"To read all of it, run: handoff show {shlex.quote(answer['request'])}")
    return "\n".join(map(_sanitize_line, lines))


def _build_answer_rows(request: Request) -> list[tuple[str, object]]:
    respondent = request.responded_by or {}
    inputs = {
        name: value for name, value in request.params_input.items() if value or name not in PATCH_FIELDS
    }
    return [
        ("answered", " | ".join(request.chosen_options or ())),
        ("by", respondent.get("name") or respondent.get("id") or "default (timed out)"),
        ("at", times.format_time_with_age(request.responded_at)),
        *(("input", f"{name} = {_format_form_value(value)}") for name, value in inputs.items()),
    ]


def _format_form_value(value: object) -> str:
    if isinstance(value, dict):
        from airflow_handoff.hitl.uploads import format_upload  # Pydantic is slow to import.

        if label := format_upload(value):
            return label
    return command_line.format_value(value)


def _print_fields(request: Request) -> None:
    table = (request.handoff or {}).get("table")
    for name, field in request.form.items():
        if table and name in PATCH_FIELDS:
            continue
        value = field.get("value")
        summary = f"  --set {name}=<{command_line.describe_input(field.get('schema'), value)}>"
        if _is_long_text_of_body(value, request):
            summary += "  default as in the body"
        elif value not in (None, ""):
            summary += f"  default {_format_form_value(value)}"
        if field.get("description"):
            summary += f"  {field['description']}"
        click.echo(_sanitize_line(summary).rstrip())
    if table:
        _print_table_options(request, table["editable"])


def _is_long_text_of_body(value: object, request: Request) -> bool:
    if not isinstance(value, str) or len(value) <= MAX_SHORT_CHARS:
        return False
    return " ".join(value.split()) in " ".join((request.body or "").split())


def _print_table_options(request: Request, editable: Sequence[str]) -> None:
    """Print the options that add to a table's corrections, because ``--set`` would replace them."""
    changes_field, exclusions_field = PATCH_FIELDS
    options = []
    if changes_field in request.form:
        options.append(f"""--change ROW '{{"COLUMN": VALUE}}'  Editable columns: {", ".join(editable)}""")
    if exclusions_field in request.form:
        options.append("--exclude ROW REASON")
    if options:
        click.echo("To correct rows, add to handoff approve:")
    for option in options:
        click.echo(_sanitize_line(f"  {option}"))


def _describe_votes(request: Request) -> Iterable[str]:
    for vote in (request.handoff or {}).get("votes") or ():
        voter = vote.get("by")
        if vote.get("for_whom"):
            voter = f"{voter} for {vote['for_whom']}"
        options = " | ".join(vote.get("options") or ())
        text = f"{voter}: {options}, {times.format_time_with_age(vote.get('at'))}"
        if vote.get("comment"):
            text += f", {vote['comment']}"
        yield text


def _describe_escalation_level(request: Request) -> str | None:
    progress = request.progress or {}
    if not progress.get("levels"):
        return None
    return f"{progress.get('level')} of {progress['levels']}"


def _describe_unverified_assignees(request: Request) -> str | None:
    plugin_details = request.handoff
    if not plugin_details or not request.assigned_users or plugin_details.get("assigned_checked", True):
        return None
    return "Assignees were not verified because the auth manager cannot list users."


def print_audit_table(pages: Iterable[Sequence[Mapping[str, Any]]], full: bool = False) -> None:
    """Print a table of answers, page by page. With *full*, they include other decisions and their effects."""
    headings = ("time", "user", "request", "answer", "comment", "channel", "try")
    extra_columns = ("decision", "counted", "outcome") if full else ()
    for page_index, page in enumerate(pages):
        _print_table(
            (*headings, *extra_columns),
            (_format_audit_cells(entry, extra_columns) for entry in page),
            header=page_index == 0,
        )


def _format_audit_cells(entry: Mapping[str, Any], extra_columns: Sequence[str]) -> list[str]:
    entry = {**entry, "channel": channels.describe_channel(entry.get("channel") or "")}
    entry["counted"] = {True: "yes", False: "no"}.get(entry.get("counted", ""))
    respondent = entry.get("who")
    if entry.get("for_whom"):
        respondent = f"{respondent} for {entry['for_whom']}"
    cells = (
        times.format_local_time(entry.get("when")),
        respondent,
        entry.get("request"),
        " | ".join(entry.get("chosen_options") or ()),
        *(entry.get(name) for name in ("comment", "channel", "try_number", *extra_columns)),
    )
    return ["" if cell is None else _sanitize_line(str(cell)) for cell in cells]


def _print_table(headings: Sequence[str], rows: Iterable[Sequence[str]], header: bool = True) -> None:
    """Print a table that fits the terminal. In a pipe or a long listing, each row is one line."""
    rows = list(rows)
    console = Console(soft_wrap=True)
    if not console.is_terminal or len(rows) > _MAX_WRAPPED_ROWS:
        widths = [max(map(cell_len, column)) for column in zip(headings, *rows, strict=True)]
        if header:
            rows.insert(0, headings)
        for row in rows:
            click.echo("  ".join(map(set_cell_size, row, widths)).rstrip())
        return
    rich_table = Table(box=None, show_header=header, header_style="bold", pad_edge=False)
    for column, name in enumerate(headings):
        # Never wrap the request name, because users copy it into the next command.
        full_width = None
        if name == "request":
            full_width = max((cell_len(row[column]) for row in rows), default=0)
        rich_table.add_column(name, min_width=full_width, overflow="fold")
    for row in rows:
        rich_table.add_row(*map(escape, row))
    console.print(rich_table)
