"""Compares the fake supervisor with frames captured from Airflow 3.3.2."""

from __future__ import annotations

import json
import os
import sys
from types import SimpleNamespace

import pytest
from tests.unit.wire.vectors import VECTORS, read

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.conformance import record
from airflow_handoff.conformance.case import Holdings, Misbehaviour, load_cases
from airflow_handoff.conformance.record import format_frame
from airflow_handoff.conformance.runner import make_target, run_case
from airflow_handoff.conformance.startup import build_answer_event, build_startup_details
from airflow_handoff.conformance.stores import Stores
from airflow_handoff.conformance.supervisor import FakeSupervisor
from airflow_handoff.conformance.timestamps import FIXED_TIMESTAMP
from airflow_handoff.wire.messages import parse_response
from airflow_handoff.wire.requests import TERMINAL

#: Requests that no case uses, or that require a real Airflow.
ELSEWHERE = {"GetDag", "GetDagRun", "ResendLoggingFD", "GetHITLDetailResponse", "UpdateHITLDetail"}
HAS = Holdings(
    variables={"v1": "value_one"},
    connections={"c1": {"conn_type": "generic", "host": "h", "login": "u", "password": "secret123"}},
    xcoms={"allmsgs": {"k1": {"a": [1, 2, 3]}}, "src": {"return_value": ["p", "q"]}},
    task_store={"s1": {"x": 1}},
)


def exchanges():
    """Yield each successful captured request with the real supervisor's reply."""
    for path in sorted(VECTORS.glob("*.json")):
        if path.name.startswith("_"):
            continue
        asked = None
        for vector in read(path):
            if vector.from_task:
                asked = vector.decoded[1] if vector.decoded else None
            elif asked and vector.decoded[2] is None and asked.get("type") == path.stem:
                yield pytest.param(asked, vector.decoded[1], id=f"{path.stem}-{len(str(asked))}")
                asked = None


@pytest.mark.parametrize(("asked", "reported"), list(exchanges()))
def test_a_reply_has_the_shape_of_the_real_one(asked, reported):
    """The type, keys and value types match, including for missing objects."""
    if asked["type"] in ELSEWHERE:
        return
    stores = Stores(HAS, "allmsgs")
    given = stores.answer_request(asked)
    if reported is not None and reported["type"] == "ErrorResponse":
        stores = Stores(Holdings(), "allmsgs")
        given = stores.answer_request(asked)
    if given is not None and reported is not None and given["type"] == "ErrorResponse" != reported["type"]:
        pytest.fail(f"the real supervisor fulfils {asked}, and the kit's answers {given}")
    assert (given is None) == (reported is None), (given, reported)
    if given is not None:
        assert given["type"] == reported["type"]
        parse_response(given)
        if given["type"] == "ErrorResponse":
            assert given["error"] == reported["error"]
        else:
            assert set(given) >= {
                key for key, value in reported.items() if value is not None and key != "params"
            }


def test_the_startup_details_have_exactly_the_real_ones_keys():
    """The keys are compared at every nesting level that is always present."""
    real = read(VECTORS / "StartupDetails.json")[0].decoded[1]
    ours = build_startup_details("task")
    assert set(ours) == set(real)
    for key in ("ti", "bundle_info", "ti_context"):
        assert set(ours[key]) == set(real[key]), key
    assert set(ours["ti_context"]["dag_run"]) == set(real["ti_context"]["dag_run"])
    parse_response(ours)


def test_every_request_of_a_case_can_be_answered():
    """The simulated stores support every request that a case makes."""
    terminal = {message.__name__ for message in TERMINAL} | {"DagFileParsingResult", "SkipDownstreamTasks"}
    named = {body["type"] for case in load_cases() for body in case.expect.messages}
    assert {name for name in named - terminal if not hasattr(Stores, f"_{name}")} == set()


def test_a_byte_is_sent_only_when_the_one_before_was_read(tmp_path):
    """Each read returns one byte, even on a busy machine."""
    program = tmp_path / "reader.py"
    program.write_text(
        "import socket, sys, time\n"
        "host, port = sys.argv[-2].split('=')[1].split(':')\n"
        "comm = socket.create_connection((host, int(port)))\n"
        "host, port = sys.argv[-1].split('=')[1].split(':')\n"
        "logs = socket.create_connection((host, int(port)))\n"
        "time.sleep(0.5)\n"
        "sizes = []\n"
        "while len(sizes) < 24:\n"
        "    sizes.append(len(comm.recv(4096)))\n"
        "    time.sleep(0.01)\n"
        "sys.exit(0 if sizes == [1] * 24 else 1)\n"
    )
    split = next(case for case in load_cases() if case.name == "handshake/startup-byte-by-byte")
    result = run_case(split, make_target([sys.executable, str(program)]))
    assert result.records[0].exit_code == 0


CONNECTS = """
import json, socket, sys
from airflow_handoff.wire.frames import FrameDecoder, decode_payload, encode_frame

comm, logs = (socket.create_connection(("127.0.0.1", int(one.rpartition(":")[2]))) for one in sys.argv[-2:])
"""
#: Asks for two variables at once and prints what comes: the id and the value of each reply.
ASKS_TWICE = (
    CONNECTS
    + """
for number in (1, 2):
    comm.sendall(encode_frame([number, {"type": "GetVariable", "key": f"v{number}"}, None]))
decoder, came = FrameDecoder(), []
while len(came) < int(sys.argv[1]):
    for frame in decoder.feed(comm.recv(65536)):
        number, body, _ = decode_payload(frame)
        came.append([number, body.get("value")])
print(json.dumps(came))
"""
)


@pytest.mark.parametrize(
    ("wrong", "expected"),
    [
        ({"on": "StartupDetails", "do": "twice"}, [[0, None], [0, None], [1, "one"], [2, "two"]]),
        ({"on": "GetVariable", "nth": 1, "do": "silence"}, [[0, None], [2, "two"]]),
        ({"on": "GetVariable", "do": "reverse"}, [[0, None], [2, "two"], [1, "one"]]),
        (
            {"on": "GetVariable", "nth": 1, "do": "replace", "body": {"value": "another"}},
            [[0, None], [1, "another"], [2, "two"]],
        ),
    ],
    ids=lambda given: given["do"] if isinstance(given, dict) else "",
)
def test_fault_injection(wrong, expected):
    """Covers a duplicate startup message, and missing, reordered and replaced replies."""
    stores = Stores(Holdings(variables={"v1": "one", "v2": "two"}), "task")
    supervisor = FakeSupervisor(build_startup_details("task"), stores, [Misbehaviour(**wrong)])
    command = [sys.executable, "-c", ASKS_TWICE, str(len(expected))]
    record = supervisor.run_program(command, dict(os.environ), None, 60.0)
    (printed,) = record.list_log_records("stdout")
    assert json.loads(printed["event"]) == expected


@pytest.mark.slow
def test_endless_output_is_terminated(monkeypatch):
    """The recorded data is bounded, even if a small frame decodes to many objects."""
    monkeypatch.setattr(record, "MAX_RECORD_BYTES", 2**20)
    line = {"event": "much", "level": "info", "a": [[]] * 1000}
    talks = f"{CONNECTS}\nwhile True: logs.sendall({json.dumps(line).encode()} + b'\\n')"
    supervisor = FakeSupervisor(build_startup_details("task"), Stores(Holdings(), "task"), max_frame=1000)
    found = supervisor.run_program([sys.executable, "-c", talks], dict(os.environ), None, 60.0)
    assert ["64 MiB" in problem for problem in found.violations] == [True]
    assert len(found.list_log_records("logs")) < 2**20 / (1000 * record.EMPTY_CONTAINER_BYTES) + 1


def test_startup_trace_shows_resume_data():
    """Trace lines are truncated, so the resume data comes first."""
    details = {"type": "StartupDetails", "ti": {"task_id": "x" * 400}}
    details["ti_context"] = {"dag_run": {}, "next_method": "woken", "next_kwargs": {"event": "done"}}
    reported = format_frame([0, details, None])
    assert reported.startswith(
        '#0 StartupDetails {"ti_context": {"next_method": "woken", "next_kwargs": {"event": "done"}'
    )


@pytest.mark.skipif(not HAS_REGIONS, reason="The suite sends what Airflow 3.4 sends")
def test_answer_is_the_one_that_airflow_sends():
    """Airflow builds the event from its row, and serializes it into the kwargs of the task."""
    from airflow.models.hitl import HITLDetail
    from airflow.sdk.serde import serialize

    answer = {"chosen_options": ["yes"], "params_input": {"reason": "none"}}
    row = SimpleNamespace(
        **answer, responded_at=FIXED_TIMESTAMP, responded_by_user={"id": "1", "name": "ada"}
    )
    assert build_answer_event(answer) == serialize(HITLDetail.as_resume_event_payload(row))
