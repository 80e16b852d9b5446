"""Mutants of the reference target, each with one defect and the case that must detect it.

These are bugs in an SDK's logic. ``mutation/`` derives the bugs that change a single field.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

REFERENCE = Path(__file__).with_name("reference.py")


class Miniature(NamedTuple):
    """One defect.

    :param what: its description.
    :param caught_by: the case that detects it.
    :param old: a string in the reference target or its manifest.
    :param new: its replacement.
    :param hangs: whether the program fails to exit.
    """

    what: str
    caught_by: str
    old: str
    new: str
    hangs: bool = False

    def write(self, folder: Path) -> Path:
        """Write the program, as a bundle with its manifest in a comment."""
        text = REFERENCE.read_text(encoding="utf-8")
        manifest = manifest_line(text)
        assert (self.old in text) != (self.old in manifest), (
            f"{self.what}: what is to be replaced is not there"
        )
        return write(folder, manifest.replace(self.old, self.new), text.replace(self.old, self.new))


def manifest_line(text):
    """Return the first line of a bundle: its manifest as JSON."""
    lines = text.partition("\nTASKS = {")[2].splitlines()
    tasks = [line.split('"')[1] for line in lines if line.startswith('    "') and '": ' in line]
    manifest = {
        "airflow_bundle_metadata_version": "1.0",
        "sdk": {"language": "python", "version": "1", "supervisor_schema_version": "2026-06-16"},
        "dags": {"conformance": {"tasks": tasks}},
    }
    return f"# airflowMetadata={json.dumps(manifest)}\n"


def write(folder, manifest, text):
    """Write a bundle, and an adjacent file that a mutant depends on."""
    (folder / "beside").write_text("", encoding="utf-8")
    path = folder / "target.py"
    path.write_text(manifest + text, encoding="utf-8")
    return path


def write_reference(folder):
    """Write the reference target itself."""
    text = REFERENCE.read_text(encoding="utf-8")
    return write(folder, manifest_line(text), text)


_NARROW = "        if refused.code != code:"
_CLEAR = """        for key in context["xcom_keys_to_clear"] or ():
            request("DeleteXCom", key=key, map_index=ti["map_index"], **where())
"""
_CALL = "        result = task()\n"
_ASK = """        request(
            "CreateHITLDetailPayload", ti_id=ti["id"], subject="Publish?", options=["yes", "no"],
            body="The report is ready.", params={"reason": "none"}, assigned_users=[],
        )  # fmt: skip
"""
_REPORT = "report(run())\n"
_RESCHEDULED = '    if context["task_reschedule_count"] == 0:'
_READ_EVENTS = '    found = request("GetAssetEventByAsset", name="report", uri=None)["asset_events"]\n'
_SPLIT = r're.split(r"[\s,]+", os.environ'
_NEWLINE = 'json.dumps(line, ensure_ascii=False).encode() + b"\\n"'
_BINDINGS = '    for each in context.get("arg_bindings") or ():\n'
_ARGUMENT = 'each["value"] if each["kind"] == "literal" else pull(each["task_id"])'

MINIATURES = (
    # success
    Miniature(
        "a refused success goes unnoticed", "messages/refused-success",
        _REPORT, "try:\n    report(run())\nexcept Refused:\n    pass\n",
    ),
    # failed
    Miniature(
        "a failure leaves a result behind", "states/failed-is-no-success",
        '    raise RuntimeError("broken on purpose")', '    push("return_value", None)\n    raise RuntimeError("broken on purpose")',
    ),
    # skipped
    Miniature(
        "a skipped task exits with 1", "states/skipped-exits-with-zero",
        _REPORT, 'ended = run()\nreport(ended)\nsys.exit(ended.body.get("state") == "skipped")\n',
    ),
    Miniature(
        "a skip is retried", "states/skipped-is-no-failure",
        '"skip": end("TaskState", state="skipped")', '"skip": lambda: fail() if context["should_retry"] else end("TaskState", state="skipped")()',
    ),
    # removed
    Miniature(
        "the Dag is not looked at", "states/removed-of-another-dag",
        ' if ti["dag_id"] == "conformance" else None', "",
    ),
    Miniature(
        "an unknown task fails", "states/removed", 'End("TaskState", state="removed")', 'End("TaskState", state="failed")',
    ),
    Miniature(
        "an unknown task is retried", "states/removed-is-not-retried",
        'return End("TaskState", state="removed")',
        'return End("RetryTask") if context["should_retry"] else End("TaskState", state="removed")',
    ),
    # up_for_retry
    Miniature(
        "a retry is asked for after the last try", "retries/none-left",
        'and not context["should_retry"]:', 'and not context["should_retry"] and ti["try_number"] < 3:',
    ),
    Miniature(
        "the last retry is skipped", "retries/last-retry",
        'and not context["should_retry"]:', 'and not ti["try_number"] < context["max_tries"]:',
    ),
    Miniature("old XComs go last", "retries/clears-first", _CLEAR + _CALL, _CALL + _CLEAR),
    # retry-policy
    Miniature(
        "the policy cannot stop retries", "retries/policy-never",
        'if error == "never":\n        raise End("TaskState", state="failed")', 'if error == "never":\n        raise RuntimeError(error)',
    ),
    Miniature(
        "failing for good is failing", "retries/fail-for-good", '"fail_for_good": end("TaskState", state="failed")', '"fail_for_good": fail',
    ),
    # deferred
    Miniature(
        "a deferred process stays", "resume/defer-exits",
        _REPORT, 'ended = run()\nreport(ended)\ntime.sleep(60 if ended.type == "DeferTask" else 0)\n', hangs=True,
    ),
    Miniature(
        "any name goes on", "resume/unknown-name", 'if method != "woken":', 'if method == "__fail__":',
    ),
    Miniature(
        "a failed trigger goes on", "resume/trigger-failed",
        'if method != "woken":', 'if method == "__fail__":\n        return None\n    if method != "woken":',
    ),
    # up_for_reschedule
    Miniature(
        "coming back is a retry", "resume/reschedule-is-no-retry",
        _RESCHEDULED, '    if context["should_retry"]:\n        raise End("RetryTask")\n' + _RESCHEDULED,
    ),
    # awaiting_input
    Miniature("the question is never written", "resume/ask", _ASK, ""),
    Miniature(
        "silence is a no", "resume/nobody-answered",
        'if "error" in event:\n        raise End("TaskState", state="failed")', 'if "error" in event:\n        return "no"',
    ),
    # mixed-lang-stub-target
    Miniature(
        "a length comes in one piece", "framing/reply-byte-by-byte",
        'int.from_bytes(exactly(4), "big")', 'int.from_bytes(comm.recv(4), "big")',
    ),
    Miniature("any reply will do", "framing/reply-twice", "            if got == number:\n                break", "            break"),
    Miniature(
        "a closed channel is waited for", "handshake/closed-before-startup",
        '            raise ConnectionError("the supervisor closed the channel")', "            time.sleep(60)", hangs=True,
    ),
    Miniature(
        "TERM is ignored", "deadline/while-it-works",
        "logs = None\n", "__import__('signal').signal(15, __import__('signal').SIG_IGN)\nlogs = None\n", hangs=True,
    ),
    Miniature(
        "a new field is refused", "handshake/unknown-fields",
        _REPORT, 'assert "field_of_tomorrow" not in context\n' + _REPORT,
    ),
    Miniature("answers of threads are mixed up", "concurrency/threads", 'variable(f"v{n}")', 'variable(f"v{3 - n}")'),
    # xcom-read-write
    Miniature(
        "only the return value has the map index", "xcom/mapped-instance-writes",
        'value=value, map_index=ti["map_index"],', 'value=value, map_index=ti["map_index"] if key == "return_value" else None,',
    ),
    Miniature(
        "a read defaults to the map index of the reader", "xcom/mapped-instance-reads",
        'pull("upstream", "part")', 'pull("upstream", "part", ti["map_index"])',
    ),
    Miniature("a result of 0 is not stored", "xcom/boundary-zero", "if result is not None:", "if result not in (None, 0):"),
    Miniature("null is a value", "xcom/missing", "    if value is not None:\n        push", "    if True:\n        push"),
    Miniature("an empty map is a list", "xcom/empty-map", 'push("copy", value)', 'push("copy", [] if value == {} else value)'),
    Miniature(
        "a megabyte is cut", "large/xcom-of-a-megabyte",
        'push("return_value", result,', 'push("return_value", result[:1_000_000] if isinstance(result, str) else result,',
    ),
    Miniature(
        "a result that is refused is a success", "errors/xcom-write-refused",
        "            push(\"return_value\", result, len(result) if sized else None)",
        "            try:\n                push(\"return_value\", result, len(result) if sized else None)\n"
        "            except Refused:\n                pass",
    ),
    # connection-read
    Miniature("a port is a text", "connections/all-fields", 'db["port"], db', 'db["port"] and str(db["port"]), db'),
    Miniature(
        "an unreadable connection is a missing one", "errors/connection-refused",
        _NARROW, '        if refused.code != code and code != "CONNECTION_NOT_FOUND":',
    ),
    # variable-read-write
    Miniature("a variable is not removed", "variables/text", '    request("DeleteVariable", key="source")\n', ""),
    Miniature(
        "a default hides every error", "errors/another-error-is-no-default",
        _NARROW, '        if refused.code != code and code != "VARIABLE_NOT_FOUND":',
    ),
    Miniature(
        "a refused write goes unnoticed", "errors/write-refused",
        '    request("PutVariable", key="target", value=variable("source"), description=None)\n',
        '    try:\n        request("PutVariable", key="target", value=variable("source"), description=None)\n'
        "    except Refused as refused:\n        if refused.code != 'API_SERVER_ERROR':\n            raise\n",
    ),
    # task-state-store, asset-state-store
    Miniature(
        "a task's value is not removed", "stores/task-first",
        '    request(f"Delete{suffix}", key="gone", **place)\n',
        '    if which != "Task":\n        request(f"Delete{suffix}", key="gone", **place)\n',
    ),
    Miniature(
        "an asset's store is not cleared", "stores/asset-clear",
        'request("ClearAssetStateStoreByName", name="report") and None', "None",
    ),
    # asset events
    Miniature("the extra is lost", "assets/emit", '"extra": extra}', '"extra": {}}'),
    Miniature(
        "events come in the wrong order", "assets/read", "for event in found]", "for event in reversed(found)]",
    ),
    Miniature(
        "unreadable events are no events", "assets/read-refused", _READ_EVENTS,
        "    try:\n    " + _READ_EVENTS + "    except Refused:\n        found = []\n",
    ),
    # taskflow-binding
    Miniature("a default is lost", "arguments/default", 'given = {"ratio": 0.5}', 'given = {"ratio": 0.0}'),
    Miniature(
        "a falsy argument is omitted", "arguments/boundary-falsy", _BINDINGS, _BINDINGS + '        if not each.get("value", 1):\n            continue\n',
    ),
    Miniature(
        "an argument of false is omitted", "arguments/false-is-not-omitted",
        _BINDINGS, _BINDINGS + '        if each.get("value") is False:\n            continue\n',
    ),
    Miniature("an XCom is not pulled", "arguments/from-an-xcom", _ARGUMENT, 'each.get("value", "")'),
    Miniature("types are not looked at", "arguments/wrong-type", "if not isinstance(given[name], kind):", "if False:"),
    Miniature(
        "an argument is read with the map index of the reader", "arguments/in-a-mapped-instance",
        'pull(each["task_id"])', 'pull(each["task_id"], index=ti["map_index"])',
    ),
    # task-logging
    Miniature("early records are lost", "logging/early", 'logs.sendall(b"".join(BUFFERED))', "pass"),
    Miniature("a message is a format string", "logging/boundary-text", '{"event": event,', '{"event": event.replace("%s", ""),'),
    Miniature("nothing is filtered", "logging/below-the-threshold", "if LEVELS[level] >= threshold(logger):", "if True:"),
    Miniature(
        "loggers have no threshold", "logging/threshold-of-a-logger",
        "if name and (logger == name or", "if name and (False and",
    ),
    Miniature("only commas separate", "logging/thresholds-are-a-list", _SPLIT, _SPLIT.replace(r"[\s,]+", r",\s*")),
    Miniature(
        "a line break ends a record", "logging/several-lines",
        _NEWLINE, _NEWLINE.replace(".encode()", ".replace('\\\\n', '\\n').encode()"),
    ),
    Miniature(
        "a long record is cut", "logging/long", '{"event": event, "level"', '{"event": event[:65536], "level"',
    ),
    Miniature(
        "the log channel is closed too early", "logging/open-until-the-end",
        _REPORT, "ended = run()\nlogs.close()\nreport(ended)\n",
    ),
    Miniature(
        "the failure is not told", "logging/failure-is-told",
        '        log(f"the task failed: {error!r}", "error")\n', "",
    ),
    # mixed-lang-stub-target: termination
    Miniature(
        "a task whose supervisor has gone ends as if all were well", "cancellation/channel-closed",
        "    except ConnectionError:\n        raise\n", "    except ConnectionError:\n        sys.exit(0)\n",
    ),
    Miniature(
        "TERM is ignored while it asks", "cancellation/while-it-asks",
        "def run():\n", "import signal\n\nsignal.signal(signal.SIGTERM, signal.SIG_IGN)\n\n\ndef run():\n", hangs=True,
    ),
    # probe
    Miniature(
        "mapped results are reversed", "probe/pull-all-in-order", 'reply["root"]', 'reply["root"][::-1]',
    ),
    Miniature("the start date is the logical date", "probe/dates", '[run["logical_date"],', '[run["start_date"],'),
    Miniature("map index 0 is omitted", "probe/pull-first-instance", "map_index=index,", "map_index=index or None,"),
    # xcom-read-write: strings
    Miniature(
        "a 16-bit length is signed", "xcom/boundary-text-lengths", "    data = msgpack.packb(content)\n",
        "    data = msgpack.packb(content).replace(b'\\xda\\x80\\x00' + b'x' * 2**15, b'\\xa0')\n",
    ),
    Miniature(
        "text that looks like JSON is parsed", "xcom/boundary-json-as-text", '    value = pull("upstream")\n',
        '    value = pull("upstream")\n    value = json.loads(value) if str(value).startswith(\'{"\') else value\n',
    ),
    Miniature(
        "text that looks like a time is cut to milliseconds", "xcom/boundary-table", '    value = pull("upstream")\n',
        '    value = json.loads(re.sub(r"(:\\d\\d\\.\\d{3})\\d+Z", r"\\1Z", json.dumps(pull("upstream"))))\n',
    ),
    # timestamps
    Miniature(
        "a 32-bit timestamp is missing", "probe/dates-32-bit", "to_milliseconds(date) for date in dates",
        "to_milliseconds(date) if date and date.microsecond else None for date in dates",
    ),
    Miniature(
        "a 96-bit timestamp is missing", "probe/dates-96-bit", "to_milliseconds(date) for date in dates",
        "to_milliseconds(date) if date and date.year >= 1970 else None for date in dates",
    ),
    # state stores
    Miniature(
        "an error is a missing task value", "stores/task-read-refused",
        '"TASK_STORE_NOT_FOUND", "none"', '"API_SERVER_ERROR", "none"',
    ),
    Miniature(
        "an error is a missing asset value", "stores/asset-read-refused",
        '"ASSET_STORE_NOT_FOUND", "none"', '"API_SERVER_ERROR", "none"',
    ),
    # self-contained-bundle
    Miniature("the manifest names too much", "bundle/names-nothing-else", '["succeed", ', '["no_such_task", "succeed", '),
    Miniature("the manifest names too little", "bundle/names-its-tasks", '"fail", ', ""),
    Miniature(
        "the program needs its folder", "bundle/runs-elsewhere",
        "BUFFERED = []\n", 'BUFFERED = []\nopen(os.path.join(os.path.dirname(os.path.abspath(__file__)), "beside")).close()\n',
    ),
)  # fmt: skip
