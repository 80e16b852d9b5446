"""Write the XCom of an object by hand, in the form that Airflow's own deserializer reads."""

from __future__ import annotations

import functools
import importlib
from typing import Any

#: The only name of ``DataFrame`` that Airflow 3.1 and 3.2 know. pandas 3 has renamed the class.
_FRAME_CLASS_PATH = "pandas.core.frame.DataFrame"


class _StandIn:
    """Serializes as another object. Airflow takes the class name of the envelope from the subclass."""

    def __init__(self, original: object, data: object) -> None:
        self.original = original
        self.data = data

    def serialize(self) -> object:
        """Return the data of the envelope."""
        return self.data

    def __repr__(self) -> str:
        return repr(self.original)

    def __str__(self) -> str:
        return str(self.original)

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the original, for custom XCom backends."""
        # This unpickles as the original, without importing Handoff.
        return next, (iter([self.original]),)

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
