"""``handoff test``: run a Dag in this process, with scripted, typed or served answers."""

from __future__ import annotations

import contextlib
import json
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, TextIO

import click

from airflow_handoff.exceptions import HandoffError
from airflow_handoff.output import own_output
from airflow_handoff.testing.script import (
    AnswerNotAccepted,
    AskedRequest,
    Script,
    UnansweredRequest,
    UnexpectedRequest,
    UnusedAnswers,
)

FAILED, NO_ANSWER = 1, 3


class Unusable(HandoffError):
    """What was given cannot be run."""


@click.command(
    epilog="""\b
Examples:
  handoff test dags/expense.py --answers answers.yaml
  handoff test dags/expense.py --dag-id expense --conf '{"amount": 420}' --interactive
  handoff test expense --serve
  handoff test dags/expense.py --answers answers.yaml --json | jq .states

\b
An answers file is a YAML list; each answer is used once, for the next request of its task:
  - {task: approve, choose: Approve, by: ada, form: {amount: 400}, comment: Fine.}
  - {task: remind, time_out: true}

\b
Exit codes:
  0   the run succeeded
  1   the run failed
  2   the command line, the Dag file or the answers cannot be used
  3   a request had no answer, an answer was refused, or was never asked for"""
)
@click.argument("dag")
@click.option("--dag-id", help="Which Dag of the file; needed only where it has several.")
@click.option("--conf", default=None, help="The run's configuration, a JSON object.")
@click.option(
    "--answers",
    "answers_file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A YAML or JSON file of answers.",
)
@click.option("--interactive", is_flag=True, help="Ask in this terminal for answers that the file lacks.")
@click.option(
    "--serve", is_flag=True, help="Start an api-server on loopback and wait for answers from there."
)
@click.option("--quiet", is_flag=True, help="Leave out Airflow's log, which goes to stderr.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object when the run has ended.")
def test(
    *,
    dag: str,
    dag_id: str | None,
    conf: str | None,
    answers_file: Path | None,
    interactive: bool,
    serve: bool,
    quiet: bool,
    as_json: bool,
) -> None:
    """Run DAG, a Dag file or the id of a Dag in the Dags folder, here and now.

    The run has a database of its own, in a temporary folder: nothing of the deployment's is read or written.
    Timeouts, reminders and retries take no time: the clock jumps (not with --serve).
    """
    if interactive and serve:
        raise Unusable("--interactive and --serve are two ways to answer: choose one.")
    configuration = _conf(conf)
    script = Script()
    if answers_file is not None:
        from airflow_handoff.testing.answers import read_answers

        script.answers += read_answers(answers_file)
    with own_output(quiet) as out, tempfile.TemporaryDirectory(prefix="handoff-test-") as folder:
        say = Reporter(out, as_json)
        try:
            outcome = _run(dag, dag_id, configuration, script, interactive, serve, Path(folder), say)
        except UnansweredRequest as error:
            click.echo(
                f"handoff: there is no answer for this request:\n  {error.request}\n"
                "Add one to --answers, or run with --interactive or --serve.",
                err=True,
            )
            sys.exit(NO_ANSWER)
        except (UnexpectedRequest, AnswerNotAccepted, UnusedAnswers) as error:
            click.echo(f"handoff: {error}", err=True)
            sys.exit(NO_ANSWER)
        say.finished(outcome)
    if outcome.state != "success":
        sys.exit(FAILED)


def _conf(text: str | None) -> dict[str, Any] | None:
    if text is None:
        return None
    try:
        value = json.loads(text)
    except ValueError as error:
        raise Unusable(f"--conf is no JSON: {error}") from None
    if not isinstance(value, dict):
        raise Unusable(f"--conf has to be a JSON object, not {text}.")
    return value


class Reporter:
    """Tells what happens, as it happens; with ``--json`` only the end."""

    def __init__(self, out: TextIO, as_json: bool) -> None:
        self.out = out
        self.as_json = as_json

    def line(self, text: str) -> None:
        """Print one line for people."""
        if not self.as_json:
            print(text, file=self.out, flush=True)

    def finished(self, run: Any) -> None:
        """Print how the run ended."""
        states = {_name(key): state for key, state in run.states.items()}
        if self.as_json:
            document = {
                "dag_id": run.end.dag_id,
                "run_id": run.run_id,
                "state": run.state,
                "states": states,
                "errors": {_name(key): f"{type(e).__name__}: {e}" for key, e in run.errors.items()},
                "asked": [_asked(request) for request in run.asked],
            }
            print(json.dumps(document, indent=2, default=str), file=self.out, flush=True)
            return
        width = max(map(len, states), default=0)
        for name, state in states.items():
            self.line(f"{name:<{width}}  {state}")
        for key, error in run.errors.items():
            self.line(f"{_name(key)}: {type(error).__name__}: {error}")
        self.line(f"{run.end.dag_id}: {run.state}")


def _name(key: Any) -> str:
    return key if isinstance(key, str) else f"{key[0]}[{key[1]}]"


def _asked(request: AskedRequest) -> dict[str, Any]:
    names = ("task_id", "map_index", "approval_key", "subject", "body", "options", "form", "assigned_users")
    looped = () if request.iteration is None else ("iteration",)
    return {name: getattr(request, name) for name in (*names, "try_number", "round", *looped)}


def _run(
    dag: str,
    dag_id: str | None,
    conf: Mapping[str, Any] | None,
    script: Script,
    interactive: bool,
    serve: bool,
    folder: Path,
    say: Reporter,
) -> Any:
    from airflow_handoff.compat.versions import require_airflow

    require_airflow("handoff test")
    from airflow_handoff._airflow import inprocess
    from airflow_handoff.testing.human import RealClock, VirtualClock, dag_of, play
    from airflow_handoff.testing.serving import Visitors, served
    from airflow_handoff.testing.terminal import Told, Typist

    folder_of_dags = inprocess.configured_dags_folder()
    inprocess.use_private_database(folder)
    path = Path(dag)
    if not path.is_file():
        path, dag_id = _file_of(dag, folder_of_dags), dag
    found = dag_of(path, dag_id)
    if serve:
        with served(folder, say.line) as address:
            return play(found, conf, Visitors(script, say.line, address), RealClock())
    people = (Typist if interactive else Told)(script, say.line)
    run = play(found, conf, people, VirtualClock())
    script.check_used()
    return run


def _file_of(dag_id: str, folder: Path) -> Path:
    """Return the Dag file that defines a Dag.

    :raises Unusable: if there is none, with what was looked through.
    """
    from airflow_handoff._airflow.inprocess import DagFileUnreadable, load_dags

    looked = 0
    for path in sorted(folder.rglob("*.py")):
        looked += 1
        if dag_id not in path.read_text(encoding="utf-8", errors="replace"):
            continue
        with contextlib.suppress(DagFileUnreadable):
            if dag_id in load_dags(path):
                return path
    raise Unusable(
        f"{dag_id} is neither a file nor a Dag in the {looked} files of {folder}: give a Dag file's path."
    )
