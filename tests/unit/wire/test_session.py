"""Test the supervisor and task sessions against each other and against invalid input."""

from __future__ import annotations

import subprocess
import sys
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.unit.wire.vectors import MALFORMED, VECTORS, WELL_FORMED, Vector, read

from airflow_handoff.wire.ending import Outcome, describe_exit
from airflow_handoff.wire.frames import FrameDecoder, UnencodableFrame, decode_payload, encode_frame
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.requests import (
    GetVariable,
    MaskSecret,
    RescheduleTask,
    RetryTask,
    SucceedTask,
    TaskState,
)
from airflow_handoff.wire.responses import ErrorResponse, StartupDetails, VariableResult
from airflow_handoff.wire.session import RequestReceived, RequestRefused, SupervisorSession
from airflow_handoff.wire.states import SessionMisuse, State, Violation
from airflow_handoff.wire.task_session import ReplyReceived, Started, TaskSession

NOW = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)
STARTUP: dict[str, Any] = read(VECTORS / "StartupDetails.json")[0].decoded[1]


def supervisor(**arguments: Any) -> SupervisorSession:
    """Return a supervisor's session whose task is running."""
    should_retry = arguments.pop("should_retry", False)
    session = SupervisorSession(**arguments)
    session.start({**STARTUP, "ti_context": {**STARTUP["ti_context"], "should_retry": should_retry}})
    session.data_to_send()
    return session


def pair(**arguments: Any) -> tuple[SupervisorSession, TaskSession]:
    """Return both ends of a run that has started."""
    ours, theirs = SupervisorSession(**arguments), TaskSession()
    ours.start(STARTUP)
    (started,) = carry_back(ours, theirs)
    assert isinstance(started, Started)
    return ours, theirs


def carry(theirs: TaskSession, ours: SupervisorSession) -> list[Any]:
    """Deliver the task's output to the supervisor."""
    return [event for data in theirs.data_to_send() for event in ours.receive_comm(data)]


def carry_back(ours: SupervisorSession, theirs: TaskSession) -> list[Any]:
    """Deliver the supervisor's output to the task."""
    return [event for data in ours.data_to_send() for event in theirs.receive_comm(data)]


def send(session: SupervisorSession, *content: Any) -> Any:
    """Let a task send one frame and return the one event it causes."""
    (event,) = session.receive_comm(encode_frame(content))
    return event


def sent(session: SupervisorSession) -> list[list[Any]]:
    """Return what the supervisor wrote, as a task decodes it."""
    return [decode_payload(frame) for data in session.data_to_send() for frame in FrameDecoder().feed(data)]


def succeed(**fields: Any) -> dict[str, Any]:
    """Return the body of a success."""
    return {"type": "SucceedTask", "end_date": NOW, **fields}


# -- the ordinary run -------------------------------------------------------------------------------------


def test_run_from_start_to_end() -> None:
    """Startup, a request, its answer, and a success that both ends agree on."""
    ours, theirs = pair()
    number = theirs.request(GetVariable(key="k"), carrier={"traceparent": "00-1"})
    (asked,) = carry(theirs, ours)
    assert (asked.message, asked.carrier, ours.open_requests) == (
        GetVariable(key="k"),
        {"traceparent": "00-1"},
        (asked,),
    )
    ours.reply(asked, VariableResult(key="k", value="v"))
    (answer,) = carry_back(ours, theirs)
    assert answer == ReplyReceived(number, VariableResult(key="k", value="v"), None, answer.body)
    theirs.request(SucceedTask(end_date=NOW))
    (events,) = carry(theirs, ours)
    assert (events.terminal, ours.state, theirs.state) == (True, State.REPORTING, State.REPORTING)
    ours.reply(events)
    carry_back(ours, theirs)
    assert (ours.state, theirs.state) == (State.REPORTED, State.REPORTED)
    assert ours.receive_comm(b"") == []
    outcome = ours.finish(0)
    assert isinstance(outcome.report, SucceedTask)
    assert outcome.failure is None
    assert theirs.receive_comm(b"") == []
    assert (ours.state, theirs.state) == (State.ENDED, State.ENDED)


def test_startup_frame_has_id_zero_and_may_clash_with_the_first_request() -> None:
    """Both count from zero, as on the real wire."""
    ours, theirs = SupervisorSession(), TaskSession()
    ours.start(STARTUP)
    (data,) = ours.data_to_send()
    assert decode_payload(next(iter(FrameDecoder().feed(data))))[0] == 0
    (started,) = theirs.receive_comm(data)
    assert isinstance(started.details, StartupDetails)
    assert started.body == STARTUP
    assert theirs.request(GetVariable(key="k")) == 0


def test_error_reaches_the_task_from_both_places() -> None:
    """A body of type ErrorResponse and a third element are the same to the caller."""
    ours, theirs = pair()
    for place in ("body", "error"):
        theirs.request(GetVariable(key="k"))
        (asked,) = carry(theirs, ours)
        ours.reply(asked, **{place: ErrorResponse(error="VARIABLE_NOT_FOUND", detail={"key": "k"})})
        (answer,) = carry_back(ours, theirs)
        assert answer.error == ErrorResponse(error="VARIABLE_NOT_FOUND", detail={"key": "k"})
        assert answer.message is None


def test_two_open_requests_may_share_an_id_and_each_has_one_reply() -> None:
    """Replies are tracked per request, and replying twice is an error."""
    session = supervisor()
    first = send(session, 3, {"type": "GetVariable", "key": "a"})
    second = send(session, 3, {"type": "GetVariable", "key": "b"})
    session.reply(second, VariableResult(key="b", value="2"))
    session.reply(first, VariableResult(key="a", value="1"))
    assert [(number, body["key"]) for number, body, _ in sent(session)] == [(3, "b"), (3, "a")]
    with pytest.raises(SessionMisuse, match=r"3 \(GetVariable\) already"):
        session.reply(first)


def test_should_retry_is_taken_from_the_startup_details() -> None:
    """The API server's value is used if present."""
    assert supervisor(should_retry=True).should_retry is True
    session = SupervisorSession(should_retry=True)
    session.start({"type": "StartupDetails", "ti_context": {}})
    assert session.should_retry is True


@pytest.mark.parametrize(
    "vector", [vector for vector in WELL_FORMED if vector.from_task], ids=lambda vector: vector.name
)
def test_captured_requests_produce_events(vector: Vector) -> None:
    """Each produces one event with the captured ID and body."""
    session = supervisor(should_retry=True)
    (event,) = session.receive_comm(vector.frame)
    assert event.id == vector.decoded[0]
    if isinstance(event, RequestReceived):
        assert {**event.body, **vector.decoded[1]} == event.body
        session.reply(event)
    assert len(session.data_to_send()) == 1


def test_airflow_is_not_imported() -> None:
    """An SDK author installs the package without it."""
    rooms = "wire.session, airflow_handoff.wire.task_session, airflow_handoff.bundles.index"
    code = f"import sys, airflow_handoff.{rooms}; print('airflow' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "False\n"


# -- requests that cannot be served -----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"type": "NoSuchThing"}, 400),
        ({"x": 1}, 400),
        (None, 400),
        ([], 400),
        ({"type": "GetVariable", "key": 7}, 422),
        ({"type": "RetryTask", "end_date": NOW, "zzz": 1}, 422),
        ({"type": "SetXCom", "key": "k", "dag_id": "d", "run_id": "r", "task_id": "t", "value": b"x"}, 422),
        ({"type": "TaskState", "state": "success"}, 422),
    ],
)
def test_unknown_request_is_answered_and_the_connection_stays(body: Any, status: int) -> None:
    """The answer has the same id and says what is wrong; the next request is served."""
    session = supervisor()
    refused = send(session, 41, body)
    assert isinstance(refused, RequestRefused)
    ((number, nothing, error),) = sent(session)
    assert (number, nothing, error["type"], error["error"]) == (41, None, "ErrorResponse", "GENERIC_ERROR")
    assert error["detail"]["status_code"] == status
    assert refused.reason in error["detail"]["message"]
    assert isinstance(send(session, 42, {"type": "GetVariable", "key": "k"}), RequestReceived)
    assert session.state is State.RUNNING


def test_custom_parser() -> None:
    """The event has the parser's result and the original map."""
    session = supervisor(parse=lambda body: MaskSecret(value=body))
    asked = send(session, 1, {"type": "FromTheFuture"})
    assert asked.message == MaskSecret(value={"type": "FromTheFuture"})
    assert asked.body == {"type": "FromTheFuture"}


def test_reply_that_cannot_be_sent_is_an_error_reply() -> None:
    """The task gets an error instead of waiting forever."""
    session = supervisor(limits=Limits(max_frame=2000))
    for value in ("x" * 5000, object(), 2**70):
        asked = send(session, 5, {"type": "GetVariable", "key": "k"})
        session.reply(asked, {"type": "VariableResult", "key": "k", "value": value})
        ((number, nothing, error),) = sent(session)
        assert (number, nothing, error["detail"]["status_code"]) == (5, None, 500)


# -- violations -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("terminal", ["final", "provisional"])
@pytest.mark.parametrize("vector", MALFORMED, ids=lambda vector: vector.name)
def test_broken_frame_ends_the_session_with_one_line(vector: Vector, terminal: Any) -> None:
    """Nothing is read or written after the violation, and the outcome has the reason."""
    session = supervisor(terminal=terminal)
    good = encode_frame([1, {"type": "GetVariable", "key": "k"}])
    asked, violation = session.receive_comm(bytes(good) + vector.frame)
    assert isinstance(asked, RequestReceived)
    assert isinstance(violation, Violation)
    assert violation.offset == len(good)
    assert session.state is State.BROKEN
    session.reply(asked, VariableResult(key="k", value="v"))
    assert session.data_to_send() == []
    assert session.receive_comm(good) == []
    outcome = session.finish(-9)
    assert outcome.report is None
    assert outcome.failure == violation.reason
    assert "\n" not in violation.reason


def test_recording_session_continues_after_violations() -> None:
    """The conformance suite sees all violations while the framing is intact."""
    session = supervisor(on_violation="record")
    faults = encode_frame({"a": 1})  # type: ignore[arg-type]
    events = session.receive_comm(
        bytes(faults) + bytes(encode_frame([1, {"type": "GetVariable", "key": "k"}]))
    )
    assert [type(event) for event in events] == [Violation, RequestReceived]
    assert not events[0].fatal
    (fatal,) = session.receive_comm(b"\x00\x00\x00\x00")
    assert fatal.fatal
    assert session.violation is fatal
    assert session.state is State.BROKEN


def test_request_before_the_startup_details_is_a_violation() -> None:
    """The supervisor must send the first message."""
    session = SupervisorSession()
    event = send(session, 0, {"type": "GetVariable", "key": "k"})
    assert isinstance(event, Violation)
    assert "before the startup details" in event.reason


def test_channel_that_ends_inside_a_frame_is_a_violation() -> None:
    """A crash during a write is distinguished from a clean exit."""
    session = supervisor()
    assert session.receive_comm(b"\x00\x00") == []
    (violation,) = session.receive_comm(b"")
    assert "ended inside a frame" in violation.reason
    assert session.receive_comm(b"") == []


# -- how a run ends ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("exit_code", "words"), [(0, "exit code 0"), (3, "exit code 3"), (-9, "killed by SIGKILL")]
)
@pytest.mark.parametrize("terminal", ["final", "provisional"])
def test_exit_without_terminal_message_fails(exit_code: int, words: str, terminal: Any) -> None:
    """Exit code 0 alone is not a success."""
    session = supervisor(terminal=terminal)
    session.receive_comm(b"")
    outcome = session.finish(exit_code)
    assert outcome == Outcome(None, f"The program ended without reporting a result ({words}).")


@pytest.mark.parametrize("terminal", ["final", "provisional"])
def test_null_lists_are_filled(terminal: Any) -> None:
    """A success without outlets, or with null ones, carries empty lists to the API server."""
    for fields in ({}, {"task_outlets": None, "outlet_events": None}):
        session = supervisor(terminal=terminal)
        events = send(session, 1, succeed(**fields))
        assert (events.message.task_outlets, events.message.outlet_events) == ([], [])
        assert (events.body["task_outlets"], events.body["outlet_events"]) == ([], [])
    session = supervisor(terminal=terminal)
    outlet = {"name": "a", "uri": "u", "type": "Asset"}
    events = send(session, 1, succeed(task_outlets=[outlet], outlet_events=[{"x": 1}]))
    assert (events.body["task_outlets"], events.body["outlet_events"]) == ([outlet], [{"x": 1}])


def test_retry_requires_remaining_attempts() -> None:
    """Otherwise the task fails with a note."""
    body = {"type": "RetryTask", "end_date": NOW, "retry_reason": "because"}
    granted = send(supervisor(should_retry=True), 1, body)
    assert isinstance(granted.message, RetryTask)
    assert granted.message.retry_reason == "because"
    assert granted.body == body
    assert granted.note is None
    session = supervisor(should_retry=False)
    denied = send(session, 1, body)
    assert denied.message == TaskState(state="failed", end_date=NOW)
    assert denied.body["type"] == "TaskState"
    assert "because" in denied.note
    session.reply(denied)
    assert session.finish(1).report == TaskState(state="failed", end_date=NOW)


def test_final_report_counts_when_the_caller_accepts_it() -> None:
    """If the API server rejects it, the task may report another state."""
    session = supervisor()
    events = send(session, 1, succeed())
    session.reply(events, error={"type": "ErrorResponse", "error": "API_SERVER_ERROR"})
    assert (session.report, session.state) == (None, State.RUNNING)
    events = send(session, 2, succeed())
    session.reply(events, ErrorResponse())
    assert session.report is None
    events = send(session, 3, {"type": "TaskState", "state": "failed"})
    session.reply(events)
    assert session.report == TaskState(state="failed")


def test_final_report_is_not_overridden() -> None:
    """Airflow has it already; a later crash or violation only adds a line to the log."""
    session = supervisor()
    session.reply(send(session, 1, succeed()))
    session.receive_comm(b"\x00\x00\x00\x00")
    outcome = session.finish(-11)
    assert isinstance(outcome.report, SucceedTask)
    assert session.violation is not None


def test_provisional_report_is_acknowledged_by_the_session_and_held() -> None:
    """The caller does not reply, and reads it from the outcome after the process exits."""
    session = supervisor(terminal="provisional")
    events = send(session, 8, succeed())
    assert events.terminal
    assert session.open_requests == ()
    assert sent(session) == [[8, None, None]]
    assert session.state is State.REPORTED
    assert isinstance(session.finish(0).report, SucceedTask)


def test_violation_discards_provisional_report() -> None:
    """It has not been sent to Airflow, and the program is no longer trusted."""
    session = supervisor(terminal="provisional")
    send(session, 8, succeed())
    session.receive_comm(b"\x00\x00\x00\x00")
    outcome = session.finish(0)
    assert outcome.report is None
    assert outcome.failure is not None
    assert "Invalid frame" in outcome.failure


@pytest.mark.parametrize("terminal", ["final", "provisional"])
def test_messages_after_first_report(terminal: Any) -> None:
    """A second report gets a 409. Other requests are served and marked as late."""
    session = supervisor(terminal=terminal)
    events = send(session, 1, succeed())
    if terminal == "final":
        session.reply(events)
    session.data_to_send()
    again = send(session, 2, {"type": "TaskState", "state": "failed"})
    assert isinstance(again, RequestRefused)
    ((number, _, error),) = sent(session)
    assert (number, error["detail"]["status_code"]) == (2, 409)
    late = send(session, 3, {"type": "GetVariable", "key": "k"})
    assert late.late
    session.reply(late, VariableResult(key="k", value="v"))
    assert sent(session)[0][0] == 3
    assert isinstance(session.finish(0).report, SucceedTask)


def test_report_accepted_after_the_channel_ended_counts() -> None:
    """A runtime may exit while its report is still on the way to the API server."""
    session = supervisor()
    events = send(session, 1, {"type": "RescheduleTask", "end_date": NOW, "reschedule_date": NOW})
    session.receive_comm(b"")
    session.reply(events)
    assert isinstance(session.finish(0).report, RescheduleTask)


@pytest.mark.parametrize(
    ("code", "words"),
    [
        (None, "unknown"),
        (137, "exit code 137"),
        (-15, "killed by SIGTERM"),
        (-99, "signal 99"),
    ],
)
def test_exit_description(code: int | None, words: str) -> None:
    """Signals are shown by name if possible."""
    assert words in describe_exit(code)


# -- logs and output --------------------------------------------------------------------------------------


def test_final_partial_lines_are_kept() -> None:
    """All three streams keep their unfinished last line, also after the comm channel has broken."""
    session = supervisor()
    assert session.receive_logs(b'{"event":"a","level":"error"}\n{"event"') == [LogRecord("a", "error")]
    session.receive_comm(b"\x00\x00\x00\x00")
    assert session.receive_logs(b':"b"}') == []
    assert session.receive_logs(b"") == [LogRecord("b")]
    assert session.receive_output("stderr", b"x\ny") == [LogRecord("x", "error", "task.stderr")]
    assert session.receive_output("stderr", b"") == [LogRecord("y", "error", "task.stderr")]
    assert session.receive_output("stdout", b"z\n") == [LogRecord("z", "info", "task.stdout")]


# -- misuse by the local caller ---------------------------------------------------------------------------


def test_invalid_supervisor_start() -> None:
    """Starting twice or with unencodable details writes nothing."""
    session = SupervisorSession()
    with pytest.raises(UnencodableFrame):
        session.start({"type": "StartupDetails", "ti": object()})
    session.start(STARTUP)
    with pytest.raises(SessionMisuse, match=r"startup details: .* running"):
        session.start(STARTUP)
    assert len(session.data_to_send()) == 1


def test_invalid_task_transitions() -> None:
    """The task session rejects the same transitions as the supervisor."""
    theirs = TaskSession()
    with pytest.raises(SessionMisuse, match=r"request: .* new"):
        theirs.request(GetVariable(key="k"))
    ours, theirs = pair()
    theirs.request(SucceedTask(end_date=NOW))
    with pytest.raises(SessionMisuse, match=r"terminal message: .* reporting"):
        theirs.request(TaskState(state="failed"))
    theirs.request(GetVariable(key="k"))
    assert theirs.open_requests == (0, 1)
    theirs.receive_comm(b"")
    with pytest.raises(SessionMisuse, match="while the session is ended"):
        theirs.request(GetVariable(key="k"))
    del ours


def test_task_may_report_again_after_a_failed_report() -> None:
    """Both ends go back to running together."""
    ours, theirs = pair()
    theirs.request(SucceedTask(end_date=NOW))
    (events,) = carry(theirs, ours)
    ours.reply(events, error=ErrorResponse(error="API_SERVER_ERROR"))
    (answer,) = carry_back(ours, theirs)
    assert answer.error.error == "API_SERVER_ERROR"
    assert (ours.state, theirs.state) == (State.RUNNING, State.RUNNING)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ([0, {"type": "VariableResult", "key": "k", "value": "v"}, None], "got VariableResult"),
        ([0, {"type": "NoSuch"}, None], "NoSuch"),
        ([0, None, {"type": "ErrorResponse"}], "got ErrorResponse"),
    ],
)
def test_first_message_must_be_startup_details(content: list[Any], reason: str) -> None:
    """The task session reports anything else as a violation."""
    theirs = TaskSession()
    (violation,) = theirs.receive_comm(encode_frame(content))
    assert reason in violation.reason
    assert theirs.state is State.BROKEN
    assert theirs.receive_comm(b"x") == []


def test_unexpected_replies() -> None:
    """An unknown type is tolerated, but an unknown ID is a violation."""
    ours, theirs = pair()
    number = theirs.request(GetVariable(key="k"))
    (answer,) = theirs.receive_comm(encode_frame([number, {"type": "FromTheFuture"}, None]))
    assert "FromTheFuture" in answer.error.detail["message"]
    assert answer.body == {"type": "FromTheFuture"}
    (violation,) = theirs.receive_comm(encode_frame([number, None, None]))
    assert "id 0" in violation.reason
    del ours
