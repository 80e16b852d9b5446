"""One task at a time, its trace, and the replay of it."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from tests.unit.conformance.miniatures import MINIATURES, REFERENCE

from airflow_handoff.cli import handoff
from airflow_handoff.conformance.case import Holdings, load_cases
from airflow_handoff.conformance.runner import make_target, run_case
from airflow_handoff.conformance.trial import run_single_task

KIT = Path(__file__).parents[2] / "runtimes" / "kit.py"


def run(*arguments):
    """Run ``handoff run``."""
    return CliRunner().invoke(handoff, ["run", *map(str, arguments)])


def test_task_runs_with_the_given_inputs():
    """XComs, variables, connections and the startup details come from the command line."""
    program = ["--", sys.executable, REFERENCE]
    done = run("--task", "conformance.xcom_roundtrip", "--xcom", 'upstream={"a": 1}', "--json", *program)
    assert done.exit_code == 0, done.output
    shown = json.loads(done.output)
    assert (shown["ended"], shown["holdings"]["xcoms"]["copy"]) == ("success", {"a": 1})
    done = run("--task", "conformance.variable_get", "--variable", "source=eu", *program)
    assert 'XCom return_value: "eu"\nThe task ended: success.\n' in done.output
    done = run("--task", "conformance.connection", "--connection", 'db={"host": "h"}', *program)
    assert 'XCom return_value: ["generic", "h", null, null, null, null]' in done.output
    done = run("--task", "conformance.identity", "--start", "try_number=3", *program)
    assert '"manual__2026-11-30", 3, -1]' in done.output
    done = run("--task", "conformance.fail", "--start", "should_retry=true", *program)
    assert "The task ended: up_for_retry." in done.output


def test_silent_program_is_reported():
    """The command exits with 1 and shows the program's exit code."""
    done = run("--task", "a.b", "--limit", "5", "--", sys.executable, "-c", "import sys; sys.exit(3)")
    assert done.exit_code == 1
    assert "ended with exit code 3 before it connected" in done.output


CLUMSY = """
import socket, sys
def channel(word):
    host, port = word.split("=")[1].split(":")
    return socket.create_connection((host, int(port)))
comm = channel(sys.argv[-2])
"""


def test_unknown_task():
    """The command exits with 1 and suggests the closest task, if the program lists its tasks."""
    target = Path(__file__).parents[3] / "sdks" / "python" / "conformance" / "target.py"
    path = f"PYTHONPATH={target.parents[1] / 'src'}"
    program = ["--", sys.executable, "-m", "airflow_handoff_sdk.run", target]
    done = run("--task", "conformance.suceed", "--env", path, *program)
    assert done.exit_code == 1
    assert "does not have conformance.suceed; did you mean conformance.succeed?" in done.output


def test_invalid_frame_fails_early():
    """The error appears after a second, and the resulting exit code is not reported as another."""
    program = (
        CLUMSY
        + "logs = channel(sys.argv[-1]); comm.sendall(b'\\0\\0\\0\\1\\x80'); comm.recv(9); logs.recv(9)"
    )
    case = next(case for case in load_cases() if case.name == "handshake/succeeds")
    result = run_case(case.scale_timeouts(3), make_target([sys.executable, "-c", program]))
    assert result.seconds < 30
    broken, silent = result.problems
    assert "array, got a map" in broken
    assert "no terminal message" in silent


@pytest.mark.slow
def test_unconnected_socket_is_named():
    """The error does not mention coordinator options."""
    case = next(case for case in load_cases() if case.name == "handshake/succeeds")
    target = make_target([sys.executable, "-c", CLUMSY + "comm.recv(9)"])
    result = run_case(case.model_copy(update={"limit": 3.0}), target)
    assert (
        result.problems[0] == "the runtime did not connect within 3 s: --logs is missing; it printed nothing"
    )
    assert len(result.problems) == 2


def test_missing_target_task_is_reported_briefly(tmp_path):
    """It is not reported as an unexpected state with a trace."""
    program = tmp_path / "target.py"
    program.write_text(REFERENCE.read_text().replace('"retry_later"', '"other"'))
    case = next(case for case in load_cases() if case.name == "retries/asked-for")
    result = run_case(case.scale_timeouts(5), make_target([sys.executable, str(program)]))
    lacks = "the target does not have the task 'retry_later': implement it, or do not claim `retry-policy`"
    assert (result.outcome, result.problems, result.records) == ("failed", (lacks,), ())


def test_the_fields_of_a_record_are_in_the_trace():
    """The trace includes structured log fields."""
    done = run("--task", "conformance.log_fields", "--", sys.executable, REFERENCE)
    assert 'logs  info: fields {"rows": 3, "who": "Grüße"}' in done.output


def test_replay_reports_differences(tmp_path):
    """The same program matches its trace, and the difference of another is located."""
    trace = tmp_path / "trace.jsonl"
    # Some line readers treat this character as a line break.
    task = ["--task", "conformance.variable_roundtrip", "--variable", "source=e\N{LINE SEPARATOR}u"]
    assert run(*task, "--trace", trace, "--", sys.executable, REFERENCE).exit_code == 0
    assert run("--replay", trace, "--", sys.executable, REFERENCE).exit_code == 0
    careless = next(each for each in MINIATURES if each.caught_by == "variables/text").write(tmp_path)
    done = run("--replay", trace, "--", sys.executable, careless)
    assert done.exit_code == 1
    assert 'ERROR  request 4: expected {"type": "DeleteVariable"' in done.output
    decoded = CliRunner().invoke(handoff, ["wire", "decode", str(trace)])
    assert "task: #1 GetVariable" in decoded.output


def test_invalid_arguments_exit_with_2(tmp_path):
    """The error explains the expected form."""
    program = ["--", sys.executable, REFERENCE]
    assert "--task DAG.TASK or --replay TRACE" in run(*program).output
    assert "DAG.TASK, got 'double'" in run("--task", "double", *program).output
    assert "JSON object" in run("--task", "a.b", "--conf", "[1]", *program).output
    assert "invalid JSON" in run("--task", "a.b", "--xcom", "up=[1, 2", *program).output
    assert "did you mean 'try_number'?" in run("--task", "a.b", "--start", "tri_number=2", *program).output
    path = Path(tmp_path / "none.jsonl")
    path.write_text("{}\n")
    done = run("--replay", path, *program)
    assert done.exit_code == 2
    assert "not a trace" in done.output


def test_program_gets_the_settings_that_a_coordinator_passes(monkeypatch):
    """Airflow's Java SDK throws without the retention of task state."""
    from airflow_handoff._supervisor.config import build_settings_environment

    settings = build_settings_environment()
    environment = make_target([sys.executable]).environment
    assert settings.keys() <= environment.keys()
    retention = "AIRFLOW__STATE_STORE__DEFAULT_RETENTION_DAYS"
    assert environment[retention] == settings.get(retention, "30")
    monkeypatch.setenv(retention, "7")
    assert make_target([sys.executable], pass_env=[retention]).environment[retention] == "7"


@pytest.mark.parametrize(("level", "is_complete"), [("error", True), ("critical", True), ("info", False)])
def test_error_records_are_shown_in_full(tmp_path, level, is_complete):
    """The exception can be in any field."""
    program = tmp_path / "program.py"
    record = f'say("e" * 300 + " the end", "{level}", task="t" * 300, error="IllegalStateException")'
    program.write_text(f"{KIT.read_text()}\n{record}; succeed()")
    trial = run_single_task(make_target([sys.executable, str(program)]), "d.t", holdings=Holdings())
    (line,) = [entry.text for entry in trial.record.entries if entry.source == "logs"]
    assert ("the end" in line, "IllegalStateException" in line) == (is_complete, is_complete)
