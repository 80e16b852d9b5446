"""
Parse frame bodies into typed messages.

``requests.py`` defines the messages that a task sends, and ``responses.py`` those that it receives. The
``type`` key contains the class name. Unknown fields are ignored unless the message forbids them. Timestamps
are MessagePack timestamps or RFC 3339 strings, durations are ISO 8601 strings, and UUIDs are strings.
"""

from __future__ import annotations

import functools
import inspect
import math
from collections.abc import Iterator, Mapping
from types import ModuleType
from typing import Any, TypeVar

import msgspec

from airflow_handoff.exceptions import WireError
from airflow_handoff.wire import requests, responses
from airflow_handoff.wire.limits import MAX_NESTING_DEPTH
from airflow_handoff.wire.limits import SCHEMA_VERSION as SCHEMA_VERSION
from airflow_handoff.wire.values import Message, Request, Response


class InvalidMessage(WireError):
    """
    Raised when a message has an unknown type or does not match the schema.

    :param type_name: The message type, or ``None`` if it is missing or not a string.
    :param reason: A description of the problem.
    :param status_code: An HTTP-style status: 400 for an unknown type, 422 for invalid fields.
    """

    def __init__(self, type_name: str | None, reason: str, status_code: int) -> None:
        super().__init__(f"{type_name or 'Invalid message'}: {reason}")
        self.type_name = type_name
        self.reason = reason
        self.status_code = status_code


_M = TypeVar("_M", bound=Message)


def _collect_message_classes(module: ModuleType, base: type[_M]) -> dict[str, type[_M]]:
    return {
        name: cls
        for name, cls in vars(module).items()
        if isinstance(cls, type) and issubclass(cls, base) and cls is not base and not name.startswith("_")
    }


#: The messages that a task sends, by type name.
REQUESTS: Mapping[str, type[Request]] = _collect_message_classes(requests, Request)
#: The messages that a task receives, by type name.
RESPONSES: Mapping[str, type[Message]] = {
    **_collect_message_classes(responses, Response),
    # Airflow's schema also lists this request as a response.
    "CreateHITLDetailPayload": requests.CreateHITLDetailPayload,
}


@functools.cache
def _list_json_fields(cls: type[Request]) -> tuple[str, ...]:
    """Return the names of the fields that are annotated as JSON."""
    names = []
    for base in cls.__mro__:
        for name, annotation in inspect.get_annotations(base).items():
            if "Json" in str(annotation):
                names.append(name)
    return tuple(names)


def parse_request(body: Any) -> Request:
    """
    Parse a message from a task.

    :param body: The second element of the frame.
    :raises InvalidMessage: If the body is not one of :data:`REQUESTS`.
    """
    request = _parse_message(body, REQUESTS)
    for field in _list_json_fields(type(request)):
        reason = not_json(body.get(field), f"$.{field}")
        if reason:
            raise InvalidMessage(body["type"], reason, 422)
    return request


def parse_response(body: Any) -> Message:
    """
    Parse a message from the supervisor.

    :param body: The second or third element of the frame.
    :raises InvalidMessage: If the body is not one of :data:`RESPONSES`.
    """
    return _parse_message(body, RESPONSES)


def type_of(body: Any) -> str:
    """
    Return the ``type`` of a message body.

    :raises InvalidMessage: If the body has no valid ``type`` key.
    """
    if not isinstance(body, dict):
        actual = "nil" if body is None else type(body).__name__
        raise InvalidMessage(None, f"expected a map with the key `type`, got {actual}", 400)
    name = body.get("type")
    if not isinstance(name, str):
        raise InvalidMessage(None, f"`type` must be a string, got {type(name).__name__}", 400)
    return name


def _parse_message(body: Any, classes_by_name: Mapping[str, type[_M]]) -> _M:
    name = type_of(body)
    cls = classes_by_name.get(name)
    if cls is None:
        raise InvalidMessage(name[:100], f"unknown message type in schema {SCHEMA_VERSION}", 400)
    try:
        # Match Airflow's models, which accept "1" for 1 and a number of seconds for a duration.
        return msgspec.convert(body, cls, strict=False)
    except (msgspec.MsgspecError, RecursionError, ValueError, OverflowError) as error:
        raise InvalidMessage(name, str(error), 422) from error


def not_json(value: Any, path: str = "$") -> str | None:
    """
    Return an error message if a decoded value is not valid JSON or is nested too deeply.

    :param path: The name to use for ``value`` in the message.
    """
    # Use an explicit stack instead of recursion, because the peer controls the depth.
    stack: list[Iterator[tuple[Any, Any]]] = [iter(((path, value),))]
    while stack:
        if len(stack) > MAX_NESTING_DEPTH + 1:
            return f"{path}: expected at most {MAX_NESTING_DEPTH} levels of nested lists and maps"
        for key, child in stack[-1]:
            child_type = type(child)
            if child_type is str or child_type is int or child_type is bool or child is None:
                continue
            if child_type is list or child_type is tuple:
                stack.append(enumerate(child))
                break
            if problem := _find_shallow_problem(child):
                return f"{_format_path(path, key)}: {problem}"
            if child_type is dict:
                stack.append(iter(child.items()))
                break
        else:
            stack.pop()
    return None


def _find_shallow_problem(value: object) -> str | None:
    """Validate a float or the keys of a map, and report any other type as invalid."""
    if type(value) is float:
        if math.isfinite(value):
            return None
        return f"expected a finite number, got {value}"
    if type(value) is not dict:
        return f"expected JSON, got {type(value).__name__}"
    for key in value:
        if type(key) is not str:
            return f"keys must be strings, got {type(key).__name__}"
    return None


def _format_path(root_path: str, key: object) -> str:
    if key == root_path:
        return root_path
    return f"{root_path}...[{str(key)[:50]!r}]"
