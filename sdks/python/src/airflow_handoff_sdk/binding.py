"""Binds the arguments of a task to the parameters of its function."""

from __future__ import annotations

from airflow_handoff_sdk.errors import BindingError
from airflow_handoff_sdk.jsonsafe import revive

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable

    from airflow_handoff_sdk.context import Context

_CONTEXT = ("ctx", "context")


def parameters(function: Callable[..., Any]) -> tuple[list[str], dict[str, Any], bool]:
    """Return a function's parameter names, its defaults, and whether it takes any keyword."""
    code = getattr(function, "__code__", None)
    if code is None or hasattr(function, "__self__") or hasattr(function, "__wrapped__"):
        return _slow_parameters(function)
    positional = list(code.co_varnames[: code.co_argcount])
    end = code.co_argcount + code.co_kwonlyargcount
    names = positional + list(code.co_varnames[code.co_argcount : end])
    given = getattr(function, "__defaults__", None) or ()
    defaults = dict(zip(positional[len(positional) - len(given) :], given))
    defaults.update(getattr(function, "__kwdefaults__", None) or {})
    return names, defaults, bool(code.co_flags & 0x08)


def _slow_parameters(function: Callable[..., Any]) -> tuple[list[str], dict[str, Any], bool]:
    import inspect

    found = inspect.signature(function).parameters.values()
    names = [p.name for p in found if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY)]
    defaults = {p.name: p.default for p in found if p.default is not p.empty}
    return names, defaults, any(p.kind is p.VAR_KEYWORD for p in found)


def folded(name: str) -> str:
    """Normalize a name for matching across languages: lower case, without underscores."""
    return name.replace("_", "").lower()


def bind(function: Callable[..., Any], context: Context, given: dict[str, Any]) -> dict[str, Any]:
    """Return the keyword arguments for a function, converted to the annotations of its parameters.

    :param given: the values, by their names in the Dag.
    :raises BindingError: if an argument is unexpected, missing or of the wrong type.
    """
    names, defaults, open_ended = parameters(function)
    by_fold = {folded(name): name for name in names}
    hints = _hints(function, {by_fold.get(folded(name), name) for name in given}) if given else {}
    found: dict[str, Any] = {}
    for name, value in given.items():
        target = name if name in names else by_fold.get(folded(name), name)
        if target not in names and not open_ended:
            raise BindingError(f"{_label(function)} takes no argument {name!r}; its parameters are {names}")
        found[target] = _converted(target, value, hints)
    for name in _CONTEXT:
        if name in names and name not in found:
            found[name] = context
    missing = [name for name in names if name not in found and name not in defaults]
    if missing:
        raise BindingError(
            f"{_label(function)} requires {missing}, got {sorted(given) or 'no arguments'}. "
            "Airflow 3.3 passes no arguments to @task.stub: give the parameter a default, or pull an XCom."
        )
    return found


def _label(function: Callable[..., Any]) -> str:
    return getattr(function, "__qualname__", repr(function)) + "()"


def _hints(function: Callable[..., Any], wanted: set[str]) -> dict[str, Any]:
    """Return the annotations of the wanted parameters. Others may use imports for type checking only."""
    function = getattr(function, "__func__", function)
    while hasattr(function, "__wrapped__"):
        function = function.__wrapped__
    try:
        if not getattr(function, "__annotations__", None):
            return {}
    except NameError:  # Python 3.14 evaluates them only now
        pass
    import typing

    try:
        return typing.get_type_hints(function)
    except Exception:
        texts = _annotations(function)
    found = {}
    for name in wanted & set(texts):
        hint = texts[name]
        try:
            # Evaluate the annotation as the typing module would.
            found[name] = eval(hint, function.__globals__) if isinstance(hint, str) else hint  # noqa: S307
        except Exception as error:
            raise BindingError(
                f"the annotation of {name!r} in {_label(function)} cannot be read: {error}"
            ) from error
    return found


def _annotations(function: Callable[..., Any]) -> dict[str, Any]:
    try:
        found: dict[str, Any] = function.__annotations__
    except NameError:
        import annotationlib  # type: ignore[import-not-found]

        found = annotationlib.get_annotations(function, format=annotationlib.Format.FORWARDREF)
    return found


def _converted(name: str, value: Any, hints: dict[str, Any]) -> Any:
    if name not in hints:
        return value
    from airflow_handoff_sdk.conversion import convert

    try:
        return convert(value, hints[name])
    except (TypeError, ValueError) as error:
        raise BindingError(f"invalid argument {name!r}: {error}") from error


def result_of(context: Context, task_id: str) -> Any:
    """Return a task's result, or the list of all results for a mapped task of a native Dag."""
    mapped = context.dag is not None and context.dag.is_mapped(task_id)
    return context.xcom.pull_all(task_id) if mapped else context.xcom.pull(task_id)


def bound_arguments(function: Callable[..., Any], context: Context) -> dict[str, Any]:
    """Return the task's arguments by name, and fetch those that are XComs.

    For a function without parameters, only explicit literals are returned, which then fail to bind. XComs and
    defaults are omitted, because ``double(values())`` may only declare a dependency.
    """
    names, _, open_ended = parameters(function)
    takes = open_ended or bool(set(names) - set(_CONTEXT))
    found = {}
    for binding in context.startup["ti_context"].get("arg_bindings") or ():
        if binding["kind"] == "xcom":
            if takes:
                found[binding["name"]] = result_of(context, binding["task_id"])
        elif takes or not binding.get("from_default"):
            found[binding["name"]] = revive(binding.get("value"))
    if context.dag is not None:
        found.update(context.dag.item_of(context))
    return found
