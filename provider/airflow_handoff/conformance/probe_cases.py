"""Build the cases of the task ``probe``, each of which is an instruction and its expected effect."""

from __future__ import annotations

import json
from datetime import datetime, timedelta
from typing import Any

from airflow_handoff.conformance import boundary_values as values
from airflow_handoff.conformance.boundary_cases import Cases, Definition
from airflow_handoff.conformance.probe import INSTRUCTION_TASK, PROBE_TASK
from airflow_handoff.conformance.timestamps import get_event_time

#: A key or name that changes if an SDK trims it, cuts it or drops its accents.
_NAME = " größe " + "x" * 255 + " "
#: It has milliseconds, and is not on the same day in all time zones.
_TIME = datetime.fromisoformat("2026-11-29T23:30:15.250+00:00")
_HOUR = timedelta(hours=1)
#: Times that MessagePack encodes in each size. The first two rows include some whose highest bit is set.
_TIMES_BY_BITS = {
    32: ["2027-01-01T00:00:00", "1970-01-01T00:00:01", "2038-01-19T03:14:08", "2106-02-07T06:28:15"],
    64: ["2027-01-01T00:00:00.750", "1970-01-01T00:00:00.125", "2106-02-07T06:28:16", "2250-01-01T00:00:00"],
    96: ["1969-12-31T23:59:59", "1900-01-01T00:00:00", "1960-06-01T12:00:00.250", "1969-07-20T20:17:40"],
}


def build_probe_cases() -> Cases:
    """Yield the name of each case, and its definition in the format of the case files."""
    builders = (
        _build_run_cases,
        _build_xcom_cases,
        _build_log_cases,
        _build_store_cases,
        _build_asset_cases,
        _build_question_cases,
    )
    for build_cases in builders:
        for name, case in build_cases():
            holdings = case.setdefault("has", {})
            holdings.setdefault("xcoms", {})[INSTRUCTION_TASK] = {"return_value": case.pop("instruction")}
            yield f"probe/{name}", {**case, "task": PROBE_TASK, "optional": True}


def _expect_result(value: Any) -> Definition:
    return {
        "end": {"type": "SucceedTask"},
        "holdings": {"xcoms": {"return_value": {"result": {"$sent": value}}}},
    }


def _to_milliseconds(timestamp: datetime | None) -> int | None:
    return None if timestamp is None else round(timestamp.timestamp() * 1000)


def _build_run_cases() -> Cases:
    common_fields = {"spec": "reference/messages.md#dagrun", "proves": "mixed-lang-stub-target"}
    names = ("logical_date", "data_interval_start", "data_interval_end", "run_after")
    rows: dict[str, list[datetime | None]] = {
        "dates": [_TIME + hours * _HOUR for hours in (0, -24, 2, 5)],
        "dates-missing": [None, None, None, _TIME],
    }
    for name, dates in rows.items():
        case = {
            "why": "Each date of the run is its own field, not another date or the start date. A run "
            "without a logical date or data interval has none.",
            **common_fields,
            "instruction": {"do": "run_dates"},
            "start": dict(zip(names, dates, strict=True)),
            "expect": _expect_result([_to_milliseconds(date) for date in dates]),
        }
        yield name, case
    for bits, texts in _TIMES_BY_BITS.items():
        dates = [datetime.fromisoformat(f"{text}+00:00") for text in texts]
        case = {
            "why": "MessagePack has three sizes of timestamp: 32 bits for a whole second, as in most "
            "scheduled runs, 64 bits with a fraction or after 2106, and 96 bits before 1970.",
            **common_fields,
            "instruction": {"do": "run_dates"},
            "start": dict(zip(names, dates, strict=True)),
            "expect": _expect_result([_to_milliseconds(date) for date in dates]),
        }
        yield f"dates-{bits}-bit", case
    case = {
        "why": "The run's conf reaches the task unchanged.",
        **common_fields,
        "instruction": {"do": "conf"},
        "start": {"conf": values.TABLE},
        "expect": _expect_result(values.TABLE),
    }
    yield "conf", case
    # It has no integers, which the JSON parsers of many languages return as floats.
    extra = {"floats": values.FLOATS, "strings": values.TABLE["strings"], "ssl": False, "ca": None}
    connection = {"conn_type": "generic", "extra": json.dumps(extra, ensure_ascii=False)}
    case = {
        "why": "A connection's extra is complete, and keeps the types of its values.",
        "spec": "reference/messages.md#connectionresult",
        "proves": "connection-read",
        "instruction": {"do": "connection_extra", "conn_id": "größe"},
        "has": {"connections": {"größe": connection}},
        "expect": _expect_result(extra),
    }
    yield "connection-extra", case


def _fill_instances(results: list[Any]) -> Definition:
    return {"xcoms": {f"wähle[{index}]": {_NAME: result} for index, result in enumerate(results)}}


def _build_xcom_cases() -> Cases:
    for name, index in {"first": 0, "last": values.LAST_INSTANCE["map_index"]}.items():
        case: Definition = {
            "why": "Reading one instance of a mapped task sends its map index, even if that is 0. Without "
            "it, Airflow returns the results of all instances.",
            "spec": "reference/messages.md#getxcom",
            "proves": "xcom-read-write",
            "instruction": {"do": "pull", "task_id": "wähle", "key": _NAME, "map_index": index},
            "start": {"map_index": 1},
            "has": {"xcoms": {f"wähle[{index}]": {_NAME: "wanted"}, "wähle[1]": {_NAME: "another"}}},
            "expect": {"messages": [{"type": "GetXCom", "map_index": index}], **_expect_result("wanted")},
        }
        yield f"pull-{name}-instance", case
    rows: dict[str, list[Any]] = {
        "in-order": [3, 1, 2, 1, values.TABLE, *values.FALSY.values(), 10, "last"],
        "one": [[1, 2]],
        "none": [],
    }
    for name, results in rows.items():
        case = {
            "why": "The results of a mapped task are a list in the order of their map indexes, even if "
            "there is one or none. They are not sorted, reversed or filtered.",
            "spec": "reference/messages.md#getxcomsequenceslice",
            "proves": "xcom-read-write",
            "instruction": {"do": "pull_all", "task_id": "wähle", "key": _NAME},
            "has": _fill_instances(results),
            "expect": {
                **_expect_result(results),
                "never": [{"include_prior_dates": True}, {"previous_iteration": True}],
            },
        }
        yield f"pull-all-{name}", case
    case = {
        "why": "An error while reading the results of a mapped task is not treated as an empty list.",
        "spec": "reference/messages.md#errorresponse",
        "proves": "xcom-read-write",
        "negative": True,
        "instruction": {"do": "pull_all", "task_id": "wähle", "key": _NAME},
        "has": _fill_instances([1, 2]),
        "misbehave": [
            {"on": name, "do": "error"} for name in ("GetXComSequenceSlice", "GetXComSequenceItem")
        ],
        "expect": {"end": {"type": "TaskState", "state": "failed"}},
    }
    yield "pull-all-refused", case


def _build_log_cases() -> Cases:
    rows = {"text": (values.TEXT, values.LARGEST_INTEGER), "falsy-fields": ("", 0)}
    for name, (text, number) in rows.items():
        message = f"probe: {text} end"
        record = {"event": {"$sent": message}, "who": {"$sent": text}, "rows": {"$sent": number}}
        case = {
            "why": "A log record has its message and fields unchanged. The message is not a format string.",
            "spec": "reference/protocol.md#logs",
            "proves": "task-logging",
            "tier": "SHOULD",
            "instruction": {"do": "log", "message": message, "who": text, "rows": number},
            "expect": {"logs": [record], "end": {"type": "SucceedTask"}},
        }
        yield f"log-{name}", case


def _build_store_cases() -> Cases:
    expires_at = _TIME + timedelta(days=365 * 20)  # After 2038.
    for name, value in {"table": values.TABLE, "false": False}.items():
        case = {
            "why": "A value is stored unchanged, and expires at the time that the task gave.",
            "spec": "reference/messages.md#settaskstatestore",
            "proves": "task-state-store",
            "instruction": {
                "do": "task_store_set", "key": _NAME, "value": value,
                "expires_at": _to_milliseconds(expires_at),
            },
            "expect": {
                "messages": [{"type": "SetTaskStateStore", "expires_at": expires_at}],
                "holdings": {"task_store": {"$sent": {_NAME: value}}},
            },
        }  # fmt: skip
        yield f"task-store-set-{name}", case
        case = {
            "why": "A value is stored unchanged, for the right asset.",
            "spec": "reference/messages.md#setassetstatestorebyname",
            "proves": "asset-state-store",
            "instruction": {"do": "asset_store_set", "name": _NAME, "key": _NAME, "value": value},
            "has": {"assets": [_NAME]},
            "expect": {"holdings": {"asset_store": {"$sent": {_NAME: {_NAME: value}}}}},
        }
        yield f"asset-store-set-{name}", case
    case = {
        "why": "A value is read with exactly the key that the task gave.",
        "spec": "reference/messages.md#gettaskstatestore",
        "proves": "task-state-store",
        "instruction": {"do": "task_store_get", "key": _NAME},
        "has": {"task_store": {_NAME: "wanted"}},
        "expect": _expect_result("wanted"),
    }
    yield "task-store-get", case
    case = {
        "why": "A value is read with exactly the asset name and key that the task gave.",
        "spec": "reference/messages.md#getassetstatestorebyname",
        "proves": "asset-state-store",
        "instruction": {"do": "asset_store_get", "name": _NAME, "key": _NAME},
        "has": {"assets": [_NAME], "asset_store": {_NAME: {_NAME: "wanted"}}},
        "expect": _expect_result("wanted"),
    }
    yield "asset-store-get", case


def _build_asset_cases() -> Cases:
    asset = {"name": _NAME, "uri": f"kit://{_NAME}"}
    event = {"dest_asset_key": asset, "extra": {"$sent": values.TABLE}}
    case = {
        "why": "An asset event has its asset and its extra unchanged.",
        "spec": "reference/messages.md#succeedtask",
        "proves": "asset-event-emit",
        "instruction": {"do": "emit", "name": _NAME, "extra": values.TABLE},
        "has": {"assets": [_NAME]},
        "expect": {"end": {"type": "SucceedTask", "task_outlets": [asset], "outlet_events": [event]}},
    }
    yield "emit", case
    extras = [{"number": 0}, values.TABLE, {"number": 2}, {"number": 3}, {"number": 4}]
    # Both ends of the window are the timestamps of events, which Airflow includes.
    window = {"after": _to_milliseconds(get_event_time(1)), "before": _to_milliseconds(get_event_time(3))}
    rows = {"window": (True, 2**16, [1, 2, 3]), "newest-first": (False, 2, [3, 2])}
    for name, (ascending, limit, indexes) in rows.items():
        events = [[_to_milliseconds(get_event_time(index)), extras[index]] for index in indexes]
        case = {
            "why": "A query for asset events has the window, order and limit that the task gave. The events "
            "keep their order, timestamps and extras.",
            "spec": "reference/messages.md#getasseteventbyasset",
            "proves": "asset-event-read",
            "instruction": {"do": "events", "name": _NAME, **window, "limit": limit, "ascending": ascending},
            "has": {"asset_events": {_NAME: extras}},
            "expect": {
                "messages": [{"type": "GetAssetEventByAsset", "limit": limit}],
                **_expect_result(events),
            },
        }
        yield f"events-{name}", case


def _build_question_cases() -> Cases:
    options = ["no", _NAME, "007", "yes"]
    users = [{"id": "007", "name": _NAME}, {"id": _NAME, "name": "Ada"}]
    params = {
        "id": values.LARGEST_INTEGER,
        "rate": values.LONGEST_FRACTION,
        "count": 0,
        "urgent": False,
        "note": values.TEXT,
    }
    form_values = {**params, "count": 1, "none": None}
    timeout_seconds = 30 * 24 * 60 * 60  # Its milliseconds need more than 31 bits.
    for instruction, chosen_options in {"ask": [_NAME], "ask_multiple": ["yes", _NAME, "007"]}.items():
        question = {"subject": _NAME, "body": values.TEXT, "options": options, "defaults": chosen_options}
        request = {
            "type": "CreateHITLDetailPayload",
            **{field: {"$sent": value} for field, value in question.items()},
            "assigned_users": users,
            "multiple": True if instruction == "ask_multiple" else {"$in": [None, False]},
            "params": {name: {"$either": [value, {"value": value}]} for name, value in params.items()},
        }
        case = {
            "why": "A question has the options, defaults, assignees, form and timeout that the task gave, "
            "and the task gets the whole answer. Without its assignees, any user could answer it.",
            "spec": "reference/messages.md#createhitldetailpayload",
            "proves": "awaiting_input",
            "instruction": {
                "do": instruction, **question, "assigned_users": users, "params": params,
                "timeout": timeout_seconds,
            },
            "expect": {
                "messages": [request],
                "end": {"type": "AwaitInputTask", "timeout": {"$seconds": timeout_seconds}},
            },
            "resume": {"answer": {"chosen_options": chosen_options, "params_input": form_values}},
            "then": _expect_result([chosen_options, form_values]),
        }  # fmt: skip
        yield instruction.replace("_", "-"), case
