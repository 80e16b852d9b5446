"""Recognize misspelled arguments of operators."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from airflow_handoff._utils.suggestions import find_closest_match, format_suggestion


@functools.lru_cache(maxsize=1024)
def list_accepted_arguments(operator_class: type) -> frozenset[str]:
    """Return the names of the arguments that the constructors of an operator and its base classes take."""
    names: set[str] = set()
    for cls in operator_class.__mro__[:-1]:
        if "__init__" in vars(cls):
            names.update(inspect.signature(vars(cls)["__init__"]).parameters)
    return frozenset(names - {"self", "args", "kwargs"})


def find_meant_argument(operator_class: type, name: str, candidates: Iterable[str]) -> str | None:
    """Return the argument that a key of ``default_args`` misspells, if the operator does not accept it."""
    if name in list_accepted_arguments(operator_class):
        return None
    return find_closest_match(name, candidates, cutoff=0.85)


def suggest_argument(operator_class: type, name: str) -> str:
    """Return a suggestion to append to an error about an unknown argument, or an empty string."""
    return format_suggestion(name, list_accepted_arguments(operator_class), cutoff=0.7)


@contextmanager
def suggest_arguments(operator_class: type, names: Iterable[str]) -> Iterator[None]:
    """Extend Airflow's error about unknown arguments with the similar ones that the operator has."""
    try:
        yield
    except TypeError as error:
        for name in sorted(set(names) - list_accepted_arguments(operator_class)):
            if name in str(error) and (suggestion := suggest_argument(operator_class, name)):
                error.args = (f"{error}\nThere is no argument {name!r}{suggestion}",)
        raise
