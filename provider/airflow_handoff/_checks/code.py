"""Find the names that a task's code uses, including those in the functions that it calls. Nothing is run."""

from __future__ import annotations

import contextlib
import dis
import functools
import importlib.util
import inspect
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any, NamedTuple

from airflow.sdk import XComArg

from airflow_handoff._request.policy import list_nested_values

#: The names by which code gets the results of other tasks.
XCOM_NAMES = frozenset({"get_current_context", "xcom_pull", "XCom", "BaseXCom", "render_template"})
#: In a template that the code may return, as the function of ``@task.bash`` does.
_TEMPLATE_PULL = re.compile(r"\{[{%].*(xcom_pull|macros\.handoff)", re.DOTALL)
_CONSTANT_STEPS = frozenset(
    {"LOAD_CONST", "LOAD_SMALL_INT", "KW_NAMES", "PRECALL", "PUSH_NULL", "BUILD_LIST", "LIST_EXTEND"}
)
_LIBRARY_FOLDERS = ("site-packages", "dist-packages")


class CodeSummary(NamedTuple):
    """What some code refers to.

    :param names: Its names, keywords and strings.
    :param unread_modules: The project's modules that it imports only when it runs.
    :param pulled: The strings in those calls of ``xcom_pull`` that have only constants.
        Such a call does not put ``xcom_pull`` into *names*.
    """

    names: frozenset[str] = frozenset()
    unread_modules: frozenset[str] = frozenset()
    pulled: frozenset[str] = frozenset()


def summarize_code(values: Iterable[object], owner: type | None = None) -> CodeSummary:
    """Read functions, and the project's functions, classes and modules that they refer to.

    :param owner: The class of which they are methods.
    """
    reader = _CodeReader(owner)
    reader.read_values(values)
    return CodeSummary(frozenset(reader.names), frozenset(reader.unread_modules), frozenset(reader.pulled))


@functools.lru_cache(maxsize=1024)
def summarize_methods(operator_class: type, names: tuple[str, ...]) -> CodeSummary:
    """Read those methods of an operator that do not come from Airflow or Handoff."""
    methods = [vars(cls).get(name) for cls in list_custom_classes(operator_class) for name in names]
    return summarize_code(methods, operator_class)


def list_custom_classes(cls: type) -> list[type]:
    """Return a class and its bases, except those of Python, Airflow and Handoff."""
    return [base for base in cls.__mro__ if not _is_known_module(base.__module__)]


class _CodeReader:
    def __init__(self, owner: type | None) -> None:
        self.names: set[str] = set()
        self.unread_modules: set[str] = set()
        self.pulled: set[str] = set()
        #: The attributes of the modules and classes that the code can reach.
        self._namespaces: list[Mapping[str, Any]] = []
        self._visited: dict[int, object] = {}
        if owner:
            self._namespaces += map(vars, list_custom_classes(owner))

    def read_values(self, values: Iterable[object]) -> None:
        unvisited = list(values)
        while unvisited:
            value = unvisited.pop()
            if id(value) not in self._visited:
                self._visited[id(value)] = value
                unvisited += self._read_value(value)
            if not unvisited:
                unvisited = self._list_unvisited_attributes()

    def _list_unvisited_attributes(self) -> list[object]:
        attributes = (space[name] for space in self._namespaces for name in self.names if name in space)
        return [value for value in attributes if id(value) not in self._visited]

    def _read_value(self, value: Any) -> Iterable[object]:
        """Note what a value reveals, and return those that it refers to."""
        kind = type(value)  # isinstance would resolve a lazy proxy.
        if issubclass(kind, XComArg) or (kind is str and _TEMPLATE_PULL.search(value)):
            self.names.add("xcom_pull")
            return []
        if kind is FunctionType:
            return self._read_function(value)
        if issubclass(kind, MethodType | staticmethod | classmethod):
            return [value.__func__]
        if issubclass(kind, property):
            return [value.fget]
        if issubclass(kind, functools.partial | functools.cached_property):
            return [value.func]
        if kind is dict:  # It may be passed as keyword arguments.
            self.names.update(key for key in value if isinstance(key, str))
            return filter(callable, value.values())
        if issubclass(kind, ModuleType):
            if not _is_known_module(value.__name__):
                self._namespaces.append(vars(value))
            return []
        return self._read_object(value)

    def _read_object(self, value: object) -> Iterator[object]:
        """Read a class, an instance, or a function that a decorator has replaced with an object."""
        classes = list_custom_classes(value if issubclass(type(value), type) else type(value))  # type: ignore[arg-type]
        self._namespaces += map(vars, classes)
        yield from (vars(cls).get(name) for cls in classes for name in ("__init__", "__call__"))
        if callable(value):
            yield inspect.getattr_static(value, "__wrapped__", None)

    def _read_function(self, function: FunctionType) -> Iterator[object]:
        yield vars(function).get("__wrapped__")
        if _is_known_module(function.__globals__.get("__name__", "")):
            return
        own = _summarize_own_code(function.__code__)
        self.pulled |= own.pulled
        if _is_library_file(function.__code__.co_filename):  # Its other names are not about the task.
            self.names |= own.names & XCOM_NAMES
            return
        self.names |= own.names
        self.unread_modules |= own.unread_modules
        yield from (function.__globals__.get(name) for name in own.names)
        yield from function.__defaults__ or ()
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # The variable has no value.
                yield cell.cell_contents


@functools.lru_cache(maxsize=4096)
def _summarize_own_code(outer_code: CodeType) -> CodeSummary:
    codes = [outer_code]
    names: set[str] = set()
    modules: set[str] = set()
    pulled: set[str] = set()
    for code in codes:
        code_names = list(code.co_names)
        if "xcom_pull" in code_names and (arguments := _read_constant_pulls(code)):
            code_names.remove("xcom_pull")
            pulled |= arguments
        constants = list_nested_values([code_names, code.co_consts])
        names.update(constant for constant in constants if isinstance(constant, str))
        if any(map(_TEMPLATE_PULL.search, names)):
            names.add("xcom_pull")
        codes += [constant for constant in constants if isinstance(constant, CodeType)]
        if not _is_library_file(code.co_filename):
            modules.update(step.argval for step in dis.get_instructions(code) if step.opname == "IMPORT_NAME")
    return CodeSummary(
        frozenset(names), frozenset(filter(_may_be_project_module, modules)), frozenset(pulled)
    )


def _read_constant_pulls(code: CodeType) -> set[str]:
    """Return the strings that the code passes to ``xcom_pull``, or none if any argument is computed."""
    constants = []
    is_in_call = False
    for step in dis.get_instructions(code):
        if step.opname == "EXTENDED_ARG":
            continue
        if not is_in_call:
            is_in_call = step.argval == "xcom_pull"
        elif step.opname in ("CALL", "CALL_KW"):
            is_in_call = False
        elif step.opname in _CONSTANT_STEPS:
            constants.append(step.argval)
        else:
            return set()
    return {constant for constant in list_nested_values(constants) if isinstance(constant, str)}


def _may_be_project_module(name: str) -> bool:
    if _is_known_module(name):
        return False
    try:
        spec = importlib.util.find_spec(name.partition(".")[0])
    except (ImportError, ValueError):
        return True
    return spec is None or not _is_library_file(spec.origin or str(spec.submodule_search_locations))


def _is_known_module(name: str) -> bool:
    package = name.partition(".")[0]
    return package in ("airflow", "airflow_handoff") or package in sys.stdlib_module_names


def _is_library_file(path: str) -> bool:
    return any(folder in path for folder in _LIBRARY_FOLDERS)
