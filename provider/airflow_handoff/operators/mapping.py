"""Enumerate the instances of a mapped HITL task at parse time."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import islice, product
from typing import Any

UNKNOWN = object()
#: The maximum number of instances to validate.
MAX_CHECKED_INSTANCES = 10_000


def iter_instance_arguments(
    partial_kwargs: Mapping[str, Any], mapped: Any, names: Collection[str], *, final: bool = True
) -> Iterator[dict[str, Any]]:
    """Yield the arguments of each mapped instance, with ``UNKNOWN`` for run-time values.

    :param partial_kwargs: The arguments of ``partial``.
    :param mapped: The arguments of ``expand`` by name, or the argument of ``expand_kwargs``.
    :param names: The relevant arguments. Instances that differ only in other arguments are yielded once.
    :param final: Whether mapped arguments are unable to override *partial_kwargs*.
    """
    if isinstance(mapped, Mapping):
        common_kwargs = {**partial_kwargs, **dict.fromkeys(mapped, UNKNOWN)}
        lists = {
            name: value
            for name, value in mapped.items()
            if name in names and isinstance(value, (list, tuple))
        }
        for values in islice(product(*lists.values()), MAX_CHECKED_INSTANCES):
            yield {**common_kwargs, **dict(zip(lists, values, strict=True))}
    elif isinstance(mapped, (list, tuple)):
        yield from (
            {**partial_kwargs, **item} for item in mapped[:MAX_CHECKED_INSTANCES] if isinstance(item, Mapping)
        )
    elif final:
        yield dict(partial_kwargs)
