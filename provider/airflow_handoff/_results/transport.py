"""Pass a result through an XCom, and check that it arrives as approvers see it."""

from __future__ import annotations

import dataclasses
import json
import logging
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import TYPE_CHECKING, Any

from pydantic import ValidationError

from airflow_handoff._results import keys, masking
from airflow_handoff._results.comparison import MISSING, Mismatch, find_first_mismatch
from airflow_handoff._results.encoding import prepare_for_xcom
from airflow_handoff._results.values import (
    describe_path,
    format_location_suffix,
    is_frame,
    to_builtin_class,
    to_jsonable,
)
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.compat import comms, secrets
from airflow_handoff.compat.masking import MASK
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.base import Path
from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.question import SERIALIZATION_KEYS, find_json_problems

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)
#: How to convert what Airflow cannot store, by the top-level package and the name of its class.
_CONVERSIONS = {
    ("builtins", "bytes"): "Convert it to text with .hex() or .decode().",
    ("builtins", "bytearray"): "Convert it to text with .hex() or .decode().",
    ("builtins", "memoryview"): "Convert it to text with .hex().",
    ("pandas", "NaTType"): "Replace it with None, or return the DataFrame itself.",
    ("pandas", "NAType"): "Replace it with None, or return the DataFrame itself.",
    ("pandas", "Series"): "Convert it with .to_frame().",
    ("numpy", "ndarray"): "Convert it with .tolist().",
    ("polars", "DataFrame"): "Convert it with .to_pandas(use_pyarrow_extension_array=True), or .to_dicts().",
    ("pyarrow", "Table"): "Convert it with .to_pandas(types_mapper=pandas.ArrowDtype), or .to_pylist().",
}


def push_and_verify(ti: RuntimeTaskInstanceProtocol, key: str, value: Any, label: str) -> Any:
    """Push *value*, and return it as a task reads it.

    :param label: How messages refer to the value.
    :raises InvalidQuestion: If it cannot be read back, or is then different.
    """
    try:
        ti.xcom_push(key=key, value=prepare_for_xcom(value))
    except Exception as error:
        check_storable(value, label)  # Raises a more specific error, if there is one.
        if comms.extract_http_status(error) == 413:
            raise InvalidQuestion(_describe_size_error(value, label)) from error
        raise
    try:
        received_value = pull_own_xcom(ti, key)
    except Exception as error:  # The type differs between a worker and dag.test().
        check_storable(value, label)
        raise InvalidQuestion(
            f"Airflow could not read the XCom {key} back. On MySQL, raise sort_buffer_size to 64 MB, or use "
            "an XCom backend."
        ) from error
    check_received_as_shown(value, received_value, label)
    return received_value


def pull_own_xcom(ti: RuntimeTaskInstanceProtocol, key: str) -> Any:
    """Read one of this task instance's XComs."""
    return ti.xcom_pull(key=key, task_ids=ti.task_id, map_indexes=comms.get_map_index(ti))


def read_back_and_verify(value: Any, label: str) -> Any:
    """Like :func:`push_and_verify`, for a corrected value. It writes nothing.

    :raises ValueError: With a reason for the approver.
    """
    try:
        received_value = comms.round_trip_xcom(prepare_for_xcom(value))
        difference = find_first_mismatch(value, received_value)
    except Exception as error:
        log.warning("Airflow cannot serialize %s.", label, exc_info=True)
        path = next((path for path, part in _iter_parts(value, path=()) if not _can_round_trip(part)), ())
        location = format_location_suffix(path)
        raise ValueError(
            f"{label} has a value{location} that cannot be passed to the next task. Enter another value."
        ) from error
    if difference is not None:
        raise ValueError(_describe_difference(difference, label))
    return received_value


def _can_round_trip(value: object) -> bool:
    try:
        comms.round_trip_xcom(prepare_for_xcom(value))
    except Exception:
        return False
    return True


def check_received_as_shown(shown_value: object, received_value: object, label: str, path: Path = ()) -> None:
    """Raise :class:`InvalidQuestion` if a downstream task would read something else than what is shown."""
    try:
        difference = find_first_mismatch(shown_value, received_value, path)
    except Exception:
        check_storable(shown_value, label)
        raise
    if difference is not None:
        if isinstance(difference.shown_json, float):  # NaN differs from itself.
            check_storable(shown_value, label)
        advice = _suggest_fix(difference, _is_in_frame(shown_value, difference.path))
        raise InvalidQuestion(f"{_describe_difference(difference, label)} {advice}")


def _is_in_frame(value: object, path: Path) -> bool:
    field = keys.get_field_values(value).get(str(path[0])) if path else None
    return is_frame(value) or is_frame(field)


def _describe_difference(difference: Mismatch, label: str) -> str:
    path = difference.path
    location = format_location_suffix(path)
    if difference.received_json is MISSING:
        return f"{label} has a value{location} that a downstream task would not receive."
    shown_text = _format_masked_value(difference.shown_json, path)
    received_text = _format_masked_value(difference.received_json, path)
    return f"{label} shows {shown_text}{location}, but a downstream task would read {received_text}."


def _suggest_fix(difference: Mismatch, is_in_frame: bool) -> str:
    value = difference.value
    if is_in_frame:
        return "Airflow passes a DataFrame as Parquet. Give the column a dtype, such as Int64."
    if difference.received_json is MISSING:
        return "If it belongs to a subclass, name that class in the annotation of the field that holds it."
    if isinstance(value, datetime | timedelta) and comms.round_trip_xcom(prepare_for_xcom(value)) != value:
        return f"Airflow stores it as a floating-point number of seconds. {suggest_conversion(value)}"
    return (
        "Airflow rebuilds a result each time it is read, so a validator, serializer or __post_init__ must "
        "not change a value again. Calculate it before you create the object, or in a computed field."
    )


def _format_masked_value(value: object, path: Path) -> str:
    if value is MISSING:
        return "nothing"
    if any(isinstance(step, str) and masking.is_sensitive(step) for step in path):
        return MASK
    return shorten_text(json.dumps(secrets.redact_in_task(value), ensure_ascii=False), limit=100)


def _describe_size_error(value: object, label: str) -> str:
    size = len(json.dumps(comms.serialize_xcom(prepare_for_xcom(value))))
    return (
        f"{label} is {size / MB:.1f} MB as an XCom, and was refused with the status 413. A proxy between the "
        "workers and the API server probably limits the size of requests. Raise that limit "
        "(client_max_body_size in nginx), or use an XCom backend."
    )


def check_storable(value: object, label: str) -> None:
    """Raise :class:`InvalidQuestion` for the first part of *value* that an XCom cannot carry."""
    for path, part in _iter_parts(value, path=()):
        if problem := _find_storage_problem(part, path):
            raise InvalidQuestion(f"{label} {problem}")


def _iter_parts(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    """Yield the parts that Airflow serializes separately, each before the one that contains it."""
    if isinstance(value, dict) or (dataclasses.is_dataclass(value) and not isinstance(value, type)):
        for key, item in keys.get_field_values(value).items():
            yield from _iter_parts(item, (*path, str(key)))
    elif isinstance(value, list | tuple | set | frozenset):
        for index, item in enumerate(value):
            yield from _iter_parts(item, (*path, index))
        return
    yield path, value


def _find_storage_problem(part: Any, path: Path) -> str | None:
    if isinstance(part, dict):
        if reserved := sorted(SERIALIZATION_KEYS & part.keys()):
            location = format_location_suffix(path)
            return f"has the key {reserved[0]!r}{location}, which Airflow reserves. Rename it."
        return None
    if to_builtin_class(type(part)) is float or (isinstance(part, Decimal) and not part.is_finite()):
        part = float(part)
    if part is None or type(part) in (str, int, float, bool):
        if problems := find_json_problems(part):
            return f"{problems[0]}{format_location_suffix(path)}. Replace it with None or with text."
        return None
    if type(part) in (date, Decimal):
        return None
    try:
        to_jsonable(comms.round_trip_xcom(prepare_for_xcom(part)))
    except InvalidQuestion:
        raise
    except Exception as error:
        return _explain_storage_error(part, path, error)
    return None


def _explain_storage_error(part: Any, path: Path, error: Exception) -> str:
    cls = type(part)
    location = format_location_suffix(path)
    if isinstance(error, ImportError) and keys.has_named_fields(part):
        return (
            f"has a {cls.__name__}{location}, which downstream tasks cannot import. Define the class at "
            "module level, and name it in the function's annotation, as in `-> list[Invoice]` or "
            "`-> list[Invoice] | Question`, or in [core] allowed_deserialization_classes."
        )
    if isinstance(error, ImportError) and "allowed_deserialization_classes" in str(error):
        return (
            f"has a {cls.__name__}{location}, which downstream tasks may not import. Add "
            f"{cls.__module__}.{cls.__qualname__} to [core] allowed_deserialization_classes."
        )
    if is_frame(part):
        return _explain_frame_error(part, path)
    if isinstance(error, ValidationError):
        first_error = error.errors()[0]
        field = describe_path((*path, *first_error["loc"])) or "itself"
        return (
            f"cannot be read back from an XCom, because {cls.__name__} does not accept the data that it "
            f"writes for {field}: {first_error['msg']}. An excluded field "
            "needs a default, and a field with an AliasPath needs populate_by_name=True."
        )
    if keys.has_named_fields(part):
        return f"has a {cls.__name__}{location} that Airflow cannot pass to another task: {error}"
    advice = suggest_conversion(part)
    return f"has a value of type {cls.__name__}{location}, which Airflow cannot store. {advice}"


def _explain_frame_error(frame: Any, path: Path) -> str:
    location = format_location_suffix(path)
    for position, name in enumerate(frame.columns):
        cells = frame.iloc[:, position].reset_index(drop=True)
        if not _can_round_trip(cells.to_frame("cells")):
            works_as_object = _can_round_trip(cells.astype(object).to_frame("cells"))
            dtype = "object" if works_as_object else "'string'"
            return (
                f"has a DataFrame{location} whose column {name!r} Airflow cannot pass to another task. "
                f"Convert the column with .astype({dtype})."
            )
    return (
        f"has a DataFrame{location} whose index or column labels Airflow cannot pass to another task. "
        "Convert it with .rename(columns=str).reset_index()."
    )


def suggest_conversion(value: object) -> str:
    """Return a sentence that says how to convert a value that Airflow cannot store."""
    cls = type(value)
    if advice := _CONVERSIONS.get((cls.__module__.partition(".")[0], cls.__name__)):
        return advice
    if isinstance(value, Enum):
        return "Use its .value."
    if isinstance(value, time | datetime):
        return "Convert it to text with .isoformat()."
    return "Convert it to text, a number, a date, a list or a dictionary."
