"""Write the XCom of an object by hand, in the form that Airflow's own deserializer reads."""

from __future__ import annotations

import functools
import importlib
from typing import Any

#: The only name of ``DataFrame`` that Airflow 3.1 and 3.2 know. pandas 3 has renamed the class.
_FRAME_CLASS_PATH = "pandas.core.frame.DataFrame"


class _StandIn:
    """Serializes as another object. Airflow takes the class name of the envelope from the subclass.

    ``post_execute`` receives it instead of the original, so it can be read like that.
    """

    def __init__(self, original: Any, data: object) -> None:
        self._original = original
        self._data = data

    def serialize(self) -> object:
        """Return the data of the envelope."""
        return self._data

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # Airflow recognizes models and dataclasses by such attributes.
            raise AttributeError(name)
        return getattr(self._original, name)

    def __getitem__(self, key: object) -> Any:
        return self._original[key]

    def __iter__(self) -> Any:
        return iter(self._original)

    def __len__(self) -> int:
        return len(self._original)

    def __bool__(self) -> bool:
        return True

    def __eq__(self, other: object) -> Any:
        return self._original == get_original(other)

    def __hash__(self) -> int:
        return hash(self._original)

    def __repr__(self) -> str:
        return repr(self._original)

    def __str__(self) -> str:
        return str(self._original)

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the original, for custom XCom backends."""
        # This unpickles as the original, without importing Handoff.
        return next, (iter([self._original]),)

    def __deepcopy__(self, _memo: object) -> _StandIn:
        """Survive ``dataclasses.asdict``, which would otherwise use :meth:`__reduce__`."""
        return self


@functools.lru_cache(maxsize=256)
def _create_stand_in_class(module: str, name: str, version: int) -> type[_StandIn]:
    return type(name, (_StandIn,), {"__module__": module, "__qualname__": name, "__version__": version})


def create_stand_in(original: object, data: object, version: int) -> Any:
    """Return an object that Airflow stores as the class of *original*, with this *data*."""
    cls = type(original)
    return _create_stand_in_class(cls.__module__, cls.__qualname__, version)(original, data)


def get_original(value: Any) -> Any:
    """Return the object that *value* stands in for, or else *value*."""
    return value._original if isinstance(value, _StandIn) else value


def import_serde() -> Any:
    """Return the module of Airflow's XCom serializer."""
    try:
        from airflow.sdk import serde
    except ImportError:  # Airflow 3.1
        from airflow.serialization import serde  # type: ignore[attr-defined,no-redef]
    return serde


def make_frame_serializable(frame: Any) -> Any:
    """Return a DataFrame, or a stand-in for it if this Airflow does not recognize its class."""
    try:
        serializer = importlib.import_module("airflow.sdk.serde.serializers.pandas")
    except ImportError:  # Airflow 3.1
        serializer = importlib.import_module("airflow.serialization.serializers.pandas")
    cls = type(frame)
    if f"{cls.__module__}.{cls.__qualname__}" in serializer.serializers:
        return frame
    data, _, version, _ = serializer.serialize(frame)
    module, _, name = _FRAME_CLASS_PATH.rpartition(".")
    return _create_stand_in_class(module, name, version)(frame, data)
