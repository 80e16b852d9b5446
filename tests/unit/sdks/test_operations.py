"""The list of operations matches the public API of each SDK."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest
import yaml

SDKS = Path(__file__).resolve().parents[3] / "sdks"
OPERATIONS = yaml.safe_load((SDKS / "operations.yaml").read_text())
PACKAGE = SDKS / "python" / "src" / "airflow_handoff_sdk"
#: Attributes of the context that are not operations.
HOLDERS = {"xcom", "variables", "assets", "client", "replay", "next_method", "next_kwargs", "map_index_label"}


def python_names() -> set[str]:
    """Return the public names of the Python SDK, and the public members of its classes."""
    found = set(re.findall(r"import (\w+) as \1", (PACKAGE / "__init__.py").read_text()))
    for name in ("context", "human", "tasks"):
        for node in ast.parse((PACKAGE / f"{name}.py").read_text()).body:
            if isinstance(node, ast.ClassDef) and node.name != "Replay":
                found |= {node.name} | {f"{node.name}.{member}" for member in members(node)}
    return found - {"Retry.reason"}


def members(node: ast.ClassDef) -> set[str]:
    """Return the public methods of a class and the attributes that it sets on itself."""
    functions = {item.name for item in node.body if isinstance(item, ast.FunctionDef)}
    attributes = {
        target.attr
        for item in ast.walk(node)
        if isinstance(item, (ast.Assign, ast.AnnAssign))
        for target in (item.targets if isinstance(item, ast.Assign) else [item.target])
        if isinstance(target, ast.Attribute) and getattr(target.value, "id", "") == "self"
    }
    return {name for name in functions | attributes if not name.startswith("_")}


def rust_names() -> set[str]:
    """Return the Rust SDK's public types and functions, except messages, values and deprecated names."""
    found: set[str] = set()
    for path in (SDKS / "rust" / "src").glob("*.rs"):
        if path.name in ("messages.rs", "options.rs", "value.rs", "revive.rs", "logs.rs"):
            continue
        text = path.read_text().split("#[cfg(test)]\nmod tests")[0]
        text = re.sub(r"#\[deprecated.*\n(#.*\n)* *pub ", "", text)
        found |= set(re.findall(r"^pub (?:struct|enum|type|trait) (\w+)", text, re.MULTILINE))
        for kind, body in re.findall(r"^impl(?:<[^>]*>)? (\w+)(?:<[^>]*>)? \{\n(.*?)^\}", text, re.M | re.S):
            if kind != "Value" and path.name != "approval.rs":  # setters are listed by their type
                found |= {f"{kind}::{name}" for name in re.findall(r"^    pub fn (\w+)", body, re.MULTILINE)}
    return found


def test_every_operation_has_names_in_both():
    """Python and Rust support every operation, with the listed exception."""
    assert len(OPERATIONS) > 35
    assert [line["do"] for line in OPERATIONS if not (line.get("python") and line.get("rust"))] == [
        "Clean up after cancellation"  # a Python task uses the signal module
    ]


def test_go_names_exist():
    """Every Go name in the list is declared as a function, method, type, variable or field."""
    source = "".join(path.read_text() for path in (SDKS / "go").glob("*.go"))
    for name in {name for line in OPERATIONS for name in line["go"]}:
        owner, _, member = name.rpartition(".")
        start = rf"func \(\w+ \*?{owner}\) " if owner else "(func|type|var) "
        assert re.search(rf"^({start}|\t){member}\b", source, re.M), name


@pytest.mark.parametrize("sdk", ["python", "rust"])
def test_the_names_exist(sdk):
    """Every listed name exists in the SDK."""
    names = python_names() if sdk == "python" else rust_names() | {"ConnectionResult"}
    assert sorted({name for line in OPERATIONS for name in line[sdk]} - names) == []


def test_all_public_python_names_are_listed():
    """Data attributes are covered by their class."""
    listed = {name for line in OPERATIONS for name in line["python"]}
    data = ("Connection.", "Answer.", "Task.", "Assets.outlet")
    missing = {
        name
        for name in python_names() - listed
        if not name.startswith(data) and name.partition(".")[2] not in HOLDERS
    }
    assert missing == {"AssetStore", "Assets", "TaskStore", "Variables", "XComs"}


def test_all_public_rust_names_are_listed():
    """A type is covered by its functions."""
    listed = {name for line in OPERATIONS for name in line["rust"]}
    types = {name.partition("::")[0] for name in listed}
    plumbing = {"Adapted", "BoxedBody", "FromValue", "Handler", "Plain", "WithArguments", "Parked", "Result"}
    assert rust_names() - listed - types - plumbing == set()
