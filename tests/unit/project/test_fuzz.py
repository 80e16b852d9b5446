"""Inputs nobody would send, by the thousand: each parser of ours reads them or refuses them by its own error.

The same ones each time. By hand, an hour for each parser, or one of them, from another seed:
``HANDOFF_FUZZ_SECONDS=3600 HANDOFF_FUZZ_SEED=7 pytest tests/unit/project/test_fuzz.py -k node``.
"""

from __future__ import annotations

import base64
import hashlib
import io
import json
import os
import random
import re
import tempfile
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
import pytest
from tests.unit.bundles.artifacts import jar, layout_bundle, metadata, write_node
from tests.unit.wire.vectors import ALL, VECTORS, read

from airflow_handoff.bundles.footer import build_bundle_tail, read_footer, read_verified_manifest
from airflow_handoff.bundles.jar import parse_main_section, read_jar
from airflow_handoff.bundles.metadata import InvalidBundle, parse_manifest, write_manifest
from airflow_handoff.bundles.script import (
    NODE_LAYOUT_PREFIX,
    PYTHON_MANIFEST_PREFIX,
    read_node_manifest,
    read_python_manifest,
)
from airflow_handoff.capabilities.config import read_config
from airflow_handoff.capabilities.evidence import Evidence, Proof, evidence_text, parse_evidence
from airflow_handoff.capabilities.features import parse_runs
from airflow_handoff.capabilities.versions import parse_version
from airflow_handoff.client.errors import InvalidUse
from airflow_handoff.client.profile import read_profiles
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.client.times import RangeBound
from airflow_handoff.exceptions import CapabilitiesError
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.token import InvalidLink, LinkClaim, LinkKeys
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.testing.answers import AnswersUnreadable, read_answers
from airflow_handoff.wire.frames import encode_frame
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.logs import LEVELS, RESERVED
from airflow_handoff.wire.requests import TERMINAL
from airflow_handoff.wire.session import RequestReceived, RequestRefused, SupervisorSession
from airflow_handoff.wire.states import State, Violation

pytestmark = pytest.mark.slow

INPUTS = 2000
#: The most CPU time that one input may take.
CPU_SECONDS = 5
SECONDS = float(os.environ.get("HANDOFF_FUZZ_SECONDS", "0"))
SEED = int(os.environ.get("HANDOFF_FUZZ_SEED", "20261130"))
FRAMES = [vector.frame for vector in ALL if vector.from_task]
STARTUP: dict[str, Any] = read(VECTORS / "StartupDetails.json")[0].decoded[1]
LINES = [
    b'{"event":"x","level":"info"}', b'{"event":"x"}', b"[1]", b'{"event":"x","level":["info"]}',
    b'{"event":"x","level":"info","timestamp":12}', b'{"msg":1,"target":2,"self":3}', b"text", b"",
    b'{"event":"%s","level":"WARN","logger":"a.b","timestamp":"2026-11-30T12:00:00Z","positional_args":[1]}',
]  # fmt: skip


def mutate(rng: random.Random, data: bytes) -> bytes:
    """Return the bytes with one random thing done to them."""
    kind = rng.randrange(9)
    at = rng.randrange(len(data) + 1)
    if kind == 0:
        return data
    if kind == 1:
        return data[:at] + bytes([rng.randrange(256)]) + data[at + 1 :]
    if kind == 2:
        return data[:at]
    if kind == 3:
        return data[:at] + rng.randbytes(rng.randrange(1, 9)) + data[at:]
    if kind == 4:
        end = rng.randrange(at, len(data) + 1)
        return data[:at] + data[end:]
    if kind == 5:
        return data + data[:at]
    if kind == 6:
        return rng.randbytes(rng.randrange(1, 40))
    if kind == 8:
        end = rng.randrange(at, min(len(data), at + 9) + 1)
        return data[:at] + data[at:end] * rng.choice((2, 300, 3000)) + data[end:]
    # The framing stays whole, so that the fault is inside.
    body = bytearray(data[4:] or b"x")
    body[rng.randrange(len(body))] = rng.randrange(256)
    return len(body).to_bytes(4, "big") + bytes(body)


def converse(rng: random.Random, data: bytes) -> None:
    """Let a session hear one input, answer what it asks, and end; check what must always hold."""
    session = SupervisorSession(
        should_retry=rng.random() < 0.5,
        terminal=rng.choice(["final", "provisional"]),
        on_violation=rng.choice(["end", "record"]),
        limits=Limits(max_frame=1 << 20),
    )
    session.start(STARTUP)
    written = session.data_to_send()
    middle = rng.randrange(len(data) + 1)
    events = session.receive_comm(data[:middle]) if middle else []
    events += session.receive_comm(data[middle:]) if middle < len(data) else []
    for event in events:
        if isinstance(event, RequestReceived) and event in session.open_requests:
            session.reply(event, error={"type": "ErrorResponse"} if rng.random() < 0.3 else None)
    events += session.receive_comm(b"")
    written += session.data_to_send()
    outcome = session.finish(0)
    assert not session.open_requests
    assert session.state in (State.BROKEN, State.ENDED)
    assert (outcome.report is None) == (outcome.failure is not None)
    if outcome.report is not None:
        assert isinstance(outcome.report, TERMINAL)
    if session.state is not State.BROKEN:
        asked = [event for event in events if isinstance(event, (RequestReceived, RequestRefused))]
        assert len(written) == 1 + len(asked), "each request has exactly one reply"
    else:
        assert isinstance(events[-1], Violation)


def read_log(rng: random.Random, line: bytes) -> None:
    """Let a session hear one line in two pieces: nothing is lost, and no key is a reserved one."""
    session = SupervisorSession(limits=Limits(max_line=200))
    data = line + b"\n"
    records = session.receive_logs(data[:3]) + session.receive_logs(data[3:])
    assert len(records) == data.count(b"\n")
    for record in records:
        record.event.encode()
        assert record.level in LEVELS
        assert RESERVED.isdisjoint(record.fields)


def read_packed(rng: random.Random, data: bytes) -> None:
    """Read an AFBNDL01 file; whatever was changed is noticed."""
    stream = io.BytesIO(data)
    footer = read_footer(stream, len(data))
    if footer:
        read_verified_manifest(stream, footer)


def read_link(rng: random.Random, token: bytes) -> None:
    """Read a signed link: only the one that was signed is taken."""
    KEYS.verify_token(token.decode("latin-1"), datetime(2026, 1, 1, tzinfo=UTC))
    assert token == TOKEN


def as_text(parse: Callable[[str], Any]) -> Callable[[random.Random, bytes], Any]:
    """Pass the input as Python decodes a command line argument."""
    return lambda _, data: parse(data.decode(errors="surrogateescape"))


def as_file(parse: Callable[[Path], Any]) -> Callable[[random.Random, bytes], Any]:
    """Pass the input in a private file."""

    def read_file(_: random.Random, data: bytes) -> Any:
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(data)
            return parse(Path(file.name))

    return read_file


ADDRESS = callback.Address("d", "r", "k")
EVIDENCE = evidence_text(
    Evidence(
        sdk="go",
        sdk_version="1.0",
        supervisor_schema_version="2026-06-16",
        supervisor="handoff",
        dimensions={"a": Proof(passed=("b",), failed=())},
    )
).encode()
RUNS = b'{"format": 1, "features": {"a": {"3.4": {"airflow": "3.4.0", "passed": ["b"], "failed": []}}}}'
KEYS = LinkKeys(("a key of tests only",))
TOKEN = KEYS.sign_claim(
    LinkClaim("ti", "digest", Respondent(id="ada", name="Ada"), datetime(2027, 1, 1, tzinfo=UTC))
).encode()
MANIFEST = write_manifest(metadata("d", task_options={"one": {"execution_timeout": 2.5}}))
_BINARY = b"#!/bin/sh\nexit 0\n"
PACKED = _BINARY + build_bundle_tail(hashlib.sha256(_BINARY).digest(), metadata("d"), b"source\n")
JSON = {"sdk": {"supervisor_schema_version": "2026-06-16"}, "dags": {"d": ["one"]}}
#: A source that would end far behind the file.
FAR = re.sub(
    rb'("end": ")0(\w+)(", "sha256": "\w+"}])', rb"\1f\2\3", layout_bundle(JSON, {"a": b"1;"}, b"2;")
)
JAR = jar({"Main-Class": "org.acme.Main", "Airflow-Supervisor-Schema-Version": "2026-06-16"})

#: The name, valid inputs, parser and expected error of each target.
PARSERS: dict[
    str, tuple[Sequence[bytes], Callable[[random.Random, bytes], Any], type[Exception] | tuple[()]]
] = {
    "frames": (FRAMES, converse, ()),
    "log-lines": (LINES, read_log, ()),
    "afbndl01": ([PACKED], read_packed, InvalidBundle),
    "manifest": ([MANIFEST, json.dumps(JSON).encode()], lambda _, data: parse_manifest(data), InvalidBundle),
    "jar": ([JAR], lambda _, data: read_jar(io.BytesIO(data)), InvalidBundle),
    "jar-manifest": ([b"A: b\r\n c\r\n\r\nName: x\r\n"], lambda _, data: parse_main_section(data), ()),
    "node": (
        [write_node(MANIFEST, b"1;"), layout_bundle(JSON, {"a.ts": b"1;"}, b"2;")],
        lambda _, data: read_node_manifest(io.BytesIO(data)),
        InvalidBundle,
    ),
    "token": ([TOKEN], read_link, InvalidLink),
    "python": (
        [
            PYTHON_MANIFEST_PREFIX + text + b"\n"
            for text in (json.dumps(JSON).encode(), base64.b64encode(MANIFEST))
        ],
        lambda _, data: read_python_manifest(io.BytesIO(data)),
        InvalidBundle,
    ),
    "callback-signature": (
        [callback.sign_body(callback.create_sender_secret(KEYS, ADDRESS), b"{}", 1000).encode()],
        as_text(lambda text: callback.verify_signature(KEYS, ADDRESS, text, b"{}", 1000)),
        callback.InvalidSignature,
    ),
    "request-name": ([b"d/r%2F1/t/12/iteration=345", b"d/r/t"], as_text(RequestRef.parse), InvalidUse),
    "time": (
        [b"2026-12-24", b"0001-01-01T00:00+01:00", b"9999-12-31T23:59Z", b"1798000000.5"],
        as_text(lambda text: RangeBound(end_of_day=True).convert(text, None, None)),
        click.BadParameter,
    ),
    "version": ([b"v1.20.300-beta.345+build", b"1.0.0rc1"], as_text(parse_version), ()),
    "evidence": ([EVIDENCE], as_text(lambda text: parse_evidence(text, "e.json")), CapabilitiesError),
    "feature-runs": ([RUNS], as_text(lambda text: parse_runs(text, "e.json")), CapabilitiesError),
    "configuration": (
        [b'style = "plain"\nfeatures = "f.yaml"\nsdks = [{manifest = "a.yaml"}]\ntargets = ["a.md"]\n'],
        as_file(read_config),
        CapabilitiesError,
    ),
    "answers": (
        [b"- {task: ask, choose: [Approve], map_index: 1}\n- task: b\n  choose: OK\n"],
        as_file(read_answers),
        AnswersUnreadable,
    ),
    "profiles": ([b"default:\n  url: http://a\n  token: b\n"], as_file(read_profiles), InvalidUse),
}


@pytest.mark.parametrize("name", PARSERS)
def test_parsers_raise_only_their_own_errors(name: str) -> None:
    """Each mutation of valid data quickly gives a value or a one-line error."""
    samples, read, refusal = PARSERS[name]
    rng, number, until = random.Random(SEED), 0, time.monotonic() + SECONDS
    while number < INPUTS or time.monotonic() < until:
        data = b"".join(mutate(rng, rng.choice(samples)) for _ in range(rng.choice((1, 1, 2))))
        number += 1
        began, problem = time.thread_time(), None
        try:
            read(rng, data)
        except refusal as error:
            problem = repr(error) if "\n" in str(error) else None
        except Exception as error:
            problem = repr(error)
        if problem or time.thread_time() - began > CPU_SECONDS:
            pytest.fail(f"input {number} of seed {SEED}, {data.hex()[:5000]}: {problem or 'too slow'}")


@pytest.mark.parametrize(
    ("read", "data", "says"),
    [
        (parse_manifest, MANIFEST + b"#" * 2**20, "at most 1048576 bytes"),
        (parse_manifest, b"dags: " + b"[" * 9999, "nesting"),
        (lambda data: read_jar(io.BytesIO(data)), jar({"A": "x" * 2**24}), "at most 16777216 bytes"),
        (
            lambda data: read_node_manifest(io.BytesIO(data)),
            NODE_LAYOUT_PREFIX + b"[" * 2**21,
            "at most 1048576 bytes",
        ),
        (lambda data: read_node_manifest(io.BytesIO(data)), FAR, "does not reach to the end of the file"),
    ],
)
def test_size_and_depth_limits(read: Callable[[bytes], Any], data: bytes, says: str) -> None:
    """A known size is checked before reading."""
    with pytest.raises(InvalidBundle, match=says):
        read(data)


def test_a_body_of_random_values_is_always_answered() -> None:
    """Whatever a well-formed frame holds, there is exactly one event for it."""
    rng = random.Random(SEED + 2)
    session = SupervisorSession(terminal="provisional")
    session.start(STARTUP)
    session.data_to_send()
    names = ["GetXCom", "SetXCom", "DeferTask", "MaskSecret", "SkipDownstreamTasks", "TriggerDagRun", 7, None]
    for number in range(INPUTS):
        body = {
            "type": rng.choice(names),
            **{key: anything(rng, 3) for key in ("key", "value", "tasks", "conf")},
        }
        (event,) = session.receive_comm(encode_frame([number, body, anything(rng, 1)]))
        if isinstance(event, RequestReceived) and event in session.open_requests:
            session.reply(event, {"type": "XComResult", "value": anything(rng, 3)})
        assert len(session.data_to_send()) == 1


def anything(rng: random.Random, depth: int) -> Any:
    """Return a random value that MessagePack can hold."""
    kind = rng.randrange(8 if depth else 6)
    simple = [None, True, rng.randrange(-(2**40), 2**40), rng.random(), "t" * rng.randrange(4), b"\xff"]
    if kind < 6:
        return simple[kind]
    if kind == 6:
        return [anything(rng, depth - 1) for _ in range(rng.randrange(4))]
    return {rng.choice(["a", "b", 1, "type"]): anything(rng, depth - 1) for _ in range(rng.randrange(4))}
