"""List the public API of the installed package and the SDKs, one line per item.

``public.txt`` holds what the manual of the last release shows. Each release writes it again.
It is a file because autodoc follows the code, so the manual alone would hide a deletion.
"""

from __future__ import annotations

import ast
import contextlib
import importlib
import inspect
import pkgutil
import re
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from importlib.metadata import distribution
from inspect import Parameter, Signature
from pathlib import Path
from types import ModuleType
from typing import Any

import click
from tests.unit.promises.manual import read_manual

PUBLIC = Path(__file__).with_name("public.txt")
ROOT = Path(__file__).parents[3]
#: Patterns for the exported declarations of the Go and Rust SDKs.
DECLARED = {
    "sdks/go": r"^(?:func (?:\(\w+ \*?[A-Z]\w*\) )?[A-Z]|(?:type|const|var) [A-Z]).*?(?= \{| =|$)",
    "sdks/rust/src": r"^ *pub (?:fn|struct|enum|trait|type|const) [^{;]*?(?=\s*[{;]|\s+where\b)",
}
DECLARED["sdks/go/messages"] = DECLARED["sdks/go"]
#: For each file suffix, pairs of patterns: a block with its name, and an exported member inside that block.
MEMBERS = {
    ".go": [
        (r"^type ([A-Z]\w*)\S* (?:struct|interface) \{(.*\}$|(?s:.*?)^\})", r"^[\t ]([A-Z][^`/\n]*)"),
        (r"^(const|var) \(((?s:.*?))^\)", r"^\t([A-Z]\w*)"),
    ],
    ".rs": [
        (r"^pub struct (\w+)[^{;]*\{$((?s:.*?))^\}", r"^    pub (\w+: .*),$"),
        (r"^pub enum (\w+)[^{;]*\{$((?s:.*?))^\}", r"^    ([A-Z]\w*(?:\(.*\))?)"),
        (r"^pub (use|mod) (?:\w+::)*([^;]*);", r"(\w+)"),
    ],
}
HEADING = "# "
#: Configuration or stored data refers to these, so their paths are public, but not their members.
STORED_PATHS = (
    "airflow_handoff.operators.conversation.AskingFunctionOperator",
    "airflow_handoff.operators.pagelink.AnswerPageLink",
    "airflow_handoff.operators.taskflow.ApprovalFunctionOperator",
    "airflow_handoff.operators.taskflow.HITLBranchFunctionOperator",
    "airflow_handoff.operators.taskflow.HITLEntryFunctionOperator",
    "airflow_handoff.operators.taskflow.HITLFunctionOperator",
    "airflow_handoff.triggers.hitl.HITLTrigger",
)


def read_current(heading: str, promised_lines: Iterable[str] = ()) -> list[str]:
    """Return everything that exists today under a heading of ``public.txt``, whether documented or not."""
    reader = _list_readers().get(heading) or partial(_module, heading, map(_get_name, promised_lines))
    return sorted(set(reader()))


def read_documented() -> dict[str, list[str]]:
    """Return the lines of ``public.txt`` for a release of the current code and manual."""
    _add_sdk_to_path()
    manual = read_manual(ROOT)
    sections = {}
    for module, names in sorted(manual.names.items()):
        lines = read_current(module, names)
        sections[module] = [line for line in lines if manual.shows(module, _get_name(line))]
    return sections | {heading: read_current(heading) for heading in _list_readers()}


def _list_readers() -> dict[str, Callable[[], Iterable[str]]]:
    return {
        "stored paths": lambda: (path for path in STORED_PATHS if pkgutil.resolve_name(path)),
        "command line": lambda: _command("handoff", _object("airflow_handoff.cli", "handoff")),
        "routes": _routes,
        **{folder: partial(_sources, folder) for folder in DECLARED},
        "settings": _settings,
        "what Airflow and pip find": _found,
    }


def _get_name(line: str) -> str:
    return re.split(r"[ (]", line)[0]


def _add_sdk_to_path() -> None:
    path = str(ROOT / "sdks/python/src")
    if path not in sys.path:
        sys.path.append(path)


def promised() -> dict[str, list[str]]:
    """Return the lines of ``public.txt`` by heading."""
    sections = re.split(f"^{HEADING}", PUBLIC.read_text(), flags=re.MULTILINE)[1:]
    return {heading: lines for heading, *lines in map(str.splitlines, sections)}


def _fields(file: Path) -> Iterator[str]:
    """Yield struct fields, enum variants, grouped constants and re-exports."""
    for block, member in MEMBERS[file.suffix]:
        for owner, body in re.findall(block, file.read_text(), re.MULTILINE):
            for found in re.findall(member, body, re.MULTILINE):
                yield f"{owner}: {' '.join(found.removesuffix(' }').split())}"


def _sources(folder: str) -> Iterator[str]:
    """Yield each declaration, and repeat it under the other name of each type alias that it mentions."""
    lines = list(_declarations(folder))
    yield from lines
    for file in (ROOT / folder).iterdir():
        text = file.read_text() if file.suffix in MEMBERS else ""
        for alias, name in re.findall(r"^(?:pub )?type (\w+) = (?:messages::)?(\w+);?$", text, re.MULTILINE):
            yield from (re.sub(rf"\b{name}\b", alias, line) for line in lines)
            yield from (re.sub(rf"\b{alias}\b", name, line) for line in lines if file.suffix == ".rs")


def _declarations(folder: str) -> Iterator[str]:
    for file in (ROOT / folder).iterdir():
        if file.suffix in MEMBERS and not file.name.endswith("_test.go"):
            yield from _fields(file)
            for found in re.finditer(DECLARED[folder], file.read_text(), re.MULTILINE):
                yield " ".join(found[0].split())


def _object(module: str, name: str) -> Any:
    return getattr(importlib.import_module(module), name)


def _module(name: str, wanted: Iterable[str]) -> Iterator[str]:
    """Yield what a module exports, and those of the *wanted* names that it only imports."""
    _add_sdk_to_path()
    module = importlib.import_module(name)
    exported = getattr(module, "__all__", None) or [
        *_defined(module),
        *(set(dir(module)) - set(vars(module))),
    ]
    names = {*exported, *(one for one in wanted if hasattr(module, one))}
    values = {one: getattr(module, one) for one in names}
    classes = [value for value in values.values() if inspect.isclass(value)]
    for one, value in values.items():
        yield from _class(value, one, classes) if value in classes else [one + _call(value)]


def _defined(module: ModuleType) -> Iterator[str]:
    """Yield the public names that a module without ``__all__`` defines, excluding its imports."""
    for node in ast.parse(inspect.getsource(module)).body:
        targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", node)]
        names = [getattr(target, "id", getattr(target, "name", None)) for target in targets]
        yield from (name for name in names if name and not name.startswith("_") and name != "log")


def _class(cls: type, name: str, public_classes: list[type]) -> Iterator[str]:
    """Yield a class's signature, bases and members, except those inherited from another listed class."""
    if hasattr(cls, "model_rebuild"):  # A Pydantic model may have no signature until it is first used.
        cls.model_rebuild()
    yield name + _call(cls)
    inherited: set[type] = set()
    for base in cls.__mro__:
        if base is not cls and (base in public_classes or issubclass(base, Exception)):
            yield f"{name} is {base.__name__}"
            inherited.update(base.__mro__ if base in public_classes else ())
        if base in inherited or not base.__module__.startswith("airflow_handoff"):
            continue
        for member in {*vars(base), *getattr(base, "__annotations__", ()), *_assigned(base)} - {
            "model_config"
        }:
            if not member.startswith("_"):
                yield f"{name}.{member}" + _call(getattr(cls, member, None))


def _assigned(cls: type) -> set[str]:
    """Return the attributes that only instances have: those that methods assign to ``self``."""
    with contextlib.suppress(OSError):  # a class that no file has
        nodes = ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls))))
        stored = [
            node for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        ]
        return {node.attr for node in stored if isinstance(node.value, ast.Name) and node.value.id == "self"}
    return set()


def _call(value: Any) -> str:
    """Return the signature without annotations, with long defaults shown as ``...``."""
    if not (inspect.isroutine(value) or inspect.isclass(value)):  # an alias of a type is callable, too
        return ""
    try:
        found = inspect.signature(value).parameters
    except ValueError:  # an exception without a constructor of its own
        return "(*args)"
    parameters = {name: _plain(parameter) for name, parameter in found.items()}
    for base in value.__mro__ if inspect.isclass(value) else ():  # operators hand **kwargs on to their bases
        if "__init__" in vars(base) and base.__module__.startswith("airflow_handoff"):
            more = inspect.signature(base.__init__).parameters
            parameters = {**{name: _plain(one) for name, one in more.items() if name != "self"}, **parameters}
            parameters.pop("args", None)
    ordered = sorted(parameters.values(), key=lambda one: (one.kind, one.default is not Parameter.empty))
    # The bases can use different names for **kwargs, and Python 3.14 rejects a signature with several.
    return str(Signature(ordered, __validate_parameters__=False)).replace("Ellipsis", "...")


def _plain(parameter: Parameter) -> Parameter:
    default = parameter.default
    if default is not Parameter.empty:
        try:
            ast.literal_eval(shown := repr(default))
        except (SyntaxError, ValueError):
            default = ...
        else:
            default = default if len(shown) < 40 else ...
    return parameter.replace(annotation=Parameter.empty, default=default)


def _command(path: str, command: click.Command) -> Iterator[str]:
    yield path
    context = click.Context(command)
    arguments = [one for one in command.params if isinstance(one, click.Argument)]
    yield from (f"{path} ARGUMENT {place}" for place, _ in enumerate(arguments, 1))
    for option in (one for one in command.params if isinstance(one, click.Option)):
        for name in (*option.opts, *option.secondary_opts):
            yield f"{path} {name}"
            yield from (f"{path} {name} {choice}" for choice in getattr(option.type, "choices", ()))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from _command(f"{path} {name}", command.get_command(context, name) or click.Command(name))


def _settings() -> Iterator[str]:
    config = _object("airflow_handoff.get_provider_info", "get_provider_info")()["config"]
    for section, facts in config.items():
        yield from (f"[{section}] {option}" for option in facts["options"])


def _found() -> Iterator[str]:
    """Yield what the provider's metadata and the entry points name."""
    info = _object("airflow_handoff.get_provider_info", "get_provider_info")()
    for key in ("operators", "triggers"):  # The integration name is only a display label.
        info[key] = [module for entry in info[key] for module in entry["python-modules"]]
    for key in info.keys() - {"config", "description", "integrations"}:
        for value in [info[key]] if isinstance(info[key], str) else info[key]:
            named = value.values() if isinstance(value, Mapping) else [value]
            yield f"{key}: " + " ".join(map(str, named))
    for point in distribution("airflow-provider-handoff").entry_points:
        yield f"{point.group}: {point.name}"


def _routes() -> Iterator[str]:
    """Yield the routes, what they take, and the members of what they return."""
    app = _object("airflow_handoff.server.api.rest", "build_api_app")().app
    yield from _paths("/handoff", app)
    document = app.openapi()
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} /handoff{path}"
            yield from (
                f"{route} ?{one['name']}" for one in operation.get("parameters", ()) if one["in"] == "query"
            )
            yield from (f"{route} takes {name}" for name in _members(operation.get("requestBody"), document))
            yield from (
                f"{route} returns {name}" for name in _members(operation["responses"].get("200"), document)
            )


def _paths(prefix: str, app: Any) -> Iterator[str]:
    for route in app.routes:
        yield from (f"{method} {prefix}{route.path}" for method in getattr(route, "methods", None) or ())
        inner = getattr(route, "original_router", route)  # later versions of FastAPI keep it whole
        if hasattr(inner, "routes"):
            yield from _paths(prefix + getattr(route, "path", ""), inner)


def _members(schema: Any, document: Mapping[str, Any], path: str = "") -> Iterator[str]:
    if isinstance(schema, list):
        for item in schema:
            yield from _members(item, document, path)
    if not isinstance(schema, Mapping) or path.count(".") > 5:
        return
    if "$ref" in schema:
        yield from _members(
            document["components"]["schemas"][schema["$ref"].rpartition("/")[2]], document, path
        )
    for key in ("content", "application/json", "schema", "items", "anyOf", "allOf", "oneOf"):
        yield from _members(schema.get(key), document, path)
    for name, inner in schema.get("properties", {}).items():
        yield path + name
        yield from _members(inner, document, f"{path}{name}.")


if __name__ == "__main__":
    sections = [[HEADING + heading, *lines] for heading, lines in read_documented().items()]
    PUBLIC.write_text("".join(f"{line}\n" for section in sections for line in section))
