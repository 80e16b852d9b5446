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
from airflow_handoff._results.comparison import MISSING, Difference, first_difference
from airflow_handoff._results.encoding import encodable
from airflow_handoff._results.values import at, is_frame, place, to_builtin_class, to_json
from airflow_handoff.compat import comms
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.base import Path
from airflow_handoff.hitl.files import MB
from airflow_handoff.hitl.question import SERIALIZATION_KEYS, json_problems
from airflow_handoff.hitl.values import shortened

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


def store(ti: RuntimeTaskInstanceProtocol, key: str, value: Any, label: str) -> Any:
    """Push *value*, and return it as a task reads it.

    :param label: How messages refer to the value.
    :raises InvalidQuestion: If it cannot be read back, or is then different.
    """
    try:
        ti.xcom_push(key=key, value=encodable(value))
    except Exception as error:
        check_storable(value, label)
        if comms.status_of(error) == 413:
            raise InvalidQuestion(_too_large(value, label)) from error
        raise
    try:
        received_value = pull(ti, key)
    except Exception as error:  # The type differs between a worker and dag.test().
        check_storable(value, label)
        raise InvalidQuestion(
            f"Airflow could not read the XCom {key} back. On MySQL, raise sort_buffer_size to 64 MB, or use "
            "an XCom backend."
        ) from error
    check_same(value, received_value, label)
    return received_value


def pull(ti: RuntimeTaskInstanceProtocol, key: str) -> Any:
    """Read one of this task instance's XComs."""
    return ti.xcom_pull(key=key, task_ids=ti.task_id, map_indexes=comms.get_map_index(ti))


def check_round_trip(value: Any, label: str) -> Any:
    """Like :func:`store`, for a corrected value. It writes nothing.

    :raises ValueError: With a reason for the approver.
    """
    try:
        received_value = comms.as_pulled(encodable(value))
        difference = first_difference(value, received_value)
    except Exception as error:
        log.warning("Airflow cannot serialize %s.", label, exc_info=True)
        path = next((path for path, part in _parts(value, ()) if not _can_pass(part)), ())
        location = at(path)
        raise ValueError(
            f"{label} has a value{location} that cannot be passed to the next task. Enter another value."
        ) from error
    if difference is not None:
        raise ValueError(_describe_difference(difference, label))
    return received_value


def _can_pass(value: object) -> bool:
    try:
        comms.as_pulled(encodable(value))
    except Exception:
        return False
    return True


def check_same(shown_value: object, received_value: object, label: str, path: Path = ()) -> None:
    """Raise :class:`InvalidQuestion` if a downstream task would read something else than what is shown."""
    try:
        difference = first_difference(shown_value, received_value, path)
    except Exception:
        check_storable(shown_value, label)
        raise
    if difference is not None:
        if isinstance(difference.shown, float):  # NaN differs from itself.
            check_storable(shown_value, label)
        advice = _suggest_fix(difference, _is_in_frame(shown_value, difference.path))
        raise InvalidQuestion(f"{_describe_difference(difference, label)} {advice}")


def _is_in_frame(value: object, path: Path) -> bool:
    field = keys.fields_of(value).get(str(path[0])) if path else None
    return is_frame(value) or is_frame(field)


def _describe_difference(difference: Difference, label: str) -> str:
    path = difference.path
    location = at(path)
    if difference.read is MISSING:
        return f"{label} has a value{location} that a downstream task would not receive."
    shown_text = _quoted(difference.shown, path)
    received_text = _quoted(difference.read, path)
    return f"{label} shows {shown_text}{location}, but a downstream task would read {received_text}."


def _suggest_fix(difference: Difference, is_in_frame: bool) -> str:
    value = difference.value
    if is_in_frame:
        return "Airflow passes a DataFrame as Parquet. Give the column a dtype, such as Int64."
    if difference.read is MISSING:
        return "If it belongs to a subclass, name that class in the annotation of the field that holds it."
    if isinstance(value, datetime | timedelta) and comms.as_pulled(encodable(value)) != value:
        return f"Airflow stores it as a floating-point number of seconds. {conversion(value)}"
    return (
        "Airflow rebuilds a result each time it is read, so a validator, serializer or __post_init__ must "
        "not change a value again. Calculate it before you create the object, or in a computed field."
    )


def _quoted(value: object, path: Path) -> str:
    if value is MISSING:
        return "nothing"
    if any(isinstance(step, str) and masking.is_sensitive(step) for step in path):
        return masking.MASK
    return shortened(json.dumps(masking.masked(value), ensure_ascii=False), 100)


def _too_large(value: object, label: str) -> str:
    size = len(json.dumps(comms.encoded(encodable(value))))
    return (
        f"{label} is {size / MB:.1f} MB as an XCom, and was refused with the status 413. A proxy between the "
        "workers and the API server probably limits the size of requests. Raise that limit "
        "(client_max_body_size in nginx), or use an XCom backend."
    )


def check_storable(value: object, label: str) -> None:
    """Raise :class:`InvalidQuestion` for the first part of *value* that an XCom cannot carry."""
    for path, part in _parts(value, ()):
        if problem := _problem(part, path):
            raise InvalidQuestion(f"{label} {problem}")


def _parts(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    """Yield the parts that Airflow serializes separately, each before the one that contains it."""
    if isinstance(value, dict) or (dataclasses.is_dataclass(value) and not isinstance(value, type)):
        for key, item in keys.fields_of(value).items():
            yield from _parts(item, (*path, str(key)))
    elif isinstance(value, list | tuple | set | frozenset):
        for index, item in enumerate(value):
            yield from _parts(item, (*path, index))
        return
    yield path, value


def _problem(part: Any, path: Path) -> str | None:
    if isinstance(part, dict):
        if reserved := sorted(SERIALIZATION_KEYS & part.keys()):
            return f"has the key {reserved[0]!r}{at(path)}, which Airflow reserves. Rename it."
        return None
    if to_builtin_class(type(part)) is float or (isinstance(part, Decimal) and not part.is_finite()):
        part = float(part)
    if part is None or type(part) in (str, int, float, bool):
        if problems := json_problems(part):
            return f"{problems[0]}{at(path)}. Replace it with None or with text."
        return None
    if type(part) in (date, Decimal):
        return None
    try:
        to_json(comms.as_pulled(encodable(part)))
    except InvalidQuestion:
        raise
    except Exception as error:
        return _explained(part, path, error)
    return None


def _explained(part: Any, path: Path, error: Exception) -> str:
    cls = type(part)
    location = at(path)
    if isinstance(error, ImportError) and keys.is_record(part):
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
        return _explain_frame(part, path)
    if isinstance(error, ValidationError):
        first_error = error.errors()[0]
        field = place((*path, *first_error["loc"])) or "itself"
        return (
            f"cannot be read back from an XCom, because {cls.__name__} does not accept the data that it "
            f"writes for {field}: {first_error['msg']}. An excluded field "
            "needs a default, and a field with an AliasPath needs populate_by_name=True."
        )
    if keys.is_record(part):
        return f"has a {cls.__name__}{location} that Airflow cannot pass to another task: {error}"
    advice = conversion(part)
    return f"has a value of type {cls.__name__}{location}, which Airflow cannot store. {advice}"


def _explain_frame(frame: Any, path: Path) -> str:
    location = at(path)
    for position, name in enumerate(frame.columns):
        cells = frame.iloc[:, position].reset_index(drop=True)
        if not _can_pass(cells.to_frame("cells")):
            works_as_object = _can_pass(cells.astype(object).to_frame("cells"))
            dtype = "object" if works_as_object else "'string'"
            return (
                f"has a DataFrame{location} whose column {name!r} Airflow cannot pass to another task. "
                f"Convert the column with .astype({dtype})."
            )
    return (
        f"has a DataFrame{location} whose index or column labels Airflow cannot pass to another task. "
        "Convert it with .rename(columns=str).reset_index()."
    )


def conversion(value: object) -> str:
    """Return a sentence that says how to convert a value that Airflow cannot store."""
    cls = type(value)
    if advice := _CONVERSIONS.get((cls.__module__.partition(".")[0], cls.__name__)):
        return advice
    if isinstance(value, Enum):
        return "Use its .value."
    if isinstance(value, time | datetime):
        return "Convert it to text with .isoformat()."
    return "Convert it to text, a number, a date, a list or a dictionary."
