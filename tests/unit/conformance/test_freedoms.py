"""A target that takes each freedom of the protocol passes. ``test_miniatures.py`` has wrong ones."""

from __future__ import annotations

import pytest
from tests.unit.conformance.miniatures import REFERENCE, manifest_line, write
from tests.unit.conformance.running import CASES, TIMEOUT_FACTOR, run_patiently, target_of

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.runner import run_cases

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow"),
]

CANCELLATION = """
def cancel(*_):
    write([int.from_bytes(b"last"), {"type": "TaskState", "state": "failed"}])
    received = b""
    while b"last" not in received:  # The signal can interrupt another reply.
        received += comm.recv(4096)
    os._exit(0)


__import__("signal").signal(15, cancel)
logs = None
"""
#: Its Dags, tasks and dependencies are in reverse order, and its arguments are positional.
NATIVE_DAGS = """
def describe_task(task_id, downstream=(), arguments=(), **options):
    bindings = [{"name": f"arg{index}", **argument} for index, argument in enumerate(arguments)]
    fields = {"task_id": task_id, "downstream_task_ids": downstream, "_arg_bindings": bindings, **options}
    return {"__type": "operator", "__var": fields}


def result_of(task_id):
    return {"kind": "xcom", "task_id": task_id}


def report_dags():
    tasks = [
        describe_task("end.close"),
        describe_task("small"),
        describe_task("large", ["end.close"]),
        describe_task("choose", ["small", "large"], [result_of("total")], _can_skip_downstream=True),
        describe_task("total", ["choose"], [result_of("scale")]),
        describe_task("scale", ["total"], [result_of("extract"), {"kind": "literal", "value": 2}]),
        describe_task("extract", ["scale"], retries=2, pool="kit"),
    ]
    place = {"fileloc": details["file"], "relative_fileloc": "team/target"}
    dags = [{"dag_id": "conformance_assets", **place}, {"dag_id": "conformance_dag", "tasks": tasks, **place}]
    serialized = [{"data": {"__version": 3, "dag": dag}} for dag in dags]
    request("DagFileParsingResult", fileloc=details["file"], serialized_dags=serialized, import_errors={})


def choose():
    total = pull(context["arg_bindings"][0]["task_id"])
    skipped = "small" if total > 5 else "large"
    request("SkipDownstreamTasks", tasks=[[skipped, -1]])
    push("skipmixin_key", {"skipped": [skipped]})


def approve():
    if context["next_method"] is None:
        request("CreateHITLDetailPayload", ti_id=ti["id"], subject="Go?", options=["Approve", "Reject"])
        raise End("AwaitInputTask", next_method="decided", next_kwargs={})
    event = context["next_kwargs"]["event"]
    log(f"{event['responded_by_user']['name']} at {event['responded_at']['__data__']['timestamp']:f}")
    if event["timedout"] or event["chosen_options"] == ["Reject"]:
        request("SkipDownstreamTasks", tasks=["route"])
        push("skipmixin_key", {"followed": []})


if details["type"] == "DagFileParseRequest":
    sys.exit(report_dags())
TASKS |= {"choose": choose, "approve": approve}
ti, context ="""
STALE_KEYS = 'context["xcom_keys_to_clear"] or ()'
#: Each freedom, as a replacement in the reference target.
FREEDOMS = {
    "SIGTERM is reported as a failure, with exit code 0": ("\nlogs = None\n", CANCELLATION),
    "TaskState has no end date": ('"AwaitInputTask") else', '"AwaitInputTask", "TaskState") else'),
    "old XComs are deleted in any order": (STALE_KEYS, f"reversed({STALE_KEYS})"),
    "early records are printed": ("BUFFERED.append(data)", "print(event, file=sys.stderr)"),
    "a connection has zero values for nulls": (
        '    return [db["conn_type"]',
        '    db = {name: ("", 0)[name == "port"] if value is None else value for name, value in db.items()}\n'
        '    return [db["conn_type"]',
    ),
    "request IDs have gaps": ("number += 1", "number += 7"),
    "native Dags": ("\nti, context =", NATIVE_DAGS),
    "native tasks run": (' if ti["dag_id"] == "conformance" else', ' if ti["dag_id"] != "another" else'),
}  # fmt: skip
#: What it supports of native Dags.
NATIVE_DIMENSIONS = {
    "native-dag-authoring",
    "task-args",
    "taskflow-dependencies",
    "explicit-dependencies",
    "branching",
    "if-else-branching",
    "human-in-the-loop",
}
NATIVE_CASES = {case.name: case for case in load_cases() if case.proves in NATIVE_DIMENSIONS}


def write_target(folder, *defects):
    text = REFERENCE.read_text(encoding="utf-8")
    manifest = manifest_line(text)
    for old, new in (*FREEDOMS.values(), *defects):
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    return target_of(write(folder, manifest, text))


def test_target_that_takes_every_freedom_passes(tmp_path):
    cases = [case.scale_timeouts(TIMEOUT_FACTOR) for case in (CASES | NATIVE_CASES).values()]
    results = run_cases(cases, write_target(tmp_path))
    assert {result.case.name: result.problems for result in results if result.outcome != "passed"} == {}


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [
        ("deadline/while-it-works", "def cancel(*_):\n", "def cancel(*_):\n    os._exit(0)\n"),
        ("logging/early", "print(event, file=sys.stderr)", "pass"),
        ("dags/sets-task-options", ', retries=2, pool="kit"', ""),
        ("dags/hands-on-arguments", "enumerate(arguments)", "enumerate(reversed(arguments))"),
        ("dags/records-skipped-tasks", '{"skipped": [skipped]}', '{"skipped": ["large"]}'),
        ("dags/records-skipped-tasks", '{"skipped": [skipped]}', '{"followed": [skipped]}'),
        ("dags/records-skipped-tasks", '{"skipped": [skipped]}', '{"skipped": [skipped], "followed": []}'),
        ("dags/chooses", "[[skipped, -1]]", "[[skipped, 0]]"),
        ("dags/approval-rejected", '{"followed": []}', '{"followed": ["route"]}'),
        ("dags/defines", '        describe_task("small"),\n', ""),
    ],
)
def test_freedom_does_not_excuse_a_defect(tmp_path, name, old, new):
    case = (CASES | NATIVE_CASES)[name]
    assert run_patiently(case, write_target(tmp_path, (old, new))).outcome == "failed"
