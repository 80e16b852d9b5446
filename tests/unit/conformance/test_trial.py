"""One task at a time, its trace, and the replay of it."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from click.testing import CliRunner
from tests.unit.conformance.miniatures import MINIATURES, REFERENCE

from airflow_handoff.cli import handoff
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.runner import make_target, run_case


def run(*arguments):
    """Run ``handoff run``."""
    return CliRunner().invoke(handoff, ["run", *map(str, arguments)])


def test_a_task_runs_with_what_it_is_given():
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


def test_a_program_that_says_nothing_is_told_as_such():
    """Exit code 1, and its exit code."""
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


def test_a_task_that_the_program_does_not_have():
    """Exit code 1, and the nearest that it has, where the program can say it."""
    target = Path(__file__).parents[3] / "sdks" / "python" / "conformance" / "target.py"
    path = f"PYTHONPATH={target.parents[1] / 'src'}"
    program = ["--", sys.executable, "-m", "airflow_handoff_sdk.run", target]
    done = run("--task", "conformance.suceed", "--env", path, *program)
    assert done.exit_code == 1
    assert "does not have conformance.suceed; did you mean conformance.succeed?" in done.output


def test_after_a_broken_frame_nobody_waits_for_the_limit():
    """The reason comes after a second; the exit code of a process that was ended is no second one."""
    program = (
        CLUMSY
        + "logs = channel(sys.argv[-1]); comm.sendall(b'\\0\\0\\0\\1\\x80'); comm.recv(9); logs.recv(9)"
    )
    case = next(case for case in load_cases() if case.name == "handshake/succeeds")
    result = run_case(case.with_patience(3), make_target([sys.executable, "-c", program]))
    assert result.seconds < 30
    broken, silent = result.problems
    assert "array, got a map" in broken
    assert "no terminal message" in silent


def test_the_channel_that_was_forgotten_is_named():
    """And no option of a coordinator."""
    case = next(case for case in load_cases() if case.name == "handshake/succeeds")
    target = make_target([sys.executable, "-c", CLUMSY + "comm.recv(9)"])
    result = run_case(case.model_copy(update={"limit": 3.0}), target)
    assert (
        result.problems[0] == "the runtime did not connect within 3 s: --logs is missing; it printed nothing"
    )
    assert len(result.problems) == 2


def test_a_task_that_the_target_does_not_have_is_said_in_one_line(tmp_path):
    """Not as a state that was not expected, with the wire below it."""
    program = tmp_path / "target.py"
    program.write_text(REFERENCE.read_text().replace('"retry_later"', '"other"'))
    case = next(case for case in load_cases() if case.name == "retries/asked-for")
    result = run_case(case.with_patience(5), make_target([sys.executable, str(program)]))
    lacks = "the target does not have the task 'retry_later': implement it, or do not claim `retry-policy`"
    assert (result.outcome, result.problems, result.records) == ("failed", (lacks,), ())


def test_the_fields_of_a_record_are_in_the_trace():
    """Whoever looks for one sees what came."""
    done = run("--task", "conformance.log_fields", "--", sys.executable, REFERENCE)
    assert 'logs  info: fields {"rows": 3, "who": "Grüße"}' in done.output


def test_a_trace_is_replayed_and_a_difference_is_told(tmp_path):
    """The same program asks the same; another one does not, and the place is named."""
    trace = tmp_path / "trace.jsonl"
    # Other readers of lines end one at this sign.
    task = ["--task", "conformance.variable_roundtrip", "--variable", "source=e\N{LINE SEPARATOR}u"]
    assert run(*task, "--trace", trace, "--", sys.executable, REFERENCE).exit_code == 0
    assert run("--replay", trace, "--", sys.executable, REFERENCE).exit_code == 0
    careless = next(each for each in MINIATURES if each.caught_by == "variables/text").write(tmp_path)
    done = run("--replay", trace, "--", sys.executable, careless)
    assert done.exit_code == 1
    assert 'ERROR  request 4: expected {"type": "DeleteVariable"' in done.output
    decoded = CliRunner().invoke(handoff, ["wire", "decode", str(trace)])
    assert "task: #1 GetVariable" in decoded.output


def test_what_makes_no_sense_is_one_sentence(tmp_path):
    """Exit code 2, and what to write instead."""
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
