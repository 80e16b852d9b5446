"""Run a single task against the simulated supervisor, and record or replay traces."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from airflow_handoff._utils.suggestions import find_closest_match
from airflow_handoff.bundles.metadata import parse_manifest
from airflow_handoff.conformance.answers import AnswerRefused, ProgramAnswer
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.record import Entry, RunRecord, from_json_value
from airflow_handoff.conformance.runner import Target
from airflow_handoff.conformance.startup import build_startup_details
from airflow_handoff.conformance.stores import Stores
from airflow_handoff.conformance.supervisor import FakeSupervisor, ReplySource
from airflow_handoff.exceptions import ConformanceError
from airflow_handoff.wire.frames import encode_frame
from airflow_handoff.wire.readable import to_json_value
from airflow_handoff.wire.values import DagRun, TaskInstance, TIRunContext

EntryCallback = Callable[[Entry], None]
#: Keys that are expected to differ between runs of the same program.
_TIMESTAMP_KEYS = ("end_date", "reschedule_date")


@dataclass(frozen=True)
class Trial:
    """
    The result of one run.

    :param record: The recorded events.
    :param differences: For a replay, the requests that differed from the trace. Otherwise, the answer that
        was refused or not used.
    :param questions: The questions that the task has asked, in order.
    """

    record: RunRecord
    differences: tuple[str, ...] = ()
    questions: tuple[Mapping[str, Any], ...] = ()

    @property
    def outcome(self) -> str:
        """The state that the task reported, or why there is none."""
        if self.record.startup_failure:
            return self.record.startup_failure
        if self.record.report is None:
            code = self.record.exit_code
            return f"the program exited with code {code} without reporting a result"
        return str(self.record.report["state"])

    @property
    def is_valid(self) -> bool:
        """Whether the task exists, reported a state and sent only valid, expected messages."""
        has_result = self.record.report is not None and not self.is_task_missing
        return has_result and not self.record.violations and not self.differences

    @property
    def is_task_missing(self) -> bool:
        """Whether the program does not implement the task."""
        return (self.record.report or {}).get("state") == "removed"


def split_task_name(name: str) -> tuple[str, str]:
    """
    Split ``dag.task`` into a Dag ID and a task ID.

    :raises ConformanceError: If either part is missing.
    """
    dag_id, _, task_id = name.partition(".")
    if not dag_id or not task_id:
        raise ConformanceError(f"Expected a task name in the form DAG.TASK, got {name!r}")
    return dag_id, task_id


def _read_declared_tasks(target: Target) -> dict[str, tuple[str, str]] | None:
    """Map each ``DAG.TASK`` of a program to its IDs, if the program supports ``--airflow-metadata``."""
    try:
        manifest = subprocess.run(  # noqa: S603  # the user's own program
            [*target.command, "--airflow-metadata"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            env=dict(target.environment),
            cwd=target.directory,
            timeout=5,
            check=True,
        ).stdout
        dags = parse_manifest(manifest).dags
    except (OSError, ValueError, subprocess.SubprocessError):
        return None
    return {f"{dag_id}.{name}": (dag_id, name) for dag_id, dag in dags.items() for name in dag.tasks}


def explain_missing_task(target: Target, task: str) -> str:
    """Build the error for a missing task, with suggestions if the program supports ``--airflow-metadata``."""
    names = _read_declared_tasks(target)
    if names is None:
        return f"the program does not have {task}"
    similar_name = find_closest_match(task, names)
    if similar_name:
        return f"the program does not have {task}; did you mean {similar_name}?"
    return f"the program does not have {task}; available tasks: {', '.join(names)}"


def describe_field_typo(key: str) -> str | None:
    """
    Return an error if a key looks like a misspelled startup field.

    Other keys may be from newer schemas.
    """
    names = [name for part in (TaskInstance, TIRunContext, DagRun) for name in part.__struct_fields__]
    similar_name = find_closest_match(key, names)
    if similar_name and key not in names:
        return f"unknown field {key!r}; did you mean {similar_name!r}?"
    return None


def run_single_task(
    target: Target,
    task: str,
    *,
    holdings: Holdings,
    changes: Mapping[str, Any] | None = None,
    answers: Sequence[ProgramAnswer] = (),
    timeout_seconds: float = 300.0,
    on_entry: EntryCallback = lambda _: None,
) -> Trial:
    """
    Run one task.

    :param task: The task as ``DAG.TASK``. Both IDs may contain dots.
    :param holdings: The supervisor's initial data.
    :param changes: Overrides for the startup details.
    :param answers: For its questions, in order. The program starts again after each, and the record is that
        of its last process.
    :param timeout_seconds: The timeout of each process, in seconds.
    :param on_entry: Called with each event as it occurs.
    """
    dag_id, task_id = split_task_name(task)
    if "." in task_id:  # Only the program knows which dot separates the IDs.
        dag_id, task_id = (_read_declared_tasks(target) or {}).get(task, (dag_id, task_id))
    stores = Stores(holdings, task_id)
    changes = dict(changes or {})
    unused_answers = list(answers)
    questions: list[Mapping[str, Any]] = []
    while True:
        supervisor = FakeSupervisor(
            build_startup_details(task_id, changes, dag_id=dag_id), stores, on_entry=on_entry
        )
        record = supervisor.run_program(
            list(target.command), dict(target.environment), target.directory, timeout_seconds
        )
        record.holdings = stores.holdings
        report = record.report or {}
        if report.get("state") != "awaiting_input" or stores.question is None or record.violations:
            problems = [f"answer {len(questions) + 1} was not used."] if unused_answers else []
            return Trial(record, tuple(problems), tuple(questions))
        questions.append(stores.question)
        if not unused_answers:
            return Trial(record, (), tuple(questions))
        try:
            event = unused_answers.pop(0).build_event(stores.question, report.get("timeout"))
        except AnswerRefused as refusal:
            problem = f"the answer to {stores.question['subject']!r} is not accepted: {refusal}"
            return Trial(record, (problem,), tuple(questions))
        changes["next_method"] = report["next_method"]
        changes["next_kwargs"] = {**(report.get("next_kwargs") or {}), "event": event}


#: Characters that are valid in JSON strings but that line-based readers treat as line breaks.
_LINE_ENDS = re.compile("[\x85\N{LINE SEPARATOR}\N{PARAGRAPH SEPARATOR}]")


def write_trace(record: RunRecord, path: Path) -> None:
    """Write a record as JSON Lines, including the hex-encoded bytes of each frame."""
    lines = []
    for entry in record.entries:
        is_frame = entry.source in ("task", "supervisor") and isinstance(entry.content, list)
        data = {"at": round(entry.elapsed_seconds, 6), "source": entry.source, "text": entry.text}
        if is_frame:
            data["hex"] = bytes(encode_frame(entry.content)).hex()
        if entry.content is not None:
            data["content"] = to_json_value(entry.content)
        line = json.dumps(data, ensure_ascii=False, default=str)
        lines.append(_LINE_ENDS.sub(lambda match: f"\\u{ord(match[0]):04x}", line))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")


@dataclass
class _RecordedReplies(ReplySource):
    """Replies to requests in the order recorded in a trace."""

    exchanges: list[tuple[Any, Any, Any]]
    differences: list[str] = field(default_factory=list)
    position: int = 0

    def answer_request(self, body: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return the next recorded reply, and note if the request differs from the recorded one."""
        if self.position >= len(self.exchanges):
            self.differences.append(f"the trace has no request {self.position + 1}: {body.get('type')}")
            return None
        recorded_request, recorded_reply, error = self.exchanges[self.position]
        self.position += 1
        if _drop_volatile_fields(recorded_request) != _drop_volatile_fields(body):
            expected = json.dumps(to_json_value(recorded_request), ensure_ascii=False)
            actual = json.dumps(to_json_value(dict(body)), ensure_ascii=False)
            self.differences.append(f"request {self.position}: expected {expected}, got {actual}")
        reply: dict[str, Any] | None = recorded_reply if error is None else error
        return reply


def _drop_volatile_fields(body: object) -> object:
    if not isinstance(body, Mapping):
        return body
    return {key: value for key, value in body.items() if key not in _TIMESTAMP_KEYS and value is not None}


def replay_trace(
    target: Target, trace: Path, *, timeout_seconds: float = 300.0, on_entry: EntryCallback = lambda _: None
) -> Trial:
    """
    Run the program with the startup details and replies from a trace.

    :raises ConformanceError: If the file is not a valid trace.
    """
    startup, exchanges = _read_trace(trace)
    recorded_replies = _RecordedReplies(exchanges)
    record = FakeSupervisor(startup, recorded_replies, on_entry=on_entry).run_program(
        list(target.command), dict(target.environment), target.directory, timeout_seconds
    )
    differences = list(recorded_replies.differences)
    if recorded_replies.position < len(exchanges):
        unsent_request = exchanges[recorded_replies.position][0]
        number = recorded_replies.position + 1
        differences.append(f"request {number} of the trace was not sent: {unsent_request.get('type')}")
    return Trial(record, tuple(differences))


def _read_trace(path: Path) -> tuple[dict[str, Any], list[tuple[Any, Any, Any]]]:
    startup: dict[str, Any] | None = None
    requests: list[tuple[int, Any]] = []
    replies_by_id: dict[int, list[tuple[Any, Any]]] = {}
    try:
        for line in path.read_text(encoding="utf-8").strip().split("\n"):
            entry = json.loads(line)
            content = from_json_value(entry.get("content"))  # A frame is [id, body, error].
            if entry["source"] == "task":
                requests.append((content[0], content[1]))
            elif entry["source"] == "supervisor" and startup is None:
                startup = content[1]
            elif entry["source"] == "supervisor":
                replies_by_id.setdefault(content[0], []).append((content[1], content[2]))
    except (ValueError, KeyError, TypeError, IndexError, OSError) as error:
        raise ConformanceError(f"{path} is not a trace from `handoff run --trace`: {error}") from None
    if startup is None:
        raise ConformanceError(f"The trace {path} has no startup details: nothing was sent to the program")
    exchanges = []
    for request_id, body in requests:
        replies = replies_by_id.get(request_id) or [(None, None)]
        reply, reply_error = replies[0]
        if len(replies) > 1:  # The last reply also answers any later request with this ID.
            replies.pop(0)
        exchanges.append((body, reply, reply_error))
    return startup, exchanges
