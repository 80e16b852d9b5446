"""Commands for listing, answering and auditing requests."""

from __future__ import annotations

import functools
import json
import shlex
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

import click

from airflow_handoff.client import audit as audit_trail
from airflow_handoff.client import calls, corrections, present, profile, times
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import (
    InvalidUse,
    NotSettled,
    RequestNotFound,
    ServerUnreachable,
)
from airflow_handoff.client.profile import extract_user_id, resolve_connection
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.client.request import Request, RequestTracker
from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.hitl.fields import command_line, resolve_schema_type

F = TypeVar("F", bound=Callable[..., Any])

EXIT_CODES: Mapping[int, str] = {
    0: "Success",
    1: "Invalid input; nothing was changed",
    2: "Usage error, or no server or token configured",
    3: "Not logged in, or permission denied",
    4: "Request not found",
    5: "Request already answered, closed or changed",
    6: "Not ready; retry shortly",
    7: "Server unreachable",
    74: "Output could not be written",
}
_FIRST_PAGE_SIZE = 200
#: Exit codes that read-only commands never return.
WRITE_ONLY_EXIT_CODES = (1, 5)


def build_epilog(examples: str, *omitted_codes: int) -> str:
    """Return a help epilog with examples and exit codes.

    :param omitted_codes: Exit codes to omit.
    """
    codes = "\n".join(
        f"  {code:<4}{description}" for code, description in EXIT_CODES.items() if code not in omitted_codes
    )
    return f"\b\nExamples:\n{examples.rstrip()}\n\n\b\nExit codes:\n{codes}"


#: Errors go only to stderr, so that a script cannot mistake one for a list item.
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


def add_server_options(command: F) -> F:
    """Add the options that select a server, which are the arguments of :func:`profile.resolve_connection`."""
    for option, variable, description in (
        ("--profile", profile.PROFILE_VARIABLE, "Profile saved by `handoff login`."),
        ("--token", profile.TOKEN_VARIABLE, "Bearer token. Prefer the environment variable."),
        ("--url", profile.URL_VARIABLE, "Base URL of the API server."),
    ):
        command = click.option(option, help=f"{description}  [env: {variable}]")(command)
    return command


def pass_connection(command: F) -> F:
    """Add the server options, and pass the resolved connection as the first argument."""

    @add_server_options
    @functools.wraps(command)
    def call_with_connection(
        *, url: str | None, token: str | None, profile: str | None, **kwargs: Any
    ) -> Any:
        return command(resolve_connection(url, token, profile), **kwargs)

    return call_with_connection  # type: ignore[return-value]


def create_client(connection: profile.Connection) -> HandoffClient:
    """Return a client for the resolved server."""
    return HandoffClient(
        connection.url, connection.token, refresh_token=connection.refresh_token, on_retry=_print_warning
    )


@click.command(
    epilog=build_epilog(
        """\
  handoff pending
  handoff pending --mine --dag-id expense_approval
  handoff pending --watch --json | while read -r line; do ...; done
""",
        *WRITE_ONLY_EXIT_CODES,
    )
)
@click.option("--dag-id", default="~", help="Filter by Dag ID.")
@click.option("--run-id", default="~", help="Filter by run ID.")
@click.option("--task-id", help="Filter by task ID.")
@click.option("--dag-id-pattern", help="Search Dag IDs; % and _ are wildcards.")
@click.option("--task-id-pattern", help="Search task IDs; % and _ are wildcards.")
@click.option("--dag-id-prefix", "dag_id_prefix_pattern", help="Filter by Dag ID prefix (Airflow 3.2+).")
@click.option("--task-id-prefix", "task_id_prefix_pattern", help="Filter by task ID prefix (Airflow 3.2+).")
@click.option("--map-index", type=int, help="Filter by map index.")
@click.option("--state", multiple=True, help="Filter by task state. Can be repeated.")
@click.option("--subject", "subject_search", help="Search subjects.")
@click.option("--body", "body_search", help="Search bodies.")
@click.option(
    "--created-after",
    "created_at_gte",
    type=times.RangeBound(),
    help="Earliest creation time, as ISO 8601 or Unix time.",
)
@click.option(
    "--created-before",
    "created_at_lte",
    type=times.RangeBound(end_of_day=True),
    help="Latest creation time, as ISO 8601 or Unix time.",
)
@click.option("--responded-by-id", "responded_by_user_id", help="Filter by the respondent's user ID.")
@click.option("--responded-by-name", "responded_by_user_name", help="Filter by the respondent's name.")
@click.option("--answered", is_flag=True, help="List answered requests instead.")
@click.option("--order-by", default=None, help="Sort key, such as -created_at or subject.")
@click.option("--mine", is_flag=True, help="List only requests that you can answer.")
@click.option("--user", help="List only requests that are unassigned or assigned to this user ID or name.")
@click.option("--watch", is_flag=True, help="Keep running and print each new request.")
@click.option(
    "--every", default=3.0, show_default=True, type=click.FloatRange(min=0.2), help="Seconds between polls."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON. With --watch, print one object per line.")
@pass_connection
def pending(
    connection: profile.Connection,
    *,
    dag_id: str,
    run_id: str,
    answered: bool,
    mine: bool,
    user: str | None,
    watch: bool,
    every: float,
    as_json: bool,
    **filters: Any,
) -> None:
    """List pending requests, oldest first."""
    filters = {name: value for name, value in filters.items() if value not in (None, ())}
    answered = answered or any(name.startswith("responded_by") for name in filters)
    with create_client(connection) as client:

        def is_mine(request: Request) -> bool:
            if user:
                return request.open_to(user)
            if not mine:
                return True
            if request.mine is None:  # Without the plugin, fall back to the user ID in the token.
                return request.open_to(extract_user_id(connection.token))
            return request.mine

        def fetch_requests() -> list[Request]:
            scope = {"dag_id": dag_id, "run_id": run_id}
            if answered:
                operation = calls.list_requests({"response_received": "true", **filters}, **scope)
            else:
                operation = calls.list_pending_requests(filters, **scope)
            return [request for request in client.run(operation) if is_mine(request)]

        if watch:
            _watch_requests(fetch_requests, every, as_json, connection.url)
        elif as_json:
            print_result(
                [dump_request(request, connection.url) for request in fetch_requests()], as_json=True
            )
        elif answered or set(filters) - {"task_id"}:
            empty_message = "No answered requests." if answered else "No pending requests."
            present.print_requests(fetch_requests(), empty_message)
        else:
            _print_pending(client, {**filters, "dag_id": dag_id, "run_id": run_id}, is_mine, fetch_requests)


def _print_pending(
    client: HandoffClient,
    filters: Mapping[str, Any],
    is_mine: Callable[[Request], bool],
    fetch_requests: Callable[[], list[Request]],
) -> None:
    """Print the oldest requests before loading the rest, which takes seconds for a long list."""
    try:
        oldest_requests, next_cursor = client.run(calls.fetch_oldest_requests(filters, _FIRST_PAGE_SIZE))
        may_have_more = bool(next_cursor)
    except RequestNotFound:
        oldest_requests = []
        may_have_more = True
    oldest_requests = list(filter(is_mine, oldest_requests))
    if oldest_requests:
        present.print_requests(oldest_requests, "")
    printed_refs = {request.ref for request in oldest_requests}
    remaining_requests = []
    if may_have_more:
        remaining_requests = [request for request in fetch_requests() if request.ref not in printed_refs]
    if remaining_requests or not oldest_requests:
        present.print_requests(remaining_requests, "No pending requests.", header=not oldest_requests)


def _watch_requests(
    fetch_requests: Callable[[], list[Request]], interval_seconds: float, as_json: bool, url: str
) -> None:
    tracker = RequestTracker()
    is_in_outage = False
    try:
        while True:
            pause = interval_seconds
            try:
                new_requests = tracker.detect_new(fetch_requests())
            except (ServerUnreachable, NotSettled) as error:
                # Keep watching through a server restart, and report each outage once.
                if not is_in_outage:
                    _print_warning(f"{error} (still watching)")
                is_in_outage = True
                new_requests = []
                pause = max(interval_seconds, error.retry_after or 0)
            else:
                is_in_outage = False
            for request in new_requests:
                if as_json:
                    click.echo(json.dumps(dump_request(request, url)))
                else:
                    present.print_request_line(request)
            sys.stdout.flush()
            time.sleep(pause)
    except KeyboardInterrupt:
        return


def dump_request(request: Request, url: str) -> dict[str, Any]:
    """Return the ``--json`` representation of a request."""
    return {**request.as_json(), "url": request.page(url)}


@click.command(
    epilog=build_epilog(
        """\
  handoff show expense_approval/manual__1/manager_approval
  handoff show expense_approval/manual__1/manager_approval --try 1 --json
  handoff show letter/manual__1/revise.approve/iteration=2
""",
        *WRITE_ONLY_EXIT_CODES,
    )
)
@click.argument("request_name", metavar="REQUEST")
@click.option(
    "--try", "try_number", type=click.IntRange(min=1), help="An earlier attempt (Airflow 3.2 and later)."
)
@json_option
@pass_connection
def show(connection: profile.Connection, *, request_name: str, try_number: int | None, as_json: bool) -> None:
    """Show a request's question, form, status and timeline, and the earlier answers of its run.

    REQUEST is dag/run/task, or dag/run/task/map_index for a mapped task. In a loop, append /iteration=N to
    select an iteration other than the latest.
    """
    with create_client(connection) as client:
        request = client.run(
            calls.fetch_request(RequestRef.parse(request_name), try_number, with_history=True)
        )
    if as_json:
        print_result(dump_request(request, connection.url), as_json=True)
    else:
        present.print_request_details(request, connection.url)


def add_question_options(command: F) -> F:
    """Add the ``--try`` and ``--digest`` options."""
    command = click.option(
        "--digest",
        help="Expected question digest, as printed by `show`. Exits with 5 if it differs.",
    )(command)
    return click.option(
        "--try",
        "try_number",
        type=click.IntRange(min=1),
        help="Expected try number. Exits with 5 if it differs.",
    )(command)


_final_option = click.option(
    "--final",
    is_flag=True,
    help="End the review with this rejection. Without it, a task that has revise starts another round.",
)


def add_form_options(command: F) -> F:
    """Add the ``--set`` and ``--comment`` options."""
    command = click.option("--comment", help="Comment to store with the answer.")(command)
    return click.option(
        "--set",
        "assignments",
        metavar="KEY=VALUE",
        multiple=True,
        help="Set a form field. Can be repeated. The value is parsed according to the field's type. Use JSON "
        "for lists and objects, and @PATH for a file. A field with no type or default is parsed as JSON if "
        "possible.",
    )(command)


@click.command(
    epilog=build_epilog(
        """\
  handoff answer expense_approval/manual__1/manager_approval Approve
  handoff answer forms/manual__1/entry OK --set amount=120 --set 'note=see receipt'
  handoff answer contract/manual__1/sign OK --set signed=@contract.pdf
  handoff answer batch/manual__1/review/3 Reject --comment "wrong account"
  handoff answer batch/manual__1/review/3 Approve --try 1
  handoff answer letter/manual__1/revise.approve/iteration=2 Approve
"""
    )
)
@click.argument("request_name", metavar="REQUEST")
@click.argument("options", nargs=-1, metavar="[OPTION]...")
@add_form_options
@_final_option
@add_question_options
@json_option
@pass_connection
def answer(
    connection: profile.Connection,
    *,
    request_name: str,
    options: tuple[str, ...],
    assignments: tuple[str, ...],
    comment: str | None,
    final: bool,
    try_number: int | None,
    digest: str | None,
    as_json: bool,
) -> None:
    """Answer a request with one option, or several if the request allows it.

    OPTION can be omitted if the request has only one. Fields that you do not set keep their values.

    REQUEST is dag/run/task, or dag/run/task/map_index for a mapped task. In a loop, append /iteration=N to
    select an iteration other than the latest.
    """
    ref = RequestRef.parse(request_name)
    raw_values = _split_assignments(assignments)
    with create_client(connection) as client:
        options = options or (_fetch_only_option(client, ref),)
        values = _parse_form_values(client, raw_values, _fetch_request(client, ref) if raw_values else None)
        result = client.answer(
            ref, list(options), values, comment, final=final, try_number=try_number, digest=digest
        )
    print_result(result, as_json, f"Answered {ref}: {', '.join(options)}\n{_describe_validation(ref)}")


def _describe_validation(ref: RequestRef | None) -> str:
    """The Dag's own checks run in the task, after the API server has saved the answer."""
    command = "handoff pending" if ref is None else f"handoff show {shlex.quote(str(ref))}"
    return f"The task has yet to validate this answer, and may ask again. To see the result, run: {command}"


def _fetch_only_option(client: HandoffClient, ref: RequestRef) -> str:
    options = client.show(ref).options
    if len(options) != 1:
        raise InvalidUse(f"{ref} has several options. Add one of: {', '.join(map(shlex.quote, options))}.")
    return options[0]


def _split_assignments(assignments: Iterable[str]) -> dict[str, str]:
    """Split each pair of ``--set`` at its first ``=``."""
    raw_values: dict[str, str] = {}
    for assignment in assignments:
        key, equals, text = assignment.partition("=")
        if not equals or not key:
            raise InvalidUse(f"Expected --set key=value, got {assignment!r}.")
        if key in raw_values:
            raise InvalidUse(f"--set {key} was given twice.")
        raw_values[key] = text
    return raw_values


def _parse_form_values(
    client: HandoffClient, raw_values: Mapping[str, str], request: Request | None
) -> dict[str, Any]:
    """Parse ``--set`` values by field type, and upload their files. The server reports unknown fields."""
    form = request.form if request else {}
    values = {}
    for name, text in raw_values.items():
        field = form.get(name) or {}
        if request and resolve_schema_type(field.get("schema")).control == "file" and text != "null":
            if not text.startswith("@"):
                raise InvalidUse(f"{name} takes a file. Use --set {name}=@PATH.")
            values[name] = client.upload(request.ref, name, text.removeprefix("@"))
            continue
        try:
            values[name] = command_line.parse_value(text, field.get("schema"), field.get("value"))
        except ValueError as error:
            raise InvalidUse(f"The value of --set {name} {error}.") from None
    return values


def _fetch_request(client: HandoffClient, ref: RequestRef) -> Request | None:
    try:
        return client.show(ref)
    except RequestNotFound:
        return None  # Submitting the answer produces a more specific error.


def _add_row_options(command: click.Command) -> click.Command:
    """Add the options that correct a table."""
    shared_help = "Can be repeated, and keeps the corrections of earlier approvers."
    for name, metavar, description in (
        ("--change", "ROW JSON", "Correct a row. JSON is an object with the new value of each column."),
        ("--exclude", "ROW REASON", "Exclude a row."),
        ("--include", "ROW", "Include an excluded row again."),
    ):
        nargs = len(metavar.split())
        text = f"{description} {shared_help}"
        command.params.append(click.Option([name], metavar=metavar, nargs=nargs, multiple=True, help=text))
    text = "Confirm that a total stays, although the rows now have another sum. Can be repeated."
    command.params.append(click.Option(["--keep-total"], metavar="NAME", multiple=True, help=text))
    return command


def _parse_row_changes(pairs: Iterable[tuple[str, str]]) -> dict[str, dict[str, Any]]:
    """Parse the values of ``--change``."""
    changes: dict[str, dict[str, Any]] = {}
    for key, text in pairs:
        try:
            cells = command_line.parse_value(text, {"type": "object"})
        except ValueError:
            cells = None
        if not isinstance(cells, dict) or not cells:
            raise InvalidUse(
                f'Expected --change ROW \'{{"column": "value"}}\', got {text!r} for row {key!r}.'
            )
        changes.setdefault(key, {}).update(cells)
    return changes


def _build_decision_command(name: str, approved: bool, verb: str, example: str) -> click.Command:
    @click.command(
        name=name,
        help=f"{verb} a request.\n\nREQUEST is dag/run/task or dag/run/task/map_index, as printed by "
        "`pending`. You can also pass a RUN ID and an approval KEY.",
        epilog=build_epilog(example),
    )
    @click.argument("run_id", metavar="REQUEST|RUN")
    @click.argument("approval_key", metavar="[KEY]", required=False)
    @click.option("--dag-id", help="Dag ID. Required if several Dags have this run ID.")
    @click.option("--map-index", type=int, help="Map index of a mapped task.")
    @click.option("--iteration", type=click.IntRange(min=1), help="Loop iteration. Defaults to the latest.")
    @add_form_options
    @add_question_options
    @json_option
    @pass_connection
    def send_decision(
        connection: profile.Connection,
        *,
        run_id: str,
        approval_key: str | None,
        dag_id: str | None,
        map_index: int | None,
        iteration: int | None,
        assignments: tuple[str, ...],
        comment: str | None,
        try_number: int | None,
        digest: str | None,
        as_json: bool,
        change: tuple[tuple[str, str], ...] = (),
        exclude: tuple[tuple[str, str], ...] = (),
        include: tuple[str, ...] = (),
        keep_total: tuple[str, ...] = (),
        final: bool = False,
    ) -> None:
        raw_values = _split_assignments(assignments)
        row_options: dict[str, Any] = {
            "changes": _parse_row_changes(change),
            "exclude": dict(exclude),
            "include": include,
        }
        if any(row_options.values()) and approval_key is not None:
            raise InvalidUse("--change, --exclude and --include require REQUEST as dag/run/task.")
        answer_options: dict[str, Any] = {"comment": comment, "try_number": try_number, "digest": digest}
        if final:
            answer_options["final"] = True
        confirmation = {KEEP_TOTALS_KEY: list(keep_total)} if keep_total else {}
        with create_client(connection) as client:
            if approval_key is None:
                if (dag_id, map_index, iteration) != (None, None, None):
                    raise InvalidUse("--dag-id, --map-index and --iteration can only be used with RUN KEY.")
                ref = RequestRef.parse(run_id)
                request = _fetch_request(client, ref) if raw_values else None
                values = _parse_form_values(client, raw_values, request) | confirmation
                if any(row_options.values()):
                    result = client.run(
                        corrections.approve_with_corrections(
                            ref, data=values, **row_options, **answer_options
                        )
                    )
                else:
                    result = client.run(calls.decide_by_ref(ref, approved, data=values, **answer_options))
                target = str(ref)
            else:
                task_selector: dict[str, Any] = {
                    "dag_id": dag_id,
                    "map_index": map_index,
                    "iteration": iteration,
                }
                request = None
                if raw_values:
                    request = client.run(calls.find_request_by_key(run_id, approval_key, **task_selector))
                values = _parse_form_values(client, raw_values, request) | confirmation
                answer_options |= {"data": values, **task_selector}
                result = client.run(calls.decide_by_key(run_id, approval_key, approved, **answer_options))
                target = f"{approval_key} in run {run_id}"
        outcome = "Approved" if approved else "Rejected"
        sentence = f"{outcome} {target}"
        if approved and (raw_values or any(row_options.values())):
            sentence += f"\n{_describe_validation(ref if approval_key is None else None)}"
        print_result(result, as_json, sentence)

    if approved:
        return _add_row_options(send_decision)
    return _final_option(send_decision)


approve = _build_decision_command(
    "approve",
    approved=True,
    verb="Approve",
    example="  handoff approve expense_approval/manual__1/manager_approval\n"
    "  handoff approve payment_run/manual__1/review --exclude INV-4106 'Paid in December'\n"
    "  handoff approve run-7 publish --dag-id news",
)
reject = _build_decision_command(
    "reject",
    approved=False,
    verb="Reject",
    example="  handoff reject expense_approval/manual__1/manager_approval --comment 'no receipt'\n"
    "  handoff reject manual__1 manager_approval",
)


def _print_warning(sentence: str) -> None:
    click.echo(f"handoff: {sentence}", err=True)


def print_result(result: object, as_json: bool, sentence: str = "") -> None:
    """Print a response as JSON, or print a message followed by the voting progress."""
    if as_json:
        click.echo(json.dumps(result, indent=2))
    elif isinstance(result, Mapping) and isinstance(result.get("progress"), str):
        first_line, line_break, advice = sentence.partition("\n")
        click.echo(f"{first_line}: {result['progress']}{line_break}{advice}")
    else:
        click.echo(sentence)


@click.command(
    epilog=build_epilog(
        """\
  handoff audit expense_approval/manual__1/manager_approval
  handoff audit --since 2026-01-01T00:00:00Z
  handoff audit --dag-id expense_approval --format csv > decisions.csv
  handoff audit --since 2026-01-01T00:00Z --until 2026-03-31T23:59:59Z --format xlsx > q1.xlsx
""",
        *WRITE_ONLY_EXIT_CODES,
    )
)
@click.argument("request_name", metavar="[REQUEST]", required=False)
@click.option("--since", type=times.RangeBound(), help="Earliest answer time, as ISO 8601 or Unix time.")
@click.option(
    "--until", type=times.RangeBound(end_of_day=True), help="Latest answer time. A date is inclusive."
)
@click.option("--dag-id", help="Filter by Dag ID.")
@click.option("--run-id", help="Filter by run ID.")
@click.option("--task-id", help="Filter by task ID.")
@click.option("--search", help="Search the requests for words, including their values before a correction.")
@click.option(
    "--answers-only", is_flag=True, help="Omit the other decisions, whether each vote counted, and outcomes."
)
@click.option("--full", is_flag=True, expose_value=False, help="Has no effect, because it is the default.")
@click.option(
    "--format",
    "form",
    type=click.Choice(["table", "json", "csv", "xlsx"]),
    default="table",
    show_default=True,
    help="xlsx also has the changes and the released rows.",
)
@click.option(
    "--bom", is_flag=True, help="Start CSV with a byte order mark, so that Excel reads it as UTF-8."
)
@click.option("--json", "as_json", is_flag=True, help="Same as --format json.")
@pass_connection
def audit(
    connection: profile.Connection,
    *,
    request_name: str | None,
    dag_id: str | None,
    run_id: str | None,
    task_id: str | None,
    answers_only: bool,
    form: str,
    bom: bool,
    as_json: bool,
    **filters: str | None,
) -> None:
    """List every decision, including timeouts and Mark Success, with its user, time, comment and outcome.

    Pass REQUEST (dag/run/task or dag/run/task/map_index) to filter by task instance. In a loop, this includes
    all iterations unless you append /iteration=N.
    """
    query: dict[str, Any] = {"dag_id": dag_id, "run_id": run_id, "task_id": task_id}
    if request_name is not None:
        if any(value is not None for value in query.values()):
            raise InvalidUse("--dag-id, --run-id and --task-id cannot be combined with REQUEST.")
        ref = RequestRef.parse(request_name)
        query = {"dag_id": ref.dag_id, "run_id": ref.run_id, "task_id": ref.task_id}
        query |= ref.instance
    form = "json" if as_json else form
    full = not answers_only
    warnings = list[str]()
    if form == "xlsx" and answers_only:
        raise InvalidUse("--answers-only cannot be combined with --format xlsx.")
    if form == "xlsx" and sys.stdout.isatty():
        raise InvalidUse("Redirect the workbook to a file: handoff audit --format xlsx > decisions.xlsx")
    query |= {**filters, "full": full or None, "rows": form == "xlsx" or None}  # None omits a parameter.

    def record_warning(text: str) -> None:
        warnings.append(text)
        _print_warning(text)

    with create_client(connection) as client:
        pages = _show_progress(
            audit_trail.fetch_pages(client, **query, warn=record_warning, export_metadata=query)
        )
        if form == "xlsx":
            audit_trail.write_xlsx(pages, query, warnings)
        elif form == "csv":
            columns = audit_trail.list_full_columns() if full else audit_trail.COLUMNS
            audit_trail.write_csv(pages, columns, bom=bom)
        elif form == "json":
            audit_trail.write_json(pages)
        else:
            present.print_audit_table(pages, full)


def _show_progress(pages: Iterable[audit_trail.Page]) -> Iterator[audit_trail.Page]:
    """Show a running count in the terminal while the output is redirected."""
    count = 0
    is_visible = sys.stderr.isatty() and not sys.stdout.isatty()
    for page in pages:
        yield page
        count += len(page)
        if is_visible:
            click.echo(f"\rExported {count:,} rows", err=True, nl=False)
    if is_visible:
        click.echo(err=True)
