"""Use ``airflow_handoff.wire``, which implements both sides of the protocol without sockets or Airflow."""

# ruff: noqa: S101, PT017, PT018

from datetime import UTC, datetime

from airflow_handoff.wire.frames import FrameDecoder, decode_payload, encode_frame
from airflow_handoff.wire.log_writer import Threshold, encode_record
from airflow_handoff.wire.logs import LogDecoder, OutputDecoder
from airflow_handoff.wire.messages import InvalidMessage, parse_request
from airflow_handoff.wire.requests import GetVariable, GetXCom, SucceedTask
from airflow_handoff.wire.responses import VariableResult
from airflow_handoff.wire.session import SupervisorSession
from airflow_handoff.wire.task_session import Started, TaskSession

# The decoder returns a frame once it is complete. It raises FrameViolation, with the byte offset and the
# reason, if the length is zero or above the limit, or if the payload is not a valid array.
data = encode_frame([7, {"type": "GetVariable", "key": "region"}])
decoder = FrameDecoder(max_frame=1024 * 1024)
frames = list(decoder.feed(data[:9])) + list(decoder.feed(data[9:]))
assert decode_payload(frames[0]) == [7, {"type": "GetVariable", "key": "region"}]

# Each message is a frozen class that follows the newest schema.
asked = {"type": "GetXCom", "key": "rows", "dag_id": "sales", "run_id": "r1", "task_id": "load"}
assert parse_request(asked) == GetXCom(key="rows", dag_id="sales", run_id="r1", task_id="load")

try:
    parse_request({"type": "GetXCom", "key": 7})
except InvalidMessage as invalid:
    assert (invalid.type_name, invalid.status_code) == ("GetXCom", 422)

# Write and read log records.
logs = LogDecoder()
(record,) = logs.feed(encode_record("loaded", "warning", logger="acme.load", fields={"rows": 3}))
assert (record.event, record.level, record.fields) == ("loaded", "warning", {"rows": 3})
(record,) = logs.feed(b'{"event": "odd", "level": ["info"], "msg": 1}\n')
assert record.fields == {"level_": '["info"]', "msg_": 1}

stderr = OutputDecoder("stderr", "error")
assert stderr.feed(b"[main] INFO org.acme.Job - started\n")[0].level == "info"

threshold = Threshold.from_environ({"AIRFLOW__LOGGING__NAMESPACE_LEVELS": "acme=debug"})
assert threshold.sends("debug", "acme.load") and not threshold.sends("debug", "other")

now, uuid = datetime.now(UTC), "00000000-0000-0000-0000-000000000001"
run = {"dag_id": "sales", "run_id": "r1"}
dates = dict.fromkeys(["logical_date", "data_interval_start", "data_interval_end", "start_date", "end_date"])
startup_details = {
    "type": "StartupDetails",
    "ti": {**run, "id": uuid, "task_id": "load", "try_number": 1, "dag_version_id": uuid},
    "dag_rel_path": "sales.py",
    "bundle_info": {"name": "dags-folder"},
    "start_date": now,
    "sentry_integration": "",
    "ti_context": {
        "max_tries": 0,
        "dag_run": {
            **run,
            **dates,
            "run_after": now,
            "run_type": "manual",
            "state": "running",
            "consumed_asset_events": [],
            "partition_key": None,
        },
    },
}

# Connect both sides in memory. SupervisorSession takes these arguments:
# - terminal: a "final" message takes effect when it is accepted, a "provisional" one when the process exits.
# - on_violation: "end" the session, or "record" the violation and continue if the next frame can be found.
# - parse: the function that validates a request, such as parse_request.
supervisor, task = SupervisorSession(), TaskSession()


def to_task():
    """Deliver the supervisor's frames, and return the task's events."""
    return [event for data in supervisor.data_to_send() for event in task.receive_comm(data)]


def to_supervisor():
    """Deliver the task's frames, and return the supervisor's events."""
    return [event for data in task.data_to_send() for event in supervisor.receive_comm(data)]


supervisor.start(startup_details)
assert isinstance(to_task()[0], Started)

task.request(GetVariable(key="region"))
(asked,) = to_supervisor()
supervisor.reply(asked, VariableResult(key="region", value="eu"))
(answer,) = to_task()
assert answer.message == VariableResult(key="region", value="eu")

task.request(SucceedTask(end_date=now))
(final,) = to_supervisor()
assert final.terminal and final.body["outlet_events"] == []
supervisor.reply(final)
supervisor.receive_comm(b"")
assert supervisor.finish(exit_code=0).report.state == "success"
