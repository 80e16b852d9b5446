"""
Convert the rendered arguments of a non-Python task into Airflow's argument bindings.

Arguments are sent as literals, in declaration order. A value that is not JSON serializable raises an error
before the program starts.
"""

from __future__ import annotations

import datetime as _datetime
import decimal
import math
import uuid
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from airflow_handoff._supervisor.config import SCHEMA_WITH_ARGUMENTS as SCHEMA_WITH_ARGUMENTS
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow_handoff.coordinators.launch import Launch

#: Older SDKs that cannot bind arguments, as "language" or "language version".
SDKS_WITHOUT_ARGUMENTS = frozenset({"go", "java", "typescript 0.1.0-beta1"})


class InvalidArguments(HandoffError, ValueError):
    """Raised when arguments cannot be passed to a program."""


def normalize_argument_name(name: str) -> str:
    """Normalize a name in the same way as SDKs that bind arguments by name."""
    return name.replace("_", "").lower()


def check_argument_names(names: Sequence[str]) -> None:
    """
    Check that a program can distinguish the argument names.

    :raises InvalidArguments: If a name is invalid or two names collide.
    """
    first_spellings: dict[str, str] = {}
    for name in names:
        if not isinstance(name, str) or not name:
            raise InvalidArguments(f"An argument name must be a non-empty string, got {name!r}")
        first_spelling = first_spellings.setdefault(normalize_argument_name(name), name)
        if first_spelling != name:
            raise InvalidArguments(
                f"The arguments {first_spelling!r} and {name!r} collide because programs ignore case and "
                "underscores in names: rename one"
            )


def bind_arguments(arguments: Mapping[str, object]) -> list[dict[str, Any]]:
    """
    Return the bindings for rendered arguments.

    :raises InvalidArguments: If a value cannot be sent.
    """
    check_argument_names(list(arguments))
    return [_build_binding(name, value) for name, value in arguments.items()]


def check_accepts_arguments(runtime: object, names: Collection[str], launch: Launch | None = None) -> None:
    """
    Check that the program can receive arguments.

    :param runtime: The coordinator that runs the program.
    :param launch: The program. Until it is known, only the coordinator's own setting can refuse arguments.
    :raises InvalidArguments: If there are arguments and the program cannot receive them.
    """
    if not names:
        return
    # An explicit takes_arguments setting overrides what is known about the program.
    is_supported = getattr(runtime, "__dict__", {}).get("takes_arguments")
    if is_supported is None:
        is_supported = launch is None or _can_bind_arguments(runtime, launch)
    if not is_supported:
        sdk = launch.sdk if launch else ""
        raise InvalidArguments(
            f"{type(runtime).__name__} cannot pass arguments to {sdk or 'its'} programs, but got "
            f"{', '.join(names)}. Return them from an upstream task and read its XCom in the program, "
            "or set takes_arguments if the program's SDK supports arguments."
        )


def _can_bind_arguments(runtime: object, launch: Launch) -> bool:
    if (launch.effective_schema(SCHEMA_WITH_ARGUMENTS) or "") >= SCHEMA_WITH_ARGUMENTS:
        return True
    language = launch.sdk.partition(" ")[0]
    if launch.sdk in SDKS_WITHOUT_ARGUMENTS or language in SDKS_WITHOUT_ARGUMENTS:
        return False
    return bool(getattr(runtime, "takes_arguments", True))


def _build_binding(name: str, value: object) -> dict[str, Any]:
    json_value, string_format = _encode_with_format(value, name)
    binding: dict[str, Any] = {"name": name, "kind": "literal", "value": json_value}
    if string_format is not None:
        binding["value_schema"] = {"type": "string", "format": string_format}
    return binding


def _encode_with_format(value: object, argument_path: str) -> tuple[object, str | None]:
    """Return the value as JSON, and its JSON Schema format if it was converted to a string."""
    value = _unwrap_numpy_scalar(value)
    if value is None or isinstance(value, (bool, str)):
        return value, None
    if isinstance(value, int):
        return int(value), None
    if isinstance(value, float):
        if not math.isfinite(value):
            raise _build_not_finite_error(argument_path, value)
        return float(value), None
    string_and_format = _encode_as_string(value, argument_path)
    if string_and_format is not None:
        return string_and_format
    if isinstance(value, Mapping):
        for key in value:
            if not isinstance(key, str):
                raise InvalidArguments(f"Argument {argument_path} must have string keys, got the key {key!r}")
        return {
            key: _encode_with_format(item, f"{argument_path}.{key}")[0] for key, item in value.items()
        }, None
    if isinstance(value, Sequence) and not isinstance(value, (bytes, bytearray)):  # Includes lazy XComs.
        return [
            _encode_with_format(item, f"{argument_path}[{index}]")[0] for index, item in enumerate(value)
        ], None
    raise InvalidArguments(
        f"Argument {argument_path} has type {type(value).__name__}, which is not JSON serializable. Use "
        "strings, numbers, lists or mappings."
    )


def _unwrap_numpy_scalar(value: Any) -> object:
    """Convert only Booleans and numbers, because a time could become an integer."""
    is_scalar = type(value).__module__ == "numpy" and getattr(value, "ndim", None) == 0
    return value.item() if is_scalar and value.dtype.kind in "biuf" else value


def _encode_as_string(value: object, argument_path: str) -> tuple[str, str] | None:
    if isinstance(value, _datetime.datetime):
        if value.tzinfo is None:
            raise InvalidArguments(f"Argument {argument_path} is a datetime without a time zone. Add one.")
        return _datetime.datetime.fromisoformat(value.isoformat()).isoformat(), "date-time"
    if isinstance(value, _datetime.date):
        return value.isoformat(), "date"
    if isinstance(value, _datetime.time):
        return value.isoformat(), "time"
    if isinstance(value, _datetime.timedelta):
        return f"PT{value.total_seconds():.15g}S", "duration"
    if isinstance(value, uuid.UUID):
        return str(value), "uuid"
    if isinstance(value, decimal.Decimal):
        if not value.is_finite():
            raise _build_not_finite_error(argument_path, value)
        return str(value), "decimal"
    return None


def _build_not_finite_error(argument_path: str, value: object) -> InvalidArguments:
    return InvalidArguments(
        f"Argument {argument_path} is {value}, which is not valid in JSON. Use None or a string."
    )
