"""The calls of a custom XCom backend, in a ``BackendProcess`` or in the Python task that runs a program."""

from __future__ import annotations

import contextlib
import functools
from typing import Any, ClassVar
from uuid import UUID

from airflow_handoff.compat import decimals
from airflow_handoff.compat.envelopes import import_serde
from airflow_handoff.compat.versions import HAS_XCOM_COORDINATES


def _resolve_backend() -> Any:
    from airflow.sdk.execution_time.xcom import resolve_xcom_backend

    return resolve_xcom_backend()  # type: ignore[no-untyped-call]


def load_values(key: str, rows: list[Any]) -> list[Any]:
    """Return the values in the form that the database would hold without a backend."""
    from airflow.sdk.execution_time.comms import XComResult

    backend = _resolve_backend()
    load_value = backend._load if HAS_XCOM_COORDINATES else backend.deserialize_value
    serialized_values = []
    for row in rows:
        value = None
        if row is not None:
            value = load_value(XComResult(key=key, value=row))
        serialized_values.append(import_serde().serialize(decimals.preserve_digits(value)))
    return serialized_values


def store_value(ti: Any, request: Any) -> Any:
    """Return what the database should hold for a ``SetXCom`` request."""
    from airflow.sdk.bases import xcom

    backend = _resolve_backend()
    value = decimals.preserve_digits(_deserialize_value(request.value))
    task_key = {name: getattr(request, name) for name in ("dag_id", "run_id", "task_id")}
    map_index = -1 if request.map_index is None else request.map_index
    if not HAS_XCOM_COORDINATES:
        return backend.serialize_value(value=value, key=request.key, map_index=map_index, **task_key)
    is_same_task = all(getattr(ti, name) == task_key[name] for name in task_key)
    instance_key = {}
    if is_same_task and map_index in (-1, ti.map_index):
        instance_key["ti_id"] = ti.id
        if ti.region_id not in (None, UUID(int=0)):  # That is the region of the Dag itself.
            instance_key |= {"region_id": ti.region_id, "region_index": ti.region_index}
    coordinate = xcom.XComCoordinate(**task_key, **instance_key)
    return backend._store(coordinate, map_index, request.key, value)


def delete_value(request: Any) -> None:
    """Delete an XCom and purge its stored value."""
    backend = _resolve_backend()
    backend.delete(**request.model_dump(include={"key", "dag_id", "run_id", "task_id", "map_index"}))


def _deserialize_value(value: Any) -> Any:
    """Return the objects of a program's value, with a placeholder for each class that Airflow refuses."""
    if isinstance(value, list):
        return [_deserialize_value(item) for item in value]
    if not isinstance(value, dict):
        return value
    fields = {key: _deserialize_value(item) for key, item in value.items()}
    if not fields.keys() >= {"__classname__", "__version__"}:
        return fields
    try:
        return import_serde().deserialize(fields)
    except ImportError:
        return _build_placeholder_class(fields["__classname__"], fields["__version__"])(fields["__data__"])


class _UnknownObject:
    """An instance of a class that cannot be imported. It is serialized exactly as it was read."""

    __version__: ClassVar[int]

    def __init__(self, data: Any) -> None:
        self._data = data

    @classmethod
    def deserialize(cls, data: Any, version: int) -> _UnknownObject:
        """Keep the data."""
        return _build_placeholder_class(f"{cls.__module__}.{cls.__qualname__}", version)(data)

    def serialize(self) -> Any:
        """Return the data. Airflow serializes it further only if it is a dictionary."""
        data = decimals.preserve_digits(self._data)
        return data if isinstance(data, dict) else import_serde().serialize(data)


@functools.cache
def _build_placeholder_class(name: str, version: int = 0) -> type[_UnknownObject]:
    module, _, class_name = name.rpartition(".")
    return type(class_name, (_UnknownObject,), {"__module__": module, "__version__": version})


def keep_unknown_classes() -> None:
    """
    Make the deserializer of this process keep a class that it may not or cannot import, instead of raising.

    Backends deserialize whole values, but a dataclass or model is often defined in a Dag file, which is not
    imported here. Programs read such an object as a record. No class outside the allow list is imported.
    This modifies Airflow, so only a ``BackendProcess`` calls it.
    """
    module = import_serde()
    is_allowed = module._match
    import_class = module.import_string

    def import_or_keep(name: str) -> Any:
        if is_allowed(name) or name in module._extra_allowed:
            with contextlib.suppress(ImportError):
                return import_class(name)
        return _build_placeholder_class(name)

    module._match = lambda name: True
    module.import_string = import_or_keep
