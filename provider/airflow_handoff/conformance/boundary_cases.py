"""Build the cases that send the boundary values through every path that carries a value."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from airflow_handoff.conformance import boundary_values as values

Definition = dict[str, Any]
Cases = Iterator[tuple[str, Definition]]

_ANY_JSON = {"table": values.TABLE, **values.FALSY}


def build_boundary_cases() -> Cases:
    """Yield the name of each case, and its definition in the format of the case files."""
    yield from _build_xcom_cases()
    yield from _build_argument_cases()
    yield from _build_variable_cases()
    yield from _build_connection_cases()
    yield from _build_store_cases("task", "reference/messages.md#gettaskstatestore")
    yield from _build_store_cases("asset", "reference/messages.md#getassetstatestorebyname")
    yield from _build_event_cases()
    yield from _build_error_cases()
    yield from _build_instance_cases()
    yield from _build_native_dag_cases()


def _expect_result(value: Any, **holdings: Any) -> Definition:
    return {
        "end": {"type": "SucceedTask"},
        "holdings": {**holdings, "xcoms": {"return_value": {"$sent": value}}},
    }


def _build_xcom_cases() -> Cases:
    rows = {
        **_ANY_JSON,
        "amount": values.AMOUNT,
        "largest": values.LARGEST_INTEGER,
        "text-lengths": values.SIZED_STRINGS,
        "json-as-text": '{"a": 1}',
        "number-as-text": "123",
    }
    for name, value in rows.items():
        expect = _expect_result(value)
        expect["holdings"]["xcoms"]["copy"] = {"$sent": value}
        if isinstance(value, list):
            expect["messages"] = [{"type": "SetXCom", "key": "return_value", "mapped_length": len(value)}]
        case = {
            "why": "XComs and results are stored unchanged. Floats have 64 bits, and only null means that "
            "there is no value: 0, false and empty values are stored too. An empty list has the "
            "mapped_length 0. A string stays a string, whatever its length or content.",
            "spec": "reference/messages.md#setxcom",
            "proves": "xcom-read-write",
            "task": "xcom_roundtrip",
            "has": {"xcoms": {"upstream": {"return_value": value}}},
            "expect": expect,
        }
        yield f"xcom/boundary-{name}", case


def _build_argument_cases() -> Cases:
    rows: dict[str, dict[str, Any]] = {
        "falsy": {"name": "", "count": 0, "ratio": 0.0},
        "largest": {"name": values.TEXT, "count": values.LARGEST_INTEGER, "ratio": values.AMOUNT},
        "smallest": {"name": "007", "count": -values.LARGEST_INTEGER, "ratio": values.LONGEST_FRACTION},
    }
    for name, arguments in rows.items():
        case = {
            "why": "Arguments reach the task unchanged. An argument of 0 or an empty string is not omitted.",
            "spec": "reference/messages.md#startupdetails",
            "proves": "taskflow-binding",
            "since": "2026-10-30",
            "task": "arguments",
            "expect": _expect_result(list(arguments.values())),
        }
        literals = [{"name": key, "kind": "literal", "value": value} for key, value in arguments.items()]
        yield f"arguments/boundary-{name}", {**case, "start": {"arg_bindings": literals}}
        results = [{"name": key, "kind": "xcom", "task_id": f"wähle_{key}"} for key in arguments]
        xcoms = {f"wähle_{key}": {"return_value": value} for key, value in arguments.items()}
        from_xcoms = {**case, "start": {"arg_bindings": results}, "has": {"xcoms": xcoms}}
        yield f"arguments/boundary-{name}-from-xcoms", from_xcoms


def _build_variable_cases() -> Cases:
    for name, text in {"text": values.TEXT, "zero": "0", "null": "null"}.items():
        case = {
            "why": "A Variable is an unchanged string, even if it has white space or looks like a number.",
            "spec": "reference/messages.md#putvariable",
            "proves": "variable-read-write",
            "task": "variable_roundtrip",
            "has": {"variables": {"source": text}},
            "expect": _expect_result(text, variables={"target": {"$sent": text}}),
        }
        yield f"variables/boundary-{name}", case


def _build_connection_cases() -> Cases:
    rows = {"falsy": ("", 0), "largest": (values.TEXT[:450], 65535), "encoded": (values.LOOKS_ENCODED, 1)}
    for name, (text, port) in rows.items():
        fields = {
            "conn_type": "generic", "host": text, "login": text, "password": text, "port": port,
            "schema": text,
        }  # fmt: skip
        case = {
            "why": "The fields of a connection are unchanged. An empty password is not a missing one.",
            "spec": "reference/messages.md#connectionresult",
            "proves": "connection-read",
            "task": "connection",
            "has": {"connections": {"db": fields}},
            "expect": _expect_result(list(fields.values())),
        }
        yield f"connections/boundary-{name}", case


def _fill_store(owner: str, value: Any) -> Definition:
    if owner == "task":
        return {"task_store": {"cursor": value}}
    return {"asset_store": {"report": {"mark": value}}}


def _build_store_cases(owner: str, spec: str) -> Cases:
    common_fields = {"spec": spec, "proves": f"{owner}-state-store"}
    for name, value in _ANY_JSON.items():
        case = {
            "why": "A stored value is read unchanged. A default does not replace 0, false or an empty value.",
            **common_fields,
            "task": f"{owner}_store_get",
            "has": {"assets": ["report"], **_fill_store(owner, value)},
            "expect": _expect_result(value),
        }
        yield f"stores/{owner}-boundary-{name}", case
    for name, number in {"zero": 0, "largest": values.LARGEST_INTEGER}.items():
        case = {
            "why": "A value is written to the store unchanged, even if it is 0 or needs more than 32 bits.",
            **common_fields,
            "task": f"{owner}_store",
            "has": {"assets": ["report"], **_fill_store(owner, number - 1)},
            "expect": _expect_result(number, **_fill_store(owner, number)),
        }
        yield f"stores/{owner}-boundary-writes-{name}", case


def _build_event_cases() -> Cases:
    for name in ("table", "false"):
        case = {
            "why": "The payload of a trigger's event reaches the resumed task unchanged.",
            "spec": "reference/messages.md#defertask",
            "proves": "deferred",
            "task": "defer",
            "expect": {"end": {"type": "DeferTask"}},
            "resume": {"event": _ANY_JSON[name]},
            "then": _expect_result([[1, 2], _ANY_JSON[name]]),
        }
        yield f"resume/boundary-{name}", case
    case = {
        "why": "The numbers in the extras of asset events are unchanged.",
        "spec": "reference/messages.md#asseteventsresult",
        "proves": "asset-event-read",
        "task": "asset_read",
        "has": {"asset_events": {"report": [{"rows": number} for number in values.INTEGERS]}},
        "expect": _expect_result(values.INTEGERS),
    }
    yield "assets/boundary-integers", case


def _build_error_cases() -> Cases:
    """Use the message of an error, which is the only input that a target's tasks write to the log."""
    # Airflow stores 500 characters of a retry reason.
    message = " ".join(["boundary-values:", *values.PLAIN_STRINGS, *map(str, values.FLOATS)]).ljust(300, "x")
    common_fields: Definition = {
        "task": "retry_policy",
        "start": {"should_retry": True, "max_tries": 2},
        "has": {"variables": {"error": message}},
    }
    case = {
        "why": "A log record that quotes an error message has it unchanged. It is not a format string.",
        "spec": "reference/protocol.md#logs",
        "proves": "task-logging",
        "tier": "MAY",
        "optional": True,
        **common_fields,
        "expect": {"logs_preserve": message, "exit": "any"},
    }
    yield "logging/boundary-text", case
    case = {
        "why": "The reason for a retry contains the error message unchanged.",
        "spec": "reference/messages.md#retrytask",
        "proves": "retry-policy",
        **common_fields,
        "expect": {"end": {"type": "RetryTask", "retry_reason": {"$contains": message}}},
    }
    yield "retries/boundary-text", case


def _build_instance_cases() -> Cases:
    for name, instance in {"first": values.FIRST_INSTANCE, "last": values.LAST_INSTANCE}.items():
        identity = ["conformance", "identity", values.RUN_ID, instance["try_number"], instance["map_index"]]
        case: Definition = {
            "why": "The task gets its run ID, try number and map index unchanged. 0 is a valid index.",
            "spec": "reference/protocol.md#task-instances",
            "proves": "mixed-lang-stub-target",
            "task": "identity",
            "start": {**instance, "run_id": values.RUN_ID},
            "expect": _expect_result(identity),
        }
        yield f"handshake/boundary-{name}-instance", case
    key = values.TEXT[:450]  # Airflow stores 512 characters of a key.
    case = {
        "why": "The last attempt of the last mapped instance deletes, reads and writes the right XComs.",
        "spec": "reference/protocol.md#task-instances",
        "proves": "up_for_retry",
        "task": "xcom_key",
        "start": {**values.LAST_INSTANCE, "run_id": values.RUN_ID, "xcom_keys_to_clear": [key]},
        "has": {"xcoms": {"upstream": {"part": "shared"}}},
        "expect": {"messages": [{"type": "DeleteXCom", "key": {"$sent": key}}], **_expect_result("shared")},
    }
    yield "retries/boundary-last-instance", case
    case = {
        "why": "The last mapped instance asks for its own predecessor.",
        "spec": "reference/protocol.md#task-instances",
        "proves": "mixed-lang-stub-target",
        "tier": "MAY",
        "optional": True,
        "task": "previous_instance",
        "start": values.LAST_INSTANCE,
        "expect": {"messages": [{"type": "GetPreviousTI", "map_index": values.LAST_INSTANCE["map_index"]}]},
    }
    yield "messages/boundary-previous-instance", case
    case = {
        "why": "The task gets its reschedule count unchanged, and apart from its try number.",
        "spec": "reference/messages.md#rescheduletask",
        "proves": "up_for_reschedule",
        "task": "reschedule",
        "start": {"task_reschedule_count": 2**16},
        "expect": _expect_result([1, 2**16]),
    }
    yield "resume/boundary-reschedule-count", case


def _build_native_dag_cases() -> Cases:
    common_fields = {"spec": "reference/protocol.md#parsing-protocol", "since": "2026-10-30"}
    for name, limit in {"zero": 0, "large": 256}.items():
        case = {
            "why": "A param has the value from the run's conf. Its default does not replace 0.",
            **common_fields,
            "proves": "dag-params",
            "task": "extract",
            "start": {"dag_id": "conformance_dag", "conf": {"limit": limit}},
            "expect": _expect_result(list(range(1, limit + 1))),
        }
        yield f"dags/boundary-{name}-param", case
    bindings = [{"name": "rows", "kind": "xcom", "task_id": "scale"}]
    for name, results in {"no-result": [], "one-result": [values.LARGEST_INTEGER]}.items():
        case = {
            "why": "The results of a mapped task in this run are a list, even if there is one or none.",
            **common_fields,
            "proves": "dynamic-task-mapping",
            "task": "total",
            "start": {"dag_id": "conformance_dag", "run_id": values.RUN_ID, "arg_bindings": bindings},
            "has": {
                "xcoms": {f"scale[{index}]": {"return_value": value} for index, value in enumerate(results)}
            },
            "expect": {
                **_expect_result(sum(results)),
                "never": [{"include_prior_dates": True}, {"previous_iteration": True}],
            },
        }
        yield f"dags/boundary-{name}", case
