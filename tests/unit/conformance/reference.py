"""A minimal conforming target without an SDK, from which the mutants are derived.

It depends only on msgpack and shares no code with the conformance suite.
"""

import json
import os
import re
import socket
import sys
import threading
import time
from datetime import UTC, datetime, timedelta

import msgpack

LEVELS = {"debug": 10, "info": 20, "warning": 30, "error": 40, "critical": 50}
BUFFERED = []


class Refused(Exception):
    """The supervisor refused a request."""

    def __init__(self, error):
        super().__init__(f"refused: {error}")
        self.code = error.get("error")


class End(Exception):
    """The task ends with this message."""

    def __init__(self, type, **body):
        super().__init__(type)
        self.type, self.body = type, body


# -- the wire


def connect(which):
    """Connect to the address in an argument."""
    value = next(a for a in sys.argv if a.startswith(f"--{which}=")).split("=", 1)[1]
    host, _, port = value.rpartition(":")
    return socket.create_connection((host.strip("[]"), int(port)))


def exactly(size):
    """Read so many bytes."""
    data = bytearray()
    while len(data) < size:
        more = comm.recv(min(size - len(data), 1 << 20))
        if not more:
            raise ConnectionError("the supervisor closed the channel")
        data += more
    return bytes(data)


def read():
    """Read one frame."""
    data = exactly(int.from_bytes(exactly(4), "big"))
    try:
        return msgpack.unpackb(data, timestamp=3, strict_map_key=False)
    except ValueError as error:
        raise ConnectionError(f"not MessagePack: {error}") from error


def write(content):
    """Write one frame."""
    data = msgpack.packb(content)
    comm.sendall(len(data).to_bytes(4, "big") + data)


def request(type, **body):
    """Ask and return the body of the answer; one at a time."""
    global number
    with turn:
        number += 1
        write([number, {"type": type, **body}])
        while True:
            got, answer, error = read()
            if got == number:
                break
    if error is not None:
        raise Refused(error)
    if isinstance(answer, dict) and answer.get("type") == "ErrorResponse":
        raise Refused(answer)
    return answer or {}


def log(event, level="info", logger="conformance", **fields):
    """Write one record, or keep it until there is a channel."""
    if LEVELS[level] >= threshold(logger):
        line = {"event": event, "level": level, "logger": logger, "timestamp": now(), **fields}
        data = json.dumps(line, ensure_ascii=False).encode() + b"\n"
        if logs is None:
            BUFFERED.append(data)
        else:
            logs.sendall(data)


def threshold(logger):
    """Return the level that a logger's records must have."""
    found = os.environ.get("AIRFLOW__LOGGING__LOGGING_LEVEL", "INFO")
    for item in re.split(r"[\s,]+", os.environ.get("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "")):
        name, _, level = item.partition("=")
        if name and (logger == name or logger.startswith(name + ".")):
            found = level
    return LEVELS[found.lower()]


def now():
    """Return the present moment."""
    return datetime.now(UTC).isoformat()


# -- what tasks ask for


def where(task=None):
    """Return the place of an XCom."""
    return {"dag_id": ti["dag_id"], "run_id": ti["run_id"], "task_id": task or ti["task_id"]}


def pull(task, key="return_value", index=None):
    """Read an XCom."""
    return request("GetXCom", key=key, map_index=index, include_prior_dates=False, **where(task))["value"]


def push(key, value, length=None):
    """Write an XCom."""
    sized = {} if length is None else {"mapped_length": length}
    request("SetXCom", key=key, value=value, map_index=ti["map_index"], **where(), **sized)


def variable(key):
    """Read a variable."""
    return request("GetVariable", key=key)["value"]


def or_missing(code, default, type, field, **body):
    """Ask for what may be missing."""
    try:
        return request(type, **body)[field]
    except Refused as refused:
        if refused.code != code:
            raise
        return default


def count(which, key, place):
    """Count in a store."""
    code = "TASK_STORE_NOT_FOUND" if which == "Task" else "ASSET_STORE_NOT_FOUND"
    suffix = "TaskStateStore" if which == "Task" else "AssetStateStoreByName"
    more = {"expires_at": None} if which == "Task" else {}
    value = or_missing(code, 0, f"Get{suffix}", "value", key=key, **place)
    request(f"Set{suffix}", key=key, value=value + 1, **place, **more)
    request(f"Set{suffix}", key="gone", value=True, **place, **more)
    request(f"Delete{suffix}", key="gone", **place)
    return request(f"Get{suffix}", key=key, **place)["value"]


# -- the tasks


def fail():
    raise RuntimeError("broken on purpose")


def retry_policy():
    error = variable("error")
    if error == "later":
        raise End("RetryTask", retry_delay_seconds=5.0, retry_reason=error)
    if error == "never":
        raise End("TaskState", state="failed")
    raise RuntimeError(error)


def defer():
    method, kwargs = context["next_method"], context["next_kwargs"]
    if method is None:
        raise End(
            "DeferTask", classpath="example.Trigger", trigger_kwargs={"moment": 1}, trigger_timeout="PT5S",
            next_method="woken", next_kwargs={"kept": [1, 2]},
        )  # fmt: skip
    if method != "woken":
        raise RuntimeError(f"the trigger failed, or nobody knows {method}")
    return [kwargs["kept"], kwargs["event"]]


def reschedule():
    if context["task_reschedule_count"] == 0:
        moment = datetime.now(UTC) + timedelta(seconds=60)
        raise End("RescheduleTask", reschedule_date=moment.isoformat())
    return [ti["try_number"], context["task_reschedule_count"]]


def ask():
    if context["next_method"] is None:
        request(
            "CreateHITLDetailPayload", ti_id=ti["id"], subject="Publish?", options=["yes", "no"],
            body="The report is ready.", params={"reason": "none"}, assigned_users=[],
        )  # fmt: skip
        raise End("AwaitInputTask", next_method="answered", next_kwargs={})
    if context["next_method"] != "answered":
        raise RuntimeError(f"unknown method {context['next_method']}")
    event = context["next_kwargs"]["event"]
    if "error" in event:
        raise End("TaskState", state="failed")
    return event["chosen_options"][0]


def ask_typed():
    if context["next_method"] is None:
        fields = [
            ("decimal", "1.50", "decimal"),
            ("date", "2027-01-15", "date"),
            ("timedelta", "PT90S", "duration"),
        ]
        form = {name: {"value": text, "schema": {"format": format}} for name, text, format in fields}
        request("CreateHITLDetailPayload", ti_id=ti["id"], subject="Pay?", options=["OK"], params=form)
        raise End("AwaitInputTask", next_method="entered", next_kwargs={})
    entered = context["next_kwargs"]["event"]["params_input"]
    days, minutes = map(float, entered["timedelta"].strip("PM").split("DT"))
    objects = {
        "decimal": ("decimal.Decimal", 1, entered["decimal"]),
        "date": ("datetime.date", 2, entered["date"]),
        "timedelta": ("datetime.timedelta", 2, days * 86400 + minutes * 60),
    }
    keys = ("__classname__", "__version__", "__data__")
    return {name: dict(zip(keys, parts, strict=True)) for name, parts in objects.items()}


def identity():
    return [ti["dag_id"], ti["task_id"], ti["run_id"], ti["try_number"], ti["map_index"]]


def previous_instance():
    request("GetPreviousTI", dag_id=ti["dag_id"], task_id=ti["task_id"], map_index=ti["map_index"])


def xcom_roundtrip():
    value = pull("upstream")
    if value is not None:
        push("copy", value)
    return value


def variable_roundtrip():
    request("PutVariable", key="target", value=variable("source"), description=None)
    value = variable("target")
    request("DeleteVariable", key="source")
    return value


def parallel():
    found, errors = [None] * 4, []

    def one(n):
        try:
            found[n] = variable(f"v{n}")
        except Refused as refused:
            errors.append(refused)

    threads = [threading.Thread(target=one, args=(n,)) for n in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]
    return found


def connection():
    db = request("GetConnection", conn_id="db")
    return [db["conn_type"], db["host"], db["login"], db["password"], db["port"], db["schema"]]


def emit(name, extra):
    found = request("GetAssetByName", name=name)
    key = {"name": found["name"], "uri": found["uri"]}
    outlets.append({**key, "type": "Asset"})
    events.append({"dest_asset_key": key, "extra": extra})


def asset_read():
    found = request("GetAssetEventByAsset", name="report", uri=None)["asset_events"]
    return [event["extra"]["rows"] for event in found]


def log_levels():
    for level in LEVELS:
        log(level, level, "conformance.levels")


def log_text():
    log("Grüße, 世界 \N{ROCKET}", logger="conformance.text")
    log("two\nlines", logger="conformance.text")


def log_order():
    for n in range(500):
        log(f"record {n}", logger="conformance.order")


def log_output():
    print("to stdout")
    print("to stderr", file=sys.stderr)


def sleep():
    variable("ready")
    time.sleep(60)


def arguments():
    given = {"ratio": 0.5}
    for each in context.get("arg_bindings") or ():
        given[each["name"]] = each["value"] if each["kind"] == "literal" else pull(each["task_id"])
    kinds = {"name": str, "count": int, "ratio": float}
    for name, kind in kinds.items():
        if not isinstance(given[name], kind):
            raise TypeError(f"{name} is a {kind.__name__}")
    return [given[name] for name in kinds]


def to_milliseconds(timestamp):
    if isinstance(timestamp, str):
        timestamp = datetime.fromisoformat(timestamp)
    return None if timestamp is None else round(timestamp.timestamp() * 1000)


def to_timestamp(milliseconds):
    return datetime.fromtimestamp(milliseconds / 1000, UTC).isoformat()


def read_run_dates():
    run = context["dag_run"]
    dates = [run["logical_date"], run["data_interval_start"], run["data_interval_end"], run["run_after"]]
    return [to_milliseconds(date) for date in dates]


def pull_all(task_id, key):
    reply = request("GetXComSequenceSlice", key=key, start=None, stop=None, step=None, **where(task_id))
    return reply["root"]


def store_until(key, value, expires_at):
    request("SetTaskStateStore", ti_id=ti["id"], key=key, value=value, expires_at=to_timestamp(expires_at))


def read_events(name, after, before, **options):
    window = {"after": to_timestamp(after), "before": to_timestamp(before)}
    reply = request("GetAssetEventByAsset", name=name, uri=None, **window, **options)
    return [[to_milliseconds(event["timestamp"]), event["extra"]] for event in reply["asset_events"]]


def ask_question(timeout, **question):
    if context["next_method"] is None:
        request("CreateHITLDetailPayload", ti_id=ti["id"], **question)
        raise End("AwaitInputTask", next_method="probed", next_kwargs={}, timeout=f"PT{timeout}S")
    answer = context["next_kwargs"]["event"]
    return [answer["chosen_options"], answer["params_input"]]


INSTRUCTIONS = {
    "run_dates": read_run_dates,
    "conf": lambda: context["dag_run"]["conf"],
    "pull": lambda task_id, key, map_index: pull(task_id, key, map_index),
    "pull_all": pull_all,
    "connection_extra": lambda conn_id: json.loads(request("GetConnection", conn_id=conn_id)["extra"]),
    "log": lambda message, **fields: log(message, **fields),
    "task_store_set": store_until,
    "task_store_get": lambda key: request("GetTaskStateStore", ti_id=ti["id"], key=key)["value"],
    "asset_store_set": lambda **fields: request("SetAssetStateStoreByName", **fields),
    "asset_store_get": lambda **fields: request("GetAssetStateStoreByName", **fields)["value"],
    "emit": emit,
    "events": read_events,
    "ask": ask_question,
    "ask_multiple": lambda **question: ask_question(multiple=True, **question),
}


def probe():
    instruction = dict(pull("instruction"))
    handler = INSTRUCTIONS.get(instruction.pop("do"))
    return "unknown" if handler is None else {"result": handler(**instruction)}


def end(type, **body):
    """Return what ends a task at once."""

    def task():
        raise End(type, **body)

    return task


TASKS = {
    "succeed": lambda: None,
    "fail": fail,
    "fail_for_good": end("TaskState", state="failed"),
    "skip": end("TaskState", state="skipped"),
    "retry_later": end("RetryTask", retry_delay_seconds=90.0, retry_reason="busy"),
    "retry_policy": retry_policy,
    "defer": defer,
    "reschedule": reschedule,
    "ask": ask,
    "ask_typed": ask_typed,
    "identity": identity,
    "previous_instance": previous_instance,
    "xcom_roundtrip": xcom_roundtrip,
    "xcom_key": lambda: pull("upstream", "part"),
    "xcom_instance": lambda: pull("mapped", index=2),
    "return_list": lambda: [1, 2, 3],
    "return_number": lambda: 5,
    "variable_roundtrip": variable_roundtrip,
    "variable_default": lambda: or_missing(
        "VARIABLE_NOT_FOUND", "none", "GetVariable", "value", key="missing"
    ),
    "variable_get": lambda: variable("source"),
    "variable_two": lambda: [variable("first"), variable("second")],
    "parallel": parallel,
    "connection": connection,
    "connection_missing": lambda: or_missing(
        "CONNECTION_NOT_FOUND", "none", "GetConnection", "conn_type", conn_id="missing"
    ),
    "task_store": lambda: count("Task", "cursor", {"ti_id": ti["id"]}),
    "task_store_get": lambda: or_missing(
        "TASK_STORE_NOT_FOUND", "none", "GetTaskStateStore", "value", ti_id=ti["id"], key="cursor"
    ),
    "task_store_clear": lambda: request("ClearTaskStateStore", ti_id=ti["id"]) and None,
    "asset_store": lambda: count("Asset", "mark", {"name": "report"}),
    "asset_store_get": lambda: or_missing(
        "ASSET_STORE_NOT_FOUND", "none", "GetAssetStateStoreByName", "value", name="report", key="mark"
    ),
    "asset_store_clear": lambda: request("ClearAssetStateStoreByName", name="report") and None,
    "asset_emit": lambda: emit("report", {"rows": 3}),
    "asset_read": asset_read,
    "log_levels": log_levels,
    "log_fields": lambda: log("fields", logger="conformance.fields", rows=3, who="Grüße"),
    "log_text": log_text,
    "log_order": log_order,
    "log_long": lambda: log("x" * 200_000, logger="conformance.long"),
    "log_output": log_output,
    "sleep": sleep,
    "arguments": arguments,
    "probe": probe,
}


# -- one run


def run():
    """Run the task and return the message that ends it."""
    task = TASKS.get(ti["task_id"]) if ti["dag_id"] == "conformance" else None
    if task is None:
        return End("TaskState", state="removed")
    try:
        for key in context["xcom_keys_to_clear"] or ():
            request("DeleteXCom", key=key, map_index=ti["map_index"], **where())
        result = task()
        if result is not None:
            sized = isinstance(result, (list, dict)) and ti["map_index"] < 0
            push("return_value", result, len(result) if sized else None)
        return End("SucceedTask", task_outlets=outlets, outlet_events=events)
    except End as ended:
        return ended
    except ConnectionError:
        raise
    except Exception as error:
        log(f"the task failed: {error!r}", "error")
        return End("RetryTask", retry_reason=str(error))


def report(ended):
    """Send the message that ends the task."""
    if ended.type == "RetryTask" and not context["should_retry"]:
        ended = End("TaskState", state="failed")
    dated = {} if ended.type in ("DeferTask", "AwaitInputTask") else {"end_date": now()}
    request(ended.type, **ended.body, **dated)


logs = None
log("loading", logger="conformance.load")
comm, logs = connect("comm"), connect("logs")
logs.sendall(b"".join(BUFFERED))
turn, number = threading.Lock(), 0
details = read()[1]
ti, context = details["ti"], details["ti_context"]
outlets, events = [], []
report(run())
