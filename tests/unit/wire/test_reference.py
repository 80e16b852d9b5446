"""Test the message reference, its schema and its example frames."""

from __future__ import annotations

import json
import re
from pathlib import Path

import jsonschema
import pytest
from click.testing import CliRunner
from tests.unit.wire.vectors import VECTORS, read

from airflow_handoff.cli import handoff
from airflow_handoff.conformance.case import Expected, Holdings, load_cases
from airflow_handoff.conformance.runner import make_target, run_cases
from airflow_handoff.wire.messages import REQUESTS, RESPONSES, InvalidMessage, parse_request, parse_response
from airflow_handoff.wire.readable import read_frames, to_json_value
from airflow_handoff.wire.reference import build_json_schema

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs" / "reference/messages.md").read_text(encoding="utf-8")
PROTOCOL_PAGE = (ROOT / "docs" / "reference/protocol.md").read_text(encoding="utf-8")
PROGRAM = ROOT / "docs" / "examples/double.pl"


def run(*arguments, **more):
    """Run ``handoff``."""
    return CliRunner().invoke(handoff, [str(argument) for argument in arguments], **more)


def test_every_message_has_a_section():
    """Every link on the page points to a section."""
    sections = set(re.findall(r"^### (\w+)$", PAGE, re.M))
    assert set(REQUESTS) | set(RESPONSES) <= sections
    assert set(re.findall(r"\]\(#(\w+)\)", PAGE)) <= {section.lower() for section in sections}


def test_example_frames_are_valid():
    """Each decodes to the message of its section."""
    found = re.findall(r"^### (\w+)\n.*?<br>([0-9a-f]+)</pre>", PAGE, re.M | re.S)
    assert len(found) == len(set(REQUESTS) | set(RESPONSES))
    for name, text in found:
        ((_, content),) = read_frames(bytes.fromhex(text))
        assert content[1]["type"] == name
        (parse_request if name in REQUESTS else parse_response)(content[1])


def sound(body):
    """Return whether a request is valid. Some captured ones are deliberately invalid."""
    try:
        parse_request(body)
    except InvalidMessage:
        return False
    return True


def test_schema_accepts_captured_requests():
    """Airflow's supervisor accepted them too."""
    schema = build_json_schema()
    for name in ("SetXCom", "GetVariable", "DeferTask", "TaskState", "PutVariable"):
        validator = jsonschema.Draft202012Validator({"$ref": f"#/$defs/{name}", "$defs": schema["$defs"]})
        for vector in read(VECTORS / f"{name}.json"):
            body = vector.decoded[1] if vector.from_task and vector.decoded else None
            if body and body.get("type") == name and sound(body):
                assert [error.message for error in validator.iter_errors(to_json_value(body))] == [], body
    assert json.loads(run("wire", "schema").output)["x-replies"]["GetXCom"] == "XComResult"


def test_decode_input_formats(tmp_path):
    """Vectors, hex and bytes produce the same output."""
    vectors = VECTORS / "GetVariable.json"
    shown = run("wire", "decode", vectors).output
    assert 'task->supervisor: #1 GetVariable\n    key: "v1"\n' in shown
    first = json.loads(vectors.read_text())[0]["hex"]
    raw = tmp_path / "raw"
    raw.write_bytes(bytes.fromhex(first))
    assert run("wire", "decode", raw).output == run("wire", "decode", "-", input=first).output
    assert json.loads(run("wire", "decode", raw, "--json").output)[1]["type"] == "GetVariable"
    trace = json.dumps({"said": "one\u2028two", "hex": first}, ensure_ascii=False)
    assert run("wire", "decode", "-", input=f"{trace}\r\n{trace}\n").output.count("GetVariable") == 2


def test_decode_reports_the_error_position(tmp_path):
    """What came before it is shown, and the exit code is 1."""
    raw = tmp_path / "raw"
    raw.write_bytes(
        bytes.fromhex(json.loads((VECTORS / "GetVariable.json").read_text())[0]["hex"]) + b"\0\0\0\0"
    )
    done = run("wire", "decode", raw)
    assert done.exit_code == 1
    assert "#1 GetVariable" in done.output
    assert "1 valid frames: Invalid frame at byte 31" in done.output
    assert run("wire", "decode", tmp_path / "none").exit_code == 2


@pytest.mark.needs("perl")
def test_documented_minimal_program():
    """The program without an SDK produces the documented output."""
    source = PROGRAM.read_text(encoding="utf-8")
    assert len([line for line in source.splitlines() if line.strip()]) <= 60
    done = run("run", "--task", "sales.double", "--xcom", "values=[1, 2, 300]", "--", "perl", PROGRAM)
    assert done.exit_code == 0, done.output
    shown = re.search(r"^\$ handoff run --task sales.double.*?\n(.*?)```", PROTOCOL_PAGE, re.M | re.S)[1]
    assert done.output.endswith(shown)
    assert "logs  info: doubling in Perl" in done.output


@pytest.mark.needs("perl")
def test_minimal_program_passes_the_cases_of_its_tasks():
    """An author who starts from it does not copy a violation."""
    known = {case.name: case for case in load_cases()}
    cases = [case for case in known.values() if case.task == "succeed" and case.tier == "MUST"]
    assert known["handshake/succeeds"] in cases
    (record,) = known["logging/says-when"].expect.logs
    stored = {"type": "SetXCom", "map_index": 0, "mapped_length": 2, "value": [2, 4]}
    double = {
        "task": "double",
        "start": {"map_index": 0},
        "has": Holdings(xcoms={"values": {"return_value": [1, 2]}}),
        "expect": Expected(logs=[{**record, "event": "doubling in Perl"}], messages=[stored]),
    }
    cases += [known["states/removed"], known["logging/says-when"].model_copy(update=double)]
    results = run_cases([case.scale_timeouts(6) for case in cases], make_target(["perl", str(PROGRAM)]))
    assert {result.case.name: result.problems for result in results if result.outcome != "passed"} == {}


def test_documented_decode_output():
    """The command prints what the page shows."""
    text, shown = re.search(
        r"^\$ echo (\w+) \| handoff wire decode -\n(.*?)```", PROTOCOL_PAGE, re.M | re.S
    ).groups()
    assert run("wire", "decode", "-", input=text).output == shown


def test_invalid_hex_in_a_trace_is_reported():
    """The user gets a message instead of a traceback."""
    result = run("wire", "decode", "-", input='[{"hex": "zz"}]')
    assert result.exit_code == 1
    assert "not hexadecimal" in result.output
