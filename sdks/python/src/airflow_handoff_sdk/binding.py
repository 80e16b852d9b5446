"""Binds the arguments of a task to the parameters of its function."""

from __future__ import annotations

from airflow_handoff_sdk.errors import BindingError
from airflow_handoff_sdk.jsonsafe import revive

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable

    from airflow_handoff_sdk.context import Context

_CONTEXT_NAMES = ("ctx", "context")


def read_parameters(function: Callable[..., Any]) -> tuple[list[str], dict[str, Any], bool]:
    """Return a function's parameter names, its defaults, and whether it takes any keyword."""
    code = getattr(function, "__code__", None)
    if code is None or hasattr(function, "__self__") or hasattr(function, "__wrapped__"):
        return _inspect_parameters(function)
    positional = list(code.co_varnames[: code.co_argcount])
    end = code.co_argcount + code.co_kwonlyargcount
    names = positional + list(code.co_varnames[code.co_argcount : end])
    positional_defaults = getattr(function, "__defaults__", None) or ()
    defaults = dict(zip(positional[len(positional) - len(positional_defaults) :], positional_defaults))
    defaults.update(getattr(function, "__kwdefaults__", None) or {})
    return names, defaults, bool(code.co_flags & 0x08)


def _inspect_parameters(function: Callable[..., Any]) -> tuple[list[str], dict[str, Any], bool]:
    import inspect

    declared = inspect.signature(function).parameters.values()
    names = [
        parameter.name
        for parameter in declared
        if parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY)
    ]
    defaults = {
        parameter.name: parameter.default
        for parameter in declared
        if parameter.default is not parameter.empty
    }
    return names, defaults, any(parameter.kind is parameter.VAR_KEYWORD for parameter in declared)


def normalize_name(name: str) -> str:
    """Normalize a name for matching across languages: lower case, without underscores."""
    return name.replace("_", "").lower()


def bind(function: Callable[..., Any], context: Context, arguments: dict[str, Any]) -> dict[str, Any]:
    """Return the keyword arguments for a function, converted to the annotations of its parameters.

    :param arguments: the values, by their names in the Dag.
    :raises BindingError: if an argument is unexpected, missing or of the wrong type.
    """
    names, defaults, takes_any_keyword = read_parameters(function)
    names_by_normal_form = {normalize_name(name): name for name in names}
    hints = (
        _read_type_hints(
            function, {names_by_normal_form.get(normalize_name(name), name) for name in arguments}
        )
        if arguments
        else {}
    )
    kwargs: dict[str, Any] = {}
    for name, value in arguments.items():
        parameter_name = name if name in names else names_by_normal_form.get(normalize_name(name), name)
        if parameter_name not in names and not takes_any_keyword:
            raise BindingError(
                f"{_describe_function(function)} takes no argument {name!r}; its parameters are {names}"
            )
        kwargs[parameter_name] = _convert_argument(parameter_name, value, hints)
    for name in _CONTEXT_NAMES:
        if name in names and name not in kwargs:
            kwargs[name] = context
    missing = [name for name in names if name not in kwargs and name not in defaults]
    if missing:
        raise BindingError(
            f"{_describe_function(function)} requires {missing}, got {sorted(arguments) or 'no arguments'}. "
            "Airflow 3.3 passes no arguments to @task.stub: give the parameter a default, or pull an XCom."
        )
    return kwargs


def _describe_function(function: Callable[..., Any]) -> str:
    return getattr(function, "__qualname__", repr(function)) + "()"


def _read_type_hints(function: Callable[..., Any], names: set[str]) -> dict[str, Any]:
    """Return the annotations of the named parameters. Others may use imports for type checking only."""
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
        annotations = _read_annotations(function)
    hints = {}
    for name in names & set(annotations):
        hint = annotations[name]
        try:
            # Evaluate the annotation as the typing module would.
            hints[name] = eval(hint, function.__globals__) if isinstance(hint, str) else hint  # noqa: S307
        except Exception as error:
            raise BindingError(
                f"the annotation of {name!r} in {_describe_function(function)} cannot be read: {error}"
            ) from error
    return hints


def _read_annotations(function: Callable[..., Any]) -> dict[str, Any]:
    try:
        annotations: dict[str, Any] = function.__annotations__
    except NameError:
        import annotationlib  # type: ignore[import-not-found]

        annotations = annotationlib.get_annotations(function, format=annotationlib.Format.FORWARDREF)
    return annotations


def _convert_argument(name: str, value: Any, hints: dict[str, Any]) -> Any:
    if name not in hints:
        return value
    from airflow_handoff_sdk.conversion import convert

    try:
        return convert(value, hints[name])
    except (TypeError, ValueError) as error:
        raise BindingError(f"invalid argument {name!r}: {error}") from error


def pull_result(context: Context, task_id: str) -> Any:
    """Return a task's result, or the list of all results for a mapped task of a native Dag."""
    mapped = context.dag is not None and context.dag.is_mapped(task_id)
    return context.xcom.pull_all(task_id) if mapped else context.xcom.pull(task_id)


def collect_arguments(function: Callable[..., Any], context: Context) -> dict[str, Any]:
    """Return the task's arguments by name, and fetch those that are XComs.

    For a function without parameters, only explicit literals are returned, which then fail to bind. XComs and
    defaults are omitted, because ``double(values())`` may only declare a dependency.
    """
    names, _, takes_any_keyword = read_parameters(function)
    takes_arguments = takes_any_keyword or bool(set(names) - set(_CONTEXT_NAMES))
    arguments = {}
    for binding in context.startup["ti_context"].get("arg_bindings") or ():
        if binding["kind"] == "xcom":
            if takes_arguments:
                arguments[binding["name"]] = pull_result(context, binding["task_id"])
        elif takes_arguments or not binding.get("from_default"):
            arguments[binding["name"]] = revive(binding.get("value"))
    if context.dag is not None:
        arguments.update(context.dag.get_mapped_arguments(context, given=arguments))
    return arguments
