"""The ``handoff run`` command, which runs one task against a simulated supervisor."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from airflow_handoff._utils.output import json_option
from airflow_handoff.conformance.cli import parse_assignments

if TYPE_CHECKING:
    from airflow_handoff.conformance.record import Entry
    from airflow_handoff.conformance.trial import Trial

_FILE = click.Path(path_type=Path, dir_okay=False)


@click.command("run", context_settings={"ignore_unknown_options": True})
@click.option("--task", metavar="DAG.TASK", help="The task to run.")
@click.option("--arg", multiple=True, metavar="NAME=JSON", help="Pass an argument to the task. Repeatable.")
@click.option(
    "--xcom", multiple=True, metavar="TASK[.KEY]=JSON", help="Provide an XCom from another task. Repeatable."
)
@click.option("--variable", multiple=True, metavar="KEY=TEXT", help="Define a variable. Repeatable.")
@click.option("--connection", multiple=True, metavar="ID=JSON", help="Define a connection. Repeatable.")
@click.option("--asset", multiple=True, metavar="NAME", help="Define an asset. Repeatable.")
@click.option(
    "--answer",
    multiple=True,
    metavar="OPTION|JSON",
    help='Answer the next question. An object has "choose", "by" and "form", or "time_out". Repeatable.',
)
@click.option("--conf", metavar="JSON", help="The Dag run configuration.")
@click.option(
    "--start", multiple=True, metavar="KEY=JSON", help="Override a field of the startup details. Repeatable."
)
@click.option(
    "--env",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set an environment variable for the program. Repeatable.",
)
@click.option(
    "--pass-env",
    multiple=True,
    metavar="NAME",
    help="Pass an environment variable to the program. `*` is a wildcard.",
)
@click.option(
    "--limit",
    default=300.0,
    show_default=True,
    type=click.FloatRange(min=0, min_open=True),
    help="Terminate the program after this many seconds.",
)
@click.option(
    "--directory",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="The program's working directory. For a bundle, the default is an empty one.",
)
@click.option("--trace", type=_FILE, help="Record all messages and logs in this file.")
@click.option(
    "--replay",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    help="Replay a recorded trace and report any requests that differ.",
)
@json_option
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def run(
    command: tuple[str, ...],
    task: str | None,
    arg: tuple[str, ...],
    xcom: tuple[str, ...],
    variable: tuple[str, ...],
    connection: tuple[str, ...],
    asset: tuple[str, ...],
    answer: tuple[str, ...],
    conf: str | None,
    start: tuple[str, ...],
    env: tuple[str, ...],
    pass_env: tuple[str, ...],
    limit: float,
    directory: Path | None,
    trace: Path | None,
    replay: Path | None,
    as_json: bool,
) -> None:
    """Run one task of COMMAND without Airflow, and show its messages, logs and result.

    A bundle runs without the files of its project, as on a worker. A Python bundle runs with
    $AIRFLOW_HANDOFF_PYTHON, or else with the interpreter that has built it.

    As on a worker, the program starts again after each answer. A trace has its last process.

    Exit codes: 0 if the task reported a state; 1 if it did not, does not exist, violated the protocol,
    refused or did not use an answer, or differed from the replayed trace; 2 if the program could not be run.

    \b
    Examples:
      handoff run --task sales.load --xcom 'extract=[1, 2]' --variable region=eu -- ./load
      handoff run --task sales.total --arg rows='[1, 2]' -- ./load
      handoff run --task sales.load --start try_number=2 --start should_retry=true -- ./load
      handoff run --task sales.pay --answer Approve --answer '{"choose": "OK", "form": {"n": 2}}' -- ./load
      handoff run --task sales.load --trace load.jsonl -- ./load
      handoff run --replay load.jsonl -- ./load
    """
    from airflow_handoff.conformance import trial
    from airflow_handoff.conformance.answers import ProgramAnswer
    from airflow_handoff.conformance.case import Holdings
    from airflow_handoff.conformance.isolation import prepare_target

    if (task is None) == (replay is None) or (answer and replay):
        raise click.UsageError(
            "Specify either --task DAG.TASK or --replay TRACE. Only --task takes --answer."
        )
    answers = [ProgramAnswer.parse(text) for text in answer]
    target = click.get_current_context().with_resource(
        prepare_target(command, parse_assignments(env, "--env"), pass_env, directory)
    )
    on_entry = _ignore_entry if as_json else _print_entry
    if replay is not None:
        result = trial.replay_trace(target, replay, timeout_seconds=limit, on_entry=on_entry)
    else:
        holdings = Holdings(
            xcoms=_parse_xcoms(xcom),
            variables=parse_assignments(variable, "--variable"),
            connections={
                name: {"conn_type": "generic", **_parse_json_object(value, "--connection")}
                for name, value in parse_assignments(connection, "--connection").items()
            },
            assets=list(asset),
        )
        overrides = {
            key: _parse_json_or_text(value, "--start")
            for key, value in parse_assignments(start, "--start").items()
        }
        for key in overrides:
            if typo := trial.describe_field_typo(key):
                raise click.UsageError(f"--start: {typo}")
        if arg:
            overrides["arg_bindings"] = [
                {"name": name, "kind": "literal", "value": _parse_json_or_text(value, "--arg")}
                for name, value in parse_assignments(arg, "--arg").items()
            ]
        if conf is not None:
            overrides["conf"] = _parse_json_object(conf, "--conf")
        result = trial.run_single_task(
            target,
            task or "",
            holdings=holdings,
            changes=overrides,
            answers=answers,
            timeout_seconds=limit,
            on_entry=on_entry,
        )
    if trace is not None:
        trial.write_trace(result.record, trace)
    if as_json:
        click.echo(json.dumps(_dump_result(result), indent=2, ensure_ascii=False, default=str))
    else:
        _print_result(result)
        if result.is_task_missing:
            click.echo(f"Error: {trial.explain_missing_task(target, task or 'the recorded task')}", err=True)
    raise SystemExit(0 if result.is_valid else 1)


def _parse_xcoms(assignments: tuple[str, ...]) -> dict[str, dict[str, Any]]:
    xcoms: dict[str, dict[str, Any]] = {}
    for name, value in parse_assignments(assignments, "--xcom").items():
        parts = name.split(".")
        # The ID of a task in a group contains dots, so provide the value under every reading.
        for split_index in range(1, len(parts) + 1):
            task_id = ".".join(parts[:split_index])
            key = ".".join(parts[split_index:]) or "return_value"
            xcoms.setdefault(task_id, {})[key] = _parse_json_or_text(value, "--xcom")
    return xcoms


def _print_result(result: Trial) -> None:
    for problem in (*result.record.violations, *result.differences):
        click.echo(f"ERROR  {problem}")
    for key, value in (result.record.holdings.get("xcoms") or {}).items():
        click.echo(f"XCom {key}: {json.dumps(value, ensure_ascii=False)}")
    click.echo(f"The task ended: {result.outcome}.")
    if result.outcome == "awaiting_input" and result.questions and result.is_valid:
        question = result.questions[-1]
        option = shlex.quote(question["options"][0])
        click.echo(f"To answer {question['subject']!r}, add, for example, --answer {option}.")


def _dump_result(result: Trial) -> dict[str, Any]:
    from airflow_handoff.wire.readable import to_json_value

    return {
        "ended": result.outcome,
        "report": to_json_value(result.record.report),
        "exit_code": result.record.exit_code,
        "wrong": [*result.record.violations, *result.differences],
        "asked": to_json_value(list(result.questions)),
        "holdings": to_json_value(result.record.holdings),
        "trace": list(result.record.format_trace()),
    }


def _print_entry(entry: Entry) -> None:
    click.echo(f"{entry.elapsed_seconds * 1000:8.1f} ms  {entry.source:>10}  {entry.text}")


def _ignore_entry(entry: Entry) -> None:
    pass


def _parse_json_object(text: str, option: str) -> dict[str, Any]:
    value = _parse_json_or_text(text, option)
    if not isinstance(value, dict):
        raise click.UsageError(f"{option} expects a JSON object, got {text!r}.")
    return value


def _parse_json_or_text(text: str, option: str) -> object:
    """Parse JSON, falling back to a plain string unless the text starts like JSON."""
    try:
        return json.loads(text)
    except ValueError as error:
        if text.lstrip().startswith(("[", "{", '"')):
            raise click.UsageError(
                f"{option} expects JSON or a string, got invalid JSON {text!r}: {error}."
            ) from None
        return text
