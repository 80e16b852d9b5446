"""The base class for operators that reschedule themselves without being sensors.

The scheduler of Airflow 3.1 waits for the reschedule date only if a task is serialized like a sensor. It
queues any other task again immediately, which can also fail it with "state mismatch".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from airflow.sdk import BaseOperator

from airflow_handoff.compat.structure import MappedOperator, OperatorPartial
from airflow_handoff.compat.versions import HAS_RESCHEDULE_FOR_ALL_TASKS


class _SensorLikePartial(OperatorPartial):
    """Marks its mapped task as a sensor, which Airflow does only for ``BaseSensorOperator``."""

    def expand(self, **kwargs: Any) -> MappedOperator:
        return _mark_as_sensor(super().expand(**kwargs))

    def expand_kwargs(self, kwargs: Any, *, strict: bool = True) -> MappedOperator:
        return _mark_as_sensor(super().expand_kwargs(kwargs, strict=strict))


def _mark_as_sensor(task: MappedOperator) -> MappedOperator:
    task._is_sensor = True
    return task


class _SensorLikeOperator(BaseOperator):
    """Is serialized like a sensor, without its arguments, such as a ``timeout`` in ``default_args``."""

    _is_sensor = True
    reschedule = True

    @classmethod
    def get_serialized_fields(cls) -> frozenset[str]:
        """Add the fields by which the scheduler recognizes a sensor in reschedule mode."""
        fields: frozenset[str] = super().get_serialized_fields()  # type: ignore[no-untyped-call]
        return fields | {"_is_sensor", "reschedule"}

    @classmethod
    def partial(cls, **kwargs: Any) -> OperatorPartial:
        """Start dynamic task mapping."""
        original = super().partial(**kwargs)
        original._expand_called = True  # Suppress its "never mapped" warning.
        return _SensorLikePartial(operator_class=cls, kwargs=original.kwargs, params=original.params)


if TYPE_CHECKING or HAS_RESCHEDULE_FOR_ALL_TASKS:  # noqa: SIM108 - mypy needs a plain alias as a base class
    ReschedulableOperator = BaseOperator
else:
    ReschedulableOperator = _SensorLikeOperator
